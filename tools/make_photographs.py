"""Makes edge/data/photographs/ from photographs of birds in GCompris: three sets of JPEGs with tables.

    apt-get download gcompris-qt-data=3.1-2 && dpkg-deb -x gcompris-qt-data_*.deb gcompris
    python tools/make_photographs.py gcompris

Only CC0 and public-domain pictures are used. The README beside each picture must name its author and licence.

Every result with photographs depends on their sizes, so each recipe fixes the size in bytes. The picture is
scaled until it just fits, and spaces after the credit in the JPEG's comment fill the rest. Another release of
Pillow or libjpeg may give other pixels and checksums, but gives the same sizes.
"""

from __future__ import annotations

import argparse
import csv
import hashlib
import io
import struct
import zlib
from bisect import bisect_right
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

from PIL import Image

TARGET = Path(__file__).parent.parent / "edge" / "data" / "photographs"
WIDTHS_PX = range(16, 2560)


class Source(NamedTuple):
    """A picture of a GCompris activity, with the author and licence that its README gives."""

    activity: str
    file: str
    author: str
    licence: str


class Recipe(NamedTuple):
    """One shipped picture: `box` is left, top, right, bottom in source pixels."""

    name: str
    source: Source
    box: tuple[int, int, int, int]
    size_bytes: int
    quality: int = 80


DUCK = Source("explore_farm_animals", "duck.webp", "Bernard Spragg", "CC0-1.0")
HENS = Source("explore_farm_animals", "chicken.webp", "Tranquilles", "Public Domain")
KINGFISHER = Source("erase", "kingfisher.webp", "Frank-2.0", "CC0-1.0")
MACAW = Source("explore_world_animals", "scarlet_macaw.webp", "Dcoetzee", "CC0-1.0")
OWL = Source("explore_farm_animals", "owl.webp", "Lepale", "CC0-1.0")

SMALL = (
    Recipe("01-kingfisher", KINGFISHER, (500, 30, 1300, 630), 5_481),
    Recipe("02-duck", DUCK, (400, 60, 1000, 510), 7_759),
    Recipe("03-macaw", MACAW, (100, 20, 700, 470), 10_573),
    Recipe("04-owl", OWL, (330, 30, 890, 450), 15_594),
    Recipe("05-hens", HENS, (0, 120, 600, 570), 20_142),
    Recipe("06-kingfisher", KINGFISHER, (240, 0, 1680, 1080), 23_426),
    Recipe("07-duck", DUCK, (0, 80, 1024, 848), 31_727),
    Recipe("08-macaw", MACAW, (0, 0, 1024, 768), 34_068),
    Recipe("09-owl", OWL, (113, 0, 1024, 683), 38_633),
    Recipe("10-hens", HENS, (384, 40, 1024, 520), 41_013),
    Recipe("11-kingfisher", KINGFISHER, (420, 20, 1540, 860), 44_461),
    Recipe("12-duck", DUCK, (0, 0, 1024, 966), 50_997),
    Recipe("13-macaw", MACAW, (60, 0, 900, 630), 52_923),
    Recipe("14-hens", HENS, (0, 0, 1024, 683), 57_723),
)
LARGE = (
    Recipe("15-duck", DUCK, (0, 0, 1024, 966), 81_813, 88),
    Recipe("16-owl", OWL, (0, 0, 1024, 683), 112_646, 92),
    Recipe("17-macaw", MACAW, (0, 0, 1024, 793), 155_941, 92),
    Recipe("18-kingfisher", KINGFISHER, (0, 0, 1920, 1080), 197_446, 90),
    Recipe("19-hens", HENS, (0, 0, 1024, 683), 239_313, 92),
)
HUGE = (Recipe("20-hens", HENS, (0, 0, 1024, 683), 1_017_238, 98),)
SETS = ((TARGET, SMALL), (TARGET / "large", LARGE), (TARGET / "huge", HUGE))


def main() -> None:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("package", type=Path, help="the folder into which gcompris-qt-data was unpacked")
    package = parser.parse_args().package
    for folder, recipes in SETS:
        folder.mkdir(exist_ok=True)
        write_table(folder, [make(recipe, original_of(recipe.source, package), folder) for recipe in recipes])


