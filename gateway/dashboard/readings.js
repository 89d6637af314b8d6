// Real devices: each series' latest value and a chart of its stored readings.

import { askChart } from "./api.js";
import { chart } from "./chart.js";
import { Keyed, byId, make, put } from "./dom.js";
import { bytes, counted, dateTime, duration, reading } from "./format.js";

const SHOWN_MAX = 120;
const REFRESH_MS_MIN = 3000;
const REFRESH_MS_MAX = 60_000; // an import can add old readings without changing the latest
const PAUSE_RATIO = 100; // a chart that is slow to read is refreshed less often

export class Readings {
  constructor() {
    this.cards = new Keyed(byId("series"), build, (part, series) => show(part, series, this.state.now));
    byId("series-controls").addEventListener("input", () => this.show(this.state));
    byId("example").textContent = `curl -d 21.5 ${location.origin}/api/v1/topics/birdhouse/shed/temperature`;
  }

  show(state) {
    this.state = state;
    const all = state.devices.flatMap(({ name, last_heard, latest }) => latest.map((each) => ({ device: name, last_heard, ...each })));
    const words = byId("series-filter").value.toLowerCase().split(/\s+/);
    const matching = all.filter(({ device, kind }) => words.every((word) => `${device} ${kind}`.toLowerCase().includes(word)));
    const shown = matching.slice(0, SHOWN_MAX);
    this.cards.show(shown, ({ device, kind }) => `${device}}${kind}`);
    byId("series-none").hidden = all.length > 0;
    byId("series-controls").hidden = all.length === 0;
    put(byId("series-count"), shown.length < all.length ? `Showing ${shown.length} of ${all.length} series.` : "");
    this.#loadCharts();
  }

  // One request at a time, and only for charts near the screen, so that the page puts little load on the store.
  async #loadCharts() {
    if (this.loading || document.hidden) return;
    this.loading = true;
    for (const part of [...this.cards.parts.values()]) {
      const span = Number(byId("series-span").value);
      if (isDue(part, span)) await load(part, span);
    }
    this.loading = false;
  }
}

function build({ device, kind }) {
  const [value, when, note] = ["value", "counts", "counts"].map((name) => make("p", { class: name }));
  const plot = make("div", { class: "plot" });
  const node = make("li", {}, make("h3", {}, device, " ", make("span", {}, kind)), value, when, plot, note);
  return { node, value, when, plot, note, loaded: null };
}

function show(part, series, now) {
  part.series = series;
  put(part.value, series.object_key ? bytes(series.size_bytes) : reading(series.value) || "no value");
  const age = now - series.t_event;
  let when = age < -60 ? `${duration(-age)} ahead` : `${duration(age)} ago`;
  if (series.last_heard && series.t_event > series.last_heard + 60) {
    when += `; last heard ${duration(now - series.last_heard)} ago`; // a clock that is ahead must not hide silence
  }
  put(part.when, `${dateTime(series.t_event)}, ${when}`);
}

function isDue({ node, series, loaded }, span) {
  const { top, bottom } = node.getBoundingClientRect();
  if (series.object_key || !node.isConnected || bottom < 0 || top > 2 * innerHeight) return false;
  if (loaded?.span !== span) return true;
  return performance.now() - loaded.at > (loaded.newest === series.t_event ? REFRESH_MS_MAX : loaded.pause);
}

async function load(part, span) {
  const { device, kind, t_event } = part.series;
  const began = performance.now();
  const loaded = { span, newest: null, pause: REFRESH_MS_MIN };
  try {
    const { points, sampled } = await askChart(device, kind, Math.max(0, t_event - span), t_event + 0.002);
    part.plot.replaceChildren(...(points.length ? [chart(points, `${device} ${kind}`)] : []));
    const amount = counted(points.length, "reading");
    put(part.note, !points.length ? "No numbers to chart." : sampled ? `A sample of ${amount}; peaks may be missing.` : "");
    // The latest reading may still have been on its way to the store.
    if (sampled || points.at(-1)?.[0] >= t_event) loaded.newest = t_event;
    loaded.pause = Math.min(REFRESH_MS_MAX, Math.max(REFRESH_MS_MIN, PAUSE_RATIO * (performance.now() - began)));
  } catch (error) {
    put(part.note, `Could not load the chart: ${error.message}`);
  }
  part.loaded = { ...loaded, at: performance.now() };
}
