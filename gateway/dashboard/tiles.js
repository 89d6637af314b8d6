// One tile for each device that sends: its latest picture, values and age. Silent devices come first.

import { Keyed, byId, factsIn, make, put, set } from "./dom.js";
import { duration, kindName } from "./format.js";
import { sends, standing } from "./map.js";
import { Thumbnail } from "./thumbnail.js";

const VALUES_MAX = 4;
const NAMES = new Intl.Collator("en", { numeric: true });

export class Tiles {
  constructor() {
    this.tiles = new Keyed(byId("tiles"), build, (part, device) => show(part, device, this.state));
    byId("tiles-filter").addEventListener("input", () => this.show(this.state));
    byId("example").textContent = `curl -d 21.5 ${location.origin}/api/v1/topics/birdhouse/shed/temperature`;
  }

  show(state) {
    this.state = state;
    const senders = state.devices.filter(sends);
    const words = byId("tiles-filter").value.toLowerCase().split(/\s+/);
    const matching = senders.filter(({ name, latest }) => {
      const text = [name, ...latest.flatMap((series) => [series.kind, kindName(series)])].join(" ").toLowerCase();
      return words.every((word) => text.includes(word));
    });
    matching.sort((a, b) => b.silent - a.silent || NAMES.compare(a.name, b.name));
    this.tiles.show(matching, ({ name }) => name);
    const silent = senders.filter((device) => device.silent).length;
    put(byId("tiles-silent"), silent ? `${silent} silent` : "");
    byId("tiles-none").hidden = senders.length > 0;
    byId("tiles-filter").hidden = senders.length === 0;
  }
}

// Any large payload has an `object_key`. The largest is the most likely to be a picture.
export function latestPicture({ latest }) {
  const large = latest.filter(({ object_key }) => object_key).sort((a, b) => b.size_bytes - a.size_bytes);
  return large.find(({ kind }) => kind === "photograph") ?? large[0];
}

export function showAge(node, device, state) {
  let text = "nothing heard yet";
  if (device.last_heard !== null) {
    const age = duration((state.gateway_now ?? state.now) - device.last_heard);
    text = device.silent ? `silent for ${age}` : `heard ${age} ago`;
  }
  const isUp = standing(device) === "up";
  put(node, isUp ? text : `${standing(device)}, ${text}`);
  node.classList.toggle("alert", device.silent || !isUp);
}

function build({ name }) {
  const thumbnail = new Thumbnail();
  const [age, more] = [make("span", { class: "heard" }), make("p", { class: "counts" })];
  const values = make("dl");
  const text = make("div", {}, make("h3", {}, name), age, values, more);
  const link = make("a", { href: `#${new URLSearchParams({ device: name })}` }, thumbnail.node, text);
  return { node: make("li", {}, link), thumbnail, age, more, values: factsIn(values) };
}

function show(part, device, state) {
  set(part.node, "data-silent", device.silent ? "" : null);
  showAge(part.age, device, state);
  part.thumbnail.show(latestPicture(device)?.object_key ?? null);
  const values = device.latest.filter(({ object_key }) => !object_key);
  part.values.show(values.slice(0, VALUES_MAX).map((latest) => [kindName(latest), latest.text || "no value"]));
  put(part.more, values.length > VALUES_MAX ? `and ${values.length - VALUES_MAX} more` : "");
}
