// Devices in trouble: the summary at the top of the page, and the reasons on a device's page.
// The gateway decides each device's state.

import { Keyed, byId, make, put } from "./dom.js";
import { counted, duration } from "./format.js";
import { sends } from "./map.js";

// In the order of the tiles.
export const TROUBLES = { refused: "refused", "no-value": "sending no value", silent: "silent" };

export const inTrouble = (device) => Object.hasOwn(TROUBLES, device.state);

// Seconds since a time on the gateway's clock.
export const secondsSince = (time, state) => (state.gateway_now ?? state.now) - time;

export class Trouble {
  constructor() {
    this.problems = new Keyed(byId("device-problems"), buildProblem, (part, problem) => showProblem(part, problem, this.state));
    addEventListener("hashchange", () => this.state && this.show(this.state));
  }

  show(state) {
    this.state = state;
    showSummary(state);
    const name = new URLSearchParams(location.hash.slice(1)).get("device");
    const device = state.devices.find((candidate) => candidate.name === name);
    const problems = device?.problems ?? [];
    this.problems.show(problems, ({ kind }) => kind);
    put(byId("device-reason"), problems.length ? "" : (device?.reason ?? ""));
  }
}

// A sender's message, with its age and topic. `problem` is a device's problem, a dead letter, or null.
export class LastMessage {
  constructor() {
    this.label = make("span", { class: "heard" });
    this.text = make("code");
    this.node = make("p", { class: "message" }, this.label, " ", this.text);
  }

  show(problem, state) {
    this.node.hidden = !problem;
    if (!problem) return;
    const topic = problem.topic ? `, to ${problem.topic}` : "";
    put(this.label, `Last message, ${duration(secondsSince(problem.at, state))} ago${topic}`);
    put(this.text, problem.message ?? "");
  }
}

function showSummary({ devices, dead_letters, ignored_topics = [] }) {
  const senders = devices.filter(sends);
  const troubled = senders.filter(inTrouble);
  const counts = Object.entries(TROUBLES).flatMap(([trouble, words]) => {
    const count = troubled.filter(({ state }) => state === trouble).length;
    return count ? [`${count} ${words}`] : [];
  });
  const share = `${troubled.length} of ${counted(senders.length, "device")}`;
  showLink("summary-devices", troubled.length, `${share} in trouble`);
  put(byId("summary-states"), counts.join(", "));
  // These also point to senders that have no tile.
  showLink("summary-letters", dead_letters.length, `Dead letters from ${counted(dead_letters.length, "sender")}`);
  showLink("summary-topics", ignored_topics.length, `${counted(ignored_topics.length, "MQTT topic")} not stored`);
}

function showLink(id, count, text) {
  put(byId(id), count ? text : "");
  byId(id).hidden = !count;
}

function buildProblem() {
  const [title, reason, message] = [make("h3"), make("p", { class: "reason" }), new LastMessage()];
  return { node: make("li", {}, title, reason, message.node), title, reason, message };
}

function showProblem(part, problem, state) {
  put(part.title, [problem.kind, TROUBLES[problem.state]].filter(Boolean).join(": "));
  put(part.reason, problem.reason);
  part.message.show(problem, state);
}
