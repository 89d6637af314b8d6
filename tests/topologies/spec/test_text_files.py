"""Every format of a user's file is read alike in every packing and encoding, and a guess is reported."""

import bz2
import gzip
import lzma
from io import BytesIO
from zipfile import ZipFile

import pytest

from gateway.tables.detecting.sniffing import outline
from gateway.tables.options import TableOptions
from topologies.calibration.api import read_log
from topologies.network.motion.files import read_tracks
from topologies.network.motion.sites import Use
from topologies.spec.files.formats import read_file
from topologies.spec.files.sites.records import PositionOptions
from underlay.support.text import encoding_of


def zipped(data):
    file = BytesIO()
    with ZipFile(file, "w") as archive:
        archive.writestr("content", data)
    return file.getvalue()


def network(path, table):
    graph = read_file(path.name, path.parent, 0, PositionOptions(table=table))
    return repr(graph.nodes), graph.diagnostics


def track(path, table):
    recording = read_tracks(path, PositionOptions(table=table, key="track"), Use(set(), True))
    return list(recording.tracks), recording.diagnostics


def readings(path, table):
    layout = outline(path, table)
    return layout.names, layout.diagnostics


def log(path, table):
    measured = read_log(path, period_s=1, encoding=table.encoding)
    return measured.receivers, measured.diagnostics


POINT = '{"type":"Feature","properties":{"name":"%s"},"geometry":{"type":"Point","coordinates":[10,%s]}}'
PLACEMARK = "<Placemark><name>%s</name><Point><coordinates>10,%s</coordinates></Point></Placemark>"
FORMATS = {
    "readings": (readings, "time;NAME\r\n2024-06-15 13:30;1,5\r\n"),
    "edges": (network, "Links from the plan to scale\nsource;target\nNAME;b\n"),
    "points": (network, "name,lat,lon\nNAME,60,10\nb,60.001,10\n"),
    "GML": (network, 'graph [ node [ id 1 label "NAME" ] node [ id 2 ] edge [ source 1 target 2 ] ]'),
    "JSON": (network, '{"nodes":[{"id":"NAME"},{"id":"b"}],"links":[{"source":"NAME","target":"b"}]}'),
    "GraphML": (
        network,
        '<graphml><graph><edge source="NAME" target="b"/><node id="NAME"/><node id="b"/></graph></graphml>',
    ),
    "GeoJSON": (
        network,
        f'{{"type":"FeatureCollection","features":[{POINT % ("NAME", 60)},{POINT % ("b", 60.001)}]}}',
    ),
    "KML": (network, f"<kml>{PLACEMARK % ('NAME', 60)}{PLACEMARK % ('b', 60.001)}</kml>"),
    "track": (track, "device,time,x,y\nNAME,0,0,0\nNAME,10,5,5\nb,0,1,1\nb,10,2,2\n"),
    "log": (log, "seq;gateway\n" + "".join(f"{n};NAME\n" for n in range(200))),
}
PACKINGS = {"plain": bytes, "gzip": gzip.compress, "bzip2": bz2.compress, "xz": lzma.compress, "zip": zipped}
ENCODINGS = ["utf-8", "utf-8-sig", "utf-16", "utf-16-le", "utf-16-be", "utf-32", "cp1252"]


def read(tmp_path, form, name, encoding, pack=bytes, stated=""):
    """What a file names, and whether a guess was reported."""
    reader, text = FORMATS[form]
    path = tmp_path / "file"
    path.write_bytes(pack(text.replace("NAME", name).encode(encoding)))
    names, diagnostics = reader(path, TableOptions(encoding=stated))
    return names, "encoding-guessed" in [diagnostic.code for diagnostic in diagnostics]


@pytest.mark.parametrize("packing", PACKINGS)
@pytest.mark.parametrize("form", FORMATS)
def test_any_packing_and_encoding_gives_the_same_names(tmp_path, form, packing):
    for encoding in ENCODINGS:
        names, is_guessed = read(tmp_path, form, "Küche", encoding, PACKINGS[packing])
        assert "Küche" in str(names), encoding
        assert is_guessed == (encoding == "cp1252")


@pytest.mark.parametrize("form", FORMATS)
def test_another_code_page_is_reported_until_it_is_stated(tmp_path, form):
    _, is_guessed = read(tmp_path, form, "Győr", "cp1250")
    assert is_guessed
    names, is_guessed = read(tmp_path, form, "Győr", "cp1250", stated="cp1250")
    assert "Győr" in str(names)
    assert not is_guessed


@pytest.mark.parametrize("heading", ["Temp (°C)", "µg/m³", "W/m²", "µS/cm", "‰", "ö", "Größe", "€/kWh"])
@pytest.mark.parametrize("encoding", ENCODINGS)
def test_a_western_heading_stays_right(tmp_path, heading, encoding):
    names, _ = read(tmp_path, "readings", heading, encoding)
    assert names == ("time", heading)


def test_a_damaged_line_does_not_change_the_encoding_of_the_lines_above():
    assert encoding_of("time,°C\n1,20.5\n".encode() + b"2,\xff\xb0\n") == "utf-8"
