// Lists every stored series of one device, and loads their charts in turn.

import { ask } from "./api.js";
import { isAhead } from "./chart-lines.js";
import { Keyed, byId, make, put } from "./dom.js";
import { counted, kindName } from "./format.js";
import { RangeForm } from "./range-form.js";
import { axisOf, boundsOf, chosenRange } from "./range.js";
import { SeriesCard } from "./series-card.js";

const LOAD_MS_MAX = 600_000; // years of unpacked readings take minutes
const KINDS_REFRESH_MS = 60_000;

export class Readings {
  constructor() {
    this.form = new RangeForm();
    this.note = make("p", { id: "readings-note", class: "counts" });
    const list = make("ul", { id: "series" });
    byId("readings").replaceChildren(this.form.node, this.note, list);
    this.cards = new Keyed(list, () => new SeriesCard(), (card, series) => card.show(series, this.range, this.bounds, this.now));
  }

  show(device, now) {
    if (location.hash !== this.hash) this.request?.abort();
    if (device?.name !== this.device?.name) this.stored = { kinds: [], problem: "", dueAt: 0 };
    Object.assign(this, { device, now, hash: location.hash, range: chosenRange() });
    byId("readings").hidden = !device?.latest.length;
    if (!device?.latest.length) return this.cards.show([], null);

    const readings = device.latest.filter(({ is_picture }) => !is_picture);
    const pictures = device.latest.filter(({ is_picture }) => is_picture);
    const newest = newestTime(readings.length ? readings : pictures, this.range, now);
    this.bounds = boundsOf(this.range, newest);
    // The gateway keeps the latest readings of a limited number of kinds. The store has all kinds.
    const known = new Set(device.latest.map(({ kind }) => kind));
    const others = this.stored.kinds.filter((kind) => !known.has(kind)).map((kind) => ({ kind, t_event: newest, isUnknown: true }));
    const series = [...readings, ...others].map((latest) => ({ device: device.name, ...latest }));
    this.cards.show(series, ({ kind }) => `${device.name}}${kind}`);
    this.form.show(this.range, newest);
    this.form.node.hidden = series.length === 0;
    put(this.note, [notice(pictures, others), this.stored.problem].join(" ").trim());
    this.#drawCharts();
    this.#load();
  }

  // All charts share one time axis, so that a series which has stopped ends early.
  #drawCharts() {
    const cards = [...this.cards.parts.values()];
    const axis = axisOf(this.bounds, Math.min(...cards.map(({ firstTime }) => firstTime)));
    for (const card of cards) card.draw(axis);
  }

  // One request at a time, so that the page puts little load on the store.
  async #load() {
    if (this.isLoading || document.hidden) return;
    this.isLoading = true;
    while (this.device) {
      const card = [...this.cards.parts.values()].filter(({ isDue }) => isDue).sort(byLoadTime)[0];
      if (!card && performance.now() < this.stored.dueAt) break;
      this.request = new AbortController();
      const signal = AbortSignal.any([this.request.signal, AbortSignal.timeout(LOAD_MS_MAX)]);
      if (performance.now() >= this.stored.dueAt) await this.#loadKinds(signal);
      else await card.load(signal);
      this.#drawCharts();
    }
    this.isLoading = false;
  }

  async #loadKinds(signal) {
    const { stored } = this;
    try {
      const answer = await ask(`/api/v1/series?${new URLSearchParams({ device: this.device.name })}`, { signal });
      stored.kinds = (await answer.json()).series.map(({ kind }) => kind);
      stored.problem = "";
    } catch (error) {
      if (signal.reason?.name === "AbortError") return;
      stored.problem = `Could not list the stored kinds: ${error.message}`;
    }
    stored.dueAt = performance.now() + KINDS_REFRESH_MS;
  }
}

// A series whose clock is ahead must not push the others out of a range, so only "everything" reaches its end.
function newestTime(series, { span }, now) {
  const times = series.map(({ t_event }) => t_event);
  const past = times.filter((time) => !isAhead(time, now));
  return Math.max(...(past.length && span !== "all" ? past : times));
}

const byLoadTime = (a, b) => (a.loaded?.at ?? 0) - (b.loaded?.at ?? 0);

function notice(pictures, others) {
  const sentences = [];
  if (pictures.length) sentences.push(`Pictures have no chart: ${pictures.map(kindName).join(", ")}.`);
  if (others.length) sentences.push(`The gateway keeps no latest value for the last ${counted(others.length, "kind")} below.`);
  return sentences.join(" ");
}
