"""JPEG files with EXIF times, written by Pillow."""

from io import BytesIO

from PIL import Image
from PIL.ExifTags import IFD, Base


def taken_at(time, offset=None, fraction=None, byte_order="<"):
    tags = {Base.DateTimeOriginal: time, Base.OffsetTimeOriginal: offset, Base.SubsecTimeOriginal: fraction}
    exif, file = Image.Exif(), BytesIO()
    exif.endian = byte_order
    exif[IFD.Exif] = {tag: text for tag, text in tags.items() if text}
    Image.new("L", (8, 8)).save(file, "JPEG", exif=exif)
    return file.getvalue()
