"""Lets one `--input` take several file names, as when a shell expands `--input logs/*.csv`."""

from __future__ import annotations

import os
from typing import Any

from typer.core import TyperCommand


class SeveralInputs(TyperCommand):
    """A command with one argument, which may come before or after its inputs."""

    def parse_args(self, ctx: Any, args: list[str]) -> list[str]:
        option_before = _positional_words(args, self._options_with_values(ctx))
        input_indexes = [index for index, option in option_before.items() if option == "--input"]
        if input_indexes and len(input_indexes) == len(option_before):
            # All positional words follow `--input`. Take the last one as the command's argument, unless it
            # looks like one more data file: then the user has forgotten the argument.
            last_word = args[input_indexes[-1]]
            if len(input_indexes) == 1 or not _is_data_file(last_word):
                input_indexes.pop()
        args = list(args)
        for index in input_indexes:
            args[index] = f"--input={args[index]}"
        return super().parse_args(ctx, args)

    def _options_with_values(self, ctx: Any) -> set[str]:
        names: set[str] = set()
        for parameter in self.get_params(ctx):
            if parameter.param_type_name == "option" and not getattr(parameter, "is_flag", False):
                names.update(parameter.opts)
        return names


def _positional_words(args: list[str], options_with_values: set[str]) -> dict[int, str | None]:
    """Map the index of each positional word to the last option before it, if any."""
    option_before: dict[int, str | None] = {}
    last_option: str | None = None
    expects_value = False
    for index, word in enumerate(args):
        if expects_value:  # an option's own value is not a positional word
            expects_value = False
        elif word.startswith("-"):
            last_option, _, _ = word.partition("=")
            expects_value = word in options_with_values
        else:
            option_before[index] = last_option
    return option_before


def _is_data_file(word: str) -> bool:
    return not word.endswith(".py") and os.path.isfile(word)
