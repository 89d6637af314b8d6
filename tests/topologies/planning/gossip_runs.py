"""Runs a gossip spec in memory, and checks that every message can be decoded."""

from collections import Counter

import tomli_w

from topologies.planning.building import build_experiment
from topologies.running.runner import build_plan
from topologies.spec.reader import parse_spec
from underlay.simulation import World


class GossipRun:
    def __init__(self, spec):
        experiment = build_experiment(parse_spec(tomli_w.dumps(spec)), "gossip")
        self.world = World(build_plan(experiment), check_codec=True)
        self.world.run_until(spec["duration_s"])
        self.world.finish()
        self._records = self.world.records()
        self.made_s = {record["id"]: record["t"] for record in self.records("generated")}
        assert self.made_s
        self.delivered = Counter(record["id"] for record in self.records("delivered"))
        self.on_time = {
            (record["id"], record["device"])
            for record in self.records("delivered")
            if record["t"] - self.made_s[record["id"]] <= spec["deadline_s"]
        }
        self.sent = Counter()
        for tally in self.records("messages-sent"):
            self.sent[tally["message"]] += tally["count"]

    def records(self, event):
        return [record for record in self._records if record["event"] == event]
