"""A node for `kv test` that confirms every request, and reads a value that nobody wrote."""

import json
import sys

for line in sys.stdin:
    message = json.loads(line)
    request = message["body"]
    reply = {"type": f"{request['type']}_ok", "in_reply_to": request["msg_id"]}
    if request["type"] == "read":
        reply["value"] = -1
    print(json.dumps({"src": message["dest"], "dest": message["src"], "body": reply}), flush=True)
