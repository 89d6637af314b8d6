"""Commas in `--set network.file`, which separate both a script's arguments and a sweep's values."""

import pytest

from birdhouse.cli.settings import parse_settings
from underlay.errors import InputError


@pytest.mark.parametrize(
    ("text", "values"),
    [
        ('"t.py:T,loss=1","t.py:T,loss=5"', ["t.py:T,loss=1", "t.py:T,loss=5"]),
        ("t.py:Star,t.py:Ring", ["t.py:Star", "t.py:Ring"]),
        ("t.py:Star,zoo.graphml", ["t.py:Star", "zoo.graphml"]),
        ("first,second", ["first", "second"]),
    ],
)
def test_networks_are_swept(text, values):
    assert parse_settings([f"network.file={text}"]) == {"network.file": values}


@pytest.mark.parametrize("text", ["t.py:T,loss=0.5", "t.py:T,3", "t.py:__main__,--hosts,4"])
def test_unquoted_arguments_of_a_script_are_refused(text):
    with pytest.raises(InputError, match="quote each value"):
        parse_settings([f"network.file={text}"])
