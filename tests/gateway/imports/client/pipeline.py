"""The steps of an import, without a gateway."""

from contextlib import closing

import msgspec

from gateway.imports.client.sorting import SortedReadings
from gateway.imports.client.tables import TableReader
from gateway.mapreduce.data.bad_rows_limit import BadRowsLimit
from gateway.storage.import_records.readings import Imported
from gateway.storage.series.codec import decode_block


def read_and_sort(inputs, folder):
    readings = SortedReadings(folder)
    with closing(TableReader(BadRowsLimit())) as reader:
        for number, file in enumerate(inputs.files):
            for columns in filter(len, reader.columns(file)):
                readings.add(number, columns)
    return reader, readings


def received(body):
    """The encoded observations of a request, and their copies."""
    content = msgspec.msgpack.decode(body.data, type=list[Imported] | dict[bytes, bytes])
    if isinstance(content, list):
        return [(row.observation.encode(), row.copy) for row in content]
    return [
        (data, 0) for key, value in content.items() for data in decode_block(key, value).entries().values()
    ]
