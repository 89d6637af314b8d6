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
        self.made_s = {each["id"]: each["t"] for each in self.records("generated")}
        assert self.made_s
        self.delivered = Counter(each["id"] for each in self.records("delivered"))
        self.on_time = {
            (each["id"], each["device"])
            for each in self.records("delivered")
            if each["t"] - self.made_s[each["id"]] <= spec["deadline_s"]
        }
        self.sent = Counter()
        for each in self.records("messages-sent"):
            self.sent[each["message"]] += each["count"]

    def records(self, event):
        return [each for each in self._records if each["event"] == event]
