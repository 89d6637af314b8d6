// Plays a report's runs. The data is `Playback` of model.py, and pane.js draws each frame.

import { positionAt } from "../../../gateway/dashboard/link-paths.js";
import { Panes } from "../../../gateway/dashboard/pane.js";

const PLAY_S = 24;
const LEVELS = 9;

const root = document.querySelector("#playback");
const [button, slider, clock] = ["button", "input", "output"].map((tag) => root.querySelector(tag));
const packed = Uint8Array.from(atob(root.querySelector("[data-packed]").dataset.packed), (letter) => letter.charCodeAt(0));
const data = await new Response(new Blob([packed]).stream().pipeThrough(new DecompressionStream("deflate"))).json();
const lastFrame = data.times_s.length - 1;
const movers = data.devices.filter((device) => device.way.length > 1);
const site = {
  devices: data.devices.map(({ way: [[, x, y]], ...device }) => ({ ...device, x, y })),
  links: data.links,
  extent: data.to_scale ? movers.flatMap((device) => device.way.map(([, x, y]) => [x, y])) : undefined,
  noun: data.noun,
  pileMax: data.pile_max,
  rateMax: LEVELS ** 2,
  hasUnstored: data.panes.some((pane) => Object.values(pane.unstored).flat(2).some(Boolean)),
  hasLosses: data.panes.some((pane) => Object.values(pane.piles).some(([, , lost]) => lost[lastFrame])),
};
const panes = new Panes(root.querySelector(".stage"));
let playing = null; // the frame and the time at which playing began
let isAtOpening = true; // until the reader plays or seeks

function frameOf(pane, n) {
  const t = data.times_s[n];
  const faults = pane.faults.filter((fault) => fault.start_s <= t && t < (fault.end_s ?? Infinity));
  const cut = faults.flatMap((fault) => fault.cut);
  // A counter's interval can span the start of a fault, and must not show traffic where none could pass.
  const silent = new Set(faults.flatMap((fault) => fault.silent));
  const closed = new Set(cut.flatMap(([a, b]) => [`${a} ${b}`, `${b} ${a}`]));
  const couldPass = ([a, b]) => !silent.has(a) && !silent.has(b) && !closed.has(`${a} ${b}`);
  const pilesAt = (piles) => Object.fromEntries(Object.entries(piles).map(([name, pile]) => [name, pile.map((counts) => counts[n])]));
  return {
    name: pane.name,
    marks: pane.marks,
    onTime: pane.on_time[n],
    decided: pane.decided[n],
    piles: pilesAt(pane.piles),
    unstored: pilesAt(pane.unstored),
    flows: pane.flows.filter(couldPass).map(([a, b, levels]) => [a, b, levels[data.windows[n]] ** 2]),
    faulty: Object.fromEntries(faults.flatMap((fault) => Object.entries(fault.faulty))),
    cut,
    asleep: Object.keys(pane.asleep).filter((name) => pane.asleep[name][n]),
    positions: Object.fromEntries(movers.map((device) => [device.name, positionAt(device.way, t)])),
    note: pane.notes[n],
    why: pane.why[n],
  };
}

function showFrame(n) {
  slider.value = n;
  slider.setAttribute("aria-valuetext", data.clock[n]);
  clock.textContent = data.clock[n];
  root.style.setProperty("--now", n / lastFrame);
  panes.show(site, data.panes.map((pane) => frameOf(pane, n)));
}

function setPlaying(shouldPlay) {
  const frame = isAtOpening ? data.lead_in : slider.valueAsNumber % lastFrame;
  isAtOpening = false;
  playing = shouldPlay ? { frame, ms: performance.now() } : null;
  button.textContent = shouldPlay ? "Pause" : "Play";
  if (shouldPlay) advance(playing);
}

function advance(start) {
  if (playing !== start) return;
  const n = Math.min(lastFrame, start.frame + Math.floor(((performance.now() - start.ms) / 1000 / PLAY_S) * lastFrame));
  if (n !== slider.valueAsNumber) showFrame(n);
  if (n === lastFrame) setPlaying(false);
  else requestAnimationFrame(() => advance(start));
}

button.addEventListener("click", () => setPlaying(!playing));
slider.addEventListener("input", () => {
  setPlaying(false);
  showFrame(slider.valueAsNumber);
});
root.classList.add("plays");
showFrame(data.opening);
