"""The advice for a missing package can be followed."""

from types import SimpleNamespace

import pytest

from underlay.errors import Unavailable
from underlay.support import packages


@pytest.mark.parametrize(
    ("module", "python", "bits", "advice"),
    [
        ("rocksdict", (3, 14, 2), 64, "pip install .*rocksdict"),
        ("rocksdict", (3, 15, 0), 64, "for Python 3.15; .* Python 3.14 or earlier"),
        ("duckdb", (3, 15, 0), 64, "pip install .*duckdb"),
        ("duckdb", (3, 11, 2), 32, "use a 64-bit system"),
        ("scapy", (3, 11, 2), 32, "pip install .*scapy"),
    ],
)
def test_advises_pip_only_where_there_is_a_wheel(monkeypatch, module, python, bits, advice):
    monkeypatch.setattr(packages, "sys", SimpleNamespace(version_info=python, maxsize=2 ** (bits - 1) - 1))
    with pytest.raises(Unavailable, match=advice), packages.explaining_imports():
        raise ModuleNotFoundError(name=module)
