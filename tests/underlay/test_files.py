"""A file is replaced whole or not at all."""

import pytest

from underlay.support import files


def test_the_content_is_synced_before_the_rename_and_the_folder_after_it(tmp_path, monkeypatch):
    path, synced = tmp_path / "state", []
    path.write_text("old")
    monkeypatch.setattr(files, "sync_path", lambda target: synced.append((target, path.read_text())))
    with files.replacing(path) as partial:
        partial.write_text("new")
    assert synced == [(partial, "old"), (tmp_path, "new")]


def test_an_interrupted_write_leaves_only_the_old_file(tmp_path):
    def write():
        with files.replacing(path) as partial:
            partial.write_text("ne")
            raise KeyboardInterrupt

    path = tmp_path / "state"
    path.write_text("old")
    with pytest.raises(KeyboardInterrupt):
        write()
    assert {file.name: file.read_text() for file in tmp_path.iterdir()} == {"state": "old"}
