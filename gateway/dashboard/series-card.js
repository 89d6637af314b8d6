// One series on a device's page: its latest value, the choice of its field, and its chart.

import { loadChart } from "./chart-data.js";
import { isAhead } from "./chart-lines.js";
import { Chart } from "./chart.js";
import { dayOf, dayText } from "./days.js";
import { Keyed, make, put, set } from "./dom.js";
import { counted, dateTime, duration, fields, flattened, kindName, statesTime, valueText } from "./format.js";
import { labelOf } from "./names.js";
import { address, rangeAddress } from "./range.js";

const REFRESH_MS_MIN = 3000;
const UNCHANGED_REFRESH_MS = 60_000; // an import can add old readings without changing the latest
const PAUSE_RATIO = 100; // a chart that is slow to read is refreshed less often
const LONG_PAUSE_RATIO = 10; // for pauses of over a minute

export class SeriesCard {
  constructor() {
    const paragraphs = ["value", "counts", "counts fields", "counts note"].map((name) => make("p", { class: name }));
    [this.value, this.when, this.all, this.note] = paragraphs;
    this.title = make("h3");
    this.field = make("select");
    this.fieldLabel = make("label", { class: "counts", hidden: "" }, "Field", this.field);
    const buildOption = (name) => ({ node: make("option", { value: name }, name || "(default)") });
    this.options = new Keyed(this.field, buildOption, () => {});
    this.chart = new Chart();
    const head = make("div", { class: "head" }, this.title, this.value, this.when, this.fieldLabel);
    this.node = make("li", {}, head, this.all, this.chart.node, this.note);
    this.loaded = null;
    this.defaultField = "";
    this.field.addEventListener("change", () => {
      const changed = address();
      if (this.field.value) changed.set(this.#fieldKey, this.field.value);
      else changed.delete(this.#fieldKey);
      location.hash = changed;
    });
  }

  // `series` is a latest reading with its `device`. If `isUnknown`, its `t_event` is that of the whole device.
  show(series, range, bounds, now) {
    Object.assign(this, { series, bounds, now });
    this.chosenField = address().get(this.#fieldKey) ?? "";
    this.choice = JSON.stringify([range, this.chosenField]);
    put(this.title, kindName(series));
    put(this.value, series.isUnknown ? "" : valueText(series));
    put(this.all, series.text ? fields(series) : "");
    put(this.when, series.isUnknown ? "" : timeAndAge(series.t_event, now));
    set(this.chart.node, "aria-busy", this.loaded?.choice !== this.choice);
  }

  get #fieldKey() {
    return `field.${this.series.kind}`;
  }

  // Only charts near the screen are loaded and drawn.
  get #isNear() {
    const { top, bottom } = this.node.getBoundingClientRect();
    return this.node.isConnected && bottom >= 0 && top <= 2 * innerHeight;
  }

  // The time of the chart's first reading, or Infinity.
  get firstTime() {
    return (this.data?.choice === this.choice ? this.data.samples[0]?.first_s : undefined) ?? Infinity;
  }

  // Until its new range has loaded, a chart keeps its old axis.
  draw(axis) {
    const { data, drawn } = this;
    const isCurrent = drawn?.data === data && drawn?.since === axis.since && drawn?.until === axis.until;
    if (data?.choice !== this.choice || isCurrent || !this.#isNear) return;
    this.drawn = { data, ...axis };
    this.chart.show(data, axis);
  }

  get isDue() {
    if (!this.#isNear) return false;
    const { loaded } = this;
    if (loaded?.choice !== this.choice) return true;
    const refresh = loaded.newest === this.series.t_event ? UNCHANGED_REFRESH_MS : REFRESH_MS_MIN;
    return performance.now() - loaded.at > Math.max(loaded.pause, refresh);
  }

  async load(signal) {
    const { series, choice, bounds } = this;
    const began = performance.now();
    const loaded = { choice, newest: null, pause: 0 };
    if (this.loaded?.choice !== choice) put(this.note, "Loading…");
    try {
      const data = await loadChart(this.#request(), bounds, signal);
      const name = [labelOf(series.device), kindName(series), data.field].join(" ").trim();
      this.data = { ...data, name, choice };
      this.#showFields(data);
      this.note.replaceChildren(caption(data), ...this.#linkToReadings(data, bounds));
      // The latest reading may still have been on its way to the store.
      const isOutside = series.t_event < bounds.since || bounds.until < series.t_event;
      if (data.samples.at(-1)?.last_s >= series.t_event || isOutside) loaded.newest = series.t_event;
      const took = performance.now() - began;
      loaded.pause = Math.max(Math.min(PAUSE_RATIO * took, UNCHANGED_REFRESH_MS), LONG_PAUSE_RATIO * took);
    } catch (error) {
      if (signal.reason?.name === "AbortError") {
        this.loaded = null; // the address has changed
        return;
      }
      if (this.data?.choice !== choice) {
        this.data = null;
        this.chart.show(null);
      }
      loaded.pause = performance.now() - began;
      put(this.note, `Could not load the chart: ${error.message}`);
    }
    this.loaded = { ...loaded, at: performance.now() };
    set(this.chart.node, "aria-busy", false);
  }

  #request() {
    const { device, kind, value, main_value, text, t_event } = this.series;
    // While the series has no single value, it is not read again to find that out.
    const field = this.chosenField || (text ? "" : this.defaultField);
    const preferred = Object.keys(value ?? {}).filter((name) => typeof value[name] === "number");
    const timeFields = flattened(value).filter(([, part]) => statesTime(part, t_event)).map(([name]) => name);
    const mayHoldState = typeof (field ? value?.[field] : main_value) !== "number";
    return { device, kind, field, preferred, timeFields, hasValue: Boolean(text), mayHoldState, t_event, now: this.now };
  }

  #showFields({ field, fields: names, samples }) {
    if (!this.chosenField) this.defaultField = field;
    const isDefaultAField = field && !this.chosenField;
    this.options.show(isDefaultAField ? [...names, field] : ["", ...names, field], (name) => name);
    this.field.value = field;
    this.fieldLabel.hidden = !field && names.length < (samples.length ? 2 : 1);
  }

  #linkToReadings({ samples, omitted }, { since, until }) {
    const { t_event, isUnknown } = this.series;
    if (samples.length || omitted) return [];
    if (isUnknown) return [" ", make("a", { href: rangeAddress({ span: "all" }) }, "Show everything")];
    if (since <= t_event && t_event < until) return [];
    return [" ", make("a", { href: rangeAddress({ day: dayText(dayOf(t_event)) }) }, "Show the day of the latest reading")];
  }
}

function timeAndAge(time, now) {
  if (now < 1e9) return dateTime(time); // an emulated clock has no date
  return `${dateTime(time)}, ${isAhead(time, now) ? `${duration(time - now)} ahead` : `${duration(now - time)} ago`}`;
}

function caption({ intervals, interval_s, sampled, states, unit, without_unit, field, omitted }) {
  if (!intervals.length && !omitted) return "No readings in this range.";
  const sentences = [];
  if (sampled && intervals.some(({ min, max }) => min < max)) {
    const period = duration(interval_s);
    sentences.push(states.length ? `A band marks each ${period} with several states.` : `Minimum, mean and maximum per ${period}.`);
  }
  if (unit) sentences.push(`In ${unit}.`);
  if (without_unit) sentences.push(`Drawn as sent: ${counted(without_unit, "reading")} without a unit.`);
  if (omitted) {
    const reason = field ? `no number or state in the field "${field}"` : "no number or state";
    sentences.push(`Not shown: ${counted(omitted, "reading")} with ${reason}${unit ? ", or with another unit" : ""}.`);
  }
  return sentences.join(" ");
}
