// Rejected input by sender: how much there was, and the newest message with its reason.

import { Keyed, byId, make, put } from "./dom.js";
import { counted } from "./format.js";
import { labelOf } from "./names.js";
import { LastMessage } from "./trouble.js";

const senderOf = (letter) => letter.device || letter.topic || letter.sender || "unknown sender";

export class DeadLetters {
  constructor() {
    this.list = new Keyed(byId("dead-letters"), build, (part, letter) => show(part, letter, this.state));
  }

  show(state) {
    this.state = state;
    byId("dead-letters-part").hidden = state.dead_letters.length === 0;
    // By name, because entries in the order of time would change places while they are being read.
    const letters = state.dead_letters.toSorted((a, b) => senderOf(a).localeCompare(senderOf(b), "en", { numeric: true }));
    this.list.show(letters, senderOf);
  }
}

function build(letter) {
  const [facts, reason, message] = [make("p", { class: "counts" }), make("p", { class: "reason" }), new LastMessage()];
  return { node: make("li", {}, make("h3", {}, labelOf(senderOf(letter))), facts, reason, message.node), facts, reason, message };
}

function show(part, letter, state) {
  const address = letter.sender !== senderOf(letter) && letter.sender;
  const facts = [counted(letter.count, "message"), letter.door && `via ${letter.door}`, address && `from ${address}`];
  put(part.facts, facts.filter(Boolean).join(" · "));
  put(part.reason, letter.reason);
  part.message.show(letter, state);
}
