"""Reference figures of outages, their effects, and survivors."""

from math import inf

import networkx as nx

from tests.topologies.metrics.reference.run import mean, steps
from tests.topologies.metrics.reference.timeliness import ages, counts, late

ENDED_BY = {
    "crash": ["restart"],
    "pause": ["resume", "crash"],
    "link-down": ["link-up", "heal"],
    "one-way-cut": ["link-up", "heal"],
    "partition": ["heal"],
    "degrade": ["restore-link"],
    "slow-disk": ["restore-disk"],
    "fail-disk": ["restart"],
    "process-ended": ["restart", "crash"],
}


def verb(record):
    fault = record.get("fault", {"fault": record["event"]})
    if fault.get("changes") == {}:
        return "restore-link"
    return "restore-disk" if fault.get("factor") == 1 and "commit_ms" not in fault else fault["fault"]


def devices(record):
    fields = record.get("fault", record)
    return [fields[key] for key in ("device", "a", "b", "source", "target") if key in fields]


def subject(record):
    if verb(record) == "partition":
        return " | ".join(", ".join(group) for group in record["fault"]["groups"])
    return (
        " → ".join(devices(record)) if verb(record) == "one-way-cut" else " – ".join(sorted(devices(record)))
    )


def ends(later, first):
    if later.get("ends") is not None and verb(first) != "process-ended":
        return later["ends"] == first.get("number")
    return verb(later) in ENDED_BY[verb(first)] and set(devices(later)) <= set(devices(first))


def until(outage):
    return outage["end_s"] or inf


def outages(run):
    deaths = ("killed", "error", "disk-damaged")
    records = [r for r in run.records if r["event"] == "fault-applied" or r.get("cause") in deaths]
    found = []
    for n, r in enumerate(records):
        if verb(r) not in ENDED_BY or r.get("warning"):
            continue
        end = next((later["t"] for later in records[n + 1 :] if ends(later, r)), None)
        new = {"kind": verb(r), "subject": subject(r), "start_s": r["t"], "end_s": end, "detail": ""}
        same = [o for o in found if (o["kind"], o["subject"]) == (verb(r), subject(r)) and r["t"] < until(o)]
        if same and verb(r) not in ("degrade", "slow-disk"):
            same[0]["end_s"] = max(same[0], new, key=until)["end_s"]
        else:
            found.append(new)
    return sorted(found, key=lambda o: (o["start_s"], until(o), o["subject"], o["kind"]))


def window(run, start, end):
    by_source = ages(run, start, end).values()
    return counts(run.between(start, end)) | {
        "start_s": start,
        "end_s": end,
        "age_mean_s": mean([each["mean_s"] for each in by_source]),
        "age_peak_s": max((each["peak_s"] for each in by_source), default=0),
    }


def effect(run, outage, everything):
    start, end = outage["start_s"], min(until(outage), run.stop)
    before = window(run, max([run.start] + [until(o) for o in everything if until(o) <= start]), start)
    following = min([run.stop] + [o["start_s"] for o in everything if o["start_s"] >= end])
    during = run.between(start, end)
    recovered = [p for p in during if until(outage) <= p.arrived < inf]
    back = recovery(run, outage, everything, before["ratio"])
    state, after_s = (back, None) if isinstance(back, str) else ("back", back)
    return {
        "outage": outage,
        "before": before,
        "during": window(run, start, end),
        "after": window(run, end, following),
        "through": sum(p.arrived < until(outage) for p in during),
        "recovered": len(recovered),
        "recovered_late": late(recovered),
        "lost": sum(p.arrived == inf for p in during),
        "recovery": {"state": state, "after_s": after_s},
    }


def recovery(run, outage, everything, baseline):
    """Windows are letters: `+` is at the baseline, `-` is below it."""
    if not baseline:
        return "cannot tell"
    start = outage["start_s"]

    def letters(first, end):
        ratios = {t: counts(run.between(t, min(t + 5, end)))["ratio"] for t in steps(first, end, 5)}
        times = [t for t in ratios if ratios[t] is not None]
        word = "".join("+" if ratios[t] >= 0.95 * baseline else "-" for t in times)
        return word, [0] + [t - start for t in times[1:]]

    word, after = letters(start, run.stop)
    if word.startswith("+++"):
        return 0
    amid_another = any(o["start_s"] + 0.25 < start < until(o) for o in everything)
    if amid_another and letters(start - 5, start)[0] == "-":
        return "cannot tell"
    following = min([run.stop] + [o["start_s"] for o in everything if o["start_s"] > start + 0.25])
    if outage["end_s"] and following > start + 5.25 and letters(start, start + 5)[0] == "-":
        outlasting = [o["start_s"] for o in everything if until(o) >= until(outage)]
        following = min([run.stop] + [t for t in outlasting if t >= following])
    if "+++" in word and start + after[word.index("+++")] <= following:
        return after[word.index("+++")]
    alone, after = letters(start, following)
    if alone.endswith("+") and until(outage) - 0.25 <= following < run.stop:
        return after[len(alone.rstrip("+"))]
    never = all("+++" not in each and not each.endswith("+") for each in (word, alone))
    return "not back" if never and following - start >= 15 else "cannot tell"


def survivors(run, failed):
    graph = nx.Graph([(link["a"], link["b"]) for link in run.manifest["links"]])
    graph.remove_nodes_from(failed)

    def machines(receiver):
        return [name for name in (run.sinks if receiver == run.sink else [receiver]) if name in graph]

    made = [p for p in run.between(max(failed.values(), default=0), inf) if p.source in graph]
    pairs = [p for p in made if machines(p.receiver)]
    reachable = [any(nx.has_path(graph, p.source, to) for to in machines(p.receiver)) for p in pairs]
    found = counts(pairs) | {"reachable": sum(reachable), "reachable_ratio": mean(reachable)}
    if made and not pairs:
        found |= {"ratio": 0, "reachable_ratio": 0}
    return found | {"k": len(failed), "failed": list(failed)}
