// Draws architectures side by side: one pane each, with a map of what waits and what moves.
// The live page and the report's playback use it. It only draws what it is given, and keeps no history.
//
// A site is {devices: [{name, label, role, x, y}], links: [[a, b]]}. It may also have
//   pileMax and rateMax, which fix the scale that all panes share,
//   extent, the points in metres that moving devices reach, and noun, for what the piles count.
// A frame is the state of one architecture:
//   {name, onTime, decided, piles: {source: [waiting, late, lost]}, flows: [[sender, addressee or "*", rate]]}.
//   It may also have marks and faulty ({device: word}), cut ([[a, b]]), asleep, positions, note and why.
//   `unstored` is {sink: [waiting, late, lost]}: the readings that have arrived there, but that the store lacks.
// Without devices, a pane has no map.

import { CURVED_LINKS_MAX, pathAround } from "./link-paths.js";
import { placeLabels } from "./map-labels.js";

const PILE_KINDS = ["waiting", "late", "lost"];
const PILE_COLUMNS = 4;
const PILE_SQUARES = 12;
const ALL_LABELLED_MAX = 40;
const LABEL_PX = 12;
const LABEL_LETTERS_MAX = 16;
const LABEL_ROUNDS = 4;
const NUDGE_ROUNDS = 30;
const MARGIN_PX = { side: 30, top: 38, bottom: 26 };

export class Panes {
  #container;
  #handlers;
  #row = paneElement("div", "panes");
  #legend = paneElement("ul", "pane-legend");
  #panes = [];
  #shown = null;
  #layout = null;

