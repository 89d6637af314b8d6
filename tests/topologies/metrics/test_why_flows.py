"""`why` reports the flows of a run without sensors."""

import birdhouse

SPEC = """
architectures = ["unconfirmed"]
duration_s = 70
sensor = []
network = { shape = "star", birdhouses = 1, relays = 0 }
links.radio = { profile = "ideal", loss_ratio = 0.5 }
traffic = [{ source = "cam1", target = "hub", rate_kbps = 8, packet_bytes = 100 }]
"""


def test_names_the_flow_that_degraded_the_run(tmp_path):
    (spec := tmp_path / "flow.toml").write_text(SPEC)
    result = birdhouse.run(spec, fabric="simulation", out=tmp_path / "run", report=False)
    assert "The flow from cam1 to hub lost" in str(result.why())
