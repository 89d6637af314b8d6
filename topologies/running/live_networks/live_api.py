"""`birdhouse.live`. It works even if a user's modules hide `edge`, `gateway` or `kv`."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Any

from topologies.arguments import single, whole
from topologies.running import child_calls
from topologies.running.live_networks.live_network import LiveNetwork
from underlay.kernel.system import require_linux
from underlay.own_packages import may_be_hidden

if TYPE_CHECKING:
    from topologies.spec_source import AnySpec, Architecture


def live(
    spec: AnySpec | None = None,
    architecture: Architecture | None = None,
    *,
    seed: int | None = None,
    settings: Mapping[str, Any] | None = None,
    ports: Mapping[str, int] | None = None,
    outward: Sequence[str] = (),
    attach: Sequence[str] = (),
    token: str = "",
    keep: Path | str | None = None,
    timeout_s: float = 120.0,
    pcap: bool = False,
) -> LiveNetwork:
    """A network on Mininet for a test to control: `with live(spec) as net`.

    Entering returns when devices, programs, gateways and the store are ready. Leaving removes them.

    Args:
        ports: ports on 127.0.0.1 by endpoint name. All other endpoints get free ones.
        keep: a folder that keeps the data and the logs. Without one they are deleted, but pytest keeps
            the logs and captures of a failed test.
        timeout_s: entering raises RunFailed if the network is not ready by then.
        pcap: capture the packets of every link, for `LiveNetwork.packets`.

    Other arguments and errors are as in `up`.
    """
    require_linux("a live network")
    from topologies.running.live_networks.live_process import Launch

    launch = Launch(
        source=_source(spec, architecture),
        seed=whole(seed, "seed"),
        settings=dict(single(settings)),
        pcap=bool(pcap),
        ports={name: whole(port, f"ports.{name}") for name, port in (ports or {}).items()},
        outward=outward,
        attach=attach,
        token=token,
        keep=None if keep is None else Path(keep).absolute(),
    )
    return LiveNetwork(launch, timeout_s)


def _source(spec: AnySpec | None, architecture: Architecture | None) -> tuple[str, Path, tuple[str, ...]]:
    if may_be_hidden() and not _needs_our_packages([spec, architecture]):
        return child_calls.source_of(spec, architecture or ())
    from topologies.spec_source import source_of

    return source_of(spec, architecture or ())


def _needs_our_packages(value: object) -> bool:
    """Whether it contains a `Spec` or a protocol's class. A caller that has one has imported our packages."""
    if isinstance(value, Mapping):
        return any(map(_needs_our_packages, value.values()))
    if isinstance(value, list | tuple):
        return any(map(_needs_our_packages, value))
    if isinstance(value, type):
        return any(base.__module__ == "edge.dissemination" for base in value.__mro__)
    return type(value).__module__ == "topologies.spec.model"
