// Details and fault controls for the selected device or link.

import { inject } from "./api.js";
import { armedButton } from "./armed.js";
import { Keyed, byId, factsIn, put, set } from "./dom.js";
import { wordsOf } from "./elections.js";
import { bytes, counted, duration, figures, kindName } from "./format.js";
import { failures, ledBy, linkKey, linkState, linkWords, sends, standing } from "./map.js";
import { faultLabel, labelOf } from "./names.js";
import { SensorFault } from "./sensor-fault.js";

export class Panel {
  constructor(onSaid) {
    this.onSaid = onSaid;
    this.facts = factsIn(byId("panel-facts"));
    this.sensorFault = new SensorFault((action) => this.#send(action));
    const build = (action) => armedButton(action, (pressed) => this.#send(pressed));
    this.actions = new Keyed(byId("panel-actions"), build, (part, action) => {
      part.action = action;
    });
  }

  choose(chosen) {
    this.chosen = chosen;
    put(byId("panel-answer"), "");
    this.actions.show([], String);
    this.show(this.state);
  }

  show(state) {
    this.state = state;
    if (!this.chosen || !state) return;
    const { kind, key } = this.chosen;
    const subject = kind === "device" ? state.devices.find((d) => d.name === key) : state.links.find((l) => linkKey(l) === key);
    byId("panel-hint").hidden = true;
    if (!subject) return;
    put(byId("h-panel"), kind === "device" ? labelOf(subject.name) : `${labelOf(subject.a)} – ${labelOf(subject.b)}`);
    set(byId("panel"), "data-state", kind === "device" ? standing(subject) : subject.up ? "up" : linkState(subject));
    const held = faultsOn(subject, state.faults ?? []);
    const [status, ...facts] = kind === "device" ? deviceFacts(subject) : linkFacts(subject);
    const led = kind === "device" ? ledBy(subject, state.leaders) : [];
    if (led.length) facts.unshift([`${wordsOf(state.run).leader} of`, led.join(", ")]);
    this.facts.show([status, ...(held.length ? [["faults", held.map(({ text }) => faultLabel(text)).join("; ")]] : []), ...facts]);
    this.sensorFault.show(kind === "device" ? subject : null);
    const box = byId("panel-actions");
    const focused = box.contains(document.activeElement);
    const actions = kind === "device" ? deviceActions(subject, held) : linkActions(subject);
    this.actions.show([...actions, ...undoActions(held)], (action) => action.label);
    // The focused button was replaced, so keep the focus in the panel.
    if (focused && !box.contains(document.activeElement)) box.querySelector("button")?.focus();
  }

  async #send(action) {
    const answer = byId("panel-answer");
    put(answer, `${action.label}: requested`);
    try {
      await inject(action.fault);
      put(answer, `${action.label}: done`);
    } catch (error) {
      put(answer, `${action.label} failed: ${error.message}`);
      this.onSaid(`${action.label} failed: ${error.message}`);
    }
  }
}

function deviceFacts(device) {
  const is = ["status", device.role ? `${standing(device)}, ${device.role}` : standing(device)];
  const died = failures(device).map(([program, reason]) => [program === "nodes" ? "process" : program, reason]);
  if (!sends(device)) return [is, ...died];
  const reused = device.reused_numbers
    ? [["reused numbers", `${figures(device.reused_numbers)}, all kept: it restarted, or two devices share this name`]]
    : [];
  return [
    is,
    ...died,
    ["age of information", duration(device.age_s)],
    ["kept", counted(device.kept, "observation")],
    ["duplicates", counted(device.duplicates, "observation")],
    ...reused,
    ["dead letters", counted(device.dead_letters, "message")],
    ...device.latest.filter(({ text }) => text).map((latest) => [kindName(latest), latest.text]),
  ];
}

function linkFacts(link) {
  const facts = [
    ["status", linkWords(link)],
    ["traffic", `${bytes(link.bytes_per_s)}/s`],
    ["lost", `${counted(link.lost_per_s, "frame")}/s`],
  ];
  if (Number.isFinite(link.loss_ratio)) facts.push(["configured loss", `${figures(link.loss_ratio * 100)} %`]);
  if (link.profile) facts.push(["profile", link.profile]);
  return facts;
}

// The faults in force on a device or link, without those that its status and usual buttons cover.
function faultsOn({ name, a, b }, faults) {
  const concerns = (fault) => (name ? fault.device === name : [fault.a, fault.b].every((end) => end === a || end === b));
  return faults.filter(({ fault, undo }) => concerns(fault) && !["restart", "resume", "link-up"].includes(undo.fault));
}

// One button ends all faults of a kind.
function undoActions(held) {
  const byLabel = new Map(held.map(({ fault, undo }) => [fault.service ? `Start ${fault.service}` : `End ${fault.fault}`, undo]));
  return [...byLabel].map(([label, fault]) => ({ fault, label, breaks: false }));
}

function deviceActions(device, held) {
  if (held.some(({ fault }) => fault.fault === "empty-battery")) return [];
  if (!device.role) return []; // a sender outside the network
  const name = device.name;
  const verb = (fault, label, breaks) => ({ fault: { fault, device: name }, label: `${label} ${labelOf(name)}`, breaks });
  if (!device.up) return [verb("restart", "Restart", false)];
  const pause = device.paused ? verb("resume", "Resume", false) : verb("pause", "Pause", true);
  const restart = failures(device).length ? [verb("restart", "Restart", false)] : [];
  return [...restart, verb("crash", "Crash", true), pause];
}

function linkActions({ a, b, cut }) {
  if (!cut) return [{ fault: { fault: "link-down", a, b }, label: "Cut the link", breaks: true }];
  return [{ fault: { fault: "link-up", a, b }, label: "Heal the link", breaks: false }];
}
