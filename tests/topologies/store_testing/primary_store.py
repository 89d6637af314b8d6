"""A store for the tests of `kv test`, in which n1 holds all data. Its arguments plant bugs and habits."""

import json
import os
import socket
import sys
from pathlib import Path


def send(source, destination, body):
    print(json.dumps({"src": source, "dest": destination, "body": body}), flush=True)


def execute(values, body):
    key, kind = body["key"], body["type"]
    if "read-only" in sys.argv and kind != "read":
        return {"type": "error", "code": 11}
    if "default-zero" in sys.argv:
        values.setdefault(key, 0)
    if kind != "write" and key not in values:
        return {"type": "error", "code": 20}
    if kind == "read":
        return {"type": "read_ok", "value": values[key]}
    if kind == "cas" and values[key] != body["from"]:
        return {"type": "error", "code": 22}
    values[key] = body.get("to", body.get("value"))
    return {"type": f"{kind}_ok"}


def main():
    init = json.loads(input())
    me = init["body"]["node_id"]
    send(me, init["src"], {"type": "init_ok", "in_reply_to": init["body"]["msg_id"]})
    path = Path(os.environ["BIRDHOUSE_DATA"], "values")
    if "working-directory" in sys.argv:
        path = Path("values")
    values = {}
    if "socket" in sys.argv:
        socket.socket().detach()
    if path.exists() and "forgets" not in sys.argv:
        values = dict(json.loads(path.read_text()))
    for line in sys.stdin:
        message = json.loads(line)
        client, body = message["src"], message["body"]
        if "silent" in sys.argv:
            continue
        if "padding" not in body:
            # Every request is forwarded under its client's name, by n1 to itself.
            send(client, "n1", body | {"padding": "." * (100_000 if "large" in sys.argv else 1)})
            continue
        if "executes-twice" in sys.argv:
            execute(values, body)
        reply = execute(values, body)
        if "local-file" in sys.argv:
            Path(f"{me}.json").write_text(json.dumps(values).ljust(10_000))
        if "in-memory" not in sys.argv:
            path.with_suffix(".new").write_text(json.dumps(list(values.items())))
            path.with_suffix(".new").replace(path)
        for _ in range(2):
            send(me, client, reply | {"in_reply_to": body["msg_id"]})


if __name__ == "__main__":
    main()
