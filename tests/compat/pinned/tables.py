"""Small tables in the usual forms. Each is a dict of file names and texts."""

import json
from datetime import UTC, datetime, timedelta

from tests.docs.manual import ROOT

START = datetime(2025, 5, 1, 21, tzinfo=UTC)


def at(step):
    return f"{START + step * timedelta(minutes=40):%Y-%m-%dT%H:%M:%SZ}"


def lines(header, rows):
    return "".join(f"{line}\n" for line in [header, *rows])


def weather(steps):
    """Rows of a time, a temperature, rain and wind."""
    return [f"{at(n)},{n * 7 % 11 - 2.5},{n % 3 * 0.25},{n * 5 % 31}" for n in steps]


def long_rows():
    kinds = ("temperature", "humidity", "motion", "co2", "rain")
    for n in range(40):
        time_s = int(START.timestamp()) + 900 * n
        yield f"cam{n % 2},{kinds[n % 5]},{n // 2 + n // 30},{time_s},{n * 3 % 17 - 4.5}"


def json_rows():
    for n in range(8):
        yield json.dumps(
            {"time": at(n), "device": f"box{n % 2}", "temperature": 3.5 - n, "air": {"co2": 400 + n}}
        )


TABLES = {
    "garden": {"garden.csv": (ROOT / "examples/garden.csv").read_text(encoding="utf-8")},
    "wide": {"roof.csv": lines("time,temperature,rain,wind", weather(range(9)))},
    "long": {"readings.csv": lines("device,kind,sequence,t_event,value", long_rows())},
    "headings": {
        "field.csv": lines(
            "Date,Time,Station,Temp (°F),Rain (mm),Wind,Field notes",
            [
                "2025-05-01,10:00,Site 1,70.5,4,25,wet",
                "2025-05-01,10:20,Site 1,23,,12,",
                "2025-05-01,10:40,Site 1,,,,off",
                "2025-05-01,10:00,007,68,2,21,wet",
                "2025-05-02,11:00,007,-9999,1.5,3,dry",
            ],
        )
    },
    "units": {
        "mixed.csv": lines(
            "time,device,kind,value,unit",
            [
                f"{at(0)},hut,temperature,-2,°C",
                f"{at(1)},hut,temperature,4.5,°C",
                f"{at(0)},barn,temperature,23,°F",
                f"{at(1)},barn,temperature,50,°F",
                f"{at(0)},hut,power,500,W",
                f"{at(1)},hut,power,1.5,kW",
            ],
        )
    },
    "events": {
        "visits.csv": lines(
            "eventStart,deploymentID,observationType,scientificName,count",
            [
                f"{at(n // 2)},hedge,animal,{'Parus major' if n % 3 else 'Pica pica'},{n % 4 + 1}"
                for n in range(9)
            ],
        )
    },
    "states": {
        "history.csv": lines(
            "entity_id,state,last_changed",
            [
                f"binary_sensor.door,{state},{at(n)}"
                for n, state in enumerate(["off", "on", "unavailable", "on", "off", "on"])
            ],
        )
    },
    "json": {"log.jsonl": "".join(f"{row}\n" for row in json_rows())},
    "downloads": {
        name: lines("device,time,temperature,rain,wind", [f"roof,{row}" for row in weather(steps)])
        for name, steps in (("first.csv", range(7)), ("second.csv", range(4, 11)))
    },
    "prose": {"song.txt": "the wren sings\nand the tit sings too\n"},
    "days": {
        f"kiln_2025-06-0{day}.csv": lines(
            "time,temperature,rain",
            [f"2025-06-0{day}T08:{n}0:00+10:00,{100 * n + day},{n}" for n in range(4)],
        )
        for day in (1, 3)
    },
}
