"""The spec keys that a reason recommends must exist."""

import ast
import json
import re
from pathlib import Path

from topologies.metrics import ledger

SCHEMA = json.loads((Path(__file__).parents[4] / "docs/spec.schema.json").read_text(encoding="utf-8"))


def tables(node):
    """The objects that a schema node can be, through references, unions and arrays."""
    if "$ref" in node:
        yield from tables(SCHEMA["$defs"][node["$ref"].rpartition("/")[2]])
    for other in (*node.get("anyOf", ()), *([node["items"]] if "items" in node else ())):
        yield from tables(other)
    if "properties" in node:
        yield node["properties"]


def exists(key):
    nodes = [SCHEMA]
    for part in key.split("."):
        nodes = [table[part] for node in nodes for table in tables(node) if part in table]
    return bool(nodes)


def test_every_dotted_key_in_the_ledger_is_in_the_schema():
    trees = (
        ast.parse(path.read_text(encoding="utf-8")) for path in Path(ledger.__file__).parent.rglob("*.py")
    )
    texts = {node.value for tree in trees for node in ast.walk(tree) if isinstance(node, ast.Constant)}
    keys = {text for text in texts if isinstance(text, str) and re.fullmatch(r"[a-z_]+(\.[a-z_]+)+", text)}
    assert "star.standby" in keys
    assert not exists("star.stand_by")
    assert {key for key in keys if not exists(key) and not exists(f"channel.{key}")} == set()
