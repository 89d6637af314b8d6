"""Stops an import that would make retention delete readings."""

from __future__ import annotations

from collections import Counter
from contextlib import closing

from gateway.api_client import ApiClient
from gateway.imports.client.sorting import SortedReadings
from gateway.imports.client.upload import fetch_budgets, measure_new
from gateway.storage.retention.limits import Budget
from underlay.errors import InputError


def check_room(client: ApiClient, readings: SortedReadings) -> None:
    """Raises InputError if the readings that the store lacks exceed a `keep_bytes`, or ImportFailed."""
    budgets = fetch_budgets(client)
    if all(budget.admits(readings.stored_bytes_max) for budget in budgets):
        return
    with closing(readings.ordered(distinct=True)) as distinct:
        new_bytes = measure_new(client, distinct)
    for budget in budgets:
        if not budget.admits(new_bytes):
            raise _refusal(budget, new_bytes)


def _refusal(budget: Budget, new_bytes: Counter[str]) -> InputError:
    table = "storage" if budget.kind is None else f"storage.kinds.{budget.kind}"
    needed_bytes = budget.needed_bytes(new_bytes)
    return InputError(
        f"nothing was imported: the new readings need {needed_bytes:,} bytes, and {budget.used_bytes:,} of "
        f"{budget.keep_bytes:,} are in use, so retention would delete the oldest stored or new ones",
        key=f"{table}.keep_bytes",
        hint=f"raise the limit to at least {budget.used_bytes + needed_bytes}, or use --allow-deletions",
    )
