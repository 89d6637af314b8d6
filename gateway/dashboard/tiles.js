// One tile for each device that sends: its state, latest picture and values. Devices in trouble come first.

import { Keyed, byId, make, put, set } from "./dom.js";
import { showFirstReading } from "./first-reading.js";
import { duration, kindName, valueText } from "./format.js";
import { sends, standing } from "./map.js";
import { labelOf } from "./names.js";
import { Thumbnail } from "./thumbnail.js";
import { LastMessage, TROUBLES, inTrouble, secondsSince } from "./trouble.js";

const VALUES_MAX = 4;
const OLD_S = 60; // a value that is this much older than its device's last message shows its own age
const NAMES = new Intl.Collator("en", { numeric: true });
const ORDER = Object.keys(TROUBLES);

const rank = (device) => (inTrouble(device) ? ORDER.indexOf(device.state) : ORDER.length);
// These tell about the device itself, so they are the first to be left off a tile.
const isUpkeep = ({ kind }) => /^(battery(_low)?|linkquality|rssi|snr|voltage|tamper)$/i.test(kind);

export class Tiles {
  constructor() {
    this.tiles = new Keyed(byId("tiles"), build, (part, device) => show(part, device, this.state));
    byId("tiles-filter").addEventListener("input", () => this.show(this.state));
  }

  show(state) {
    this.state = state;
    const senders = state.devices.filter(sends);
    const filter = byId("tiles-filter").value.trim();
    const words = filter.toLowerCase().split(/\s+/);
    const matching = senders.filter(({ name, latest }) => {
      const text = [name, labelOf(name), ...latest.flatMap((series) => [series.kind, kindName(series)])].join(" ").toLowerCase();
      return words.every((word) => text.includes(word));
    });
    matching.sort((a, b) => rank(a) - rank(b) || NAMES.compare(labelOf(a.name), labelOf(b.name)));
    this.tiles.show(matching, ({ name }) => name);
    put(byId("tiles-no-match"), senders.length && !matching.length ? `No device or kind matches “${filter}”.` : "");
    byId("tiles-filter").hidden = senders.length === 0;
    // The commands stay while every message so far has failed.
    const isEmpty = !senders.some((device) => device.role || device.latest.length);
    byId("first-reading").hidden = !isEmpty;
    if (isEmpty) showFirstReading(state);
  }
}

export function latestPicture({ latest }) {
  const pictures = latest.filter(({ is_picture }) => is_picture).sort((a, b) => b.size_bytes - a.size_bytes);
  return pictures.find(({ kind }) => kind === "photograph") ?? pictures[0];
}

// The device's state, and how long ago it was heard.
export function showAge(node, device, state) {
  const isUp = standing(device) === "up";
  const text = stateText(device, state);
  put(node, isUp ? text : `${standing(device)}, ${text}`);
  node.classList.toggle("alert", inTrouble(device) || !isUp);
}

function stateText(device, state) {
  if (device.last_heard === null) return "nothing heard yet";
  if (device.state === "silent") return `silent for ${duration(secondsSince(device.last_reading ?? device.last_heard, state))}`;
  if (inTrouble(device)) return TROUBLES[device.state];
  if (device.state === "imported") return "imported, no live readings";
  const heard = `heard ${duration(secondsSince(device.last_heard, state))} ago`;
  return standing(device) === "up" ? `working, ${heard}` : heard;
}

function build({ name }) {
  const [thumbnail, message] = [new Thumbnail(), new LastMessage()];
  const [age, reason, more] = [make("span", { class: "heard" }), make("p", { class: "reason" }), make("p", { class: "counts" })];
  const list = make("dl");
  const text = make("div", {}, make("h3", {}, labelOf(name)), age, reason, message.node, list, more);
  const link = make("a", { href: `#${new URLSearchParams({ device: name })}` }, thumbnail.node, text);
  return { node: make("li", {}, link), thumbnail, age, reason, message, more, values: new Keyed(list, buildValue, showValue) };
}

function show(part, device, state) {
  const { problems = [], kinds_omitted = 0 } = device;
  set(part.node, "data-trouble", inTrouble(device) ? device.state : null);
  showAge(part.age, device, state);
  put(part.reason, device.reason ?? "");
  part.message.show(inTrouble(device) ? problems[0] : null, state);
  const picture = latestPicture(device);
  part.thumbnail.show(picture?.object_key ?? null);
  const heardAge = secondsSince(device.last_heard, state);
  const isOld = (latest) => inTrouble(device) || device.state === "imported" || latest.age_s > heardAge + OLD_S;
  // The thumbnail stands for its kind, unless it needs an age.
  const values = device.latest.filter((latest) => latest !== picture || isOld(latest));
  if (values.length > VALUES_MAX) values.sort((a, b) => isUpkeep(a) - isUpkeep(b));
  part.values.show(values.slice(0, VALUES_MAX).map((latest) => ({ latest, isOld: isOld(latest) })), ({ latest }) => latest.kind);
  const rest = Math.max(0, values.length - VALUES_MAX) + kinds_omitted;
  put(part.more, rest ? `and ${rest} more` : "");
}

function buildValue() {
  const [name, value, age] = [make("dt"), make("dd"), make("dd", { class: "value-age" })];
  return { node: make("div", {}, name, value, age), name, value, age };
}

function showValue(part, { latest, isOld }) {
  put(part.name, kindName(latest));
  put(part.value, valueText(latest));
  put(part.age, isOld ? `${duration(latest.age_s)} ago` : "");
  part.node.classList.toggle("old", isOld);
}
