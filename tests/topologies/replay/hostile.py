"""A run whose names and values are markup, Mermaid syntax and terminal codes."""

import json
import shutil

HOSTILE = '</script><img src=x onerror="window.hacked=1">;\nend %% \x1b[2J {{7*7}}'


def hostile_copy(recorded, folder):
    shutil.copytree(recorded.folder, folder)
    manifest = json.loads((folder / "manifest.json").read_text())
    manifest["architecture"] = HOSTILE
    for device in manifest["devices"]:
        device["label"] = HOSTILE + device["name"]
    (folder / "manifest.json").write_text(json.dumps(manifest))
    quoted, log = json.dumps(HOSTILE), folder / "messages.jsonl"
    text = log.read_text().replace('"message":"Greet"', f'"message":{quoted}')
    log.write_text(text.replace('"fields":{', f'"fields":{{{quoted}:{quoted},'))
    return folder
