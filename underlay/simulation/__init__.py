"""The simulation fabric: runs plans in virtual time. The same plan and seed give an identical trace.

`Simulation().run(plan, folder)` writes a trace. `Simulation.from_plan(plan)` returns a `World` to step
through.

>>> from underlay.node import Node
>>> from underlay.simulation import Simulation, plan_of
>>> world = Simulation.from_plan(plan_of({"a": {"node": Node}, "b": {"node": Node}}, [("a", "b")]))
>>> world.run_until(3.0)
>>> [record["event"] for record in world.records()]
['run-started', 'node-started', 'node-started']

Start at `world`, which `fabric` runs. `scenario` builds small plans.

- How does a node run, crash and restart? `incarnation`, `host`
- What hardware does it have? `computer`, `disk`
- How does a message travel? `transport`, then `forwarding`, then `media`
- How is TCP simulated? `streams`, with `tcp_sender`, `tcp_receiver` and `congestion`. TLS? `handshake`
- Which keep-alives are only counted? `idle_pings`
- When do faults happen? `schedule`, `message_faults`
- How does it run by the wall clock? `pacer`, with `live_world` and `live_work`
- What is recorded? `usage` and `peaks` for load, `drops` and `holdings` for observations, and `recording` for
  messages
"""

from underlay.simulation.fabric import Simulation
from underlay.simulation.message_faults import Rule
from underlay.simulation.scenario import every_pair, plan_of
from underlay.simulation.world import World

__all__ = ["Rule", "Simulation", "World", "every_pair", "plan_of"]
