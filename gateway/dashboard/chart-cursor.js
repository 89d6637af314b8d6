// Reads a chart's value at a time, by pointer, touch or keyboard. Dragging the mouse chooses a range.

import { exactText } from "./chart-axes.js";
import { draw, make, set } from "./dom.js";
import { counted, dateTime, rounded } from "./format.js";
import { chooseTimes } from "./range.js";

const DRAG_PIXELS_MIN = 8;
const REACH_PIXELS = 12; // from this far away, the pointer still reads a dot or the end of a line
const DIGITS_MAX = 12; // further digits come from rounding errors
const KEY_STEPS = { ArrowLeft: -1, ArrowDown: -1, ArrowRight: 1, ArrowUp: 1, PageDown: -20, PageUp: 20, Home: -Infinity, End: Infinity };

export class Cursor {
  constructor(plot) {
    this.plot = plot;
    this.readout = make("p", { class: "readout" });
    this.mark = draw("g", { class: "cursor" });
    this.selection = draw("rect", { class: "selection" });
    this.index = null;
    set(plot, "role", "slider");
    set(plot, "tabindex", 0);
    set(plot, "aria-valuemin", 0);
    plot.addEventListener("pointerdown", (event) => this.#onPress(event));
    plot.addEventListener("pointermove", (event) => this.#onMove(event));
    plot.addEventListener("pointerup", (event) => this.#onRelease(event));
    plot.addEventListener("lostpointercapture", () => this.#endDrag());
    plot.addEventListener("keydown", (event) => this.#onKey(event));
  }

  // A new drawing keeps the cursor at its time, if that is still in the range.
  attach(svg, data, frame) {
    const sample = this.data?.samples[this.index];
    const isKept = sample && data.name === this.data.name && sample.last_s >= data.since && sample.first_s < data.until;
    Object.assign(this, { data, frame });
    svg.append(this.selection, this.mark);
    set(this.plot, "aria-valuemax", data.samples.length - 1);
    const isSame = isKept && data.samples[this.index]?.first_s === sample.first_s;
    if (isSame) this.#show(this.index, this.pointerX);
    else this.#show(isKept ? this.#indexAt(sample.first_s) : null);
  }

  #onPress(event) {
    this.#onMove(event);
    if (event.pointerType !== "mouse" || event.button !== 0) return;
    this.dragStart = this.#pixel(event);
    this.plot.setPointerCapture(event.pointerId);
  }

  #onMove(event) {
    const x = this.#pixel(event);
    this.#show(this.#indexAt(this.frame.timeAt(x)), x);
    if (this.dragStart === undefined) return;
    const { top, bottom } = this.frame;
    const box = { x: Math.min(x, this.dragStart), y: top, width: Math.abs(x - this.dragStart), height: bottom - top };
    for (const [name, value] of Object.entries(box)) set(this.selection, name, value);
  }

  #onRelease(event) {
    const ends = [this.dragStart, this.#pixel(event)];
    if (this.dragStart === undefined || Math.abs(ends[1] - ends[0]) < DRAG_PIXELS_MIN) return;
    chooseTimes(this.frame.timeAt(Math.min(...ends)), this.frame.timeAt(Math.max(...ends)));
  }

  #endDrag() {
    this.dragStart = undefined;
    set(this.selection, "width", 0);
  }

  #onKey(event) {
    if (!Object.hasOwn(KEY_STEPS, event.key) || event.altKey || event.ctrlKey || event.metaKey) return;
    event.preventDefault();
    const count = this.data.samples.length;
    this.#show(Math.min(count - 1, Math.max(0, (this.index ?? count) + KEY_STEPS[event.key])));
  }

  #pixel({ clientX }) {
    return Math.min(this.frame.right, Math.max(this.frame.left, clientX - this.plot.getBoundingClientRect().left));
  }