  /** With `onDevice`, a click or Enter on a device calls it with the device's name. `onLink` gets both ends of a link. */
  constructor(container, handlers = {}) {
    this.#container = container;
    this.#handlers = handlers;
    container.replaceChildren(this.#row, this.#legend);
    // A frame later, because drawing changes the height that is observed.
    new ResizeObserver(() => requestAnimationFrame(() => this.#shown && this.show(...this.#shown))).observe(container);
  }

  show(site, frames) {
    this.#shown = [site, frames];
    if (this.#panes.length !== frames.length) {
      this.#panes = frames.map(() => new Pane(this.#handlers));
      this.#row.replaceChildren(...this.#panes.map((pane) => pane.element));
      this.#row.dataset.count = frames.length;
    }
    if (!this.#container.clientWidth || !frames.length) return;
    const width = this.#panes[0].element.clientWidth;
    if (this.#layout?.site !== site || this.#layout.width !== width) this.#layout = new PaneLayout(site, width);
    const largest = (values) => values.reduce((a, b) => Math.max(a, b), 0);
    const pileMax = site.pileMax ?? largest(frames.flatMap((frame) => Object.values(pilesOf(frame)).map(sumOf)));
    const scale = {
      perSquare: Math.max(1, Math.ceil(pileMax / PILE_SQUARES)),
      rateMax: site.rateMax ?? largest(frames.flatMap((frame) => frame.flows.map(([, , rate]) => rate))),
    };
    frames.forEach((frame, n) => this.#panes[n].show(this.#layout, frame, scale));
    this.#showLegend(site, frames, scale);
  }

  /** A symbol stays in the legend once it was needed, so that the page does not jump. */
  #showLegend(site, frames, { perSquare }) {
    const some = (test) => frames.some(test);
    const entries = [
      ["waiting", "not yet arrived, drawn where it was taken", true],
      ["unstored", "at the sink: not yet stored", site.hasUnstored || some((frame) => sumOf(totalsOf(frame.unstored)))],
      ["late", "past its deadline", true],
      ["lost", "never arrives", site.hasLosses || some((frame) => totalsOf(pilesOf(frame))[2])],
      ["unit", `a square is ${perSquare > 1 ? `up to ${countOf(perSquare, site)}` : `one ${site.noun ?? "reading"}`}`, true],
      ["flow", "traffic with readings, wider if more", true],
      ["broadcast", "broadcast with readings", some((frame) => frame.flows.some(([, to]) => to === "*"))],
      ["cut", "cut link", some((frame) => frame.cut?.length)],
      ["asleep", "asleep", some((frame) => frame.asleep?.length)],
    ];
    for (const [kind, text, isNeeded] of site.devices.length ? entries : []) {
      let item = this.#legend.querySelector(`.${kind}`);
      if (!item) this.#legend.append((item = paneElement("li", kind)));
      item.textContent = text;
      item.classList.toggle("needed", Boolean(isNeeded) || item.classList.contains("needed"));
    }
  }
}

/** Where everything is, in pixels. All panes share it, so that they can be compared at a glance. */
class PaneLayout {
  #paths = new Map();

  constructor(site, width) {
    Object.assign(this, { site, width });
    const points = [...site.devices.map(({ x, y }) => [x, y]), ...(site.extent ?? [])];
    const bounds = [0, 1].map((axis) => points.reduce(
      ([low, high], point) => [Math.min(low, point[axis]), Math.max(high, point[axis])], [Infinity, -Infinity]));
    const spans = bounds.map(([low, high]) => high - low);
    const toScale = site.extent ? 110 + ((width - 2 * MARGIN_PX.side) * spans[1]) / spans[0] : Infinity;
    const wanted = Math.min(toScale, 70 + 78 * Math.sqrt(site.devices.length));
    this.height = site.devices.length ? Math.round(spans[1] ? Math.min(wanted, 1.05 * width, 520) : 130) : 0;
    const room = [width - 2 * MARGIN_PX.side, this.height - MARGIN_PX.top - MARGIN_PX.bottom];
    let scales = spans.map((span, axis) => (span ? room[axis] / span : Infinity));
    if (site.extent) scales = scales.map(() => Math.min(...scales));
    const middle = [width / 2, MARGIN_PX.top + room[1] / 2];
    this.pixel = (point) => point.map((value, axis) =>
      middle[axis] + (spans[axis] ? (value - (bounds[axis][0] + bounds[axis][1]) / 2) * scales[axis] : 0));
    const spacing = Math.sqrt((room[0] * room[1]) / Math.max(1, site.devices.length));
    this.radius = Math.min(7, Math.max(2.5, spacing / 9));
    this.square = Math.min(10, Math.max(4, Math.round(spacing / 7.5)));
    this.places = new Map(site.devices.map(({ name, x, y }) => [name, this.pixel([x, y])]));
    if (!site.extent) this.#nudgeApart(Math.min(44, 0.62 * spacing));
  }

  /** Devices at almost the same place would hide each other's piles. */
  #nudgeApart(gap) {
    const places = [...this.places.values()];
    const limits = [[MARGIN_PX.side / 2, this.width - MARGIN_PX.side / 2], [MARGIN_PX.top, this.height - MARGIN_PX.bottom]];
    for (let round = 0; round < NUDGE_ROUNDS; round++) {
      places.forEach((a, n) => {
        for (const b of places.slice(n + 1)) {
          const distance = Math.hypot(b[0] - a[0], b[1] - a[1]);
          if (distance >= gap) continue;
          const angle = distance ? Math.atan2(b[1] - a[1], b[0] - a[0]) : n;
          [Math.cos(angle), Math.sin(angle)].forEach((part, axis) => {
            const [low, high] = limits[axis];
            a[axis] = Math.min(high, Math.max(low, a[axis] - (part * (gap - distance)) / 2));
            b[axis] = Math.min(high, Math.max(low, b[axis] + (part * (gap - distance)) / 2));
          });
        }
      });
    }
  }

  /** The corners of the line from `a` to `b`, which is the same in both directions. `places` are a frame's. */
  path(a, b, places) {
    if (a > b) return [...this.path(b, a, places)].reverse();
    if (places !== this.places) return [places.get(a), places.get(b)];
    const key = JSON.stringify([a, b]);
    if (!this.#paths.has(key)) {
      const centres = this.#paths.size > CURVED_LINKS_MAX ? [] : places.values();
      this.#paths.set(key, pathAround(places.get(a), places.get(b), centres, 2 * this.radius + 6));
    }
    return this.#paths.get(key);
  }
}

class Pane {
  element = paneElement("div", "pane");
  #parts = {};
  #layers = {};
  #markers = new Map();
  #map = svgElement("svg", { role: "group" });
  #layout = null;
  #linkButtons = new Map();
  #handlers;

  constructor(handlers) {
    this.#handlers = handlers;
    for (const part of ["name", "rate", "note", "count", "why"]) this.#parts[part] = paneElement("div", `pane-${part}`);
    for (const layer of ["links", "flows", "cuts", "piles", "link-buttons", "devices", "labels"]) {
      this.#map.append((this.#layers[layer] = svgElement("g", { class: `pane-${layer}` })));
    }
    const { name, rate, note, count, why } = this.#parts;
    this.element.append(name, rate, note, this.#map, count, why);
  }

  show(layout, frame, scale) {
    if (layout !== this.#layout) this.#build(layout);
    this.#showText(frame);
    const moved = Object.entries(frame.positions ?? {}).map(([name, point]) => [name, layout.pixel(point)]);
    const places = moved.length ? new Map([...layout.places, ...moved]) : layout.places;
    const isDrawn = ([a, b]) => places.has(a) && (b === "*" || places.has(b));
    const pathOf = ([a, b]) => layout.path(a, b, places);
    const links = layout.site.links.filter(isDrawn);
    this.#layers.links.replaceChildren(svgElement("path", { d: links.map(pathOf).map(outlineOf).join("") }));
    for (const [link, button] of this.#linkButtons) button.setAttribute("d", outlineOf(pathOf(link)));
    this.#layers.flows.replaceChildren(...heavierDirections(frame.flows.filter(isDrawn)).flatMap((flow) =>
      this.#flow(flow, places, Math.min(1, Math.sqrt(flow[2] / scale.rateMax)))));
    this.#layers.cuts.replaceChildren(...(frame.cut ?? []).filter(isDrawn).map(pathOf).flatMap((corners) => [
      svgElement("path", { class: "gap", d: outlineOf(corners) }),
      svgElement("path", { d: crossAt(pointAlong(corners, 0.5), 0.7 * layout.radius) }),
    ]));
    this.#showPiles(frame, places, scale.perSquare);
    this.#showDevices(frame, places, links);
  }

  #build(layout) {
    this.#layout = layout;
    this.#map.setAttribute("viewBox", `0 0 ${layout.width} ${layout.height}`);
    this.#map.style.display = layout.height ? "" : "none";
    const r = layout.radius;
    const { onDevice, onLink } = this.#handlers;
    this.#markers = new Map(layout.site.devices.map(({ name, role }) => {
      const marker = svgElement("g", { "data-device": name, "data-role": role });
      const body = role === "sink"
        ? svgElement("rect", { x: -1.2 * r, y: -1.2 * r, width: 2.4 * r, height: 2.4 * r, rx: 2 })
        : svgElement("circle", { r });
      body.classList.add("body");
      const cross = svgElement("path", { class: "cross", d: crossAt([0, 0], 0.55 * r) });
      marker.append(svgElement("title"), svgElement("circle", { class: "halo", r: 2 * r + 4 }), body, cross);
      if (onDevice) makeButton(marker, () => onDevice(name));
      return [name, marker];
    }));
    this.#layers.devices.replaceChildren(...this.#markers.values());
    const labels = new Map(layout.site.devices.map(({ name, label }) => [name, label || name]));
    this.#linkButtons = new Map((onLink ? layout.site.links : []).map((link) => {
      const button = svgElement("path", { "data-link": link.join(" ") });
      button.appendChild(svgElement("title")).textContent = link.map((name) => labels.get(name)).join(" – ");
      makeButton(button, () => onLink(...link));
      return [link, button];
    }));
    this.#layers["link-buttons"].replaceChildren(...this.#linkButtons.values());
  }

  #showText(frame) {
    const { name, rate, note, count, why } = this.#parts;
    const [waiting, late, lost] = totalsOf(frame.piles);
    const [storing, storingLate, lostInStorage] = totalsOf(frame.unstored);
    const counts = [
      [waiting + late, "not yet arrived"],
      [late, "of them late"],
      [storing + storingLate, "not yet stored"],
      [storingLate, "of them late"],
      [lost, lost > 1 ? "never arrive" : "never arrives"],
      [lostInStorage, "lost in storage"],
    ].filter(([number]) => number).map(([number, words]) => `${number.toLocaleString("en")} ${words}`);
    if (!(waiting + late + storing + storingLate)) counts.unshift("Nothing waits");
    name.textContent = name.title = frame.name;
    rate.textContent = frame.decided ? rateText(frame.onTime, frame.decided) : "–";
    note.textContent = note.title = frame.note ?? "";
    count.textContent = counts.join(", ");
    why.textContent = why.title = frame.why ?? "";
    this.#map.setAttribute("aria-label", `Readings and traffic with ${frame.name}`);
    Object.assign(this.element.dataset, { name: frame.name, onTime: frame.onTime, decided: frame.decided, waiting, late, lost });
    this.element.classList.toggle("has-late", late + storingLate > 0);
    this.element.classList.toggle("has-lost", lost + lostInStorage > 0);
  }

  /** `weight` runs from 0 to 1. */
  #flow([sender, addressee], places, weight) {
    const { radius } = this.#layout;
    const width = 1.2 + 0.9 * radius * weight;
    if (addressee === "*") {
      const [cx, cy] = places.get(sender);
      return [svgElement("circle", { cx, cy, r: 1.7 * radius + width / 2, "stroke-width": width })];
    }
    const corners = this.#layout.path(sender, addressee, places);
    const [x, y, angle] = pointAlong(corners, 0.55);
    const size = 0.35 * radius + width / 2;
    const transform = `translate(${x} ${y}) rotate(${(180 * angle) / Math.PI})`;
    return [
      svgElement("path", { d: outlineOf(corners), "stroke-width": width, "data-from": sender, "data-to": addressee }),
      svgElement("path", { class: "arrow", d: `M${size} 0L${-size} ${-size}V${size}Z`, transform }),
    ];
  }

  #showPiles(frame, places, perSquare) {
    const { radius, square } = this.#layout;
    const outlines = PILE_KINDS.map(() => []);
    for (const [source, pile] of Object.entries(pilesOf(frame))) {
      if (!places.has(source)) continue;
      const [x, y] = places.get(source);
      // The oldest lie at the bottom. Rounding up keeps a single reading visible.
      const kinds = [2, 1, 0].flatMap((kind) => Array(Math.ceil((pile[kind] ?? 0) / perSquare)).fill(kind));
      const left = x - (Math.min(kinds.length, PILE_COLUMNS) * square) / 2;
      kinds.forEach((kind, n) => {
        const corner = [left + (n % PILE_COLUMNS) * square + 1, y - radius - 2 - (Math.floor(n / PILE_COLUMNS) + 1) * square + 1];
        const side = square - 2;
        const isCross = PILE_KINDS[kind] === "lost";
        outlines[kind].push(isCross ? crossAt(corner.map((value) => value + side / 2), side / 2) : `M${corner}h${side}v${side}h${-side}Z`);
      });
    }
    this.#layers.piles.replaceChildren(...PILE_KINDS.map((kind, n) => svgElement("path", { class: kind, d: outlines[n].join("") })));
  }

  #showDevices(frame, places, links) {
    const { site, radius, width } = this.#layout;
    const asleep = new Set(frame.asleep);
    const [marks, faulty] = [frame.marks, frame.faulty].map((words) => new Map(Object.entries(words ?? {})));
    const texts = new Map();
    const importance = ({ name, role }) => 4 * faulty.has(name) + 2 * marks.has(name) + ["sink", "hub"].includes(role);
    for (const device of [...site.devices].sort((a, b) => importance(b) - importance(a))) {
      const { name, label } = device;
      const marker = this.#markers.get(name);
      const words = [marks.has(name) ? `(${marks.get(name)})` : "", faulty.get(name)];
      marker.setAttribute("transform", `translate(${places.get(name)})`);
      marker.setAttribute("class", faulty.has(name) ? "faulty" : asleep.has(name) ? "asleep" : "");
      marker.firstChild.textContent = [label || name, ...words].filter(Boolean).join(" ");
      if (importance(device) || site.devices.length <= ALL_LABELLED_MAX) {
        texts.set(name, [shortLabel(label || name), ...words].filter(Boolean).join(" "));
      }
    }
    const piles = pilesOf(frame);
    const boxes = new Map([...places].map(([name, [x, y]]) =>
      [name, { x, y, width: 2 * radius, height: 2 * radius, crowned: Object.hasOwn(piles, name) }]));
    const sizes = new Map([...texts].map(([name, text]) =>
      [name, [(faulty.has(name) || marks.has(name) ? 0.7 : 0.58) * LABEL_PX * text.length, LABEL_PX]]));
    // In a crowd, a marked or faulty device keeps its label, at a greater distance.
    let labels = placeLabels(sizes, boxes, links, width);
    for (let round = 0; round < LABEL_ROUNDS; round++) {
      const missing = [...marks.keys(), ...faulty.keys()].filter((name) => sizes.has(name) && !labels.has(name));
      if (!missing.length) break;
      for (const name of missing) boxes.get(name).height += LABEL_PX;
      labels = placeLabels(sizes, boxes, links, width);
    }
    this.#layers.labels.replaceChildren(...[...labels].map(([name, { x, y }]) => {
      const label = svgElement("text", { x, y, class: faulty.has(name) ? "faulty" : marks.has(name) ? "marked" : "" });
      label.textContent = texts.get(name);
      return label;
    }));
  }
}

