"""Reads objects in S3 by byte ranges, through s3fs (extra `s3`).

Only URLs travel between processes. Each finds its own credentials and endpoint in the AWS variables and
files. The libraries' messages can quote both, so none of them is passed on.
"""

from __future__ import annotations

import io
import os
import re
import stat
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from functools import cache, cached_property, lru_cache
from pathlib import Path
from typing import TYPE_CHECKING, Any

from underlay.errors import InputError
from underlay.kernel.system import extra_memory
from underlay.support.packages import explaining_imports

if TYPE_CHECKING:
    _SystemPath = Path
else:
    _SystemPath = type(Path())  # Python 3.11 cannot subclass Path itself

_REQUEST_BYTES_MIN, _REQUEST_BYTES_MAX = 64 << 10, 4 << 20
_LIBRARY_MB = 384
"""Address space for s3fs and its threads, which does not count towards a job's `memory_mb`."""
_DUCKDB_SCHEME = "birdhouse-s3"
"""For `s3`, DuckDB would download an extension with settings of its own."""
_CREDENTIALS = "check AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or AWS_PROFILE"


class S3Path(_SystemPath):
    """An object or a prefix, made by `of`. Only the methods below access S3; they raise InputError."""

    _url = ""
    """Kept as given, because a path would lose the repeated slashes of a key."""

    @classmethod
    def of(cls, url: str, listed: dict[str, Any] | None = None) -> S3Path:
        if not re.match(r"s3://[\w.-]+(/|$)", url):  # not quoted, because it may hold a password
            raise InputError("s3:// must be followed by the name of a bucket", hint="such as s3://birds/2024")
        path = cls(url)
        path._url = url
        if listed:
            path._info = listed
        return path

    def __str__(self) -> str:
        return self._url or super().__str__()

    def __reduce__(self) -> tuple[Any, ...]:
        return S3Path.of, (str(self),)

    def absolute(self) -> S3Path:
        return self

    def stat(self, **_: Any) -> os.stat_result:
        mode = stat.S_IFREG if self.is_file() else stat.S_IFDIR
        return os.stat_result((mode, 0, 0, 1, 0, 0, self._info["size"], 0, 0, 0))

    def is_file(self, **_: Any) -> bool:
        return self._info["type"] == "file" and not self._url.endswith("/")

    def open(self, *_: Any, **__: Any) -> Any:
        """Open the object for reading bytes."""
        return io.BufferedReader(_RangeReader(self._url, self._info))

    def objects(self) -> list[S3Path]:
        """This object, or else all below this prefix, or else all in or below the matches of this glob."""
        with _connected(self._url) as store:
            with suppress(FileNotFoundError, PermissionError):  # one object needs no permission to list
                self._info = store.info(self._url)
                if self.is_file():
                    return [self]
            found = store.find(self._url, detail=True)
            if not found and re.search(r"[*?[]", self._url):
                for key, info in store.glob(self._url, detail=True).items():
                    found |= {key: info} if info["type"] == "file" else store.find(key, detail=True)
        paths = [S3Path.of(f"s3://{key}", info) for key, info in found.items()]
        return [path for path in paths if path.is_file()]

    def name_in(self, connection: Any) -> str:
        """Let a connection to DuckDB read objects, and return its name for this one."""
        if not connection.filesystem_is_registered(_DUCKDB_SCHEME):
            connection.register_filesystem(_duckdb_filesystem())
        return f"{_DUCKDB_SCHEME}://{self._url.removeprefix('s3://')}"

    @cached_property
    def _info(self) -> dict[str, Any]:
        with _connected(self._url) as store:
            return dict(store.info(self._url))


class _RangeReader(io.RawIOBase):
    """Requests grow while reading is sequential, so a sample costs few bytes and a scan few requests."""

    def __init__(self, url: str, info: dict[str, Any]) -> None:
        self._url, self._version, self._size_bytes = url, info.get("ETag"), info["size"]
        self._at = self._data_at = 0
        self._data = b""

    def readable(self) -> bool:
        return True

    def seekable(self) -> bool:
        return True

    def seek(self, offset: int, whence: int = os.SEEK_SET) -> int:
        self._at = max(0, offset + (0, self._at, self._size_bytes)[whence])
        return self._at

    def readinto(self, buffer: Any) -> int:
        if self._at >= self._size_bytes:
            return 0
        offset = self._at - self._data_at
        if not 0 <= offset < len(self._data):
            wanted = max(len(buffer), _REQUEST_BYTES_MIN, 2 * offset if offset == len(self._data) else 0)
            end = min(self._at + min(wanted, _REQUEST_BYTES_MAX), self._size_bytes)
            self._data, self._data_at, offset = _range(self._url, self._version, self._at, end), self._at, 0
        piece = memoryview(self._data)[offset : offset + len(buffer)]
        buffer[: len(piece)] = piece
        self._at += len(piece)
        return len(piece)


@lru_cache(maxsize=4)
def _range(url: str, version: str, start: int, end: int) -> bytes:
    """Cached, because detection reads the beginning of a file several times."""
    with _connected(url) as store:
        return bytes(store.cat_file(url, start=start, end=end))


@contextmanager
def _connected(url: str) -> Iterator[Any]:
    settings = tuple(item for item in os.environ.items() if item[0].startswith("AWS_"))
    try:
        yield _store(os.getpid(), settings)
    except (InputError, MemoryError):
        raise
    except Exception as error:  # s3fs, botocore and aiohttp have no common base class
        problem, hint = _explained(error)
        raise InputError(problem, file=url, hint=hint) from None


@cache
def _store(pid: int, settings: object) -> Any:
    """A fork cannot use its parent's connections, and a notebook may change the settings."""
    with explaining_imports(), extra_memory(_LIBRARY_MB):
        from s3fs import S3FileSystem

        store = S3FileSystem(skip_instance_cache=True, use_listings_cache=False)
        store.connect()
    store.retries = 2  # botocore repeats each of these attempts again
    return store


def _explained(error: Exception) -> tuple[str, str | None]:
    from botocore import exceptions

    answer = error.__cause__
    code = answer.response["Error"].get("Code") if isinstance(answer, exceptions.ClientError) else ""
    match error:
        case FileNotFoundError():
            return f"there is no such {'bucket' if code == 'NoSuchBucket' else 'object or prefix'}", None
        case exceptions.NoCredentialsError() | exceptions.PartialCredentialsError():
            return "no AWS credentials were found", _CREDENTIALS
        case exceptions.ProfileNotFound():
            return "the AWS profile does not exist", "check AWS_PROFILE"
        case PermissionError():
            return "access is denied", _CREDENTIALS
        case exceptions.ConnectionError() | exceptions.HTTPClientError():
            return "the S3 server cannot be reached", "check the network and AWS_ENDPOINT_URL"
    return f"the request to S3 failed: {code or type(error).__name__}", "check the URL and the AWS settings"


def _duckdb_filesystem() -> Any:
    from fsspec import AbstractFileSystem

    class Objects(AbstractFileSystem):  # type: ignore[misc]
        protocol = _DUCKDB_SCHEME

        def glob(self, name: str) -> list[str]:
            return [name]

        def info(self, name: str) -> dict[str, Any]:
            return S3Path.of(f"s3://{self._strip_protocol(name)}")._info

        def modified(self, name: str) -> Any:
            return self.info(name)["LastModified"]

        def _open(self, name: str, **_: Any) -> Any:
            return S3Path.of(f"s3://{name}").open()

    return Objects()
