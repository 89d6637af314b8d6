"""Whether a camera's file is complete, and when it was taken."""

import struct
from io import BytesIO

import pytest
from PIL import Image
from PIL.ExifTags import IFD, Base

from gateway.sending.jpeg import is_complete, taken_s
from gateway.times import zone_of
from tests.gateway.observations.formats.decoding import NOON
from tests.gateway.observations.formats.exif_pictures import taken_at


@pytest.mark.parametrize("options", [{}, {"progressive": True}, {"restart_marker_blocks": 1}])
def test_a_file_is_complete_from_the_end_marker_of_its_main_image(options):
    file = BytesIO()
    with_thumbnail = b"Exif\0\0" + taken_at("2024:07:01 12:00:00")
    Image.radial_gradient("L").resize((32, 32)).save(file, "JPEG", exif=with_thumbnail, **options)
    jpeg = file.getvalue()
    for trailer in (b"", bytes(500), b"\xff" * 500, b"serial 17"):
        assert is_complete(jpeg + trailer)
    for size in range(len(jpeg)):
        assert not is_complete(jpeg[:size])
        assert not is_complete(jpeg[:size].ljust(len(jpeg), b"\0"))


@pytest.mark.parametrize(
    ("exif", "expected"),
    [
        (("2024:07:01 14:00:00",), NOON),
        (("2024:07:01 09:00:00", "-03:00", "25"), NOON + 0.25),
        (("2000:01:01 00:00:09",), None),
        (("0000:00:00 00:00:00",), None),
    ],
)
def test_the_zone_of_exif_wins_and_an_unset_clock_gives_no_time(exif, expected):
    assert taken_s(taken_at(*exif), zone_of("Europe/Berlin"), 0) == expected


@pytest.mark.parametrize(("written_s", "expected_s"), [(1, 0), (3601, 3600), (86_400, 0)])
def test_the_files_time_decides_in_a_repeated_hour(written_s, expected_s):
    first_s = 1_729_989_000  # 00:30 UTC
    jpeg = taken_at("2024:10:27 02:30:00")
    assert taken_s(jpeg, zone_of("Europe/Berlin"), first_s + written_s) == first_s + expected_s


def tagged(main, exif):
    tags, file = Image.Exif(), BytesIO()
    tags.update(main)
    if exif:
        tags[IFD.Exif] = exif
    Image.new("L", (8, 8)).save(file, "JPEG", exif=tags)
    return file.getvalue()


def reconyx_note(byte_order="<", start=b"\x01\xf1"):
    return start.ljust(22, b"\0") + struct.pack(f"{byte_order}6H", 3, 0, 12, 7, 1, 2024) + bytes(40)


def test_the_first_of_the_cameras_times_counts():
    exif = {
        Base.DateTimeOriginal: "2024:07:01 12:00:01",
        Base.DateTimeDigitized: "2024:07:01 12:00:02",
        Base.MakerNote: reconyx_note(),
    }
    main = {Base.DateTime: "2024:07:01 12:00:04"}
    for second in (1, 2, 3, 4):
        assert taken_s(tagged(main, exif), zone_of("UTC"), 0) == NOON + second
        exif = dict(list(exif.items())[1:])
    assert taken_s(tagged({}, {Base.MakerNote: reconyx_note(">")}), zone_of("UTC"), 0) == NOON + 3
    assert taken_s(tagged({}, {Base.MakerNote: reconyx_note(start=b"Nikon")}), zone_of("UTC"), 0) is None


@pytest.mark.parametrize(
    ("hours", "zone", "offset_h"),
    [
        (-6, "UTC", -6),
        (0, "Europe/Berlin", 0),
        (5, "Asia/Kolkata", 5.5),
        (-2, "America/St_Johns", -2.5),
        (99, "UTC", 0),
    ],
)
def test_the_whole_hours_that_motion_writes_give_the_zone(hours, zone, offset_h):
    jpeg = tagged({Base.DateTime: "2024:07:01 12:00:00", Base.TimeZoneOffset: hours}, {})
    assert taken_s(jpeg, zone_of(zone), 0) == NOON - offset_h * 3600


def test_the_offset_of_a_hyperfire_2_is_no_zone():
    jpeg = tagged({}, {Base.DateTimeOriginal: "2024:07:01 14:00:00", Base.TimeZoneOffset: 0})
    assert taken_s(jpeg, zone_of("Europe/Berlin"), 0) == NOON
