"""The spec of a short lifetime study: 88 hours, in which boards fail often."""

SPEC = """
duration_s = 85
deadline_s = 20
network = { shape = "grid", birdhouses = 4, relays = 1, sink_at = ["hub", "relay1"] }
sensor = [{ kind = "temperature", period_s = 60 }]
device = [{ devices = "birdhouses", battery_j = 1e9 }]

[lifetime]
years = 0.01
histories = 5
states = 10
repair_days = 0.5
mtbf_h = { esp32-cam = 60, raspberry-pi = 60, laptop = 80 }
"""
