// The senders that a service refused because they had no token, or a wrong one.

import { Keyed, byId, make, put } from "./dom.js";
import { counted, duration } from "./format.js";

const protocolName = (protocol) => (protocol === "coap" ? "CoAP" : protocol.toUpperCase());

export class RefusedSenders {
  constructor() {
    this.list = new Keyed(byId("refused-senders"), build, (part, sender) => showSender(part, sender, this.now));
  }

  show({ refused_senders: senders = [], now }) {
    this.now = now;
    byId("refused-senders-part").hidden = byId("summary-refused").hidden = senders.length === 0;
    put(byId("summary-refused"), `${counted(senders.length, "sender")} without a valid token`);
    this.list.show(senders, ({ protocol, address, name }) => `${protocol} ${address} ${name}`);
  }
}

function build() {
  const [title, reason, attempts, name] = [make("h3"), make("p", { class: "reason" }), make("span", { class: "heard" }), make("code")];
  const node = make("li", {}, title, reason, make("p", { class: "message" }, attempts, " ", name));
  return { node, title, reason, attempts, name };
}

function showSender(part, sender, now) {
  put(part.title, `${protocolName(sender.protocol)} from ${sender.address}`);
  put(part.reason, sender.reason);
  put(part.attempts, `${counted(sender.attempts, "attempt")}, the last ${duration(Math.max(0, now - sender.at))} ago`);
  put(part.name, sender.name);
}
