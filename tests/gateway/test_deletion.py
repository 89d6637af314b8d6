"""`birdhouse kv delete` frees the space of a picture."""

import pytest

from edge.observation import Observation, ObservationId
from gateway.large_observations import Manifest
from kv import service
from tests.kv.command_line import done, free_ports, serving


@pytest.mark.slow
def test_the_last_key_of_a_picture_takes_its_chunks_with_it(tmp_path):
    picture = Observation(ObservationId("cam", 1), "photograph", 1.0, 1.0, bytes(100_000))
    manifest, folder = Manifest.of(picture), tmp_path / "store"
    with serving(folder, "--port", str(free_ports(10))):
        for key in (picture.key(), picture.alternate_key(), *manifest.chunk_keys()):
            service.put(folder, key, manifest.encode())
        assert done("delete", picture.key().decode(), "absent", "--dir", folder) == b"1\n"
        assert service.scan(folder) == [*manifest.chunk_keys(), picture.alternate_key()]
        assert done("delete", picture.alternate_key().decode(), "--dir", folder) == b"1\n"
        assert service.scan(folder) == []
