"""Forecasts how long simulations will take, and shows their progress if that is over ten seconds.

The cost of a run depends on the protocol, the network and the machine, so nothing is assumed about it. A run
is `watched`: it pauses at fixed points of its virtual time and reports the share that is done. `Progress`
collects these reports, from this process or from workers. A pause schedules no event, so the trace is the
same as without it. A `StageDisplay` covers the time without a forecast: a slow set-up, and the summary.
"""

from __future__ import annotations

from collections import Counter, deque
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from threading import Lock
from time import monotonic
from typing import NamedTuple

from topologies.formats import run_time
from topologies.planning.experiment import Experiment
from topologies.running.stage_display import LONG_S, PLAIN_INTERVAL_S, StageDisplay, StatusLine, roughly
from underlay.support.stages import Stage, listening

_STEP_SHARE_MAX = 0.001
_STEP_GROWTH = 0.02
_FIRST_PAUSE_S = 1.0
_REPORT_INTERVAL_S = 0.5
_SETTLED_S = 3.0
_SETTLED_SHARE = 0.02
"""A run gets a forecast once it has lasted `_SETTLED_S` and completed this share."""
_PATIENCE_S = 7.0
"""After this long, a run gets a forecast even if it has completed less."""


class Step(NamedTuple):
    """What a run reports."""

    run: str
    architecture: str
    share: float | None
    """The completed share of the virtual time. None once the run has written its results."""
    stage: Stage | None = None
    """What the run does besides simulating. With it, `share` has no meaning."""
    time_s: float = 0.0
    """The virtual time that the run has reached."""


OnStep = Callable[[Step], None]


def unwatched(_: Step) -> None:
    """The `OnStep` of an emulation. It has a countdown, and must fork before the display's thread exists."""


@contextmanager
def watched(report: OnStep, run: str, experiment: Experiment) -> Iterator[Iterator[float]]:
    """Report the progress of the run in the block. Yields the virtual times at which it must pause."""
    duration_s = experiment.spec.duration_s
    due_s = 0.0

    def report_rarely(step: Step, *, always: bool) -> None:
        nonlocal due_s
        if always or monotonic() >= due_s:
            report(step)
            due_s = monotonic() + _REPORT_INTERVAL_S

    def pauses() -> Iterator[float]:
        for time_s in pause_times(duration_s):
            yield time_s
            step = Step(run, experiment.name, time_s / duration_s, time_s=time_s)
            report_rarely(step, always=time_s == duration_s)

    def on_stage(stage: Stage | None) -> None:
        if stage is not None:
            report_rarely(Step(run, experiment.name, 0.0, stage), always=not stage.done)

    report(Step(run, experiment.name, 0.0))
    with listening(on_stage):
        yield pauses()
    report(Step(run, experiment.name, None))


def pause_times(duration_s: float) -> Iterator[float]:
    """Steps begin short and grow, because even a thousandth of a simulated year can take minutes."""
    step_max_s = _STEP_SHARE_MAX * duration_s
    time_s = min(_FIRST_PAUSE_S, step_max_s)
    while time_s < duration_s:
        yield time_s
        time_s += min(_STEP_GROWTH * time_s, step_max_s)
    yield duration_s


