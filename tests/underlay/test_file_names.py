"""Any names become distinct entries of one folder, and ordinary names stay as they are."""

import sys
from pathlib import PurePosixPath, PureWindowsPath

import pytest
from hypothesis import given
from hypothesis import strategies as st

from underlay.run_files import capture_files, program_folders, program_logs
from underlay.support.file_names import file_names


@pytest.mark.parametrize(
    "name", ["star", "CoAP", "on the hub", "MQTT (QoS 1)", "802.15.4", "Köln", "star,loss_ratio=0.05,seed=1"]
)
def test_an_ordinary_name_stays(name):
    assert file_names([name]) == [name]


@pytest.mark.parametrize(
    ("names", "expected"),
    [
        pytest.param(
            ["CoAP/UDP", "a\\b", "C:x", "a\0b"], ["CoAP_UDP", "a_b", "C_x", "a_b-2"], id="characters"
        ),
        pytest.param(["..", ".", "../up", "/top", "end "], ["__", "_", "_._up", "_top", "end_"], id="dots"),
        pytest.param([""], ["_"], id="empty"),
        pytest.param(["x" * 300, "x" * 301], ["x" * 240, "x" * 240 + "-2"], id="long"),
        pytest.param(["x" + "ö" * 200], ["x" + "ö" * 119], id="cut between characters"),
        pytest.param(["Fast", "fast", "FAST"], ["Fast", "fast-2", "FAST-3"], id="case"),
        pytest.param(["\xe9", "e\u0301"], ["\xe9", "e\u0301-2"], id="two encodings of an accent"),
        pytest.param(["a/b", "a_b"], ["a_b-2", "a_b"], id="a name that fits keeps its place"),
        pytest.param(["a", "a", "a-2"], ["a", "a-3", "a-2"], id="a number that is taken is skipped"),
        pytest.param(["Logs"], ["Logs-2"], id="reserved"),
    ],
)
def test_other_names_are_changed(names, expected):
    assert file_names(names, reserved=["logs"]) == expected


@pytest.mark.parametrize(("platform", "expected"), [("linux", "CON"), ("win32", "_CON")])
def test_only_windows_reserves_the_names_of_its_devices(monkeypatch, platform, expected):
    monkeypatch.setattr(sys, "platform", platform)
    assert file_names(["CON", "CONFIRMED"]) == [expected, "CONFIRMED"]


@given(st.lists(st.text("aA./\\: -2\0ö", max_size=4) | st.text().map(lambda text: text * 100)))
def test_any_names_become_distinct_entries_of_the_folder(names):
    files = file_names(names)
    assert len({file.casefold() for file in files}) == len(names)
    for file in files:
        assert PurePosixPath(file).name == PureWindowsPath(file).name == file != ".."
        assert 0 < len(f"{file}.pcapng".encode()) <= 255


def test_the_captures_do_not_depend_on_the_order_of_the_media():
    expected = {"a/b": "a_b.pcapng", "a:b": "a_b-2.pcapng", "cam1-hub": "cam1-hub.pcapng"}
    assert capture_files(expected) == capture_files(reversed(expected)) == expected


@pytest.mark.parametrize(("has_store", "folder"), [(False, "store"), (True, "store-2")])
def test_a_program_does_not_get_the_disk_of_the_nodes(has_store, folder):
    assert program_folders(["store", "web"], has_store=has_store) == {"store": folder, "web": "web"}
    assert program_logs("cam1", ["store"]) == {"store": "cam1-store.log"}
