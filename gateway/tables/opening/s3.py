"""Reads objects in S3 by byte ranges, through s3fs (extra `s3`).

Only URLs travel between processes. Each finds its own credentials and endpoint in the AWS variables and
files. The libraries' messages can quote both, so none of them is passed on.

An object can be replaced while a job reads its ranges, and a mix of two versions would look plausible. So a
path is pinned to the version that was listed. Its size and ETag travel with its URL, and each request asks
for that ETag with If-Match. A range of one version never changes, so it can be cached.
"""

from __future__ import annotations

import io
import os
import re
import stat
from collections import OrderedDict
from collections.abc import Iterator
from contextlib import closing, contextmanager, suppress
from contextvars import ContextVar
from datetime import UTC, datetime
from functools import cache, cached_property
from hashlib import sha256
from pathlib import Path
from typing import TYPE_CHECKING, Any
from urllib.parse import quote, unquote

from underlay.errors import InputError
from underlay.kernel.system import extra_memory
from underlay.kernel.temporary import temporary_folder
from underlay.support.packages import explaining_imports

if TYPE_CHECKING:
    _SystemPath = Path
else:
    _SystemPath = type(Path())  # Python 3.11 cannot subclass Path itself

_PAGE_BYTES = 64 << 10
"""Requests and caches deal in whole pages, so that readers with different offsets share them."""
_REQUEST_BYTES_MAX = 4 << 20
_CACHE_BYTES = 16 << 20
_KEPT_BYTES_MAX = 1 << 30
"""The largest input that `fetching_once` keeps on disk."""
_PINNED = re.compile(r"(?P<url>.*)#size:(?P<size>\d+),etag:(?P<etag>[^/]*)", re.DOTALL)
_LIBRARY_MB = 384
"""Address space for s3fs and its threads. It does not count towards a job's `memory_mb`."""
_DUCKDB_SCHEME = "birdhouse-s3"
"""Our own URL scheme. For `s3://`, DuckDB would download an extension with its own settings."""
_REPLACED = "the object was replaced while it was read"
_AGAIN = "run the command again"
_CREDENTIALS = "check AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or AWS_PROFILE"


class S3Path(_SystemPath):
    """An object or a prefix, made by `of`. Only the methods below access S3; they raise InputError."""

    _url = ""
    """Kept as given, because a path would lose the repeated slashes of a key."""

    @classmethod
    def of(cls, url: str, listed: dict[str, Any] | None = None) -> S3Path:
        if not re.match(r"s3://[\w.-]+(/|$)", url):  # not quoted, because it may hold a password
            raise InputError("s3:// must be followed by the name of a bucket", hint="such as s3://birds/2024")
        pinned = _PINNED.fullmatch(url)
        if pinned and not listed:
            url = pinned["url"]
            listed = {"type": "file", "size": int(pinned["size"]), "ETag": unquote(pinned["etag"])}
        path = cls(url)
        path._url = url
        if listed:
            path._info = listed
        return path

    def __str__(self) -> str:
        return self._url or super().__str__()

    def __reduce__(self) -> tuple[Any, ...]:
        return S3Path.of, (str(self), vars(self).get("_info"))

    @property
    def pinned_url(self) -> str:
        """The name from which `of` makes this version of the object again."""
        etag = quote(self._info.get("ETag", ""), safe="")
        return f"{self._url}#size:{self._info['size']},etag:{etag}"

    def absolute(self) -> S3Path:
        return self

    def stat(self, **_: Any) -> os.stat_result:
        mode = stat.S_IFREG if self.is_file() else stat.S_IFDIR
        # The order is mode, inode, device, links, user, group, size and three times.
        return os.stat_result((mode, 0, 0, 1, 0, 0, self._info["size"], 0, 0, 0))

    def is_file(self, **_: Any) -> bool:
        return self._info["type"] == "file" and not self._url.endswith("/")

    def open(self, *_: Any, **__: Any) -> Any:
        """Open the object for reading bytes."""
        return io.BufferedReader(_RangeReader(self._url, self._info))

    def prefetch(self, start: int, end: int) -> None:
        """Within `fetching_once`, fetch a range in few requests."""
        version = self._info.get("ETag", "")
        if not _kept_folder.get() or not version:
            return
        at = start - start % _PAGE_BYTES
        end = min(_page_end(end), self._info["size"])
        while at < end and (data := _range(self._url, version, at, min(end, at + _REQUEST_BYTES_MAX))):
            at += len(data)

    def is_fetched(self) -> bool:
        """Whether `fetching_once` has the whole object."""
        version = self._info.get("ETag", "")
        files = (_kept_file((self._url, version, at)) for at in range(0, self._info["size"], _PAGE_BYTES))
        return all(file and file.exists() for file in files)

    def objects(self) -> list[S3Path]:
        """List the objects that this path names.

        It is tried as one object, then as a prefix, and then as a glob.
        """
        has_cached_info = "_info" in vars(self)
        if has_cached_info and self.is_file():
            return [self]
        with _connected(self._url) as store:
            with suppress(FileNotFoundError, PermissionError):  # one object needs no permission to list
                self._info = store.info(self._url)
                if self.is_file():
                    return [self]
            listing = store.find(self._url, detail=True)
            if not listing and re.search(r"[*?[]", self._url):
                for key, info in store.glob(self._url, detail=True).items():
                    if info["type"] == "file":
                        listing[key] = info
                    else:
                        listing |= store.find(key, detail=True)
        paths = [S3Path.of(f"s3://{key}", info) for key, info in listing.items()]
        return [path for path in paths if path.is_file()]

    def name_in(self, connection: Any) -> str:
        """Let a connection to DuckDB read objects, and return its name for this one."""
        if not connection.filesystem_is_registered(_DUCKDB_SCHEME):
            connection.register_filesystem(_duckdb_filesystem())
        return f"{_DUCKDB_SCHEME}://{self.pinned_url.removeprefix('s3://')}"

    @cached_property
    def _info(self) -> dict[str, Any]:
        with _connected(self._url) as store:
            return dict(store.info(self._url))


