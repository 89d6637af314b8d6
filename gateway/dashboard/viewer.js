// A dialog with one original picture, and steps to its neighbours. It has an entry in the browser's
// history, so that Back closes it.

import { askImage } from "./api.js";
import { byId, put, set } from "./dom.js";
import { bytes, dateTime } from "./format.js";
import { labelOf } from "./names.js";

export class Viewer {
  constructor() {
    byId("viewer-previous").addEventListener("click", () => this.#show(this.index - 1));
    byId("viewer-next").addEventListener("click", () => this.#show(this.index + 1));
    byId("viewer-close").addEventListener("click", () => this.close());
    byId("viewer-image").addEventListener("click", toggleZoom);
    byId("viewer").addEventListener("keydown", ({ key }) => {
      if (key === "ArrowLeft") this.#show(this.index - 1);
      if (key === "ArrowRight") this.#show(this.index + 1);
    });
    addEventListener("popstate", () => this.close());
    byId("viewer").addEventListener("close", () => {
      this.request?.abort();
      this.listing.abort();
      if (history.state?.viewer) history.back();
    });
  }

  // `listRest(signal)` returns the pictures that follow `pictures`. It is null if there are none.
  async open(device, pictures, key, listRest) {
    Object.assign(this, { device, pictures, isComplete: !listRest, listProblem: "", listing: new AbortController() });
    history.pushState({ viewer: true }, "");
    byId("viewer").showModal();
    this.#show(pictures.findIndex((picture) => picture.key === key));
    if (!listRest) return;
    const { signal } = this.listing;
    try {
      this.pictures = [...pictures, ...(await listRest(signal))];
      this.isComplete = true;
    } catch (error) {
      if (signal.aborted) return;
      this.listProblem = `Could not list the others: ${error.message}`;
    }
    this.#showCaption();
  }

  close() {
    byId("viewer").close();
  }

  #showCaption(status = this.status) {
    this.status = status;
    const title = `${labelOf(this.device)}, ${dateTime(this.pictures[this.index].t_event)}`;
    const place = `${this.index + 1} of ${this.isComplete ? "" : "more than "}${this.pictures.length}`;
    put(byId("viewer-caption"), [title, place, status, this.listProblem].filter(Boolean).join(" · "));
  }

  async #show(index) {
    const picture = this.pictures[index];
    if (!picture) return;
    this.index = index;
    this.request?.abort();
    this.request = new AbortController();
    const { signal } = this.request;
    const [image, save] = ["viewer-image", "viewer-save"].map(byId);
    URL.revokeObjectURL(image.src);
    image.hidden = true;
    image.classList.remove("zoomed");
    set(save, "href", null);
    this.#showCaption("Loading…");
    try {
      image.src = save.href = await askImage("objects", picture.key, signal);
      save.download = `${this.device}-${new Date(picture.t_event * 1000).toISOString().replaceAll(":", "")}.jpg`;
      await image.decode();
      if (signal.aborted) return;
      image.hidden = false;
      this.#showCaption(bytes(picture.size_bytes));
    } catch (error) {
      if (!signal.aborted) this.#showCaption(`Could not show it: ${error.message}`);
    }
  }
}

// The place in the picture that was tapped stays under the finger.
function toggleZoom({ target: image, clientX, clientY }) {
  const fitted = image.getBoundingClientRect();
  if (!image.classList.toggle("zoomed")) return;
  const zoomed = image.getBoundingClientRect();
  // The fitted picture was centred in its box, with margins on two sides.
  const growth = Math.max(zoomed.width / fitted.width, zoomed.height / fitted.height);
  const x = zoomed.x + zoomed.width / 2 + growth * (clientX - fitted.x - fitted.width / 2);
  const y = zoomed.y + zoomed.height / 2 + growth * (clientY - fitted.y - fitted.height / 2);
  image.parentNode.scrollBy(x - clientX, y - clientY);
}
