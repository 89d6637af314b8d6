// The slider, the buttons, the list of moments and the details. They change `view`, and `draw` shows it.

const MOMENTS_MAX = 400;
const LINKS_SHOWN = 12;
const ROW_MS = 450; // when playing row by row
let frameRequested = false;
let detailed;
let playing = null;

function draw() {
  if (frameRequested) return;
  frameRequested = true;
  requestAnimationFrame(() => {
    frameRequested = false;
    drawDiagram();
    drawMap();
    if (detailed !== view.rows[view.at] || !detailed) showDetail((detailed = view.rows[view.at]));
    $("#clock").value = moment(view.now, isLong ? 3 : 6);
    $("#slider").value = view.now;
  });
}

/** Go to a time, and scroll the diagram to it if necessary. */
function goTo(t, row = countWhile(view.rows, (entry) => entry.t <= t) - 1) {
  view.now = clamp(t, ...run.window);
  view.at = row;
  const [first, last] = rowsInSight();
  if (row < first || row > last) scrollToRow();
  draw();
}

const scrollToRow = () => (scroller.scrollTop = (view.at - 1) * ROW);

function goToRow(row) {
  const kept = clamp(row, 0, view.rows.length - 1);
  if (view.rows.length) goTo(view.rows[kept].t, kept);
}

/** Show only what concerns `followed`, from its first row at or after `t`. */
function follow(followed, t) {
  view.followed = followed;
  view.concerned = entriesOf(followed);
  $("#subject").value = followed.observation ?? followed.key ?? followed.device ?? "";
  $("#all").hidden = !Object.keys(followed).length;
  $("#holders").hidden = !followed.observation;
  showCard();
  showKinds();
  showRows(t ?? view.concerned.find((entry) => entry.message || entry.observations.length)?.t ?? view.now);
}

function showRows(t) {
  view.rows = view.concerned.filter((entry) => !view.hidden.has(entry.message));
  const hidden = view.concerned.length - view.rows.length;
  const count = view.concerned.filter((entry) => entry.message).length;
  $("#kinds summary").textContent =
    `${count.toLocaleString("en")} messages${hidden ? `, of which ${hidden.toLocaleString("en")} are hidden` : ""}. Choose the kinds to show`;
  layOutRows();
  const row = countWhile(view.rows, (entry) => entry.t < t);
  if (row < view.rows.length && isRecorded(t)) goToRow(row);
  else goTo(t);
  scrollToRow();
}

function showKinds() {
  const counts = new Map();
  for (const { message } of view.concerned) if (message) counts.set(message, (counts.get(message) ?? 0) + 1);
  $("#kinds div").replaceChildren(...[...counts].sort((a, b) => b[1] - a[1]).map(([message, count]) => {
    const onchange = () => {
      if (!view.hidden.delete(message)) view.hidden.add(message);
      showRows(view.now);
    };
    const box = element("input", { type: "checkbox", checked: !view.hidden.has(message), onchange });
    return element("label", {}, box, `${message} `, element("small", {}, count.toLocaleString("en")));
  }));
}

function showCard() {
  const { observation, key, election, episode, device } = view.followed;
  const steps = (kind) => view.concerned.filter((entry) => entry.kind === kind);
  const at = (entry) => `${labelOf(entry.devices[0])} at ${moment(entry.t, 3)}`;
  let [title, said] = [key ? `Key ${key}` : device ? `Device ${labelOf(device)}` : observation, []];
  if (election) {
    [title, said] = [`Election ${election}`, [...run.elections[election - 1].sentences]];
  } else if (episode) {
    [title, said] = [episode.title, [`${episode.text}.`]];
  } else if (observation) {
    const finished = steps("delivered").filter((entry) => entry.text.endsWith(" finished"));
    const delivered = steps("delivered").filter((entry) => !finished.includes(entry));
    const lost = view.concerned.filter((entry) => entry.lost).length;
    said = [
      ...steps("made").map((entry) => `Made on ${at(entry)}.`),
      ...finished.slice(0, 1).map((entry) => `Finished on ${at(entry)}.`),
      delivered.length ? `Delivered to ${listed(delivered.map(at), 2)}.` : "",
      delivered.length || finished.length ? "" : "This page has no delivery of it.",
      ...steps("stored").slice(0, 1).map((entry) => `Stored by ${at(entry)}.`),
      ...steps("dropped").slice(0, 2).map((entry) => `${at(entry)}: ${entry.text}.`),
      lost ? `${lost} of its messages never arrived.` : "",
    ];
  }
  if (!view.concerned.length) said = [...(election || episode ? said : []), "Nothing on this page matches."];
  if (run.abridged && title && !run.is_store_test) {
    const [[flag, value]] = Object.entries(view.followed);
    const options = episode ? `--since ${episode.start_s} --until ${Math.ceil(episode.end_s)}` : `--${flag} ${value}`;
    said.push(`Some messages may be left out; birdhouse replay ${options} looks in the whole run.`);
  }
  Object.assign($("#card"), { hidden: !title, className: election ? "vote" : "data" });
  const waited = (run.elections[election - 1]?.waiting ?? []).map((write) => write.observation).filter((id) => observations.has(id));
  const links = waited.slice(0, LINKS_SHOWN).map((id) => element("button", { onclick: () => follow({ observation: id }) }, id));
  $("#card").replaceChildren(element("b", {}, title ?? ""), said.join(" "));
  if (links.length) $("#card").append(element("div", {}, element("small", {}, "Follow a write that waited: "), ...links));
}

