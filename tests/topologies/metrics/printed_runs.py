"""Runs whose programs have printed given lines, made without Mininet.

The run is simulated, so its trace has real faults. The logs are then written as the emulation writes them.
"""

import json

from msgspec.structs import replace

import birdhouse
from topologies.manifest import Manifest
from topologies.metrics import summarize
from topologies.samples import SampleSource, write_samples

PATTERN = r"time=(\S+) ms"


def pings(times_s, value=10.0):
    return [(t_s, f"64 bytes from hub: time={value} ms") for t_s in times_s]


def printed_run(folder, lines, *, exits=(), expect=None, plain=False, **spec):
    """`lines` has the times and texts of each device. `exits` has the time, device and status of programs.

    A device may be a pair with the name of a program. An exit may end in a dict of further fields.
    `plain` disguises the run as one of a plain network.
    """
    spec = {
        "duration_s": 20,
        "architectures": ["unconfirmed"],
        "network": {"shape": "star", "birdhouses": 2, "relays": 0},
        **spec,
    }
    if plain:
        spec |= {"sensor": [], "traffic": [{"source": "cam1", "target": "hub", "rate_kbps": 1}]}
    birdhouse.run(spec, fabric="simulation", out=folder, report=False)
    (folder / "logs").mkdir(exist_ok=True)
    sources = []
    for key, printed in lines.items():
        device, program = (key, "ping") if isinstance(key, str) else key
        log = f"logs/{device}-{program}.log"
        (folder / log).write_text("".join(f"{t_s:.3f} {text}\n" for t_s, text in printed))
        sources.append(SampleSource("rtt_ms", device, program, PATTERN, log))
    _add_exits(folder / "trace.jsonl", exits)
    manifest = replace(Manifest.read(folder), sample_sources=tuple(sources), expect=expect or {})
    manifest = replace(manifest, programs={"ping": False, "client": False})
    if plain:
        manifest = replace(manifest, architecture="plain", sink="", diagnostics=(), notes=())
    write_samples(sources, folder, manifest.duration_s)
    manifest.write(folder)
    summarize(folder)
    return birdhouse.load(folder)


def _add_exits(trace, exits):
    records = [json.loads(line) for line in trace.read_text().splitlines()]
    ended = {"event": "process-ended", "program": "ping", "cause": "finished"}
    for t_s, device, status, *further in exits:
        records.append({"t": t_s, "device": device, "status": status, **ended, **dict(*further)})
    records.sort(key=lambda record: record["t"])
    trace.write_text("".join(json.dumps(record, separators=(",", ":")) + "\n" for record in records))
