"""One table has one answer: from every source, through every interface, it equals a plain model.

A cell takes about a second. So `make test` has every source and every interface, and `make test-full` every
pair of them. `make soak`, or `pytest tests/matrix --seeds 1`, tries each pair with every shape of table.
"""

from itertools import product
from random import Random

import pytest

from tests.matrix.interfaces import INTERFACES
from tests.matrix.model import question_about
from tests.matrix.servers import Servers
from tests.matrix.sources import SOURCES
from tests.matrix.tables import SHAPES, generate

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
"""The shape of each source's table in the sample, and the interfaces that `make test` tries."""
SERVE_OPTIONS = {"default": ()}
"""The matrix runs once for each of these sets of options for `birdhouse serve`."""
YEARS = {case: year for year, case in enumerate(product(SOURCES, SHAPES), start=2002)}
"""A year for each table, so that bounds select it in a shared store. Messages must be dated after 2000."""


class Matrix:
    """Keeps the servers and the loaded tables of the current seed."""

    def __init__(self, serve_options):
        self._serve_options = serve_options
        self._seed, self._servers, self._loaded = None, None, {}

    def check(self, seed, source, shape, interface):
        if seed != self._seed:
            self.close()
            self._seed, self._servers, self._loaded = seed, Servers(self._serve_options), {}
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
            self._loaded[source, shape] = table, SOURCES[source](table, self._servers, random)
        assert self._loaded[source, shape], "an earlier test failed to load this table"
        return self._loaded[source, shape]

    def close(self):
        if self._servers:
            self._servers.close()


@pytest.fixture(scope="module", params=SERVE_OPTIONS)
def matrix(request):
    matrix = Matrix(SERVE_OPTIONS[request.param])
    yield matrix
    matrix.close()


def cell(source, shape, interface, *marks):
    if source == "MQTT":
        marks += (pytest.mark.needs("mosquitto"), pytest.mark.needs("mosquitto_pub"))
    return pytest.param(source, shape, interface, marks=marks)


def all_cells():
    for source, shape, interface in product(SOURCES, SHAPES, INTERFACES):
        if (source, interface) not in IMPOSSIBLE:
            yield cell(source, shape, interface)


def a_cell_for_each_pair():
    for source, interface in product(SOURCES, INTERFACES):
        shape, quick_interfaces = SAMPLE[source]
        if interface in quick_interfaces:
            yield cell(source, shape, interface)
        elif (source, interface) not in IMPOSSIBLE:
            yield cell(source, shape, interface, pytest.mark.slow)


@pytest.mark.parametrize(("source", "shape", "interface"), list(a_cell_for_each_pair()))
def test_a_sample_equals_the_model(matrix, source, shape, interface):
    matrix.check(0, source, shape, interface)


@pytest.mark.sweep(0, cost=200)
@pytest.mark.parametrize(("source", "shape", "interface"), list(all_cells()))
def test_every_cell_equals_the_model(matrix, seed, source, shape, interface):
    matrix.check(seed, source, shape, interface)