_kept_folder: ContextVar[str] = ContextVar("kept_folder", default="")


@contextmanager
def fetching_once(size_bytes: int) -> Iterator[None]:
    """Keep what the block and its forks fetch in temporary files, so that several passes cost one transfer.

    `size_bytes` is about how much they will read. If that is too much for a disk, nothing is kept.
    """
    with temporary_folder("birdhouse-s3-") as folder:
        token = _kept_folder.set(folder if size_bytes <= _KEPT_BYTES_MAX else "")
        try:
            yield
        finally:
            _kept_folder.reset(token)


class _RangeReader(io.RawIOBase):
    """Reads an object by range requests.

    Requests grow while reading is sequential, so a sample needs few bytes and a scan needs few requests.
    """

    def __init__(self, url: str, info: dict[str, Any]) -> None:
        self._url = url
        self._version = info.get("ETag", "")
        self._size_bytes = info["size"]
        self._at = 0
        self._data_at = 0
        """The position in the object at which the buffered `_data` starts."""
        self._data = b""

    def readable(self) -> bool:
        return True

    def seekable(self) -> bool:
        return True

    def seek(self, offset: int, whence: int = os.SEEK_SET) -> int:
        origins = (0, self._at, self._size_bytes)  # for SEEK_SET, SEEK_CUR and SEEK_END
        self._at = max(0, origins[whence] + offset)
        return self._at

    def readinto(self, buffer: Any) -> int:
        if self._at >= self._size_bytes:
            return 0
        offset = self._at - self._data_at
        if not 0 <= offset < len(self._data):
            request_bytes = len(buffer)
            is_sequential = offset == len(self._data)
            if is_sequential:
                request_bytes = max(request_bytes, 2 * len(self._data))
            start = self._at - self._at % _PAGE_BYTES
            end = min(_page_end(self._at + request_bytes), start + _REQUEST_BYTES_MAX, self._size_bytes)
            self._data = _range(self._url, self._version, start, end)
            self._data_at = start
            offset = self._at - start
        piece = memoryview(self._data)[offset : offset + len(buffer)]
        buffer[: len(piece)] = piece
        self._at += len(piece)
        return len(piece)


class _RangeCache:
    """Caches the latest pages, because detection reads the start of each file several times.

    Forked processes inherit the cache.
    """

    def __init__(self) -> None:
        self.ranges = OrderedDict[object, bytes]()
        self._size_bytes = 0

    def put(self, key: object, data: bytes) -> None:
        if self.ranges.setdefault(key, data) is data:  # another thread may have fetched it too
            self._size_bytes += len(data)
        while self._size_bytes > _CACHE_BYTES and self.ranges:
            _, oldest = self.ranges.popitem(last=False)
            self._size_bytes -= len(oldest)


