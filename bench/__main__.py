"""All benchmarks one after another, each in a process of its own: `python -m bench [NAME ...]`.

Nothing runs beside a benchmark, and a failing one does not stop the rest; the exit status says if any failed.
"""

from __future__ import annotations

import subprocess
import sys
import time

from bench.programs import missing

BENCHMARKS = {
    "build": "building and removing networks, beside stock Mininet",
    "processes": "devices' processes with their real protocol engines",
    "ether": "lateness and throughput of the ether",
    "dilation": "the largest valid emulations and their factors, and the demo on a busy machine",
    "late_runs": "the demo's figures on a machine that pauses or is overloaded, beside the simulation's",
    "simulation": "message deliveries a second, beside SimPy",
    "start": "the whole commands check, run, report and compare on small specs",
    "live": "the start, the processor time and the memory of a live simulation",
    "ns3": "whole simulated runs of TCP, Wi-Fi and 802.15.4, beside ns-3",
    "campaign": "1,000 simulated runs on two cores and on one, and their memory",
    "devices": "service time and commit time of each device profile on both fabrics",
    "faults": "how soon a fault takes effect on Mininet",
    "motion": "fifty moving devices on Mininet, beside the same at rest",
    "lifetime": "ten years of fifty birdhouses",
    "radio": "a day of 1,000 LoRa nodes around one gateway",
    "scale": "time and memory of whole simulated runs, up to ten thousand birdhouses",
    "quiet": "a week of a quiet network under each architecture",
    "weeks": "a week of a greenhouse and of 100 LoRaWAN nodes, beside another release if one is given",
    "kv": "the storage tier beside etcd",
    "kv_handlers": "the longest handler of a storage host, for commands at the limits",
    "kv_faults": "the storage tier without its leader, after a million writes, while keys move",
    "kv_links": "the storage tier on slow links",
    "planted_bugs": "how many of ten bugs in Raft, Paxos and primary/backup `kv test` finds",
    "lab_bugs": "how many of twelve bugs in Paxos and primary/backup the lab finds",
    "gateway": "ingest by HTTP, CoAP and MQTT into the sharded store, beside mosquitto alone",
    "gateway_broker": "what it costs that the broker of `up` saves before it acknowledges",
    "serve": "import, a one-hour job, memory and the cost of TLS, at 200,000 and 2 million readings",
    "series": "import, disk, a job and charts of 20 million packed readings, beside InfluxDB",
    "photographs": "30 cameras that send 3 MB at once, by HTTP and by MQTT",
    "dashboard": "how soon the page shows a system that is up, and what showing it costs its gateway",
    "mapreduce": "jobs beside DuckDB and Dask, on thin links, with slow and lost workers",
    "mapreduce_commands": "whole job commands on 15 forms of input, beside DuckDB's whole command",
    "many_files": "a job over 100 and 1,000 files, beside the same rows in one file; a small job's start",
    "missing_values": "jobs over tables with missing values, beside full tables and pandas",
    "mapreduce_dask": "what four Dask workers fetch from S3, and the client's memory for a large result",
    "sql": "a large SQL result, and queries after several imports and over 20 million rows, beside DuckDB",
    "gossip": "messages and latency of a broadcast, crashes, ten thousand birdhouses",
    "serf": "gossip in three lessons, beside Serf on Mininet",
    "machine": "an operation on the key-value machine",
}


def main(names: list[str]) -> int:
    """Run the named benchmarks, or all."""
    unknown = [name for name in names if name not in BENCHMARKS]
    if unknown:
        print(f"no such benchmark: {unknown[0]} (there are {', '.join(BENCHMARKS)})", file=sys.stderr)
        return 2
    skipped = [name for name in names or BENCHMARKS if missing(name)]
    if skipped:
        print(f"skipping {', '.join(skipped)}; {missing(*skipped)}", file=sys.stderr)
    failed = []
    for name in names or BENCHMARKS:
        if name in skipped:
            continue
        print(f"\n== {name}: {BENCHMARKS[name]}\n", flush=True)
        began_s = time.perf_counter()
        if subprocess.run([sys.executable, "-m", f"bench.{name}"], check=False).returncode:
            failed.append(name)
        print(f"\n({time.perf_counter() - began_s:.0f} s)", flush=True)
    if failed:
        print(f"failed: {', '.join(failed)}", file=sys.stderr)
    return 1 if failed or skipped else 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
