"""The routes by which a table reaches Birdhouse. Each returns the `Data` that the interfaces then query."""

import json
from collections import defaultdict
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path
from random import Random
from typing import Any
from urllib.parse import quote

import birdhouse
from tests.gateway.service.mqtt_clients import publish_to
from tests.gateway.service.served import Served
from tests.matrix.files import exports, write_exports
from tests.matrix.model import as_stored
from tests.matrix.servers import Servers
from tests.matrix.tables import EVENT_KIND, Table


@dataclass(frozen=True)
class Data:
    """Either files, a frame or a store."""

    files: tuple[str, ...] = ()
    frame: Any = None
    service: Callable[[], Served] | None = None
    """Gives the service that has the store, or starts one that can read the files."""
    has_headings: bool = True
    """Whether Birdhouse has seen the table itself, rather than only its records."""

    @property
    def is_stored(self) -> bool:
        return not self.files and self.frame is None


def file_options(table: Table) -> dict[str, str]:
    """All that the user says about the files. The rest must be detected."""
    if table.has_events:
        return {"timezone": table.zone.key, "kind": EVENT_KIND}
    return {"timezone": table.zone.key}


def in_files(table: Table, servers: Servers, random: Random) -> Data:
    return Data(files=tuple(map(str, _write(table, servers, random))), service=lambda: servers.service)


def in_frame(table: Table, servers: Servers, random: Random) -> Data:
    import pandas as pd

    frame = pd.DataFrame([row.cells for row in table.rows])
    times = pd.to_datetime([row.time_s for row in table.rows], unit="s", utc=True)
    frame.index = times.tz_convert(table.zone).rename(table.time_heading)
    return Data(frame=random.choice([frame, frame.reset_index()]))


def in_s3(table: Table, servers: Servers, random: Random) -> Data:
    urls = []
    for path in _write(table, servers, random):
        key = f"matrix/{table.year}/{path.name}"
        servers.put_in_s3(key, path.read_bytes())
        urls.append(f"s3://{key}")
    return Data(files=tuple(urls), service=lambda: servers.service_with_s3)


def imported(table: Table, servers: Servers, random: Random) -> Data:
    first, second = _write(table, servers, random)
    options = birdhouse.TableOptions(**file_options(table))
    for paths in random.choice([[first, second], [second, first], [[first, second]]]):
        birdhouse.import_files(paths, servers.service.folder, table=options)
        servers.halfway()
    return Data(service=lambda: servers.service)


def sent_by_http(table: Table, servers: Servers, random: Random) -> Data:
    for topic, messages in _messages(table, random).items():
        batch = f"[{','.join(messages[3:])}]"
        for message in [*messages[:3], batch]:
            servers.service.request(f"/api/v1/topics/{quote(topic)}", message.encode())
        servers.halfway()
    return Data(service=lambda: servers.service, has_headings=False)


def sent_by_mqtt(table: Table, servers: Servers, random: Random) -> Data:
    for topic, messages in _messages(table, random).items():
        publish_to(servers.service, topic, "-l", lines="\n".join(messages) + "\n").check_returncode()
        servers.halfway()
    return Data(service=lambda: servers.service, has_headings=False)


def sent_and_imported(table: Table, servers: Servers, random: Random) -> Data:
    """A logger sends its records, and somebody also imports its memory card."""
    for route in random.sample([sent_by_http, imported], 2):
        route(table, servers, random)
    return Data(service=lambda: servers.service)


def reimported(table: Table, servers: Servers, random: Random) -> Data:
    """Each series of one service is exported, and imported into another."""
    original = random.choice([imported, sent_by_http])(table, servers, random)
    form = random.choice(["csv", "ndjson"])
    folder = servers.folder(f"{table.year}-exported")
    for device, kind in sorted({(as_stored(record).device, record.kind) for record in table.records}):
        export = servers.service.request(f"/api/v1/devices/{device}/{kind}/observations?format={form}")
        (folder / f"{device}-{kind}.{form}").write_bytes(export)
    birdhouse.import_files(folder, servers.second_service.folder)
    assert birdhouse.import_files(folder, servers.service.folder).new == 0
    # An exported event has its whole row. An exported reading has only its own cell.
    return Data(
        service=lambda: servers.second_service, has_headings=original.has_headings and table.has_events
    )


SOURCES = {
    "file": in_files,
    "DataFrame": in_frame,
    "import": imported,
    "HTTP": sent_by_http,
    "MQTT": sent_by_mqtt,
    "sent and imported": sent_and_imported,
    "export and re-import": reimported,
    "S3": in_s3,
}
UNSTORED = ("file", "DataFrame", "S3")


def _write(table: Table, servers: Servers, random: Random) -> list[Path]:
    return write_exports(table, servers.folder(str(table.year)), random)


def _messages(table: Table, random: Random) -> dict[str, list[str]]:
    """JSON by topic. Some readings are sent twice. Events are not, because equal ones count as distinct."""
    rows = table.rows
    if not table.has_events:
        rows = [row for export in exports(table, random) for row in export]
    messages = defaultdict(list)
    for row in rows:
        for record in row.records:
            content = {"value": record.value, "unit": record.unit or None, **record.fields}
            message = {name: cell for name, cell in content.items() if cell is not None}
            message["time"] = table.local(record.time_s).isoformat()
            messages[f"birdhouse/{record.device}/{record.kind}"].append(json.dumps(message))
    return messages
