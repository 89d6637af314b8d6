"""A map task's output files."""

from gateway.mapreduce.compute.map_output import MapOutput
from gateway.mapreduce.compute.scratch import MemoryScratch
from gateway.mapreduce.jobs import ready_made
from gateway.mapreduce.loading.job_loading import load


def test_removing_the_spills_keeps_the_stored_readings_of_the_task():
    """The task reads them again afterwards, to check the ends of intervals."""
    scratch = MemoryScratch()
    scratch.append("m0.split", b"readings")
    output = MapOutput(load(ready_made("count")), scratch, "m0")
    output.spill([])
    sizes = output.finish([])
    assert sorted(scratch.files) == [*(f"m0.{part}" for part in range(len(sizes))), "m0.split"]