function showDetail(entry) {
  if (!entry) {
    $("#detail").replaceChildren(element("small", {}, "Choose a row to see its fields."));
    return;
  }
  const link = (name) => (value) =>
    element("button", { onclick: () => follow({ [name]: value }, entry.t) }, `Follow ${name === "key" ? "key " : ""}${value}`);
  const links = [...entry.observations.slice(0, LINKS_SHOWN).map(link("observation")), ...entry.keys.slice(0, 2).map(link("key"))];
  const fields = Object.entries(entry.fields ?? {}).flatMap(([name, value]) => [element("dt", {}, name), element("dd", {}, value)]);
  const place = entry.message ? `from ${entry.sender} to ${entry.to}` : `(${listed(entry.devices.map(labelOf), 6)})`;
  const size = entry.bytes == null ? "" : `, ${entry.bytes.toLocaleString("en")} B`;
  $("#detail").replaceChildren(
    element("p", {}, element("b", {}, entry.message ?? entry.text), ` ${place} at ${moment(entry.t, 6)}${size}. ${fateOf(entry)}`),
    element("div", {}, ...links),
    element("dl", {}, ...fields),
  );
}

function fateOf({ message, arrivals, t, target, bytes }) {
  if (!message || bytes === null) return "";
  if (arrivals === null) return "Its arrival was not recorded.";
  if (!arrivals.length) {
    const faults = outagesAt(t).filter((outage) => outage.devices.includes(target)).map((outage) => outage.name);
    return `It had not arrived when the ${isLong ? "replay" : "run"} ended.${faults.length ? ` In force when it was sent: ${listed(faults, 3)}.` : ""}`;
  }
  return `It reached ${listed(arrivals.map(([device, end]) => `${labelOf(device)} after ${duration(end - t)}`), 12)}.`;
}

function listMoments() {
  const moments = [
    ...entries.filter((entry) => entry.kind === "fault").map((entry) => ({
      t: entry.t, tone: "fault", title: "Fault", followed: {},
      text: entry.text + (entry.until_s > entry.t ? `, for ${duration(entry.until_s - entry.t)}` : ""),
    })),
    ...run.elections.map(({ number, term, called_s, voters, waiting }) => ({
      t: called_s ?? term.start_s, tone: "vote", title: `Election ${number}`, followed: { election: number },
      text: `${labelOf(term.device)} ${called_s === null ? "took over" : "called it and won"} ${term.group}`
        + (voters.length ? `; ${listed(voters.map(labelOf), 4)} voted for it` : "")
        + (waiting.length ? `; ${waiting.length === 1 ? "a write" : `${waiting.length} writes`} waited` : ""),
    })),
    ...run.episodes.map((episode) => ({ t: episode.start_s, tone: "data", title: episode.title, text: episode.text, followed: { episode } })),
    ...run.findings.map(({ subject, ...finding }) => ({
      ...finding, tone: "other",
      followed: observations.has(subject) ? { observation: subject } : subject.startsWith("obs:") ? { key: subject }
        : devices.has(subject) ? { device: subject } : {},
    })),
  ].filter(({ t }) => run.periods[0][0] <= t && t <= (run.selection.to_s ?? Infinity));
  const made = entries.filter((entry) => entry.kind === "made");
  const example = made.find((entry) => entry.t >= run.start) ?? made[0];
  if (example) {
    const [observation] = example.observations;
    moments.push({ t: example.t, tone: "data", title: "Example", text: `follow the observation ${observation}`, followed: { observation } });
  }
  $("#subject").placeholder = run.is_store_test ? "A key, a node or a client" : `${example?.observations[0] ?? "An observation"}, a key or a device`;
  $("#list").append(...moments.sort((a, b) => a.t - b.t).slice(0, MOMENTS_MAX).map(({ t, tone, title, text, followed }) => {
    const onclick = () => {
      follow(followed, t);
      $("#messages").scrollIntoView({ block: "nearest" });
    };
    const parts = [element("time", {}, moment(t, isLong ? 0 : 3)), element("span", {}, element("b", {}, title), text)];
    return element("li", {}, element("button", { className: tone, onclick }, ...parts));
  }));
  if (moments.length > MOMENTS_MAX) $("#list").append(element("li", {}, `${moments.length - MOMENTS_MAX} later ones are not listed.`));
  $("#moments").hidden = !moments.length;
}

