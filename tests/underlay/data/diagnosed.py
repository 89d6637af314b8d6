"""Looks up diagnostics by code."""


def text_of(found, code):
    """The texts of `found.diagnostics` with this code. Empty if there is none."""
    return " ".join(str(each) for each in found.diagnostics if each.code == code)
