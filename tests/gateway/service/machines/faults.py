"""Faults of one machine among `others`. Each lasts for its `with` block, and leaves a majority connected."""

from __future__ import annotations

import os
import signal
from contextlib import contextmanager

from underlay.kernel.namespace import processes_in, signal_processes


@contextmanager
def kill_machine(victim, others, rng):
    victim.kill()
    yield
    victim.start()


@contextmanager
def isolate(victim, others, rng):
    """Clients still reach the victim."""
    for other in others:
        victim.cut(other)
        other.cut(victim)
    yield
    for machine in (victim, *others):
        machine.heal()


@contextmanager
def kill_process(victim, others, rng):
    """The service must start it again."""
    os.kill(rng.choice([pid for pid in processes_in(victim.namespace) if pid != victim.pid]), signal.SIGKILL)
    yield


@contextmanager
def cut_one_direction(victim, others, rng):
    victim.cut(rng.choice(others))
    yield
    victim.heal()


@contextmanager
def pause(victim, others, rng):
    signal_processes([victim.namespace], signal.SIGSTOP)
    yield
    signal_processes([victim.namespace], signal.SIGCONT)


@contextmanager
def restart_all(victim, others, rng):
    """All machines are killed, and the victim returns last."""
    for machine in (victim, *others):
        machine.kill()
    for other in others:
        other.start()
    yield
    victim.start()


FAULTS = (kill_machine, isolate, kill_process, cut_one_direction, pause, restart_all)