def write_table(folder: Path, table: list[dict[str, str]]) -> None:
    with (folder / "photographs.csv").open("w", encoding="ascii", newline="") as out:
        writer = csv.DictWriter(out, fieldnames=list(table[0]), lineterminator="\n")
        writer.writeheader()
        writer.writerows(table)
    print(f"{len(table)} pictures, {sum(int(row['bytes']) for row in table)} bytes")


def make(recipe: Recipe, original: bytes, folder: Path) -> dict[str, str]:
    """Writes one picture, and returns its row of the table."""
    credit = f"{recipe.source.licence} ({recipe.source.author})"
    with Image.open(io.BytesIO(original)) as image:
        jpeg = compress(image.convert("RGB").crop(recipe.box), recipe.size_bytes, recipe.quality, credit)
    (folder / f"{recipe.name}.jpg").write_bytes(jpeg)
    with Image.open(io.BytesIO(jpeg)) as image:
        width_px, height_px = image.size
    return {
        "name": recipe.name,
        "bytes": str(len(jpeg)),
        "width_px": str(width_px),
        "height_px": str(height_px),
        "sha256": hashlib.sha256(jpeg).hexdigest(),
        "source": recipe.source.file,
        "source_sha256": hashlib.sha256(original).hexdigest(),
        "licence": credit,
    }


def compress(picture: Image.Image, size_bytes: int, quality: int, comment: str) -> bytes:
    """A JPEG of exactly `size_bytes`, without the original's metadata."""

    def jpeg(width_px: int, padding: int = 0) -> bytes:
        height_px = round(width_px * picture.height / picture.width)
        out = io.BytesIO()
        scaled = picture.resize((width_px, height_px), Image.Resampling.LANCZOS)
        scaled.save(out, "JPEG", quality=quality, optimize=True, comment=comment + " " * padding)
        return out.getvalue()

    # The size does not grow strictly with the width, but bisection still ends just after a width that fits.
    fitting = bisect_right(WIDTHS_PX, size_bytes, key=lambda width_px: len(jpeg(width_px)))
    if not 0 < fitting < len(WIDTHS_PX):
        raise SystemExit(f"no width gives {size_bytes} bytes at quality {quality}")
    width_px = WIDTHS_PX[fitting - 1]
    return jpeg(width_px, size_bytes - len(jpeg(width_px)))


def original_of(source: Source, package: Path) -> bytes:
    """The picture's file. Exits unless the README in its folder gives the expected author and licence."""
    files = dict(resources((package / f"usr/share/gcompris-qt/rcc/{source.activity}.rcc").read_bytes()))
    (path,) = (path for path in files if path.name == source.file)
    check_licence(source, files[path.with_name("README")].decode())
    return files[path]


def check_licence(source: Source, readme: str) -> None:
    """The statement must be in the paragraph that names the file, not just anywhere."""
    lines = [
        line for part in readme.split("\n\n") if source.file in part.split() for line in part.split("\n")
    ]
    for line in (f"Copyright: {source.author}", f"License: {source.licence}"):
        if line not in lines:
            raise SystemExit(f"{source.file}: its README does not say {line!r}")


def resources(rcc: bytes, index: int = 0, folder: Path = Path()) -> Iterator[tuple[Path, bytes]]:
    """The files in a Qt resource file, from entry `index` of its tree down."""
    version, tree, contents, names = struct.unpack_from(">4I", rcc, 4)
    name, flags, children, start = struct.unpack_from(
        ">IHII", rcc, tree + index * (22 if version > 1 else 14)
    )
    (length,) = struct.unpack_from(">H", rcc, names + name)
    path = folder / rcc[names + name + 6 :][: 2 * length].decode("utf-16-be") if index else folder
    is_compressed, is_folder = flags & 1, flags & 2
    if is_folder:
        for child in range(start, start + children):
            yield from resources(rcc, child, path)
    else:
        (size,) = struct.unpack_from(">I", rcc, contents + start)
        data = rcc[contents + start + 4 :][:size]
        yield path, zlib.decompress(data[4:]) if is_compressed else data


if __name__ == "__main__":
    main()
