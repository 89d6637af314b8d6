"""Tells which model made a stored spec or campaign, and migrates its tables when it is opened.

Birdhouse has one model, which has the number `MODEL`. Stored figures are read, and never depend on it. What
is simulated or built again uses today's model, and says so if another one made the stored run.

The migration keeps what the experiment was: its architectures, its times, its ground, and which links were
private. It restores no behaviour of an earlier model.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from contextlib import suppress
from pathlib import Path
from typing import Any, NamedTuple

import msgspec
from msgspec.structs import replace

from topologies.rules.specs import VALUE_MISSING
from topologies.spec.model import Spec
from topologies.spec.profiles import is_wifi
from topologies.spec.retired import RETIRED_KEYS, remove_retired, tables_in
from topologies.spec.tables.protocols import offered

MODEL = 12
"""Raise it in a release in which the same spec and seed give other figures than in the last one.

Up to 10, it is the minor number of the release whose defaults applied.
"""
HEADER = "# Birdhouse model {}\n"
"""The first line of a stored spec, with the model that made its run."""
_HEADER = re.compile(r"# Birdhouse model (\d{1,9})\s")
_FIRST_MODEL_WITH_KEY = {"viewer": 10, "duty_cycle_pauses": 4, "ignore": 3}
"""Dates a stored spec with neither a header nor `defaults`. It lists every top-level key of its release."""
_STORED_BESIDE = (
    ("spec.toml", "trace.jsonl"),
    ("spec.toml", "lifetime.json"),
    ("worst-*.toml", "campaign.json"),
    ("shrunk-*.toml", "campaign.json"),
)


class Origin(NamedTuple):
    """The model that made something stored."""

    model: int = MODEL
    lost_keys: tuple[str, ...] = ()
    """The keys whose values had a meaning that no spec can state today."""

    @property
    def is_current(self) -> bool:
        return self == Origin()


def is_stored(file: Path) -> bool:
    """Whether the spec is part of the folder of a run or a study."""
    return any(file.match(name) and file.with_name(other).exists() for name, other in _STORED_BESIDE)


def model_of(file: Path, text: str, raw: Mapping[str, Any]) -> int:
    """The model that a stored spec's header, campaign or keys show. `migrate` puts its `defaults` first."""
    if header := _HEADER.match(text):
        return int(header[1])
    if file.name != "spec.toml":  # A shrunk spec omits its defaults, so its keys do not date it.
        with suppress(OSError, msgspec.DecodeError):
            design = file.with_name("campaign.json").read_bytes()
            return campaign_model(msgspec.json.decode(design, type=dict[str, Any]))
    return next((model for key, model in _FIRST_MODEL_WITH_KEY.items() if key in raw), 2)


def campaign_model(design: Mapping[str, Any]) -> int:
    """The model in a `campaign.json`. Up to release 0.10.0 it had flags, and a missing flag counts as set."""
    if isinstance(design.get("model"), int):
        return int(design["model"])
    if design.get("old_links", True):
        return 2
    if design.get("old_loss_and_tcp", True) or design.get("old_radios", True):
        return 3
    return _model_named(design.get("defaults"), otherwise=4)


def migrate(raw: dict[str, Any], model: int) -> Origin:
    """Change the tables of a stored spec, so that today's reader takes them for the same experiment."""
    model = _model_named(raw.pop("defaults", None), model)
    lost_keys = [*_former_signals(raw, model), *(error.key or "" for error in remove_retired(raw))]
    if model <= 11:
        _state_former_defaults(raw)
    if model <= 10:
        _state_former_part(raw)
    if model <= 4:
        # A table of the wrong type is left as it is, for the reader to report.
        with suppress(AttributeError, TypeError):
            _state_former_site(raw, model)
            _state_former_times(raw)
    return Origin(model, tuple(lost_keys))


def with_former_architectures(spec: Spec, model: int) -> Spec:
    """The architectures of a campaign that named none. Up to release 0.10.0, it did not store them."""
    names = ["star", "caching", "gossip"]
    tables = (spec.links.radio, spec.links.backhaul, *spec.link, *spec.channel)
    has_lorawan = any((table.profile or "").startswith("lorawan-") for table in tables)
    if model >= 6 and has_lorawan and "star-lorawan" not in (*spec.protocol, *spec.variant, *offered()):
        names.append("star-lorawan")
    return replace(spec, architectures=tuple(names))


def _model_named(defaults: object, otherwise: int) -> int:
    """The model that a value of the retired key `defaults` selected."""
    if defaults in (0.1, RETIRED_KEYS["defaults"]):
        return 10
    release = re.fullmatch(r"0\.([4-9])", str(defaults))
    return int(release[1]) if release else otherwise


def _former_signals(raw: Mapping[str, Any], model: int) -> Iterator[str]:
    """The keys of the signals whose path loss has changed under the same name."""
    for name in ("links", "channel"):
        for key, table in tables_in(raw.get(name), name):
            signal = table.get("signal")
            if not isinstance(signal, dict):
                continue
            if model <= 3 and signal.get("environment") in ("woodland", "indoor"):
                yield f"{key}.signal.environment"
            is_lora = str(table.get("profile")).startswith("lora")
            if model <= 2 and is_lora and not signal.keys() & {"exponent", "environment"}:
                yield f"{key}.signal"


def _state_former_defaults(raw: dict[str, Any]) -> None:
    """Flows, programs and clients ran beside a thermometer. A file's links without a rate were unlimited.

    A Wi-Fi channel with `pairs` was a mesh. Gossip copied pictures everywhere.
    """
    if isinstance(gossip := raw.setdefault("gossip", {}), dict):
        gossip.setdefault("pictures", "everywhere")
    if any(raw.get(key) for key in ("traffic", "program", "client")):
        raw.setdefault("sensor", [{"kind": "temperature", "period_s": 1.0, "devices": "birdhouses"}])
    for _, channel in tables_in(raw.get("channel"), "channel"):
        if channel.get("pairs") and is_wifi(str(channel.get("profile"))):
            channel.setdefault("end_devices", [])
    match raw.get("network"), raw.get("ignore", []):
        case {"shape": "file"}, [*ignored] if VALUE_MISSING.code not in ignored:
            raw["ignore"] = [*ignored, VALUE_MISSING.code]


def _state_former_part(raw: dict[str, Any]) -> None:
    """The parts of a network file that had no path to the hub were left out."""
    network = raw.get("network")
    if isinstance(network, dict) and "file" in network and not network.get("part"):
        network["part"] = [""]  # A list that names no device keeps only the main part.


def _state_former_site(raw: dict[str, Any], model: int) -> None:
    """Radio links were private. Altitudes were exact, and up to model 3 the ground was flat."""
    raw.setdefault("links", {}).setdefault("radio", {}).setdefault("shared", False)
    terrain = raw.setdefault("terrain", {})
    if model <= 3:
        terrain["flat"] = True
    elif not (terrain.get("flat") or terrain.get("file")):
        terrain.setdefault("altitude_error_m", 0.0)


def _state_former_times(raw: dict[str, Any]) -> None:
    """The times were constants, unless they left nothing to measure. A job did not lengthen the cool-down."""
    duration_s = raw.setdefault("duration_s", 120.0)
    warmup_s = raw.get("warmup_s", 5.0)
    deadline_s = raw.get("deadline_s", min(60.0, raw.get("cooldown_s", 60.0)))
    if warmup_s + raw.get("cooldown_s", deadline_s) < duration_s:
        raw |= {"warmup_s": warmup_s, "deadline_s": deadline_s}
    if raw.get("job") and "deadline_s" in raw:
        raw.setdefault("cooldown_s", deadline_s)
