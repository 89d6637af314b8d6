// The run's data, the state of the view, and small helpers. The scripts of this folder form one module.

const $ = (selector) => document.querySelector(selector);
const run = JSON.parse($("#data").textContent);
const devices = new Map(run.devices.map((device, order) => [device.name, { ...device, order }]));
const labelOf = (name) => (name === "*" ? "all in range" : (devices.get(name)?.label ?? name));
const ELECTION_MESSAGES = new Set(["PreVote", "PreVoteGranted", "Prepare", "Promise", "Refused"]);

// Messages and steps in order of time. Only a message has `message`.
const entries = run.entries.map((entry) => {
  if (!Array.isArray(entry)) return { ...entry, t: entry.t_s, keys: [], tone: entry.kind };
  const [t, sender, to, index, arrivals] = entry;
  const [message, bytes, fields, observations, carried, keys] = run.contents[index];
  const [source, target] = [sender, to].map((address) => address.split("/")[0]);
  const reached = target === "*" ? (arrivals ?? []).map(([device]) => device) : [target];
  let tone = ELECTION_MESSAGES.has(message) ? "vote" : observations.length ? "data" : "other";
  if (run.is_store_test) tone = keys.length ? "data" : "other";
  return {
    t, sender, to, source, target, arrivals, message, bytes, fields, observations, carried, keys, tone,
    devices: [source, ...reached], lost: arrivals?.length === 0,
  };
});
const observations = new Set(entries.flatMap((entry) => entry.observations));

const view = {
  now: 0,
  concerned: entries, // the entries that concern `followed`
  rows: entries, // those of them that are not hidden
  at: -1, // the current row: the last one at or before `now`
  followed: {}, // at most one of observation, key, election, episode and device
  hidden: new Set(), // classes of messages
};

/** The entries that concern `followed`, with the faults and changes of leader of their time. */
function entriesOf({ observation, key, election, episode, device }) {
  let wanted;
  if (observation) {
    wanted = (entry) => entry.observations.includes(observation);
  } else if (key) {
    const parts = key.split("*").map((part) => part.replace(/[\\^$.+?()[\]|{}]/g, "\\$&"));
    const pattern = new RegExp(`^${parts.join(".*")}$`, "s");
    wanted = (entry) => entry.keys.some((each) => pattern.test(each));
  } else if (election) {
    const { term, start_s, end_s, waiting } = run.elections[election - 1];
    const waited = new Set(waiting.map((write) => write.observation));
    const inGroup = (entry) => [entry.sender, entry.to].some((address) => address.endsWith(`/${term.group}`));
    wanted = (entry) => start_s <= entry.t && entry.t <= end_s && (entry.message ? inGroup(entry)
      : entry.kind === "office" || (entry.kind === "stored" && waited.has(entry.observations[0])));
  } else if (episode) {
    const own = new Set(episode.rows.map((row) => entries[row]));
    wanted = (entry) => own.has(entry);
  } else if (device) {
    wanted = (entry) => entry.devices.includes(device);
  } else {
    return entries;
  }
  const own = entries.filter(wanted);
  if (!own.length) return own;
  const unfinished = observation && !own.some((entry) => entry.kind === "stored");
  const [from, to] = [own[0].t, unfinished ? run.duration : own.at(-1).t];
  const isLandmark = (entry) => ["fault", "repair", "office"].includes(entry.kind);
  return entries.filter((entry) => wanted(entry) || (isLandmark(entry) && entry.t <= to && from <= (entry.until_s ?? entry.t)));
}

/** The number of leading elements for which `holds` is true. */
function countWhile(list, holds) {
  let [low, high] = [0, list.length];
  while (low < high) {
    const middle = (low + high) >> 1;
    if (holds(list[middle])) low = middle + 1;
    else high = middle;
  }
  return low;
}

const outagesAt = (t) => run.outages.filter((outage) => outage.start_s <= t && t < (outage.end_s ?? Infinity));
const termsAt = (t) => run.terms.filter((term) => term.start_s <= t && (t < term.end_s || term.end_s === run.duration));
const isDeposed = (term) => run.terms.some(({ group, start_s }) => group === term.group && term.start_s < start_s && start_s <= view.now);
const isRecorded = (t) => run.periods.some(([from, to]) => from <= t && t <= to);
const clamp = (value, low, high) => Math.max(low, Math.min(high, value));
const colour = (name) => getComputedStyle(document.documentElement).getPropertyValue(`--${name}`);
const shortened = (text, most) => (text.length > most ? `${text.slice(0, Math.max(0, most - 1))}…` : text);
const listed = (names, most) => names.slice(0, most).join(", ") + (names.length > most ? ` and ${names.length - most} more` : "");
const duration = (s) => (s < 1 ? `${Number((s * 1e3).toPrecision(3))} ms` : s < 3600 ? `${s.toFixed(2)} s` : `${(s / 3600).toFixed(1)} h`);
const isLong = run.duration > 3600;

/** A time of the run: in seconds, or like "2 d 07:05:00" in a long run. */
function moment(t, digits) {
  if (!isLong) return `${t.toFixed(digits)} s`;
  const [whole, fraction] = t.toFixed(digits).split(".");
  const days = Math.floor(whole / 86400);
  return `${days ? `${days} d ` : ""}${new Date(whole * 1e3).toISOString().slice(11, 19)}${fraction ? `.${fraction}` : ""}`;
}

const asleepAt = (t) => Object.entries(run.awake)
  .filter(([, periods]) => !(t < periods[countWhile(periods, ([from]) => from <= t) - 1]?.[1]))
  .map(([name]) => name);

/** An HTML element. Strings among `children` become text, never markup. */
function element(tag, properties, ...children) {
  const made = Object.assign(document.createElement(tag), properties);
  made.append(...children);
  return made;
}

/** The cleared context of a canvas, in CSS pixels. */
function cleared(canvas) {
  const { clientWidth: width, clientHeight: height } = canvas;
  [canvas.width, canvas.height] = [width * devicePixelRatio, height * devicePixelRatio];
  const pen = canvas.getContext("2d");
  pen.scale(devicePixelRatio, devicePixelRatio);
  return { pen, width, height };
}
