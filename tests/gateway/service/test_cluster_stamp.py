"""An upgraded folder keeps its stamp and its feature level, and older releases no longer start in it."""

from typing import Literal

import msgspec
import pytest

from gateway.service.cluster_folder import ensure_local, open_machine
from gateway.service.cluster_stamp import STAMP, Stamp, read_levels, read_stamp


class FileOfVersion2(msgspec.Struct):
    version: Literal[1, 2]
    stamp: Stamp


@pytest.mark.parametrize("version", [1, 2])
def test_serving_a_released_folder_keeps_its_level_and_rules_out_a_downgrade(tmp_path, version):
    ensure_local(tmp_path / "service", lambda _: None)
    machine = open_machine(tmp_path / "service")
    with machine.claim():
        stamp = read_stamp(machine.data)
    released = stamp if version == 1 else FileOfVersion2(2, stamp)
    file = machine.data / STAMP
    file.write_bytes(msgspec.json.encode(released))
    assert read_stamp(machine.data) == stamp
    for _ in range(2):
        with machine.claim():
            assert read_stamp(machine.data) == stamp
            assert read_levels(machine.data).in_use == version
    with pytest.raises(msgspec.DecodeError):
        msgspec.json.decode(file.read_bytes(), type=type(released))