  // The state that holds at this time, or else the nearest sample.
  #indexAt(time) {
    const { samples, states } = this.data;
    const before = Math.max(0, samples.findLastIndex(({ first_s }) => first_s <= time));
    const next = samples[before + 1];
    const end = states.length ? samples[before].end_s : samples[before].last_s;
    return next && next.first_s - time < time - end ? before + 1 : before;
  }

  #isOffTheLine(index, pointerX) {
    const { samples } = this.data;
    const start = samples[index - 1]?.isJoined ? samples[index - 1].last_s : samples[index].first_s;
    return pointerX < this.frame.x(start) - REACH_PIXELS || pointerX > this.frame.x(samples[index].end_s) + REACH_PIXELS;
  }

  // Without a cursor, the readout has the extremes of the whole chart.
  #show(index, pointerX) {
    Object.assign(this, { index, pointerX });
    const sample = this.data.samples[index];
    const isOff = sample && pointerX !== undefined && this.#isOffTheLine(index, pointerX);
    let [value, detail] = sample ? describeSample(this.data, index) : describeChart(this.data);
    if (isOff) [value, detail] = ["No value", `at ${dateTime(this.frame.timeAt(pointerX))}`];
    this.readout.replaceChildren(make("b", {}, value), ` ${detail}`);
    set(this.plot, "aria-valuenow", index ?? 0);
    set(this.plot, "aria-valuetext", `${value} ${detail}`);
    if (!sample) return this.mark.replaceChildren();
    const { x, y, top, bottom } = this.frame;
    const rule = (at) => draw("path", { d: `M${at} ${top}V${bottom}` });
    if (isOff) return this.mark.replaceChildren(rule(pointerX));
    let [cx, cy] = [x((sample.first_s + sample.last_s) / 2), y(sample.mean)];
    // On a step, the mark follows the pointer.
    if (this.data.states.length) [cx, cy] = [Math.max(x(sample.start_s), Math.min(pointerX ?? cx, x(sample.end_s))), y(sample.last)];
    this.mark.replaceChildren(rule(cx), draw("circle", { cx, cy, r: 4 }));
  }
}

// Returns the value and the rest of the readout.
function describeSample(data, index) {
  const { first_s, last_s, end_s, count, min, mean, max, last } = data.samples[index];
  const period = `${dateTime(first_s)} to ${dateTime(last_s)}`;
  if (count === 1) return [valueText(data, last), periodText(first_s, data.states.length ? end_s : last_s)];
  if (min === max) return [valueText(data, last), `in ${counted(count, "reading")}, ${period}`];
  if (data.states.length) return [`Changing, then ${valueText(data, last)}`, `in ${counted(count, "reading")}, ${period}`];
  // The mean gets three digits of the spread.
  const digits = 3 + Math.ceil(Math.log10(Math.abs(mean) / (max - min)));
  const shortMean = Number(mean.toPrecision(Math.min(DIGITS_MAX, Math.max(3, digits))));
  return [`${numberText(data, min)} to ${valueText(data, max)}`, `(mean ${numberText(data, shortMean)}), ${period}`];
}

// The times are those of the line. The chart's whole range would claim times that have no reading.
function describeChart(data) {
  const { samples, states, since } = data;
  const low = Math.min(...samples.map(({ min }) => min));
  const high = Math.max(...samples.map(({ max }) => max));
  let values = valueText(data, high);
  if (low < high) values = states.length ? states.map(({ name }) => name).join(", ") : `${numberText(data, low)} to ${values}`;
  const hasGaps = samples.slice(0, -1).some(({ isJoined }) => !isJoined);
  return [values, periodText(Math.max(since, samples[0].first_s), samples.at(-1).end_s) + (hasGaps ? ", with gaps" : "")];
}

function periodText(start, end) {
  const [first, last] = [dateTime(start), dateTime(end)];
  return first === last ? `at ${first}` : `from ${first} to ${last}`;
}

function valueText({ states, unit }, value) {
  if (!states.length) return `${numberText({ unit }, value)} ${unit}`.trim();
  return states.filter((state) => state.value === value).map(({ name }) => name).join("/");
}

function numberText({ unit }, value) {
  return exactText(Number.isInteger(value) ? value : rounded(Number(value.toPrecision(DIGITS_MAX)), unit));
}
