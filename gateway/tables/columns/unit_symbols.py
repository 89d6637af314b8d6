"""Tells units from other text, such as the `inside` of `Temperature (inside)`."""

from __future__ import annotations

import re
import unicodedata

_PREFIXED = (
    "m g s l a v w j n k f t pa bar hz wh ah va var vah varh ohm ω mol lx lm cd sv gy bq cal b bit byte bps "
    "meter metre gram liter litre sec second volt amp ampere watt joule pascal siemens"
)
_OTHERS = (
    "c cel celsius centigrade fahrenheit kelvin deg degc degf degk degree grad oc rad percent pct rh ppm ppb "
    "ppt ppmv ppbv lux db dba dbc dbm dbi dbfs min minute h hr hour d day week month y yr year in inch "
    "inches ft feet foot yd mi mile nmi kn kt knot mph kph kmh mps bft beaufort hg inhg mmhg psi psig atm "
    "torr lb oz ton tonne gal gallon gpm lpm cfs cfm ccf therm btu rpm bpm cpm cps ntu fnu psu ph aqi uvi "
    "okta count pulse vdc vac kib mib gib ha px eur usd gbp"
)
_PREFIXES = ("", *"pnμumcdhkg", "nano", "micro", "milli", "centi", "hecto", "kilo", "mega")
_SYMBOLS = {*_OTHERS.split(), *(prefix + symbol for symbol in _PREFIXED.split() for prefix in _PREFIXES)}
_NOT_A_CURRENT = re.compile(
    r"(?<![a-z])(temp|hum|moist|soil|pressure|level|depth|weight|volt|probe|(rh|t)\b)"
)
_A_SIZE = re.compile("size|length|mem|heap|disk|data|payload|traffic|free|used|sent|received|[rt]x")


def is_unit_of(stem: str, text: str) -> bool:
    """Like `is_unit`, but `A` and `B` may name probes instead of amperes and bytes.

    >>> is_unit_of("temp", "A"), is_unit_of("temp", "B"), is_unit_of("load", "A"), is_unit_of("heap", "B")
    (False, False, True, True)
    """
    if text.upper() == "A":
        return "current" in stem or not _NOT_A_CURRENT.search(stem)
    if text.upper() == "B":
        return bool(_A_SIZE.search(stem))
    return is_unit(text)


def is_unit(text: str) -> bool:
    """Whether text is made of the symbols or names of units, or has a sign such as `°`.

    >>> [is_unit(text) for text in ("µg/m³", "deg C", "% RH", "m s-1", "inside", "probe A", "10 cm")]
    [True, True, True, True, False, False, False]
    """
    if re.search("[°º˚℃℉%‰€$£\ufffd]", text):
        return True
    text = unicodedata.normalize("NFKC", text).lower()
    if re.match(r"-?[\d.]+ ?[a-z]", text):  # a height or a depth
        return False
    words = [word for word in re.findall(r"[^\W\d_]+", text) if word != "per"]
    return all(word in _SYMBOLS or word.removesuffix("s") in _SYMBOLS for word in words)
