"""What holds for every headline."""

import re

from topologies.reporting.answer import sentences

RAW_KEY = re.compile(r"\w_\w|[a-z]\.\w|\[\d|=")


def answer(rows):
    """The answer, after checking that its headline has at most two sentences and no raw key."""
    lines = sentences.answer(rows)
    assert len(re.findall(r"\.(?: |$)", lines[0])) in (1, 2), lines[0]
    assert not RAW_KEY.search(lines[0]), lines[0]
    return lines
