"""An export of real photographs can be imported."""

from random import Random

import pytest

from birdhouse import import_files
from tests.gateway.service.served import served

pytestmark = pytest.mark.integration


def test_exported_photographs_are_imported_whole_and_once(tmp_path):
    picture = b"\xff\xd8" + Random(1).randbytes(4_300_000)
    with served(tmp_path / "data") as service:
        service.patiently("/api/v1/topics/birdhouse/nest-a/photograph", picture)
        for form, new in (("ndjson", 1), ("csv", 0)):
            exported = service.patiently(f"/api/v1/devices/nest-a/photograph/observations?format={form}")
            file = tmp_path / f"export.{form}"
            file.write_bytes(exported.replace(b"nest-a", b"nest-b"))
            result = import_files(file, service.folder)
            assert (result.readings, result.new, result.bad_row_count) == (1, new, 0)
        assert service.patiently("/api/v1/devices/nest-b/photograph/latest.jpg") == picture
