"""Other contents under a known sequence number are kept, and retries are stored once."""

import duckdb
import pytest
from msgspec.structs import replace

from gateway.delivery.destinations.columnar import ColumnarFolder
from gateway.delivery.destinations.disk import ImagesFolder
from gateway.delivery.destinations.lines import LinesFile
from gateway.messages import Devices, Fetch, TimeRange
from gateway.observations.duplicates import RETRY_WINDOW_S, Duplicates
from tests.gateway.scene import HOSTS, Scene, make_observations
from underlay.faults import Crash, Heal, Partition, Restart

(FIRST,) = make_observations(1)
SAME_NUMBER = [FIRST, replace(FIRST, t_event=999.0), replace(FIRST, t_event=999.0, payload=b"other")]


def stored(scene):
    return list(scene.ask(TimeRange("cam1", "temperature"), for_s=1.0).observations)


@pytest.mark.parametrize("kind", ["primary-backup", "paxos", "sharded"])
def test_a_reused_number_is_kept_and_counted(kind):
    scene = Scene(kind)
    assert scene.offer(*SAME_NUMBER * 2) == ["kept"] * 3 + ["duplicate"] * 3
    assert ["used before" in decision.reason for decision in scene.decisions[:3]] == [False, True, True]
    assert stored(scene) == SAME_NUMBER
    (device,) = scene.ask(Devices(), for_s=1.0)
    assert (device.kept, device.duplicates, device.reused_numbers) == (3, 3, 2)
    assert scene.ask(Fetch(device.latest[0].key), for_s=1.0) == SAME_NUMBER[-1]


@pytest.mark.parametrize("size_bytes", [10, 50_000])
def test_a_restarted_gateway_overwrites_nothing_and_stores_no_retry(size_bytes):
    a, b, c = (replace(FIRST, payload=letter * size_bytes) for letter in (b"a", b"b", b"c"))
    scene = Scene()
    scene.offer(a, b)
    scene.world.apply(Partition((HOSTS,)))
    for _ in range(2):
        scene.world.apply(Crash("sink"))
        scene.world.apply(Restart("sink"))
        scene.run(1.0)
        scene.offer(c, b, replace(a, t_gen=2.0))
    scene.world.apply(Heal())
    scene.run(10.0)
    expected = {a.key(): a, b.alternate_key(): b, c.alternate_key(): c}
    assert {key: scene.ask(Fetch(key), for_s=1.0) for key in scene.do(b"KEYS", b"obs:*")} == expected
    assert scene.world.durable("sink/gateway") == {}


@pytest.mark.parametrize(
    ("sent", "retries"),
    [
        pytest.param([(1, b"a", 0), (2, b"a", 1), (1, b"a", 9)], [2], id="a retry"),
        pytest.param([(1, b"a", 0), (1, b"a", RETRY_WINDOW_S + 1)], [], id="the same value much later"),
        pytest.param(
            [(1, b"a", 0), (2, b"b", 1), (1, b"c", 2), (2, b"b", 3), (1, b"c", 4)], [4], id="a reboot"
        ),
    ],
)
def test_observations_without_a_time(sent, retries):
    duplicates, recognized = Duplicates(generation_size=2), []
    for n, (sequence, payload, at_s) in enumerate(sent):
        one = replace(*make_observations(sequence), payload=payload, t_event=float(at_s))
        if duplicates.has(one, one.exact_fingerprint(), undated=True):
            recognized.append(n)
        else:
            duplicates.add(one, one.exact_fingerprint(), undated=True)
    assert recognized == retries


def test_the_oldest_are_forgotten():
    duplicates, some = Duplicates(generation_size=2), make_observations(*range(5))
    for one in some:
        duplicates.add(one, one.exact_fingerprint(), undated=False)
    assert [one for one in some if duplicates.has(one, one.exact_fingerprint(), undated=False)] == some[2:]


@pytest.mark.parametrize("opened", [lambda folder: LinesFile(folder / "index.jsonl"), ImagesFolder])
def test_files_keep_reused_numbers_once(tmp_path, opened):
    opened(tmp_path).write(SAME_NUMBER[:2])
    opened(tmp_path).write(SAME_NUMBER * 2)
    assert len((tmp_path / "index.jsonl").read_text().splitlines()) == 3


def test_parquet_keeps_reused_numbers_once_and_guesses_no_types(tmp_path):
    ColumnarFolder(tmp_path).write(SAME_NUMBER[:2])
    ColumnarFolder(tmp_path).write(SAME_NUMBER * 2)
    with duckdb.connect() as database:
        table = database.sql(f"SELECT t_event, value, payload FROM '{tmp_path}/**/*.parquet'")
        assert [str(column_type) for column_type in table.types] == ["DOUBLE", "VARCHAR", "BLOB"]
        assert table.fetchall() == [
            (observation.t_event, None, observation.payload) for observation in SAME_NUMBER
        ]
