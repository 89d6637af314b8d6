"""Forms in the shapes that ESP32-CAM sketches send."""

import asyncio

import pytest

from gateway.ingest.http.errors import Problem
from gateway.ingest.http.form import file_in_form

JPEG = b"\xff\xd8\r\n\r\n--Ca\r\n\xff\xd9\r\n"
PART = b"--Cam\r\nContent-Disposition: form-data; "
HEAD = PART + b'name="imageFile"; filename="cam.jpg"\r\nContent-Type: image/jpeg\r\n\r\n'
FIELD, TAIL = PART + b'name="message"; \r\n\r\nhello', b"\r\n--Cam--\r\n"


def read(body, chunk_bytes):
    async def chunks():
        for start in range(0, len(body), chunk_bytes):
            yield body[start : start + chunk_bytes]

    async def collect():
        fields = {}
        return [piece async for piece in file_in_form(chunks(), fields)], fields

    return asyncio.run(collect())


@pytest.mark.parametrize(
    ("body", "expected"),
    [
        (HEAD + JPEG + TAIL, {}),
        (b"\r\n" + HEAD + JPEG + TAIL.rstrip(), {}),
        (HEAD.replace(b'.jpg"', b".jpg") + JPEG + b"\r\n--Cam\r\n", {}),
        (FIELD + b"\r\n" + HEAD + JPEG + TAIL, {"message": "hello"}),
        (HEAD + JPEG + b"\r\n" + FIELD + TAIL, {"message": "hello"}),
        (JPEG, {}),
    ],
    ids=["usual", "other line ends", "sloppy", "field first", "field last", "no form"],
)
def test_the_file_is_exact_wherever_chunks_end(body, expected):
    for chunk_bytes in (1, 2, 3, 7, 1000):
        pieces, fields = read(body, chunk_bytes)
        assert (b"".join(pieces), fields) == (JPEG, expected)


def test_the_file_is_passed_on_in_pieces():
    pieces, _ = read(HEAD + JPEG * 10_000 + TAIL, 1024)
    assert max(map(len, pieces)) <= 1024


@pytest.mark.parametrize(
    ("problem", "body"),
    [
        ("Content-Length", HEAD + JPEG),
        ("no file", HEAD + TAIL),
        ("no file", FIELD + TAIL),
        ("several files", HEAD + JPEG + b"\r\n" + HEAD + JPEG + TAIL),
        ("exceeds", FIELD + b"o" * 9000 + TAIL),
        ("parts", (FIELD + b"\r\n") * 40),
    ],
    ids=["cut short", "empty file", "only a field", "two files", "long field", "many fields"],
)
def test_a_bad_form_is_refused(problem, body):
    with pytest.raises(Problem, match=problem):
        read(body, 100)