function play(on) {
  cancelAnimationFrame(playing);
  playing = null;
  $("#play").textContent = on ? "Pause" : "Play";
  if (!on) return;
  const ended = () => (Number($("#speed").value) ? view.now >= run.window[1] : view.at >= view.rows.length - 1);
  if (ended()) goToRow(0);
  let last = performance.now();
  const advance = () => {
    const [speed, elapsed] = [Number($("#speed").value), performance.now() - last];
    if (speed || elapsed >= ROW_MS) {
      last += elapsed;
      if (speed) goTo(view.now + (speed * elapsed) / 1e3);
      else goToRow(view.at + 1);
    }
    if (ended()) play(false);
    else playing = requestAnimationFrame(advance);
  };
  playing = requestAnimationFrame(advance);
}

const deviceCalled = (text) => run.devices.find((device) => device.name === text || device.label === text)?.name;

$("#play").onclick = () => play(playing === null);
$("#back").onclick = () => goToRow(view.at - 1);
$("#next").onclick = () => goToRow(view.at + 1);
$("#slider").oninput = (event) => goTo(Number(event.target.value));
$("#all").onclick = () => follow({}, view.now);
// Not on submit, which a notebook's sandbox forbids. The Enter key clicks this button too.
$("#follow button").onclick = (event) => {
  event.preventDefault();
  const text = $("#subject").value.trim();
  if (!text) follow({}, view.now);
  else if (deviceCalled(text)) follow({ device: deviceCalled(text) }, view.now);
  else follow(/^[^:]+:\d+$/.test(text) ? { observation: text } : { key: text });
};
$("#map").onclick = ({ offsetX, offsetY }) => {
  const distance = ([, [x, y]]) => Math.hypot(x - offsetX, y - offsetY);
  const nearest = [...places].reduce((a, b) => (distance(b) < distance(a) ? b : a));
  if (distance(nearest) < 24) follow({ device: nearest[0] }, view.now);
};
svg.onclick = (event) => {
  const y = event.clientY - svg.getBoundingClientRect().top - HEAD;
  if (y > 0) goToRow(Math.floor((y + scroller.scrollTop) / ROW));
};
scroller.onscroll = () => {
  const [first, last] = rowsInSight();
  const row = Math.max(0, view.at);
  if (view.rows.length && (row < first || row > last)) {
    view.at = clamp(row, first, last);
    view.now = view.rows[view.at].t;
  }
  draw();
};
onkeydown = (event) => {
  const step = { ArrowLeft: -1, ArrowRight: 1, ...(event.target === scroller && { ArrowUp: -1, ArrowDown: 1 }) }[event.key];
  if (!step || event.altKey || event.target.matches("#subject, select, #slider")) return;
  event.preventDefault();
  goToRow(view.at + step);
};
const redraw = () => {
  drawStrip();
  // An iframe may get its size only after this script has run, and cannot scroll until then.
  if (!scroller.scrollTop) goTo(view.now, view.at);
  draw();
};
new ResizeObserver(redraw).observe(scroller);
matchMedia("(prefers-color-scheme: dark)").onchange = redraw;

const rate = loadMax / run.load.interval_s;
const rateText = rate < 1e3 ? `${Math.ceil(rate)} B/s` : `${Number((rate / 1e3).toPrecision(3)).toLocaleString("en")} kB/s`;
$("#scale").textContent = `traffic, up to ${rateText}${senderLoad.size ? "; a disc on a shared channel" : ""}`;
[$("#slider").min, $("#slider").max] = run.window;
$("#asleep").hidden = !Object.keys(run.awake).length;
listMoments();
{
  const { observation, key, election, device, from_s } = run.selection;
  const [first] = Object.entries({ observation, key, election, device }).filter(([, value]) => value);
  const t = election ? run.elections[election - 1].called_s : first ? null : (from_s ?? Math.min(run.start, run.periods.at(-1)[1]));
  follow(first ? Object.fromEntries([first]) : {}, t);
}