_cache = _RangeCache()


def _range(url: str, version: str, start: int, end: int) -> bytes:
    """Return the pages from `start` to `end`, or only the first of them. No cached page is fetched again."""
    if not version:
        return _fetch(url, version, start, end)
    page = _cached((url, version, start))
    if page:
        return page
    later_pages = range(start + _PAGE_BYTES, end, _PAGE_BYTES)
    end = next((at for at in later_pages if _cached((url, version, at))), end)
    data = _fetch(url, version, start, end)
    for offset in range(0, len(data), _PAGE_BYTES):
        key = url, version, start + offset
        page = data[offset : offset + _PAGE_BYTES]
        _cache.put(key, page)
        _keep(key, page)
    return data


def _cached(key: object) -> bytes | None:
    page = _cache.ranges.get(key)
    if page:
        _keep(key, page)
        return page
    file = _kept_file(key)
    return file.read_bytes() if file and file.exists() else None


def _keep(key: object, page: bytes) -> None:
    file = _kept_file(key)
    if file and not file.exists():
        with suppress(OSError):  # on a full disk, the page is fetched again
            unfinished = file.with_suffix(".part")
            unfinished.write_bytes(page)
            unfinished.replace(file)


def _kept_file(key: object) -> Path | None:
    folder = _kept_folder.get()
    return Path(folder, sha256(repr(key).encode()).hexdigest()) if folder else None


def _page_end(offset: int) -> int:
    return offset + -offset % _PAGE_BYTES


def _fetch(url: str, version: str, start: int, end: int) -> bytes:
    """Download a range of one version of an object.

    This uses private calls of s3fs, because no public call reads a range with a given ETag.
    """
    bucket, _, key = url.removeprefix("s3://").partition("/")
    request = {"Bucket": bucket, "Key": key, "Range": f"bytes={start}-{end - 1}"}
    if version:
        request["IfMatch"] = version

    async def get() -> tuple[str, bytes]:
        answer = await store._call_s3("get_object", **request)
        with closing(answer["Body"]) as body:
            return answer.get("ETag", version), await body.read()

    with _connected(url) as store:
        from fsspec.asyn import sync
        from s3fs.core import _error_wrapper

        served, data = sync(store.loop, _error_wrapper, get, retries=store.retries)
    if version and served.strip('"') != version.strip('"'):  # a server that ignores If-Match
        raise InputError(_REPLACED, file=url, hint=_AGAIN)
    return bytes(data)


@contextmanager
def _connected(url: str) -> Iterator[Any]:
    settings = tuple((name, value) for name, value in os.environ.items() if name.startswith("AWS_"))
    try:
        yield _store(os.getpid(), settings)
    except (InputError, MemoryError):
        raise
    except Exception as error:  # s3fs, botocore and aiohttp have no common base class
        problem, hint = _explained(error)
        raise InputError(problem, file=url, hint=hint) from None


@cache
def _store(pid: int, settings: object) -> Any:
    """Connect to S3. The arguments are only the key of the cache.

    A fork cannot use its parent's connections, and a notebook may change the settings.
    """
    with explaining_imports(), extra_memory(_LIBRARY_MB):
        from s3fs import S3FileSystem

        store = S3FileSystem(skip_instance_cache=True, use_listings_cache=False)
        store.connect()
    store.retries = 2  # botocore repeats each of these attempts again
    return store


def _explained(error: Exception) -> tuple[str, str | None]:
    from botocore import exceptions

    answer = error.__cause__
    code = ""
    if isinstance(answer, exceptions.ClientError):
        code = answer.response["Error"].get("Code")
    if code in ("PreconditionFailed", "412", "InvalidRange"):
        return _REPLACED, _AGAIN
    match error:
        case FileNotFoundError() if code == "NoSuchBucket":
            return "there is no such bucket", None
        case FileNotFoundError():
            return "there is no such object or prefix", None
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
            return datetime.fromtimestamp(0, UTC)  # the name has the version

        def _open(self, name: str, **_: Any) -> Any:
            return S3Path.of(f"s3://{name}").open()

    return Objects()
