"""Small random specs: any shape, architecture and kind of fault, on links from ideal to overloaded."""

from random import Random

import tomli_w

import topologies

ARCHITECTURES = ("star", "caching", "gossip", "unconfirmed")
NETWORKS = (
    {"shape": "star", "birdhouses": 4, "relays": 1},
    {"shape": "line", "birdhouses": 4, "relays": 1},
    {"shape": "ring", "birdhouses": 4, "relays": 1},
    {"shape": "grid", "birdhouses": 6, "relays": 2},
    {"shape": "tree", "birdhouses": 4, "relays": 2, "uplinks": 2},
)
RADIOS = (
    {"profile": "wifi-good"},
    {"profile": "wifi-good"},
    {"profile": "wifi-edge"},
    {"profile": "802.15.4"},
    {"profile": "802.15.4", "shared": True},
    {"profile": "wifi-good", "rate_kbps": 6, "queue_bytes": 1500},
    {"profile": "wifi-good", "delay_ms": 400},
    {"profile": "lora-sf7", "duty_cycle_ratio": 0.1},
)
OPTIONS = {
    "star": (
        {},
        {},
        {"qos": 0},
        {"qos": 2},
        {"standby": True},
        {"durable_queue": True},
        {"queue_bytes": 300},
    ),
    "caching": ({}, {"part_bytes": 256}, {"caches": "relays"}, {"observe": False}),
    "gossip": ({}, {"pictures": "on-demand"}, {"memory_bytes": 8000}),
    "unconfirmed": ({}, {"spread_s": 0.4}),
}
SETTINGS = (
    {},
    {},
    {},
    {"tcp": {"segment_bytes": 200, "window_segments": 2}},
    {"device": [{"devices": "cam2", "queue_bytes": 100}]},
    {"profile_loss": {"802.15.4": 0.01, "wifi-good": 0.02}},
)
WARMUP_S, STOP_S = 4, 24


def random_spec(seed, architecture=None, faults_max=3):
    """A spec as a dictionary. All faults begin in the counted time, and some outlast the run."""
    rng = Random(seed)
    architecture = architecture or ARCHITECTURES[seed % len(ARCHITECTURES)]
    deadline_s = rng.choice((2, 4))
    sensors = [{"kind": "temperature", "period_s": rng.choice((0.5, 1, 3))}]
    if rng.random() < 0.2:
        sensors.append({"kind": "photograph", "period_s": 12, "devices": ["cam1", "cam3"]})
    spec = {
        "seed": seed,
        "warmup_s": WARMUP_S,
        "duration_s": STOP_S + deadline_s,
        "deadline_s": deadline_s,
        "route_convergence_s": rng.choice((0.5, 3)),
        "architectures": [architecture],
        "subscribers": rng.choice(("storage", "storage", "storage", "all")),
        "network": rng.choice(NETWORKS),
        "links": {"radio": rng.choice(RADIOS)},
        "sensor": sensors,
        architecture: rng.choice(OPTIONS[architecture]),
    }
    if rng.random() < 0.25:
        spec["storage"] = {"kind": rng.choice(("paxos", "primary-backup", "sharded")), "hosts": 3}
    spec["fault"] = [_fault(rng, "storage" in spec) for _ in range(rng.randint(0, faults_max))]
    spec |= rng.choice(SETTINGS)
    if spec["links"]["radio"].get("shared") and rng.random() < 0.5:
        spec["links"] = {
            "radio": spec["links"]["radio"] | {"deaf_backoff": True, "sends_all_fragments": True}
        }
    return spec


def with_cooldown(spec, cooldown_s):
    return spec | {"cooldown_s": cooldown_s, "duration_s": STOP_S + cooldown_s}


def simulate(spec, folder):
    folder.mkdir(parents=True)
    (folder / "spec.toml").write_text(tomli_w.dumps(spec))
    return topologies.run(folder / "spec.toml", fabric="simulation", out=folder / "run", report=False)


def _fault(rng, has_tier):
    device = rng.choice(("hub", "hub", "relay1", "sink", "cam1", "cam2", "cam3", *["store1"] * has_tier))
    fault = rng.choice(
        (
            {"kind": "crash", "device": device},
            {"kind": "crash", "device": device},
            {"kind": "pause", "device": device},
            {"kind": "partition", "groups": [[device]]},
            {"kind": "link-down", "devices": rng.choice(("cam1", "cam2", "relay1"))},
            {"kind": "degrade", "between": ["hub", "sink"], "changes": {"loss_ratio": 0.4}},
            {"kind": "stop-service", "device": device, "service": "nodes"},
            {"kind": "slow-device", "device": device, "cpu_share": 0.001},
            {"kind": "slow-disk", "device": "sink", "commit_ms": 2500},
        )
    )
    lasting = rng.choice(({}, {"for_s": 0.3}, {"for_s": 3}, {"for_s": 3}, {"for_s": 8}, {"for_s": 30}))
    return fault | lasting | {"at_s": round(rng.uniform(WARMUP_S, STOP_S), 2)}
