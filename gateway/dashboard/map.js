// The network map. Devices and links are buttons, created once and then updated in place.
// The links form one tab stop and the devices another. Arrow keys move within each group.

import { Keyed, byId, draw, put, set } from "./dom.js";
import { wordsOf } from "./elections.js";
import { bytes, counted } from "./format.js";
import { places, rowsNeeded } from "./layout.js";
import { CURVED_LINKS_MAX, pathAround } from "./link-paths.js";
import { placeLabels, roomOnTheLeft } from "./map-labels.js";
import { labelOf } from "./names.js";

const LABELLED_MAX = 40;
const LETTER_PX = 7.8;
const ROW_PX = 26;
const LINE_PX = 15;
const WIDEST_PX = 8; // extra stroke width of the busiest link
const WIDEST_CROWDED_PX = 3;
const STEPS = { ArrowRight: 1, ArrowDown: 1, ArrowLeft: -1, ArrowUp: -1 };
const MARGIN_PX = 40;
const CLEARANCE_PX = 18; // between a link and the centre of another device
const WIDTH_PER_LOSS_PX = 200; // only the worst links get a label, one for so much of the map's width
const CROWN = "M-7 0V-9L-3.5 -5L0 -11L3.5 -5L7 -9V0Z";

export const linkKey = (link) => JSON.stringify([link.a, link.b]);
// Whether a device is expected to send observations.
export const sends = (device) => device.kept > 0 || device.latest.length > 0 || !device.role || device.role === "birdhouse";
// The processes of a device that died, as [program, reason].
export const failures = (device) => Object.entries(device.failed ?? {});
// The storage groups that a device leads.
export const ledBy = (device, leaders) => Object.keys(leaders).filter((group) => leaders[group] === device.name).sort();

export function standing(device) {
  if (!device.up) return "down";
  if (failures(device).length) return "failed";
  return device.paused ? "paused" : "up";
}

