"""Saves matplotlib figures as SVG elements and image files, whatever script their text is in.

Names come from the user's files, and matplotlib's own font lacks many scripts. An SVG can keep its text as
text, and leave it to the viewer's fonts. A PNG or PDF needs an installed font: see `fallback_fonts`.
"""

from __future__ import annotations

import io
import warnings
from collections.abc import Iterator, Mapping
from contextlib import contextmanager, suppress
from functools import lru_cache
from pathlib import Path
from typing import IO, TYPE_CHECKING, Any

from anyascii import anyascii

from underlay.errors import InputError

if TYPE_CHECKING:
    from matplotlib.figure import Figure

SUFFIXES = (".svg", ".png", ".pdf")
PAGE_INCHES = 6.5
"""The width of the text on a printed page."""
PRINT_DPI = 300
EMBEDDED_FONTS: Any = {"pdf.fonttype": 42, "ps.fonttype": 42}
"""TrueType. Publishers refuse matplotlib's default, Type 3."""
_WITHOUT_DATE = {"svg": {"Date": None}, "pdf": {"CreationDate": None}}


def svg_element(figure: Figure, salt: str) -> str:
    """The figure as an `<svg>` element for a page. The same figure and `salt` give the same bytes."""
    text = io.StringIO()
    metadata = {"Date": None, "Creator": None, "Format": None, "Type": None}  # None omits the entry
    save(figure, text, salt=salt, format="svg", transparent=True, metadata=metadata)
    drawing = text.getvalue()
    return drawing[drawing.index("<svg") :]


def image_bytes(figure: Figure, target: Path, *, salt: str, **options: Any) -> bytes:
    """The figure in the format that the suffix of `target` names. Raises InputError."""
    kind = format_of(target)
    image = io.BytesIO()
    save(figure, image, salt=salt, format=kind, metadata=_WITHOUT_DATE.get(kind), **options)
    return image.getvalue()


def drawable_labels(labels: Mapping[str, str], target: Path) -> Mapping[str, str]:
    """Drop the labels whose script the font lacks: transliterated names are better. Raises InputError."""
    from matplotlib.font_manager import findfont, get_font

    if format_of(target) == "svg":
        return labels
    glyphs = get_font(findfont("DejaVu Sans")).get_charmap()
    return {name: text for name, text in labels.items() if all(ord(letter) in glyphs for letter in text)}


def drawable_title(title: str, target: Path) -> str:
    """The title, transliterated if the font lacks its script. Raises InputError."""
    return drawable_labels({"title": title}, target).get("title") or anyascii(title)


def format_of(target: Path) -> str:
    suffix = target.suffix.lower()
    if suffix not in SUFFIXES:
        raise InputError("unknown image format", file=target, hint="end the name in .svg, .png or .pdf")
    return suffix.removeprefix(".")


def save(
    figure: Figure, target: Path | IO[Any], *, salt: str, outlines: bool = False, **options: Any
) -> None:
    """Call `Figure.savefig` with `options`.

    Args:
        salt: the ids in an SVG are hashes of their content and this text.
        outlines: an SVG gets the shapes of the letters instead of text.
    """
    from matplotlib import rc_context

    letters = "path" if outlines else "none"
    with (
        rc_context({"svg.fonttype": letters, "svg.hashsalt": salt, **EMBEDDED_FONTS}),
        without_glyph_warnings(),
    ):
        figure.savefig(target, **options)


@contextmanager
def without_glyph_warnings() -> Iterator[None]:
    """Silence matplotlib's warning for each character that its fonts lack."""
    with warnings.catch_warnings():
        warnings.filterwarnings("ignore", "Glyph .* missing|Matplotlib currently does not support")
        yield


def add_fallback_fonts(figure: Figure) -> None:
    """Give all text the installed fonts that its script needs, and keep `$` from starting a formula."""
    from matplotlib.text import Text

    families, _ = fallback_fonts(characters_of(figure))
    for text in figure.findobj(Text):
        text.set(fontfamily=[*text.get_fontfamily(), *families], parse_math=False)
        if families:
            text.set(fontweight="normal")  # many fallback fonts have no bold face


def characters_of(figure: Figure) -> str:
    from matplotlib.text import Text

    used = {character for text in figure.findobj(Text) for character in text.get_text()}
    return "".join(character for character in sorted(used) if character.isprintable())


@lru_cache(maxsize=8)
def fallback_fonts(characters: str) -> tuple[tuple[str, ...], str]:
    """Return the font families to add, and the characters that no font has."""
    from matplotlib.font_manager import FontProperties, findfont, findSystemFonts, fontManager, get_font

    def lacking(file: str, wanted: str) -> str:
        font = get_font(file)
        return "".join(character for character in wanted if not font.get_char_index(ord(character)))

    missing = lacking(findfont(FontProperties()), characters)
    if not missing:
        return (), ""
    # matplotlib's cache does not notice fonts that were installed after its first use.
    for file in sorted(set(findSystemFonts()) - {entry.fname for entry in fontManager.ttflist}):
        with suppress(OSError, RuntimeError, ValueError):
            fontManager.addfont(file)
    families = []
    for entry in sorted(fontManager.ttflist, key=lambda entry: (entry.name, entry.fname)):
        if not missing:
            break
        # A "Last Resort" font has only placeholder glyphs.
        if entry.name.startswith("Last Resort") or not Path(entry.fname).exists():
            continue
        still_missing = lacking(entry.fname, missing)
        if still_missing != missing:
            families.append(entry.name)
            missing = still_missing
    return tuple(families), missing