class Progress:
    """Tells `say` about simulations that take long. `update` may be called from any thread.

    Args:
        architectures: that of each planned run.
        at_once: the number of runs at a time.
    """

    def __init__(self, say: Callable[[str], None], architectures: Iterable[str], at_once: int = 1) -> None:
        self._say = say
        self._line = say if isinstance(say, StatusLine) else None
        self._display = StageDisplay(self._line.status if self._line else say, rewrites=bool(self._line))
        self._at_once = at_once
        self._waiting = Counter(architectures)
        self._planned = self._waiting.total()
        self._running: dict[str, _Pace] = {}
        self._ended: Counter[str] = Counter()
        self._spent_s: dict[str, float] = {}
        """The total real time of the finished runs, by architecture."""
        self._start_s = monotonic()
        self._said_s: float | None = None
        self._lock = Lock()

    def __enter__(self) -> Progress:
        return self

    def __exit__(self, *_: object) -> None:
        self._display.close()

    def update(self, step: Step) -> None:
        if step.stage is not None:
            self._display.update(step.stage)
            return
        is_simulating = step.share is not None and step.share < 1
        self._display.update(Stage("simulating" if is_simulating else "writing the results"))
        with self._lock:
            now_s = monotonic() - self._start_s
            self._note(step, now_s)
            left_s = self._left_s()
            if left_s is not None:
                self._tell(now_s, left_s)

    def _note(self, step: Step, now_s: float) -> None:
        name = step.architecture
        if step.run not in self._running:
            self._waiting[name] -= 1
            self._running[step.run] = _Pace(name, now_s)
        if step.share is None:
            self._ended[name] += 1
            pace = self._running.pop(step.run)
            self._spent_s[name] = self._spent_s.get(name, 0.0) + now_s - pace.start_s
        else:
            self._running[step.run].add(now_s, step.share)
            self._running[step.run].time_s = step.time_s

    def _left_s(self) -> float | None:
        """Estimate the time left. None while no run has shown its pace.

        A run without a pace of its own is taken to be like the others of its architecture, or else like the
        mean of all architectures. So the forecast can grow when a slow architecture begins.
        """
        runs = self._ended.copy()
        total_s = dict(self._spent_s)
        for pace in self._running.values():
            if pace.left_s is not None:
                runs[pace.architecture] += 1
                total_s[pace.architecture] = total_s.get(pace.architecture, 0.0) + pace.spent_s + pace.left_s
        if not runs:
            return None
        means_s = {name: total_s[name] / count for name, count in runs.items()}
        overall_mean_s = sum(means_s.values()) / len(means_s)
        usual_s = dict.fromkeys(self._waiting, overall_mean_s) | means_s
        running_s: list[float] = []
        for pace in self._running.values():
            if pace.left_s is None:
                running_s.append(max(usual_s[pace.architecture] - pace.spent_s, 0.0))
            else:
                running_s.append(pace.left_s)
        waiting_s = sum(count * usual_s[name] for name, count in self._waiting.items())
        # The work is divided among the workers, but it cannot end before its longest run does.
        return max([*running_s, (sum(running_s) + waiting_s) / self._at_once])

    def _tell(self, now_s: float, left_s: float) -> None:
        if self._said_s is None:
            # Stay silent if the work is short, has only just begun, or is nearly over.
            if now_s + left_s <= LONG_S or now_s < _SETTLED_S or left_s < _SETTLED_S:
                return
            self._said_s = now_s
            self._say(f"simulating will take about {roughly(now_s + left_s)}")
        self._display.postpone()
        running_shares = sum(pace.share for pace in self._running.values())
        done = (self._ended.total() + running_shares) / self._planned
        text = f"{int(100 * done)} % simulated{self._time_reached()}, about {roughly(left_s)} left"
        if self._line is not None:
            self._line.status(text if done < 1 else "writing the results")
        elif done < 1 and now_s - self._said_s >= max(PLAIN_INTERVAL_S, now_s / 5):
            self._said_s = now_s
            self._say(text)

    def _time_reached(self) -> str:
        """The virtual time of the run that is furthest behind. In a long run, the percentage hardly moves."""
        minutes = min((pace.time_s for pace in self._running.values()), default=0.0) // 60
        return f" (at {run_time(60 * minutes)})" if minutes else ""


class _Pace:
    """Forecasts the remaining time of one run from its speed in the second half of its elapsed time.

    A run begins with building the network and with all devices connecting at once. That says little about
    the rest. So there is no forecast before the run is well under way, or has been slow for long.
    """

    def __init__(self, architecture: str, start_s: float) -> None:
        self.architecture = architecture
        self.start_s = start_s
        self.spent_s = self.share = self.time_s = 0.0
        self.left_s: float | None = None
        self._recent = deque[tuple[float, float]]()
        """Time spent and share done."""

    def add(self, now_s: float, share: float) -> None:
        self.spent_s = now_s - self.start_s
        self.share = share
        self._recent.append((self.spent_s, share))
        # Move the oldest sample up to the middle of the elapsed time, and past samples without progress.
        while len(self._recent) > 2:
            _, oldest_share = self._recent[0]
            next_sample_s, _ = self._recent[1]
            if oldest_share and next_sample_s > self.spent_s / 2:
                break
            self._recent.popleft()
        then_s, then_share = self._recent[0]
        wait_s = _SETTLED_S if share >= _SETTLED_SHARE else _PATIENCE_S
        if self.spent_s >= wait_s and share > then_share > 0:
            self.left_s = (1 - share) * (self.spent_s - then_s) / (share - then_share)
