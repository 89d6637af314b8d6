// The event log, newest first: events from the gateway, and changes between consecutive states.
// An injected fault and its effect share one line. The fault is logged alone if no effect appears in time.

import { byId, make } from "./dom.js";
import { instant } from "./format.js";
import { standing } from "./map.js";
import { addressLabel, faultLabel, labelOf } from "./names.js";

const SHOWN_MAX = 200;
const EFFECT_S_MAX = 3;

export class Log {
  constructor() {
    this.list = byId("events");
    this.told = new Set();
    this.expected = []; // faults whose effect has not been seen yet: { event, subjects }
    this.known = null;
  }

  say(t, text) {
    const node = make("li", {}, make("time", {}, instant(t)), ` ${text}`);
    this.list.prepend(node);
    while (this.list.childElementCount > SHOWN_MAX) this.list.lastElementChild.remove();
  }

  show(state) {
    this.now = state.now;
    this.#hear(state.events);
    const facts = noticed(state);
    for (const [key, fact] of facts) {
      const before = this.known?.get(key);
      if (before === undefined || before === fact) continue;
      const cause = this.expected.findIndex(({ subjects }) => subjects.includes(key));
      if (cause < 0) {
        this.say(state.now, `${key} ${fact}`);
        continue;
      }
      // In a fast simulation, the state that shows the effect comes long after the fault.
      const [{ event }] = this.expected.splice(cause, 1);
      this.say(event.t, `${key} ${fact}, injected`);
    }
    this.known = facts;
    this.expected = this.expected.filter(({ event }) => {
      const waits = event.t > state.now - EFFECT_S_MAX;
      if (!waits) this.say(event.t, injected(event));
      return waits;
    });
  }

  #hear(events) {
    for (const event of events) {
      const key = keyOf(event);
      if (this.told.has(key)) continue;
      this.told.add(key);
      const subjects = subjectsOf(event.fault);
      if (this.known && subjects.length) this.expected.push({ event, subjects });
      else this.say(event.t, event.fault ? injected(event) : event.text.replace(/^\w+(?=:)/, labelOf));
    }
    // Forget events that the gateway no longer reports.
    if (this.told.size > 4 * SHOWN_MAX) this.told = new Set(events.map(keyOf));
  }
}

const keyOf = (event) => `${event.t} ${event.text}`;
const injected = (event) => `${faultLabel(event.text)}, injected`;
const linkSubject = (link) => `Link ${[link.a, link.b].map(labelOf).join(" – ")}`;

// Returns the keys of `noticed` that a fault may change. A link can be named in either direction.
function subjectsOf(fault) {
  switch (fault?.fault) {
    case "crash": case "restart": case "pause": case "resume": case "empty-battery": case "recharge":
      return [labelOf(fault.device)];
    case "link-down": case "link-up":
      return [linkSubject(fault), linkSubject({ a: fault.b, b: fault.a })];
    default:
      return [];
  }
}

// Returns the facts whose changes are logged, by subject.
function noticed(state) {
  const facts = new Map();
  for (const device of state.devices) {
    facts.set(labelOf(device.name), standing(device) === "failed" ? "has failed" : `is ${standing(device)}`);
  }
  for (const link of state.links) facts.set(linkSubject(link), link.cut ? "is cut" : "is restored");
  for (const group of state.storage) {
    facts.set(`Group ${group.name}`, group.leader ? `is led by ${addressLabel(group.leader)}` : "has no known leader");
    for (const replica of group.replicas) facts.set(`Replica ${addressLabel(replica.address)}`, replica.answers ? "answers" : "is unreachable");
  }
  for (const { name, trouble } of state.destinations) {
    facts.set(`Destination ${name}`, trouble ? `is failing: ${trouble}` : "is healthy");
  }
  return facts;
}
