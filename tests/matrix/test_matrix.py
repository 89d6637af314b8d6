"""One table has one answer: from every source, through every interface, it equals a plain model.

A cell takes about a second. So `make test-full` has every pair of a source and an interface, most of them
marked `slow`. `make soak`, or `pytest tests/matrix --seeds 1`, tries each pair with every shape of table,
and with packing off, on, and turned on while the table is stored.
"""

from itertools import product
from random import Random

import pytest

from tests.gateway.service.packing import MODES
from tests.matrix.interfaces import INTERFACES
from tests.matrix.model import question_about
from tests.matrix.servers import Servers
from tests.matrix.sources import SOURCES, UNSTORED
from tests.matrix.tables import SHAPES, generate

pytestmark = pytest.mark.integration

IMPOSSIBLE = {
    ("DataFrame", "command line"): "a frame exists only inside a Python process",
    ("DataFrame", "HTTP API"): "a request names files or the store, and carries no rows",
}
SAMPLE = {
    "file": ("long", INTERFACES),
    "DataFrame": ("events", ["Python"]),
    "import": ("wide", INTERFACES),
    "HTTP": ("long", ["HTTP API", "SQL on readings"]),
    "MQTT": ("events", ["command line", "mapper"]),
    "sent and imported": ("events", ["Python", "SQL on source"]),
    "export and re-import": ("long", ["Python"]),
    "S3": ("wide", ["Python"]),
}
"""The shape of each source's table in the sample, and the interfaces whose cells are not `slow`."""
SAMPLE_PACKING = {"import": "on", "MQTT": "on", "export and re-import": "on", "sent and imported": "halfway"}
"""Otherwise it is off. Slow tests also try the quick cells of these sources without packing."""
YEARS = {case: year for year, case in enumerate(product(SOURCES, SHAPES), start=2002)}
"""A year for each table, so that bounds select it in a shared store. Messages must be dated after 2000."""


class Matrix:
    """Keeps the servers and the loaded tables of the current seed and mode of packing."""

    def __init__(self):
        self._case, self._servers, self._loaded = None, None, {}

    def check(self, seed, packing, source, shape, interface):
        if (seed, packing) != self._case:
            self.close()
            self._case, self._servers, self._loaded = (seed, packing), Servers(packing), {}
        try:
            self._ask(seed, source, shape, interface)
        finally:
            self._servers.print_logs()  # pytest shows them if the test fails

    def _ask(self, seed, source, shape, interface):
        table, data = self._load(seed, source, shape)
        random = Random(f"{seed} {source} {shape} {interface}")
        question = question_about(table, random, is_stored=data.is_stored, has_headings=data.has_headings)
        print(table.zone, table.rows[0].cells, question.kind, question.window, question.bounds)
        INTERFACES[interface](data, question)

    def _load(self, seed, source, shape):
        if (source, shape) not in self._loaded:
            self._loaded[source, shape] = None  # a second attempt would send events twice
            random = Random(f"{seed} {source} {shape}")
            table = generate(shape, YEARS[source, shape], random)
            self._servers.begin_storing()
            data = SOURCES[source](table, self._servers, random)
            if data.is_stored:
                self._servers.check_packing(data.service())
            self._loaded[source, shape] = table, data
        assert self._loaded[source, shape], "an earlier test failed to load this table"
        return self._loaded[source, shape]

    def close(self):
        if self._servers:
            self._servers.close()


@pytest.fixture(scope="module")
def matrix():
    matrix = Matrix()
    yield matrix
    matrix.close()


def cell(packing, source, shape, interface, *marks):
    if source == "MQTT":
        marks += (pytest.mark.needs("mosquitto"), pytest.mark.needs("mosquitto_pub"))
    return pytest.param(packing, source, shape, interface, marks=marks)


def all_cells():
    for packing, source, shape, interface in product(MODES, SOURCES, SHAPES, INTERFACES):
        if (source, interface) not in IMPOSSIBLE and (packing == "off" or source not in UNSTORED):
            yield cell(packing, source, shape, interface)


def a_cell_for_each_pair():
    for packing, source, interface in product(MODES, SOURCES, INTERFACES):
        if (source, interface) in IMPOSSIBLE:
            continue
        shape, quick_interfaces = SAMPLE[source]
        is_usual, is_quick = packing == SAMPLE_PACKING.get(source, "off"), interface in quick_interfaces
        if is_usual and is_quick:
            yield cell(packing, source, shape, interface)
        elif is_usual or (is_quick and packing == "off"):
            yield cell(packing, source, shape, interface, pytest.mark.slow)


@pytest.mark.parametrize(("packing", "source", "shape", "interface"), list(a_cell_for_each_pair()))
def test_a_sample_equals_the_model(matrix, packing, source, shape, interface):
    matrix.check(0, packing, source, shape, interface)


@pytest.mark.sweep(0, cost=200)
@pytest.mark.parametrize(("packing", "source", "shape", "interface"), list(all_cells()))
def test_every_cell_equals_the_model(matrix, seed, packing, source, shape, interface):
    matrix.check(seed, packing, source, shape, interface)