export class NetworkMap {
  constructor(box, onChoose) {
    this.onChoose = onChoose;
    this.svg = draw("svg", { role: "group", "aria-label": "Map of the network" });
    const [lines, marks, losses] = [draw("g"), draw("g"), draw("g")];
    this.svg.append(lines, losses, marks);
    box.append(this.svg);
    for (const group of [lines, marks]) group.addEventListener("keydown", (event) => move(group, event));
    // Loss labels have their own layer, above the lines and below the devices.
    this.losses = new Keyed(losses, () => buildLoss(), (part, link) => this.#showLoss(part, link));
    this.links = new Keyed(lines, (link) => this.#buildLink(link), (part, link) => this.#showLink(part, link));
    this.devices = new Keyed(marks, (one) => this.#buildDevice(one), (part, one) => this.#showDevice(part, one));
    this.box = box;
    this.network = "";
    new ResizeObserver(() => this.#resize()).observe(box);
  }

  show({ devices, links, leaders, run }) {
    // Senders outside the network have no role and are not drawn.
    const known = devices.filter((device) => device.role);
    this.state = { devices: known.length ? known : devices, links, leaders, run };
    const network = JSON.stringify([
      this.state.devices.map((device) => [device.name, device.x, device.y]),
      links.map((link) => [link.a, link.b]),
    ]);
    if (network !== this.network) {
      this.network = network;
      this.unit = places(this.state.devices);
      this.#resize();
      return;
    }
    this.#update();
  }

  choose(chosen) {
    for (const [kind, list] of [["device", this.devices], ["link", this.links]]) {
      for (const [key, part] of list.parts) {
        set(part.node, "aria-pressed", chosen?.kind === kind && chosen.key === key);
      }
    }
  }

  #update() {
    if (!this.state || !this.width) return;
    const { devices, links } = this.state;
    const broadcasts = devices.map((device) => device.broadcast_bytes_per_s ?? 0);
    this.most = Math.max(1, ...links.map((link) => link.bytes_per_s), ...broadcasts);
    if (broadcasts.some(Boolean)) byId("broadcast-key").hidden = false;
    const drawn = links.filter(({ a, b }) => this.unit.has(a) && this.unit.has(b));
    this.links.show(drawn, linkKey);
    const losing = drawn.filter((link) => linkState(link) === "losing" && link.lost_per_s >= 0.05);
    losing.sort((one, other) => other.lost_per_s - one.lost_per_s);
    this.losses.show(losing.slice(0, Math.ceil(this.width / WIDTH_PER_LOSS_PX)), linkKey);
    this.devices.show(devices, (device) => device.name);
    for (const { parent } of [this.links, this.devices]) keepStop(parent);
  }

  #resize() {
    const width = this.box.clientWidth;
    if (!width || !this.unit) return;
    this.width = width;
    const rows = this.unit.size > LABELLED_MAX ? 0 : rowsNeeded(this.unit);
    this.height = Math.round(Math.max(Math.min(width * 0.72, 560), 300, rows * ROW_PX + 2 * MARGIN_PX));
    set(this.svg, "viewBox", `0 0 ${this.width} ${this.height}`);
    this.paths = new Map();
    const { devices, links } = this.state;
    this.crowded = devices.length > LABELLED_MAX || this.width / Math.sqrt(devices.length) < 80;
    const named = devices.filter((device) => device.role !== "birdhouse");
    if (!this.crowded) named.push(...devices.filter((device) => device.role === "birdhouse"));
    const sizes = new Map(named.map(({ name }) => [name, [labelOf(name).length * LETTER_PX, LINE_PX]]));
    const widths = [...this.unit].map(([name, [x]]) => [x, sizes.get(name)?.[0] ?? 0]);
    const left = Math.max(MARGIN_PX, roomOnTheLeft(widths, width));
    this.at = new Map(
      [...this.unit].map(([name, [x, y]]) => [
        name,
        [left + x * (this.width - left - MARGIN_PX), MARGIN_PX + y * (this.height - 2 * MARGIN_PX)],
      ]),
    );
    const markers = new Map();
    for (const device of devices) {
      const [x, y] = this.at.get(device.name);
      markers.set(device.name, { x, y, width: 2 * radiusOf(device), height: 2 * radiusOf(device) });
    }
    const ends = links.map(({ a, b }) => [a, b]).filter((pair) => pair.every((name) => markers.has(name)));
    // A leader's crown is above its marker, so a storage host's name must not go there.
    for (const { name, role } of devices) markers.get(name).crowned = role === "storage";
    this.labels = placeLabels(sizes, markers, ends, width);
    this.#update();
  }

  #button(kind, key, ...children) {
    const node = draw("g", { class: kind, role: "button", tabindex: "-1", "aria-pressed": "false" }, ...children);
    const choose = () => {
      stopAt(node.parentNode, node);
      this.onChoose({ kind, key });
    };
    node.addEventListener("click", choose);
    node.addEventListener("keydown", (event) => {
      if (event.key !== "Enter" && event.key !== " ") return;
      event.preventDefault();
      choose();
    });
    return node;
  }

  #buildLink(link) {
    const lines = ["halo", "base", "carries", "loses"].map((name) => draw("path", { class: `line ${name}` }));
    const [halo, base, carries, loses] = lines;
    const cross = draw("path", { class: "cross", d: "M-6 -6L6 6M6 -6L-6 6" });
    const node = this.#button("link", linkKey(link), ...lines, cross);
    return { node, halo, base, carries, loses, cross };
  }

  #showLink(part, link) {
    const corners = this.#path(link).map(([x, y]) => `${x.toFixed(1)} ${y.toFixed(1)}`);
    const line = `M${corners.join("L")}`;
    for (const path of [part.halo, part.base, part.carries, part.loses]) set(path, "d", line);
    set(part.cross, "transform", this.#middle(link));
    const state = linkState(link);
    const width = this.#strokeWidth(link.up ? link.bytes_per_s : 0);
    set(part.carries, "stroke-width", width);
    set(part.loses, "stroke-width", state === "losing" ? Math.max(3, Number(width)).toFixed(1) : "0");
    set(part.node, "data-state", state);
    set(part.node, "aria-label", `Link ${labelOf(link.a)} to ${labelOf(link.b)}, ${linkWords(link)}`);
  }

