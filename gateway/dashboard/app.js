// Entry point: passes each state from the gateway to every component.

import { follow, hasToken } from "./api.js";
import { Comparison } from "./comparison.js";
import { DeadLetters } from "./dead-letters.js";
import { DevicePage } from "./device.js";
import { byId, put, set } from "./dom.js";
import { Elections } from "./elections.js";
import { bytes, duration, instant } from "./format.js";
import { Health, showUnknownHealth } from "./health.js";
import { Jobs } from "./jobs.js";
import { Log } from "./log.js";
import { NetworkMap, standing } from "./map.js";
import { setLabels } from "./names.js";
import { Pace } from "./pace.js";
import { Panel } from "./panel.js";
import { ArrivalRate } from "./rate.js";
import { RefusedSenders } from "./refused-senders.js";
import { Tables } from "./tables.js";
import { Tiles } from "./tiles.js";
import { askForToken } from "./token.js";
import { Trouble } from "./trouble.js";

const log = new Log();
const panel = new Panel((text) => log.say(log.now, text));
const map = new NetworkMap(byId("map"), choose);
const shared = [new Tiles(), new Trouble(), new DevicePage(), new DeadLetters(), new Tables(), new Jobs()];
const views = {
  emulated: [{ show: head }, new Pace(), new Comparison(), map, panel, ...shared, new Elections(), log],
  service: [new Health(), new RefusedSenders(), ...shared],
};
let last = null;

function choose(chosen) {
  panel.choose(chosen);
  map.choose(chosen);
  byId("panel").scrollIntoView({ block: "nearest" });
}

const arrivals = new ArrivalRate();

function head(state) {
  const { name, architecture, storage, fabric } = state.run;
  put(byId("run-name"), name);
  document.title = [name, architecture, "Birdhouse"].filter(Boolean).join(" · ");
  for (const [id, text] of Object.entries({ architecture, "storage-kind": storage, fabric })) {
    put(byId(id), text ?? "");
    byId(id).parentNode.hidden = !text;
  }
  const members = state.devices.filter((device) => device.role);
  const outsiders = state.devices.length - members.length;
  const running = members.filter((device) => standing(device) === "up").length;
  put(byId("count-up"), running);
  put(byId("count-down"), members.length - running);
  byId("down-fact").hidden = running === members.length;
  put(byId("count-outside"), outsiders);
  byId("outside-fact").hidden = outsiders === 0;
  put(byId("traffic"), `${bytes(state.bytes_per_s)}/s`);
  put(byId("clock"), state.now < 1e9 ? `${instant(state.now)} ${state.pace ? "simulated" : "since the start"}` : instant(state.now));
  put(byId("rate"), arrivals.text(state));
  put(byId("window"), state.window_s ? ` in the last ${duration(state.window_s)}` : "");
}

function onState(state) {
  last = state;
  setLabels(state.run?.labels);
  const view = state.health ? "service" : "emulated";
  set(document.body, "data-view", view);
  for (const part of views[view]) {
    try {
      part.show(state);
    } catch (error) {
      reportError(error); // log it, and still update the other components
    }
  }
}

function onFeed(feed, error) {
  if (feed === "denied") askForToken(hasToken() ? `Not accepted: ${error.message}.` : "");
  if (document.body.dataset.feed === feed) return;
  if (document.body.dataset.feed === "denied") byId("token-form").hidden = true;
  if (error) showUnknownHealth(feed === "lost" ? "not answering" : "refusing this page");
  set(document.body, "data-feed", feed);
  put(byId("feed"), feed);
  const banner = byId("banner");
  const shown = last ? ` What you see is from ${instant(last.now)}.` : "";
  if (feed === "lost") put(banner, `The gateway does not answer.${shown} Trying again…`);
  banner.hidden = feed !== "lost";
}

follow(onState, onFeed);
