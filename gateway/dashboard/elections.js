// The elections of the storage groups' leaders or primaries, newest first.

import { Keyed, byId, make, put } from "./dom.js";
import { instant } from "./format.js";
import { labelOf } from "./names.js";

// What this kind of storage tier calls its leaders and their terms.
export const wordsOf = (run) =>
  run.storage === "primary-backup" ? { leader: "primary", term: "view" } : { leader: "leader", term: "ballot" };

export class Elections {
  constructor() {
    this.list = new Keyed(byId("elections"), (election) => build(election, this.words), () => {});
  }

  show({ run, elections, leaders }) {
    this.words = wordsOf(run);
    byId("elections-part").hidden = byId("leader-key").hidden = Object.keys(leaders).length === 0;
    for (const node of document.querySelectorAll(".leader-word")) put(node, this.words.leader);
    this.list.show([...elections].reverse(), ({ t, group, device }) => JSON.stringify([t, group, device]));
  }
}

function build({ t, group, device, ballot, previous }, words) {
  const after = previous === device ? " again" : previous ? `, after ${labelOf(previous)}` : "";
  const term = make("span", { class: "term" }, `(${words.term} ${ballot})`);
  const said = ` became ${words.leader} of ${group}${after} `;
  return { node: make("li", {}, make("time", {}, instant(t)), " ", make("b", {}, labelOf(device)), said, term) };
}