  #strokeWidth(bytesPerS) {
    const widest = this.crowded ? WIDEST_CROWDED_PX : WIDEST_PX;
    return bytesPerS > 0 ? (1.2 + widest * Math.sqrt(bytesPerS / this.most)).toFixed(1) : "0";
  }

  #showLoss(part, link) {
    set(part.node, "transform", this.#middle(link));
    put(part.node, `loses ${counted(link.lost_per_s, "frame")}/s`);
  }

  // The corners of a link's line. They are kept until the devices move.
  #path(link) {
    const key = linkKey(link);
    if (!this.paths.has(key)) {
      const centres = this.state.links.length > CURVED_LINKS_MAX ? [] : this.at.values();
      const clearance = Math.min(CLEARANCE_PX, this.height / Math.sqrt(this.at.size) / 3);
      this.paths.set(key, pathAround(this.at.get(link.a), this.at.get(link.b), centres, clearance));
    }
    return this.paths.get(key);
  }

  #middle(link) {
    const corners = this.#path(link);
    const half = (corners.length - 1) / 2;
    const [[x1, y1], [x2, y2]] = [corners[Math.floor(half)], corners[Math.ceil(half)]];
    return `translate(${((x1 + x2) / 2).toFixed(1)} ${((y1 + y2) / 2).toFixed(1)})`;
  }

  #buildDevice(device) {
    const square = ["sink", "storage", "gateway"].includes(device.role);
    const radius = radiusOf(device);
    const shape = square
      ? draw("rect", { x: -radius, y: -radius, width: 2 * radius, height: 2 * radius, rx: 2 })
      : draw("circle", { r: radius });
    set(shape, "class", "shape");
    const beat = draw("circle", { class: "beat", r: radius });
    const ring = draw("circle", { class: "line carries", r: radius + 7 });
    const target = draw("circle", { class: "target", r: 20 });
    const arm = radius * 0.55;
    const cross = draw("path", { class: "cross", d: `M${-arm} ${-arm}L${arm} ${arm}M${arm} ${-arm}L${-arm} ${arm}` });
    const bars = draw("path", { class: "bars", d: `M-2.4 ${-arm}V${arm}M2.4 ${-arm}V${arm}` });
    const warning = draw("path", { class: "warning", d: `M0 ${-arm}V${arm - 3.6}M0 ${arm}v.1` });
    const label = draw("text", { "text-anchor": "middle" });
    put(label, labelOf(device.name));
    const crown = draw("path", { class: "crown", d: CROWN, transform: `translate(0 ${-radius - 3})` });
    const groups = draw("text", { class: "groups", "text-anchor": "middle", y: -radius - 18 });
    const node = this.#button("device", device.name, target, ring, beat, shape, cross, bars, warning, crown, label, groups);
    set(node, "data-role", device.role);
    return { node, ring, beat, label, groups, kept: device.kept, odd: false };
  }

  #showDevice(part, device) {
    const [x, y] = this.at.get(device.name);
    const state = standing(device);
    set(part.node, "transform", `translate(${x.toFixed(1)} ${y.toFixed(1)})`);
    set(part.node, "data-state", state);
    set(part.ring, "stroke-width", this.#strokeWidth(device.up ? device.broadcast_bytes_per_s : 0));
    // A name without room appears below its device, and only when that is chosen or down.
    const box = this.labels.get(device.name);
    set(part.node, "data-quiet", box ? null : "");
    set(part.label, "x", box ? (box.x - x).toFixed(1) : 0);
    set(part.label, "y", box ? (box.y - y + 4.5).toFixed(1) : radiusOf(device) + 15);
    const led = ledBy(device, this.state.leaders).join(", ");
    set(part.node, "data-leads", led || null);
    put(part.groups, led);
    const office = led && `, ${wordsOf(this.state.run).leader} of ${led}`;
    set(part.node, "aria-label", `${labelOf(device.name)}, ${device.role}, ${state}${office}`);
    if (device.kept > part.kept) set(part.beat, "data-beat", (part.odd = !part.odd) ? "1" : "2");
    part.kept = device.kept;
  }
}

const radiusOf = (device) => ({ hub: 11, sink: 11, gateway: 11, cache: 9 })[device.role] ?? 7.5;
const buildLoss = () => ({ node: draw("text", { class: "lost", "text-anchor": "middle", "aria-hidden": "true" }) });

// Roving tabindex: the arrow keys, Home and End move the group's tab stop.
function move(group, event) {
  const all = [...group.children];
  const at = all.indexOf(event.target);
  const to = { Home: 0, End: all.length - 1 }[event.key] ?? (at + STEPS[event.key] + all.length) % all.length;
  if (at < 0 || Number.isNaN(to)) return;
  event.preventDefault();
  stopAt(group, all[to]);
  all[to].focus();
}

function stopAt(group, node) {
  for (const one of group.children) set(one, "tabindex", one === node ? 0 : -1);
}

// Restores the group's tab stop if its element was removed.
function keepStop(group) {
  if (!group.querySelector('[tabindex="0"]') && group.firstElementChild) stopAt(group, group.firstElementChild);
}

// An intact link to a device that is down is "dead", not "cut".
export function linkState(link) {
  if (!link.up) return link.cut ? "cut" : "dead";
  return link.lost_per_s > 0 ? "losing" : link.bytes_per_s > 0 ? "carrying" : "idle";
}

export function linkWords(link) {
  const state = linkState(link);
  if (state === "dead") return "intact, but one end is down";
  if (state === "cut" || state === "idle") return state;
  const lost = link.lost_per_s ? `, loses ${counted(link.lost_per_s, "frame")}/s` : "";
  return `carries ${bytes(link.bytes_per_s)}/s${lost}`;
}
