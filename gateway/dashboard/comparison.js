// Shows the architectures of `up --compare` in panes. In all of them, a click crashes or restarts a device,
// and cuts or restores a link.

import { inject } from "./api.js";
import { byId, put } from "./dom.js";
import { duration } from "./format.js";
import { labelOf } from "./names.js";
import { Panes } from "./pane.js";

export class Comparison {
  constructor() {
    this.panes = new Panes(byId("comparison-panes"), {
      onDevice: (name) => this.#toggleDevice(name),
      onLink: (a, b) => this.#toggleLink(a, b),
    });
  }

  show({ comparison, run }) {
    byId("comparison").hidden = !comparison;
    if (!comparison) return;
    this.frames = comparison.frames;
    // The panes lay out again for each new site object, and would lose the keyboard's focus.
    const siteText = JSON.stringify(comparison.site);
    if (siteText !== this.siteText) Object.assign(this, { siteText, site: comparison.site });
    const own = Object.entries(comparison.kind_deadlines_s).map(([kind, seconds]) => `${kind} ${duration(seconds)}`);
    put(byId("comparison-deadline"), [duration(comparison.deadline_s), ...own].join("; "));
    put(byId("comparison-served"), run.architecture);
    this.panes.show(this.site, this.frames.map((frame) => ({ ...frame, onTime: frame.on_time })));
  }

  #toggleDevice(device) {
    const fault = this.frames.some(({ faulty }) => faulty[device] === "down") ? "restart" : "crash";
    this.#inject({ fault, device }, `${fault} ${labelOf(device)}`);
  }

  #toggleLink(a, b) {
    const isCut = this.frames.some(({ cut }) => cut.some((ends) => ends.includes(a) && ends.includes(b)));
    this.#inject({ fault: isCut ? "link-up" : "link-down", a, b }, `${isCut ? "restore" : "cut"} ${labelOf(a)} – ${labelOf(b)}`);
  }

  async #inject(fault, action) {
    put(byId("comparison-problem"), "");
    try {
      await inject(fault);
    } catch (error) {
      put(byId("comparison-problem"), `Could not ${action}: ${error.message}`);
    }
  }
}
