// Draws one series over calendar time, at the width of the page.
//
// A *sample* is one reading or, in a long range, all readings of an interval: { first_s, last_s, count, min, mean,
// max, last }. Numbers are a line through the means, and states are steps. A band goes from minimum to maximum.
// `chart-lines.js` has added to each sample how far its line goes.

import { timeTicks, valueTicks } from "./chart-axes.js";
import { Cursor } from "./chart-cursor.js";
import { runsOf, samplesFrom } from "./chart-lines.js";
import { draw, make, set } from "./dom.js";
import { rounded } from "./format.js";

const [RIGHT, TOP, BOTTOM] = [8, 10, 24];
const [NUMBERS_HEIGHT, STATE_HEIGHT] = [170, 36];
const CHARACTER_WIDTH = 7.2;
const TIME_LABEL_WIDTH = 60;
const DOT_SPACING = 12; // closer readings get no dots

export class Chart {
  constructor() {
    this.plot = make("div", { class: "plot" });
    this.cursor = new Cursor(this.plot);
    this.node = make("div", { hidden: "" }, this.cursor.readout, this.plot);
    new ResizeObserver(() => this.plot.clientWidth !== this.width && requestAnimationFrame(() => this.#draw())).observe(this.plot);
  }

  // `data` has name, unit, states and samples. `axis` has since and until.
  show(data, axis) {
    const samples = data ? samplesFrom(axis.since, data.samples) : [];
    this.data = samples.length ? { ...data, ...axis, samples } : null;
    this.node.hidden = !this.data;
    this.#draw();
  }

  #draw() {
    this.width = this.plot.clientWidth;
    if (!this.data || !this.width) return this.plot.replaceChildren();
    const { data, width } = this;
    const frame = frameOf(data, width);
    const svg = draw("svg", { viewBox: `0 0 ${width} ${frame.height}`, height: frame.height, "aria-hidden": "true" });
    svg.append(...axes(data, frame), ...(data.states.length ? steps(data, frame) : lines(data, frame)));
    set(this.plot, "aria-label", data.name);
    this.plot.replaceChildren(svg);
    this.cursor.attach(svg, data, frame);
  }
}

// The drawing area, and the functions between times or values and pixels.
function frameOf({ samples, states, unit, since, until }, width) {
  const values = samples.flatMap(({ min, max }) => [min, max]);
  let [low, high] = [Math.min(...values), Math.max(...values)];
  if (low === high) low = high = rounded(low, unit); // the only tick is the value itself
  const levels = states.length ? stateTicks(states) : valueTicks(low, high);
  const height = TOP + BOTTOM + (states.length ? STATE_HEIGHT * Math.max(1.5, levels.length - 1) : NUMBERS_HEIGHT);
  const left = Math.min(width / 2, 10 + CHARACTER_WIDTH * Math.max(5, ...levels.map(([, text]) => text.length)));
  const [right, bottom] = [width - RIGHT, height - BOTTOM];
  const place = (value) => (states.length ? levels.findIndex(([level]) => level === value) : value); // states are evenly spaced
  const y = (value) => bottom - share(place(value), place(levels[0][0]), place(levels.at(-1)[0])) * (bottom - TOP);
  return {
    width, height, left, right, top: TOP, bottom, levels, y,
    x: (time) => left + share(time, since, until) * (right - left),
    timeAt: (x) => since + share(x, left, right) * (until - since),
  };
}

// How far `value` is from `low` to `high`, from 0 to 1.
function share(value, low, high) {
  if (low === high) return 0.5;
  const scale = Number.isFinite(high - low) ? 1 : 0.5; // the difference of huge values overflows
  return Math.min(1, Math.max(0, (scale * value - scale * low) / (scale * high - scale * low)));
}

// Words with the same value, such as "on" and "open", share a tick.
function stateTicks(states) {
  const names = new Map();
  for (const { value, name } of states) names.set(value, names.has(value) ? `${names.get(value)}/${name}` : name);
  return [...names].sort(([a], [b]) => a - b);
}

function axes({ since, until }, { width, height, left, right, bottom, levels, x, y }) {
  const parts = [];
  for (const [value, text] of levels) {
    const label = draw("text", { class: "level", x: left - 6, y: y(value), dy: 4, "text-anchor": "end" }, text);
    if (CHARACTER_WIDTH * text.length > left) {
      set(label, "textLength", left - 6);
      set(label, "lengthAdjust", "spacingAndGlyphs");
    }
    parts.push(draw("path", { class: "grid", d: `M${left} ${y(value)}H${right}` }), label);
  }
  let labelsEnd = 0;
  for (const [time, text] of timeTicks(since, until, Math.max(3, (right - left) / TIME_LABEL_WIDTH))) {
    parts.push(draw("path", { class: "grid", d: `M${x(time)} ${TOP}V${bottom + 4}` }));
    const halfWidth = (CHARACTER_WIDTH * text.length) / 2;
    const middle = Math.min(x(time), width - halfWidth);
    if (middle - halfWidth < labelsEnd) continue;
    parts.push(draw("text", { class: "time", x: middle, y: height - 6, "text-anchor": "middle" }, text));
    labelsEnd = middle + halfWidth;
  }
  return parts;
}

function lines({ samples }, { left, right, x, y }) {
  const middle = ({ first_s, last_s }) => x((first_s + last_s) / 2).toFixed(1);
  const hasRoomForDots = samples.length * DOT_SPACING <= right - left;
  const parts = [];
  for (const run of runsOf(samples)) {
    const line = (key) => run.map((sample) => `${middle(sample)} ${y(sample[key]).toFixed(1)}`);
    if (run.some(({ min, max }) => min < max)) {
      parts.push(draw("path", { class: "band", d: `M${[...line("max"), ...line("min").reverse()].join("L")}Z` }));
    }
    parts.push(draw("path", { class: "spark", d: `M${line("mean").join("L")}` }));
    const dots = hasRoomForDots ? run : run.slice(-1);
    parts.push(...dots.map((sample) => draw("circle", { cx: middle(sample), cy: y(sample.mean), r: 2.5 })));
  }
  return parts;
}

function steps({ samples, since }, { x, y }) {
  const parts = [];
  for (const run of runsOf(samples)) {
    let line = `M${x(run[0].start_s)} ${y(run[0].last)}`;
    let band = "";
    for (const { first_s, last_s, end_s, min, max, last } of run) {
      if (min < max) band += `M${x(first_s)} ${y(min)}V${y(max)}H${x(last_s)}V${y(min)}Z`;
      line += `${min < max ? `M${x(last_s)} ` : "V"}${y(last)}H${x(end_s)}`;
    }
    parts.push(draw("path", { class: "band", d: band }), draw("path", { class: "spark", d: line }));
    const final = run.at(-1);
    if (final.last_s >= since) parts.push(draw("circle", { cx: x(final.last_s), cy: y(final.last), r: 2.5 }));
  }
  return parts;
}
