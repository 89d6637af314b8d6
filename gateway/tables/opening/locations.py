"""Expands what a user names as input (files, folders, globs, `s3://`) into a list of files."""

from __future__ import annotations

import glob
import os
import re
from collections.abc import Iterable, Iterator
from pathlib import Path

from gateway.tables import rules
from gateway.tables.opening.s3 import S3Path
from gateway.tables.opening.sheet_paths import sheet_of, sheet_path, workbook_of
from underlay.diagnostics import report
from underlay.errors import InputError
from underlay.wording import abridged_list

InputName = str | os.PathLike[str]

_SHEET_MARK = "#sheet:"
_WILDCARD = re.compile(r"[*?[]")
_BOOKKEEPING = re.compile(
    r"(read_?me|licen[cs]e|copying|citation|changelog|(md5|sha\d+)sums)(\.(md|txt|rst|cff|html|pdf))?"
    r"|__MACOSX|_SUCCESS|_(common_)?metadata|_(started|committed)_\d+|.*\$folder\$|.*\.(crc|md5|sha\d+)"
    r"|thumbs\.db|desktop\.ini|datapackage\.json|~\$.*",
    re.IGNORECASE,
)
"""Names that never hold data."""
_UNLIKELY = (
    r"^_(?!.*=)|~$|\.(?:bak|tmp|part|partial|jpe?g|png|gif|svg|tiff?|wav|mp[34]|flac|avi|mov|pdf|docx?)$"
)
"""Drafts, backups and media. As in Hive and Spark, a leading underscore excludes a name."""
_NO_TABLE = r"\.(?:md|rst|html?|xml|toml|ya?ml|py|ipynb|r|sh|sql)$"
_FORMAT = re.compile(r"(\.(csv|tsv|json|jsonl|ndjson|parquet|xlsx?|ods|gz|bz2|xz|zip))+$", re.IGNORECASE)
_PROSE_LINE_BYTES_MAX = 4096
_TIME = re.compile(rb"\d+(?:[-./]\w{1,3}[-./]\d+|(?::\d\d)+)|\d{8,}")
_NUMBER = re.compile(rb"\d+(?:\.\d+)?")
_SEPARATOR = re.compile(rb"[\t;|{=]|,\S")
_BINARY = re.compile(rb"[\x00-\x08]")


def input_path(name: InputName) -> Path:
    """Convert a name to a local path or an S3 path.

    It also accepts `s3:/`, to which `Path` shortens `s3://`.

    >>> print(input_path(Path("s3://birds/2024.csv")))
    s3://birds/2024.csv
    """
    if isinstance(name, S3Path) or (isinstance(name, Path) and sheet_of(name)):
        return name
    workbook, _, sheet = os.fspath(name).partition(_SHEET_MARK)
    if sheet:
        return sheet_path(input_path(workbook), sheet)
    url, is_url = re.subn(r"^s3a?://?", "s3://", os.fspath(name))
    return S3Path.of(url) if is_url else Path(name)


def pinned_name(path: Path) -> str:
    """The name from which `input_path` finds this file in any process. In S3, it includes the version."""
    if sheet_of(path):
        return f"{pinned_name(workbook_of(path))}{_SHEET_MARK}{sheet_of(path)}"
    if isinstance(path, S3Path):
        return path.pinned_url
    return str(path.absolute())


def input_files(names: Iterable[InputName], *, text: bool = False) -> list[Path]:
    """Return each file once, and warn of those that are left out but might be data. Raises InputError.

    Args:
        text: whether the reader takes any text, and not only tables.
    """
    names = list(names)
    if "" in names:
        raise InputError("the name of an input is empty")
    named_paths = list(map(input_path, names))
    if not text:  # a shell expands `data/*` to the README too
        data_paths = [path for path in named_paths if not _BOOKKEEPING.fullmatch(path.name)]
        named_paths = data_paths or named_paths
    by_identity: dict[str, Path] = {}
    doubtful: list[Path] = []
    prose: list[Path] = []
    for path in named_paths:
        files = _files_of(path)
        if files != [path]:
            files = _data_among(files, path, text, doubtful)
            if not text:
                files = _without_prose(files, prose)
            _check_copies(files)
        for file in sorted(files, key=os.path.islink):  # a link such as `latest.csv` must not name the device
            by_identity.setdefault(_identity(file), file)
    left_out = list(dict.fromkeys(str(file) for file in doubtful if _identity(file) not in by_identity))
    if named_paths and not by_identity:
        hint = f"left out: {abridged_list(left_out, 3)}" if left_out else None
        if any(file.suffix.lower() in (".jpg", ".jpeg") for file in _files_of(named_paths[0])):
            hint = "to store pictures, use `birdhouse send FOLDER --device NAME`"
        raise InputError("holds no data files", file=named_paths[0], hint=hint)
    if left_out:
        problem = f"left out, because the name does not suggest data: {abridged_list(left_out, 3)}"
        report([rules.DATA_SKIPPED(problem, "To read such a file, name it as an input.")])
    texts = list(dict.fromkeys(str(file) for file in prose if _identity(file) not in by_identity))
    if texts:
        problem = f"left out, because it is no table with times: {abridged_list(texts, 3)}"
        report([rules.DATA_SKIPPED(problem, "To read such a file, name it as an input.")])
    return list(by_identity.values())


