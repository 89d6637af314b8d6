"""Writes readings as a gateway exports them."""

import json

MAY_S = 1_714_557_600


def export(folder, readings):
    path = folder / "export.jsonl"
    with path.open("w") as file:
        for n, (device, value, unit) in enumerate(readings):
            head = {"device": device, "sequence": n, "kind": "power", "t_event": MAY_S + n}
            payload = {"value": value, "unit": unit, "site": "x", "room": f"r{device}"}
            print(json.dumps(head | {"payload": payload}), file=file)
    return path
