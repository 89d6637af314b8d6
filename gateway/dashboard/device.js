// A device's page, at #device=NAME&day=YYYY-MM-DD. It takes the place of the other sections.

import { byId, put, set } from "./dom.js";
import { Gallery } from "./gallery.js";
import { labelOf } from "./names.js";
import { chosenRange } from "./range.js";
import { Readings } from "./readings.js";
import { latestPicture, showAge } from "./tiles.js";

export class DevicePage {
  constructor() {
    this.gallery = new Gallery();
    this.readings = new Readings();
    addEventListener("hashchange", () => this.state && this.show(this.state));
  }

  show(state) {
    this.state = state;
    const address = new URLSearchParams(location.hash.slice(1));
    const name = address.get("device");
    if (name !== this.name) this.#open(name);
    const device = state.devices.find((candidate) => candidate.name === name);
    if (device) showAge(byId("device-age"), device, state);
    else put(byId("device-age"), "There is no such device.");
    this.gallery.show(device?.name, chosenRange(), device && latestPicture(device));
    this.readings.show(device, state.now);
  }

  #open(name) {
    if (!this.name) this.overviewScroll = scrollY;
    this.name = name;
    put(byId("h-device"), labelOf(name) ?? "");
    byId("device").hidden = !name;
    set(document.body, "data-page", name ? "device" : null);
    if (name) byId("h-device").focus();
    scrollTo(0, name ? 0 : this.overviewScroll);
  }
}
