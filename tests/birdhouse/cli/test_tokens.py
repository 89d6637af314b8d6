"""Token files, as editors save them."""

from pathlib import Path
from tempfile import NamedTemporaryFile

import pytest

from birdhouse.cli.tokens import read_token
from underlay.diagnostics import collecting
from underlay.errors import InputError


@pytest.mark.parametrize(("mode", "codes"), [(0o644, ["token-file-readable"]), (0o640, [])])
def test_warns_if_every_user_can_read_the_token(mode, codes):
    with NamedTemporaryFile(dir="/tmp") as file, collecting() as collector:
        path = Path(file.name)
        path.write_text("s3cret")
        path.chmod(mode)
        assert read_token("", path) == "s3cret"
    assert [diagnostic.code for diagnostic in collector.diagnostics] == codes


@pytest.mark.parametrize("encoding", ["ascii", "utf-8-sig", "utf-16"])
@pytest.mark.parametrize("text", ["s3cret", "s3cret\n", " s3cret \r\n\r\n"])
def test_encoding_and_surrounding_space_do_not_change_the_token(tmp_path, text, encoding):
    (tmp_path / "token").write_bytes(text.encode(encoding))
    assert read_token("", tmp_path / "token") == "s3cret"


@pytest.mark.parametrize(
    ("flag", "data"), [("", None), ("", b"\n"), ("", b"a\nb"), ("", b"\xe9"), ("", b"a" * 4097), ("a", b"b")]
)
def test_missing_malformed_and_conflicting_files_are_refused(tmp_path, flag, data):
    if data is not None:
        (tmp_path / "token").write_bytes(data)
    with pytest.raises(InputError, match="--token-file"):
        read_token(flag, tmp_path / "token")
