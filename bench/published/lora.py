"""Delivery to one LoRa gateway, beside Bor, Roedig, Voigt and Alonso, MSWiM 2016 (corrected edition).

Each node sends 20 bytes every 16.7 minutes on average, at SF12, 125 kHz and coding rate 4/8, on one channel.
With capture, the nodes are spread evenly over a disc in which all reach the gateway.
"""

from __future__ import annotations

from math import log, sqrt

from bench.published.cell import HUB, Cell
from underlay.link import LinkSpec
from underlay.radio.access_rules import Access
from underlay.radio.coverage import Coverage
from underlay.radio.motion import Track
from underlay.radio.path_loss import SignalModel

FRAME_BYTES = 20
AIRTIME_S = 1.712
PERIOD_S = 1002.0
SPEC = LinkSpec(rate_kbps=FRAME_BYTES * 8e-3 / AIRTIME_S)
PUBLISHED = {10: 0.97, 64: 0.80, 100: 0.71, 200: 0.51, 500: 0.18, 1000: 0.03}
PUBLISHED_WITH_CAPTURE = 0.64
"""For 200 nodes."""
PAPER_EXPONENT = 2.08
LORASIM_EXPONENT = PAPER_EXPONENT * log(10)
"""The authors' simulator takes the natural logarithm of the distance where their formula has log10."""


def delivery(nodes: int, packets: int = 20_000) -> float:
    return Cell(nodes, SPEC, Access(spreading_factor=12), hidden=True).poisson(PERIOD_S, packets, FRAME_BYTES)


def delivery_with_capture(nodes: int, exponent: float, packets: int = 20_000) -> float:
    model = SignalModel(
        tx_power_dbm=14, sensitivity_dbm=-142.5, reference_loss_db=127.41, reference_m=40, exponent=exponent
    )
    distances_m = {HUB: 0.0} | {str(n): 100 * sqrt((n + 0.5) / nodes) for n in range(nodes)}
    coverage = Coverage(model, {name: Track.through([(0, x, 0)]) for name, x in distances_m.items()}, seed=1)
    cell = Cell(nodes, SPEC, Access(capture_db=6, spreading_factor=12), hidden=True, coverage=coverage)
    return cell.poisson(PERIOD_S, packets, FRAME_BYTES)


def main() -> None:
    print("nodes   delivered   published")
    for nodes, published in PUBLISHED.items():
        print(f"{nodes:5}{delivery(nodes):12.3f}{published:12.2f}", flush=True)
    for exponent, source in ((LORASIM_EXPONENT, "their simulator"), (PAPER_EXPONENT, "their formula")):
        ours = delivery_with_capture(200, exponent)
        print(f"  200{ours:12.3f}{PUBLISHED_WITH_CAPTURE:12.2f}   with capture, path loss of {source}")


if __name__ == "__main__":
    main()