def _identity(file: Path) -> str:
    if sheet_of(file):
        return pinned_name(file)
    return str(file) if isinstance(file, S3Path) else os.path.realpath(file)


def _files_of(path: Path) -> list[Path]:
    """Expand a file, a folder or a glob. An existing name is never taken for a glob."""
    is_glob = _WILDCARD.search(str(path))
    if isinstance(path, S3Path):
        files: list[Path] = [*path.objects()]
    elif re.match(r"\w{2,}:/", str(path)) and not os.path.lexists(path):
        raise InputError(f"{path.parts[0]}// is not supported", hint="download the file, or use s3://")
    elif os.path.lexists(path):
        return sorted(_walk(path, set()))
    else:
        seen: set[str] = set()
        matches = sorted(glob.glob(os.path.expanduser(path), recursive=True))
        files = [file for match in matches for file in _walk(Path(match), seen)]
    if not files:
        problem = "no file matches this pattern" if is_glob else "there is no such file"
        raise InputError(problem, file=path)
    return sorted(files)


def _walk(path: Path, seen: set[str]) -> Iterator[Path]:
    """Yield the files at or below a path. Follow links, but visit each folder only once."""
    try:
        if path.is_file():
            yield path
        elif not path.is_dir():
            problem = "is not a regular file" if path.exists() else "is a broken link"
            raise InputError(problem, file=path)
        elif _identity(path) not in seen:
            seen.add(_identity(path))
            for entry in sorted(path.iterdir(), key=lambda entry: (entry.is_symlink(), entry.name)):
                if not entry.name.startswith("."):
                    yield from _walk(entry, seen)
    except OSError as error:
        raise InputError(f"cannot be read: {error.strerror}", file=path) from error


def _data_among(files: list[Path], named_path: Path, text: bool, doubtful: list[Path]) -> list[Path]:
    """Return the files whose names suggest data, and add the unlikely ones to `doubtful`.

    Only the parts of a name that the user did not write are judged, so `*.bak` does select backups.
    """
    pattern = _UNLIKELY if text else f"{_UNLIKELY}|{_NO_TABLE}"
    unlikely = re.compile(pattern, re.IGNORECASE)
    written_parts = Path(os.path.expanduser(named_path)).parts
    # Collect the unlikely markers, such as `.bak`, that the user's own pattern contains.
    wanted_markers: set[str] = set()
    for part in written_parts:
        if _WILDCARD.search(part):
            wanted_markers.update(unlikely.findall(part))
    data = []
    for file in files:
        parts = [part for part in file.parts if part not in written_parts]
        if any(part.startswith(".") or _BOOKKEEPING.fullmatch(part) for part in parts):
            continue
        if all(wanted_markers.issuperset(unlikely.findall(part)) for part in parts):
            data.append(file)
        else:
            doubtful.append(file)
    return data


def _without_prose(files: list[Path], prose: list[Path]) -> list[Path]:
    """If some files have a table's suffix, move those of the others that are only text to `prose`."""
    others = [file for file in files if not _FORMAT.search(file.name)]
    if len(others) == len(files):
        return files
    found = dict.fromkeys(filter(_is_prose, others))
    prose += found
    return [file for file in files if file not in found]


def _check_copies(files: list[Path]) -> None:
    """Raise InputError if two names differ only in their format's suffix.

    An archive next to its content, or a converted table next to its source, would be counted twice.
    """
    stems = {str(folder): folder for file in files for folder in file.parents}
    for file in files:
        other = stems.setdefault(_FORMAT.sub("", str(file)), file)
        if other != file:
            hint = "choose with a pattern such as '*.csv', or name both as inputs"
            raise InputError(f"may hold the same data as {other.name}", file=file, hint=hint)


def _is_prose(path: Path) -> bool:
    """Whether most lines are words with at most one number, and no line might be a row with a time.

    Such a text, like the log of a download, may lie among tables.
    """
    lines = sentences = 0
    try:
        with path.open("rb") as file:
            for line in map(bytes.strip, iter(lambda: file.readline(_PROSE_LINE_BYTES_MAX), b"")):
                if _BINARY.search(line) or _may_be_timed_row(line):
                    return False
                lines += bool(line)
                sentences += _is_sentence(line)
    except OSError:
        return False  # the reader reports it
    return 2 * sentences > lines


def _may_be_timed_row(line: bytes) -> bool:
    """Whether a line has a time, other than as the only number after a label.

    >>> _may_be_timed_row(b"Start: 2023-06-16 12:00"), _may_be_timed_row(b"Start: 2023-06-16 21.5")
    (False, True)
    """
    label, *rest = _TIME.split(line)
    if not rest:
        return False
    return not label.rstrip().endswith(b":") or re.search(rb"\d", b"".join([label, *rest])) is not None


def _is_sentence(line: bytes) -> bool:
    return line[:1].isalpha() and not _SEPARATOR.search(line) and len(_NUMBER.findall(line)) < 2