/** One line for each pair of devices, in the direction that carries more. */
function heavierDirections(flows) {
  const byPair = new Map();
  for (const flow of flows) {
    const key = JSON.stringify(flow.slice(0, 2).sort());
    if (flow[2] > (byPair.get(key)?.[2] ?? 0)) byPair.set(key, flow);
  }
  return [...byPair.values()];
}

/** As `topologies.formats.percent` writes a rate: only an exact one is 0 % or 100 %. */
function rateText(onTime, decided) {
  if (!onTime || onTime === decided) return onTime ? "100 %" : "0 %";
  const percent = Math.min(99.9, Math.max(0.1, (100 * onTime) / decided));
  const isHalf = percent % 1 === 0.5; // Python rounds that to the even number.
  if (percent >= 10 && percent <= 90) return `${isHalf ? 2 * Math.round(percent / 2) : Math.round(percent)} %`;
  return `${percent.toFixed(1)} %`;
}

/** The [x, y, direction] at a share of a line's length. */
function pointAlong(corners, share) {
  const lengths = corners.slice(1).map(([x, y], n) => Math.hypot(x - corners[n][0], y - corners[n][1]));
  let left = share * sumOf(lengths);
  let n = 0;
  while (n < lengths.length - 1 && left > lengths[n]) left -= lengths[n++];
  const [[x, y], [toX, toY]] = corners.slice(n);
  const angle = Math.atan2(toY - y, toX - x);
  return [x + left * Math.cos(angle), y + left * Math.sin(angle), angle];
}

