"""A simulated storage tier without faults, and a client that asks it one request at a time."""

from kv.messages import LEADS, AskStatus, Status
from kv.tiers import Tier
from tests.kv.small import Ask, Asker
from underlay.network import Device, Link, Network
from underlay.node import Address
from underlay.plan import DevicePlan, NodePlan, Plan
from underlay.simulation import World, every_pair
from underlay.simulation.scenario import WIRE

HOSTS = [f"store{number}" for number in range(1, 6)]


def running(made: Tier) -> World:
    """The tier, and an asker, all in range of each other."""
    nodes = made.nodes()
    nodes["c"] = (NodePlan("asker", Asker, 7000),)
    network = Network(
        tuple(Device(name) for name in nodes), tuple(Link(a, b, WIRE, WIRE) for a, b in every_pair(nodes))
    )
    devices = {name: DevicePlan(plans) for name, plans in nodes.items()}
    return World(Plan(seed=1, duration_s=60.0, network=network, devices=devices))


def ask(world: World, replica: Address, question: object) -> object:
    node = world.node("c/asker")
    assert isinstance(node, Asker)
    node.answers.clear()
    world.inject("c/asker", Ask(replica, question))  # type: ignore[arg-type]
    world.run_until(world.now + 1.0)
    ((answer,),) = node.answers.values()
    return answer


def status(world: World, replica: Address) -> Status:
    answer = ask(world, replica, AskStatus(1))
    assert isinstance(answer, Status)
    return answer


def leader(world: World, replicas: tuple[Address, ...]) -> Status:
    (leading,) = [state for state in (status(world, replica) for replica in replicas) if state.role in LEADS]
    return leading
