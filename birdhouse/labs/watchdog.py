"""Stops a solution that does not come to an end, and names the line at which it was.

A thread interrupts the main thread ten times a second, which then looks at its own stack. The limits are on
CPU time and on counts, so a busy machine does not reach them sooner. The time in a debugger does not count.

It cannot stop a loop inside one call of C code, such as `sum(itertools.count())`. A grader's `timeout` does.
"""

from __future__ import annotations

import _thread
import signal
import sys
import threading
from collections.abc import Callable, Collection, Iterator
from contextlib import contextmanager
from time import thread_time
from traceback import StackSummary, walk_stack
from types import FrameType
from typing import Any

import pytest

CALL_S_MAX = 3.0
"""The CPU time of one call of a handler or a constructor."""
IMPORT_S_MAX = 10.0
RUN_S_MAX = 60.0
"""The CPU time of a whole run. It catches what no count does, such as messages that keep growing."""

_INTERVAL_S = 0.1
_SAMPLE_S_MIN = 0.05
"""Each sample counts as this much time at least, because a call that sleeps uses no CPU. A busy machine
does no harm: a sample needs the main thread to run, and a right handler then ends at once."""
_DEBUGGERS = ("bdb", "_pydevd_bundle")
_CONTEXT_MODULE = "underlay.races.process"
_FRAMES_SHOWN = 4
_SIGNAL = getattr(signal, "SIGVTALRM", signal.SIGTERM)


class Overrun(pytest.fail.Exception):  # type: ignore[name-defined, misc]
    """Fails the test with only its text. It is no `Exception`, so `except Exception` lets it pass."""

    def __init__(self, text: str) -> None:
        super().__init__(text, pytrace=False)


@contextmanager
def limited(
    files: Collection[str], call_s_max: float, excess: Callable[[], str | None] = lambda: None
) -> Iterator[None]:
    """Raise `Overrun` if the code in `files` exceeds a limit. `excess` describes a count that is too high."""
    if threading.current_thread() is not threading.main_thread():  # Only that one can be interrupted.
        yield
        return
    sampler = _Sampler(files, call_s_max, excess)
    tracer, profiler = sys.gettrace(), sys.getprofile()
    handler = signal.signal(_SIGNAL, sampler.on_signal)
    done = threading.Event()
    thread = threading.Thread(target=_interrupt_until, args=(done,), daemon=True)
    thread.start()
    try:
        yield
    finally:
        if sampler.report:
            sys.setprofile(profiler)
            sys.settrace(tracer)
        done.set()
        thread.join()
        signal.signal(_SIGNAL, handler)
    # A run may end between two samples. Its verdict must not depend on that.
    if report := sampler.report or excess():
        raise Overrun(report)


def _interrupt_until(done: threading.Event) -> None:
    while not done.wait(_INTERVAL_S):
        if hasattr(signal, "pthread_kill"):
            signal.pthread_kill(threading.main_thread().ident or 0, _SIGNAL)
        else:  # Windows only simulates the signal, which does not end a sleep early.
            _thread.interrupt_main(_SIGNAL)


class _Sampler:
    def __init__(self, files: Collection[str], call_s_max: float, excess: Callable[[], str | None]) -> None:
        self.report: str | None = None
        """Why and where the solution was stopped."""
        self._files = files
        self._call_s_max = call_s_max
        self._excess = excess
        self._sampled_s = thread_time()
        self._run_s = 0.0
        self._call: FrameType | None = None
        """The solution's outermost frame in the latest sample."""
        self._call_s = 0.0

    def on_signal(self, _: int, frame: FrameType | None) -> None:
        before_s, self._sampled_s = self._sampled_s, thread_time()
        stack = [caller for caller, _ in walk_stack(frame)]
        modules = [caller.f_globals.get("__name__", "") for caller in stack]
        if any(module.startswith(_DEBUGGERS) for module in modules):
            self._call = None
            return
        used_s = self._sampled_s - before_s
        self._run_s += used_s
        own = [caller for caller in stack if caller.f_code.co_filename in self._files]
        if not own:
            return
        if own[-1] is self._call:
            self._call_s += max(used_s, _SAMPLE_S_MIN)
        else:
            self._call, self._call_s = own[-1], 0.0
        if not self.report and (reason := self._reason(own[-1], is_in_context=_CONTEXT_MODULE in modules)):
            places = [(caller, caller.f_lineno or caller.f_code.co_firstlineno) for caller in own]
            lines = StackSummary.extract(reversed(places[:_FRAMES_SHOWN])).format()
            self.report = f"{reason}\nIt was stopped here:\n{''.join(lines).rstrip()}"
        if self.report:
            # A bare `except:` catches even this. So each further line of the solution raises it again.
            # Python removes a trace function that has raised, and the profile function puts it back.
            self._trace_lines(own[0])
            sys.setprofile(self._trace_lines)
            raise Overrun(self.report)

    def _reason(self, call: FrameType, *, is_in_context: bool) -> str | None:
        if self._call_s > self._call_s_max:
            name = call.f_code.co_qualname.replace("<module>", "the import of the file")
            return (
                f"No return: {name} was still running after {self._call_s_max:g} s. "
                "Nothing else happens until it returns, so it must not wait or sleep."
            )
        if self._run_s > RUN_S_MAX:
            return f"Too slow: one run took over {RUN_S_MAX:g} s of CPU time."
        # Within `ctx.send` or `ctx.set_timer`, the solution is at the line that feeds a storm.
        return self._excess() if is_in_context else None

    def _trace_lines(self, frame: FrameType, *_: object) -> None:
        for caller, _line in walk_stack(frame):
            if caller.f_code.co_filename in self._files:
                caller.f_trace = self._raise_at_line
        sys.settrace(lambda *_: None)  # A frame's own trace function runs only while there is a global one.

    def _raise_at_line(self, _frame: FrameType, event: str, _argument: object) -> Any:
        if event == "line" and self.report:
            raise Overrun(self.report)
        return self._raise_at_line
