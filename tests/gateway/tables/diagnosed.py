"""Looks up diagnostics by code."""


def text_of(found, code):
    """The texts of `found.diagnostics` with this code. Empty if there is none."""
    return " ".join(str(diagnostic) for diagnostic in found.diagnostics if diagnostic.code == code)
