"""An independent computation of `summary.json` from the definitions in `docs/results.md`.

It uses plain loops over the run's JSON files and imports nothing from the product.
"""

from collections import Counter

from tests.topologies.metrics.reference import costs, failures, storage, timeliness
from tests.topologies.metrics.reference.run import Run


def summary(folder):
    run = Run(folder)
    manifest, pairs = run.manifest, run.pairs
    outages = failures.outages(run)
    behind = [outage for outage in outages if storage.is_behind_the_sink(run, outage)]
    before = [outage for outage in outages if outage not in behind]
    failed = {o["subject"]: o["start_s"] for o in outages if o["kind"] == "crash" and o["end_s"] is None}
    copied = ["name", "architecture", "seed", "subscribers", "duration_s", "warmup_s", "stop_s", "deadline_s"]
    chosen = manifest["chosen"]
    return {
        "schema": 3,
        "revision": 2,
        "run": {key: manifest[key] for key in [*copied, "set_aside"]}
        | {key: chosen[key] for key in ("fabric", "enforcer")}
        | {key: manifest["verdict"][key] for key in ("validity", "reason")}
        | {"simulated": chosen["fabric"] == "simulation" != chosen["asked"]},
        "delivery": timeliness.delivery(pairs),
        "storage": timeliness.delivery([p for p in pairs if p.receiver == run.sink]),
        "by_kind": {
            kind: timeliness.delivery([p for p in pairs if p.kind == kind]) | {"quantiles_s": []}
            for kind in {p.kind for p in pairs}
        },
        "tier": storage.tier(run, behind),
        "age": timeliness.age(run),
        "traffic": costs.traffic(run),
        "links": costs.links(run),
        "load": costs.load(run),
        "energy": costs.energy(run, outages),
        "cache": costs.cache(run),
        "outages": outages,
        "effects": [failures.effect(run, o, before) for o in before if run.start <= o["start_s"] < run.stop],
        "survivors": failures.survivors(run, failed) | {"weight": manifest["weight"]},
        "convergence": timeliness.convergence(run, failed),
        "series": timeliness.series(run),
        "discarded": Counter(r["reason"] for r in run.all("discarded")),
        "disconnects": len(run.all("session-changed", state="disconnected")),
        "health": health(run),
        "disk_losses": [
            {"kind": r["fault"]["fault"], "device": r["fault"]["device"], "at_s": r["t"]}
            for r in run.all("fault-applied")
            if r["fault"]["fault"] in ("lose-disk", "rot-disk")
        ],
        "dead_letters": Counter(run.dead_letters.values()),
    }


def health(run):
    how = {"killed": "by a signal", "disk-failed": "on a failed disk", "disk-damaged": "on a damaged disk"}
    ended = []
    for r in run.all("process-ended"):
        if r["cause"] != "finished":
            what = f"{r['program']} ended {how.get(r['cause'], 'by itself')}, status {r['status']}"
            ended.append(": ".join([r["device"], what, *r["last_lines"][-1:]]))
    return {
        "verified": run.manifest["verdict"]["health"],
        "slow_handlers": len(run.all("slow-handler")),
        "malformed": len(run.all("malformed")),
        "ended_processes": ended,
        "warnings": [
            f"at {r['t']:.1f} s: {r['warning']}" for r in run.all("fault-applied") if r.get("warning")
        ],
    }
