"""An async client of the job coordinator."""

from __future__ import annotations

from gateway.ingest.http.answers import JobState
from gateway.ingest.http.clients.node_client import NodeUnavailable, RequestTracker
from gateway.mapreduce.engine.messages import (
    AskJobs,
    AskOne,
    AskPlan,
    AskRows,
    JobsTold,
    JobTold,
    NotThere,
    PlanTold,
    RowsTold,
    SplitPlan,
    Stop,
    Submit,
)
from gateway.mapreduce.inputs.key_ranges import KeyRanges
from gateway.mapreduce.inputs.splits import BadFile
from gateway.mapreduce.model.job import JobSource
from underlay.messages import Message


class JobClient(RequestTracker):
    """Sends requests through `send`. Methods raise NodeError if the coordinator reports an error."""

    async def submit(self, source: JobSource, paths: tuple[str, ...]) -> JobState:
        """Submit a job. Raises BadFile if it cannot use its input."""
        return _state(await self._request(lambda number: Submit(number, source, paths)))

    async def jobs(self) -> JobsTold:
        """Return all jobs, newest first, and the workers."""
        reply: JobsTold = await self._request(AskJobs)
        return reply

    async def job(self, id_: str) -> JobState:
        """Return a job with its tasks."""
        return _state(await self._request(lambda number: AskOne(number, id_)))

    async def cancel(self, id_: str) -> JobState:
        """Cancel a job unless it has ended, and return its state."""
        return _state(await self._request(lambda number: Stop(number, id_)))

    async def plan(
        self, slots: tuple[tuple[int, int], ...], ranges: KeyRanges | None = None
    ) -> tuple[SplitPlan, ...]:
        """Return the input splits for these slot ranges."""
        reply: PlanTold = await self._request(lambda number: AskPlan(number, slots, ranges))
        return reply.splits

    async def part(self, state: JobState, part: int, first: int = 0, count: int | None = None) -> bytes:
        """Return one part of a finished job's result, or up to `count` of its chunks."""
        numbers = range(first, state.chunks[part])[:count]
        chunks = [await self._chunk(state.id, part, number) for number in numbers]
        return b"".join(chunks)

    def on_message(self, message: Message) -> None:
        """Complete the request that this message answers, if any."""
        if isinstance(message, JobTold) and message.bad_input:
            self._complete(message.number, BadFile(message.problem))
        elif isinstance(message, JobTold | JobsTold | RowsTold | PlanTold):
            self._complete(message.number, message)
        elif isinstance(message, NotThere):
            self._complete(message.number, NodeUnavailable(message.problem))

    async def _chunk(self, job_id: str, part: int, chunk: int) -> bytes:
        reply: RowsTold = await self._request(lambda number: AskRows(number, job_id, part, chunk))
        return reply.data


def _state(reply: JobTold) -> JobState:
    assert reply.state is not None  # a reply without a state has raised NodeError
    return JobState.of(reply.state)
