// One day of a device's pictures, with the ways to other days.

import { askPictures } from "./api.js";
import { dayOf, dayStart, dayText, firstDayFrom, lastDayBefore, parseDay } from "./days.js";
import { Keyed, byId, make, put, set } from "./dom.js";
import { counted } from "./format.js";
import { Thumbnail } from "./thumbnail.js";
import { Viewer } from "./viewer.js";

const PAGE_PICTURES = 120;
const LISTED_PICTURES_MAX = 1000; // the gateway's limit for one request
const REFRESH_MS_MIN = 5000; // pictures arrive late, and are deleted
const PAUSE_RATIO = 50; // a day that is slow to list is refreshed less often

export class Gallery {
  constructor() {
    this.viewer = new Viewer();
    this.list = new Keyed(byId("pictures"), (picture) => this.#build(picture), () => {});
    byId("day").addEventListener("change", ({ target }) => {
      if (target.validity.valid) location.hash = this.#address(parseDay(target.value));
    });
    byId("pictures-more").addEventListener("click", () => {
      this.pages++;
      this.#load();
    });
  }

  // It shows a day within the charts' range. Without a chosen range, it opens the day of the latest picture.
  show(device, range, latest) {
    const choice = JSON.stringify([device, range]);
    let { day } = this;
    if (choice !== this.choice) {
      if (device !== this.device || range.span) day = dayOf(latest?.t_event ?? Date.now() / 1000);
      if (!range.span) day = Math.max(dayOf(range.since), Math.min(day, dayOf(range.until - 0.001)));
      this.choice = choice;
    }
    if (device !== this.device || day !== this.day) {
      Object.assign(this, { device, day, pages: 1, dueAt: 0 });
      this.request?.abort();
      this.viewer.close();
      this.#showPictures([], null);
      this.#showNeighbours(-Infinity, Infinity);
      put(byId("pictures-count"), "Loading…");
      byId("day").value = dayText(this.day);
      byId("gallery").hidden = !latest;
    }
    if (device && !document.hidden && performance.now() >= this.dueAt) this.#load();
  }

  async #load() {
    this.request?.abort();
    this.request = new AbortController();
    this.dueAt = Infinity;
    const { device, day, request: { signal } } = this;
    const began = performance.now();
    let pause = REFRESH_MS_MIN;
    try {
      const { pictures, next } = await listDay(device, day, { limit: PAGE_PICTURES, after: "" }, this.pages, signal);
      this.#showPictures(pictures, next);
      const neighbours = await Promise.all([lastDayBefore(device, day, signal), firstDayFrom(device, day + 1, signal)]);
      this.#showNeighbours(...neighbours);
      byId("gallery").hidden = pictures.length === 0 && !neighbours.some(Number.isFinite);
      pause = Math.max(pause, PAUSE_RATIO * (performance.now() - began));
    } catch (error) {
      if (signal.aborted) return;
      put(byId("pictures-count"), `Could not list the pictures: ${error.message}`);
    }
    this.dueAt = performance.now() + pause;
  }

  #showPictures(pictures, next) {
    Object.assign(this, { pictures, next });
    this.list.show(pictures, ({ key }) => key);
    const date = new Date(dayStart(this.day) * 1000).toLocaleDateString("en-GB", { dateStyle: "full" });
    put(byId("pictures-count"), `${next ? "The first " : ""}${counted(pictures.length, "picture")} on ${date}`);
    byId("pictures-more").hidden = !next;
  }

  #showNeighbours(previous, next) {
    set(byId("day-previous"), "href", this.#address(previous));
    set(byId("day-next"), "href", this.#address(next));
  }

  #address(day) {
    return Number.isFinite(day) ? `#${new URLSearchParams({ device: this.device, day: dayText(day) })}` : null;
  }

  #build({ key, t_event }) {
    const thumbnail = new Thumbnail();
    thumbnail.show(key);
    const time = make("time", {}, new Date(t_event * 1000).toLocaleTimeString("en-GB"));
    const button = make("button", { type: "button" }, thumbnail.node, time);
    button.addEventListener("click", () => this.#view(key));
    return { node: make("li", {}, button) };
  }

  // The viewer steps through the whole day, also beyond the thumbnails that are shown.
  #view(key) {
    const { device, day, pictures, next } = this;
    const listRest = async (signal) => (await listDay(device, day, { limit: LISTED_PICTURES_MAX, after: next }, Infinity, signal)).pictures;
    this.viewer.open(device, pictures, key, next ? listRest : null);
  }
}

// Joins up to `pages` pages of a day's pictures.
async function listDay(device, day, { limit, after }, pages, signal) {
  const range = { since: Math.max(0, dayStart(day)), until: Math.max(0, dayStart(day + 1)), limit };
  const pictures = [];
  for (let count = 0; count < pages && after !== null; count++) {
    const page = await askPictures(device, { ...range, after }, signal);
    pictures.push(...page.pictures);
    after = page.next;
  }
  return { pictures, next: after };
}