const sumOf = (values) => values.reduce((a, b) => a + b, 0);
const totalsOf = (piles = {}) => PILE_KINDS.map((_, n) => sumOf(Object.values(piles).map((pile) => pile[n] ?? 0)));
const pilesOf = (frame) => ({ ...frame.piles, ...frame.unstored });
const outlineOf = (corners) => `M${corners.map((corner) => corner.map((value) => value.toFixed(1))).join("L")}`;
const crossAt = ([x, y], r) => `M${x - r} ${y - r}l${2 * r} ${2 * r}m0 ${-2 * r}l${-2 * r} ${2 * r}`;
const shortLabel = (label) => (label.length > LABEL_LETTERS_MAX ? `${[...label].slice(0, LABEL_LETTERS_MAX - 1).join("")}…` : label);

function countOf(count, { noun = "reading" }) {
  return `${count.toLocaleString("en")} ${count === 1 ? noun : `${noun.replace(/y$/, "ie")}s`}`;
}

function makeButton(element, act) {
  Object.entries({ tabindex: 0, role: "button" }).forEach(([key, value]) => element.setAttribute(key, value));
  element.addEventListener("click", act);
  element.addEventListener("keydown", (event) => event.key === "Enter" && act());
}

function paneElement(tag, className) {
  return Object.assign(document.createElement(tag), { className });
}

function svgElement(tag, attributes = {}) {
  const element = document.createElementNS("http://www.w3.org/2000/svg", tag);
  for (const [key, value] of Object.entries(attributes)) element.setAttribute(key, value);
  return element;
}
