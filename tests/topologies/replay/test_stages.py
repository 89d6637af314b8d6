"""`replay` of the folder of `kv test`."""

import json
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

import birdhouse
from tests.launcher import BIRDHOUSE
from topologies.store_testing.protocol import Lines, parse

pytestmark = pytest.mark.integration

STORE = Path(__file__).parents[3] / "examples" / "store.py"


@pytest.fixture(scope="module")
def folder(tmp_path_factory):
    folder = tmp_path_factory.mktemp("kv") / "test"
    command = [*BIRDHOUSE, "kv", "test", "--stage", "lossy", "--out", folder]
    subprocess.run(
        [*command, "--duration", "0.2", "--", sys.executable, STORE], capture_output=True, check=False
    )
    return folder


def test_a_test_and_its_stage_replay_the_recorded_messages_and_faults(folder):
    sent = (folder / "lossy/messages.jsonl").read_text().count('"event":"sent"')
    (stage,) = json.loads((folder / "result.json").read_text())["stages"]
    for path in (folder, folder / "lossy"):
        replay = birdhouse.replay(path)
        assert len(replay.messages) == sent > 0
        assert all(f"-- {fault['description']}" in str(replay) for fault in stage["faults"])
        assert replay.export("html") == (folder / "lossy/replay.html").read_text()
        assert replay.export("mermaid").startswith("sequenceDiagram")
        assert json.loads(replay.export("perfetto"))["traceEvents"]


def test_a_message_whose_time_was_rounded_past_the_end_is_replayed(folder, tmp_path):
    copy = shutil.copytree(folder, tmp_path / "test")
    messages = birdhouse.replay(copy).messages
    result = json.loads((copy / "result.json").read_text())
    result["stages"][0]["duration_s"] = messages[-1].t_s - 4e-7
    (copy / "result.json").write_text(json.dumps(result))
    assert len(birdhouse.replay(copy).messages) == len(messages)


def test_a_key_selects_its_calls_and_the_stores_own_messages(folder):
    calls = [json.loads(line) for line in (folder / "lossy/calls.jsonl").read_text().splitlines()]
    key = calls[0]["key"]
    messages = birdhouse.replay(folder, key=str(key)).messages
    asked = {int(message.fields["msg_id"]) for message in messages if message.source.startswith("c")}
    assert asked == {call["number"] for call in calls if call["key"] == key}
    assert any(message.source[0] == message.target[0] == "n" for message in messages)


def test_refuses_what_a_stage_lacks(folder):
    with pytest.raises(birdhouse.InputError, match="no observations or elections"):
        birdhouse.replay(folder, election=1)
    with pytest.raises(birdhouse.InputError, match="--format text"):
        birdhouse.replay(folder, key="0").export("html")


def test_a_message_is_recorded_whole_and_under_the_keys_within_it():
    def recorded(**body):
        line = json.dumps({"src": "n1", "dest": "n2", "body": body})
        return Lines().add(parse("n1", line.encode())).contents

    entries = [{"term": 3, "op": {"type": "write", "key": n % 3, "value": n}} for n in range(20)]
    contents = recorded(type="append", entries=entries)
    assert (json.loads(contents.fields["entries"]), contents.keys) == (entries, ("0", "1", "2"))
    contents = recorded(type="append", entries=entries * 100, term=3)
    assert len(contents.fields["entries"]) < 2010
    assert contents.fields["term"] == "3"
