"""How long routing protocols take to route around a failed neighbour.

docs/reference/fault-rules.md has the sources.
"""

from typing import Literal

RouteRepair = Literal["never", "babel", "olsr", "olsrd", "rpl", "rpl-riot"]
DEFAULT_REPAIR_S = 5.0
"""An assumption. No protocol below is this fast with its default timers."""
_REPAIR_S: dict[RouteRepair, float | None] = {
    "never": None,
    "babel": 14.5,  # measured: the median for babeld 1.12.1 on wireless interfaces
    "olsr": 6.0 + 5.0,  # RFC 3626: NEIGHB_HOLD_TIME, then TC_INTERVAL
    "olsrd": 20.0 + 5.0,  # olsrd: HelloValidityTime, then TcInterval
    "rpl": 90.0,  # Contiki-NG: RPL_PROBING_INTERVAL
    "rpl-riot": 300.0,  # RIOT: the lifetime of a parent
}


def repair_s(setting: float | RouteRepair) -> float | None:
    """The seconds that a value of `route_convergence_s` stands for. None is never."""
    return _REPAIR_S[setting] if isinstance(setting, str) else float(setting)
