// Each series of one device: its latest value, and a chart of its stored readings.

import { askChart } from "./api.js";
import { chart } from "./chart.js";
import { Keyed, byId, make, put } from "./dom.js";
import { counted, dateTime, duration, fields, kindName } from "./format.js";

const REFRESH_MS_MIN = 3000;
const UNCHANGED_REFRESH_MS = 60_000; // an import can add old readings without changing the latest
const PAUSE_RATIO = 100; // a chart that is slow to read is refreshed less often
const LONG_PAUSE_RATIO = 10; // for pauses of over a minute
const LOAD_MS_MAX = 600_000; // years of unpacked readings take minutes

export class Readings {
  constructor() {
    this.charts = new Keyed(byId("series"), build, (part, series) => show(part, series, this.now));
    byId("series-span").addEventListener("input", () => this.request?.abort());
  }

  show(device, now) {
    if (device?.name !== this.name) this.request?.abort();
    this.name = device?.name;
    this.now = now;
    const series = (device?.latest ?? []).filter(({ object_key }) => !object_key);
    this.charts.show(series.map((latest) => ({ device: this.name, ...latest })), ({ kind }) => `${this.name}}${kind}`);
    byId("readings").hidden = series.length === 0;
    this.#loadCharts();
  }

  // One request at a time, and only for charts near the screen, so that the page puts little load on the store.
  async #loadCharts() {
    if (this.loading || document.hidden) return;
    this.loading = true;
    for (const part of [...this.charts.parts.values()]) {
      const span = Number(byId("series-span").value);
      if (!isDue(part, span)) continue;
      this.request = new AbortController();
      await load(part, span, AbortSignal.any([this.request.signal, AbortSignal.timeout(LOAD_MS_MAX)]));
    }
    this.loading = false;
  }
}

function build() {
  const [value, all, when, note] = ["value", "counts fields", "counts", "counts"].map((name) => make("p", { class: name }));
  const plot = make("div", { class: "plot" });
  const title = make("h3");
  const node = make("li", {}, title, value, all, when, plot, note);
  return { node, title, value, all, when, plot, note, loaded: null };
}

function show(part, series, now) {
  part.series = series;
  put(part.title, kindName(series));
  put(part.value, series.text || "no value");
  put(part.all, fields(series.value));
  const age = now - series.t_event;
  const when = [dateTime(series.t_event)];
  if (now >= 1e9) when.push(age < -60 ? `${duration(-age)} ahead` : `${duration(age)} ago`); // an emulated clock has no date
  put(part.when, when.join(", "));
}

function isDue({ node, series, loaded }, span) {
  const { top, bottom } = node.getBoundingClientRect();
  if (!node.isConnected || bottom < 0 || top > 2 * innerHeight) return false;
  if (loaded?.span !== span) return true;
  return performance.now() - loaded.at > Math.max(loaded.pause, loaded.newest === series.t_event ? UNCHANGED_REFRESH_MS : REFRESH_MS_MIN);
}

async function load(part, span, signal) {
  const { device, kind, t_event } = part.series;
  const began = performance.now();
  const loaded = { span, newest: null, pause: 0 };
  if (part.loaded?.span !== span) put(part.note, "Loading…");
  try {
    const answer = await askChart(device, kind, Math.max(0, t_event - span), t_event + 0.002, signal);
    part.plot.replaceChildren(...(answer.intervals.length ? [chart(answer, `${device} ${kindName(part.series)}`)] : []));
    put(part.note, caption(answer));
    // The latest reading may still have been on its way to the store.
    if (answer.intervals.at(-1)?.last_s >= t_event) loaded.newest = t_event;
    const took = performance.now() - began;
    loaded.pause = Math.max(Math.min(PAUSE_RATIO * took, UNCHANGED_REFRESH_MS), LONG_PAUSE_RATIO * took);
  } catch (error) {
    if (signal.reason?.name === "AbortError") {
      part.loaded = null; // another span or device was chosen
      return;
    }
    loaded.pause = performance.now() - began;
    put(part.note, `Could not load the chart: ${error.message}`);
  }
  part.loaded = { ...loaded, at: performance.now() };
}

function caption({ intervals, interval_s, unit, omitted }) {
  if (!intervals.length) return "No numbers to chart.";
  const sentences = [];
  if (intervals.some(({ min, max }) => min < max)) sentences.push(`Minimum, mean and maximum per ${duration(interval_s)}.`);
  if (unit) sentences.push(`In ${unit}.`);
  if (omitted) sentences.push(`Not shown: ${counted(omitted, "reading")} with another unit or no number.`);
  return sentences.join(" ");
}
