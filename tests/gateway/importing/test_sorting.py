"""The external sort of an import."""

from edge.observation import Observation, ObservationId
from gateway.importing.sorting import SortedReadings


def test_more_runs_than_one_merge_takes_are_sorted_and_numbered_by_file(tmp_path):
    ordered = [Observation(ObservationId("box", 0), "t", float(n), 0.0, b"\x01") for n in range(101)]
    readings = SortedReadings(tmp_path, run_bytes=300)
    for file in (0, 0, 1):
        for observation in reversed(ordered):
            readings.add(file, observation)
    assert len(list(tmp_path.iterdir())) > 128
    assert list(readings.ordered()) == [(each.encode(), copy) for each in ordered for copy in (0, 1, 0)]
    assert list(readings.ordered(distinct=True)) == [
        (each.encode(), copy) for each in ordered for copy in (0, 1)
    ]
