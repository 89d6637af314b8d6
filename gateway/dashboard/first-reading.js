// What the page shows until a device sends: commands for a first reading (`gateway/service/examples.py`).

import { byId, put } from "./dom.js";

const READING = '{"value": 21.5, "unit": "°C"}';
const TOPIC = "birdhouse/garden/temperature";

export function showFirstReading({ examples = {}, health }) {
  // A live network has no examples. Its owner needs no token.
  const commands = { curl: `curl ${location.origin}/api/v1/topics/${TOPIC} -d '${READING}'`, ...examples };
  for (const name of ["token", "curl", "mqtt", "picture"]) {
    const step = byId(`example-${name}`);
    step.hidden = !commands[name];
    put(step.querySelector("pre"), commands[name] ?? "");
  }
  const hasBroker = health?.broker_connected !== null;
  byId("example-broker").hidden = Boolean(commands.mqtt) || !hasBroker;
  byId("example-no-mqtt").hidden = Boolean(commands.mqtt) || hasBroker;
  put(byId("example-topic"), TOPIC);
}
