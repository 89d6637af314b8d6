// Draws the network at the current time, and the strip behind the time slider.

const LABELLED_MAX = 40;
const TRAIL_S = 0.25; // how long a message stays on the map after it was sent
const TRAIL_ROWS_MAX = 30;
const SPREAD_ROWS_MAX = 1500;
const CLOCK_TICKS_S = [1, 5, 15, 30, 60, 300, 600, 1800, 3600, 10800, 21600, 43200];
const linkLoad = new Map(Object.entries(run.load.links));
const senderLoad = new Map(Object.entries(run.load.senders));
const loadMax = [...linkLoad.values(), ...senderLoad.values()].flat().reduce((a, b) => Math.max(a, b), 1);
const bounds = [1, 2].map((axis) => {
  const values = run.devices.flatMap((device) => device.way.map((point) => point[axis]));
  return [values.reduce((a, b) => Math.min(a, b)), values.reduce((a, b) => Math.max(a, b))];
});
let places = new Map(); // in pixels, as last drawn

/** The corners of a line between two devices that avoids all others. It is the same in both directions. */
function pathBetween(a, b, radius) {
  if (a > b) return pathBetween(b, a, radius).reverse();
  const centres = run.links.length > CURVED_LINKS_MAX ? [] : places.values();
  return pathAround(places.get(a), places.get(b), centres, radius + 6);
}

/** The text below the map. It may change the map's height. */
function showState() {
  const faults = outagesAt(view.now).map((outage) => outage.name);
  const terms = termsAt(view.now);
  const leaders = terms.filter((term) => !isDeposed(term)).map((term) => `${labelOf(term.device)} leads ${term.group}`);
  const asleep = asleepAt(view.now).map(labelOf);
  $("#state").textContent = [
    faults.length ? `In force: ${listed(faults, 3)}` : "No fault",
    leaders.length ? leaders.join(", ") : run.terms.length ? "nobody leads" : "",
    ...terms.filter(isDeposed).map((term) => `${labelOf(term.device)} is deposed in ${term.group} and does not know it yet`),
    asleep.length ? `asleep: ${listed(asleep, 3)}` : "",
    isRecorded(view.now) ? "" : "the messages of this time are left out",
  ].filter(Boolean).join(" · ");
  $("#deposed").hidden = !terms.some(isDeposed);
  $("#holders span").textContent = knowsAllHolders() ? "has got it" : "has got it (others may too: this page lacks some of its messages)";
}

/** Whether the page has every message of the followed observation, from its making until now. */
function knowsAllHolders() {
  const { observation, key, election, device } = run.selection;
  if (!view.followed.observation) return true;
  if (!run.has_messages || key || election || device || (observation && observation !== view.followed.observation)) return false;
  const since = view.concerned.find((entry) => entry.kind === "made")?.t ?? 0;
  return view.now < since || run.periods.some(([from, to]) => from <= since && view.now <= to);
}

function drawMap() {
  showState();
  drawHosts();
  const { pen, width, height } = cleared($("#map"));
  const colours = Object.fromEntries(
    ["paper", "ink", "muted", "rule", "alert", "data", "vote", "other", "lead", "load"].map((name) => [name, colour(name)]),
  );
  const named = run.to_scale || devices.size > LABELLED_MAX ? [] : run.devices;
  pen.font = labelFont(0);
  const widths = named.map(({ way, label }) => [way[0][1], pen.measureText(shortened(label, 18)).width]);
  const indent = Math.max(0, roomOnTheLeft(widths, width) - 35);
  const room = [width - 70 - indent, height - 56];
  let scales = bounds.map(([low, high], axis) => room[axis] / (high - low || 1e-9));
  if (run.to_scale) scales = scales.map(() => Math.min(...scales));
  const pixel = (point) => point.map((value, axis) =>
    [width + indent, height][axis] / 2 + (value - (bounds[axis][0] + bounds[axis][1]) / 2) * scales[axis]);
  places = new Map(run.devices.map((device) => [device.name, pixel(positionAt(device.way, view.now))]));
  const line = (points, stroke, lineWidth, dashes = []) => {
    Object.assign(pen, { strokeStyle: stroke, lineWidth });
    pen.setLineDash(dashes);
    pen.beginPath();
    for (const point of points) pen.lineTo(...point);
    pen.stroke();
    pen.setLineDash([]);
  };
  const outages = outagesAt(view.now);
  const radius = devices.size > LABELLED_MAX ? 4 : 8;
  for (const { way } of run.devices) {
    if (way.length > 1) line(way.map((point) => pixel(point.slice(1))), colours.muted, 1, [1, 4]);
  }
  drawLinks(pen, line, colours, outages, radius);
  drawMessages(pen, line, colours, radius);
  drawDevices(pen, line, colours, outages, radius);
}

function drawLinks(pen, line, colours, outages, radius) {
  const interval = Math.floor(Math.min(view.now, run.duration - 1e-6) / run.load.interval_s);
  const share = (series) => Math.sqrt((series?.[interval] ?? 0) / loadMax);
  pen.fillStyle = colours.load;
  pen.globalAlpha = 0.7;
  for (const [name, series] of senderLoad) {
    if (!share(series)) continue;
    const covered = devices.get(name).role === "birdhouse" ? radius : 8; // by the device itself
    pen.beginPath();
    pen.arc(...places.get(name), covered + 3 + share(series) * 2 * radius, 0, 7);
    pen.fill();
  }
  pen.globalAlpha = 1;
  const faulty = new Set(outages.flatMap((outage) => outage.links));
  run.links.forEach(([a, b, name], index) => {
    const path = pathBetween(a, b, radius);
    const load = share(linkLoad.get(name));
    if (faulty.has(index)) line(path, colours.alert, 2, [3, 4]);
    else line(path, load ? colours.load : colours.rule, 1 + 6 * load);
  });
}

/** Recent messages fade. Those of a followed observation stay, so that its way can be seen. */
function drawMessages(pen, line, colours, radius) {
  const { observation } = view.followed;
  for (let row = Math.max(0, view.at - (observation ? SPREAD_ROWS_MAX : TRAIL_ROWS_MAX)); row <= view.at; row++) {
    const entry = view.rows[row];
    const [age, stays] = [(view.now - entry.t) / TRAIL_S, entry.carried?.includes(observation)];
    if (!entry.message || (!stays && (age > 1 || view.at - row > TRAIL_ROWS_MAX))) continue;
    const current = row === view.at;
    pen.globalAlpha = current ? 1 : stays ? 0.65 : 0.5 * (1 - age) * 0.85 ** (view.at - row);
    const stroke = (pen.fillStyle = colours[entry.lost ? "alert" : entry.tone]);
    for (const target of entry.devices.slice(1)) {
      const [from, to] = [places.get(entry.source), places.get(target)];
      if (!to || from === to) continue;
      const isBeforeHead = ([x, y], n) => n === 0 || Math.hypot(to[0] - x, to[1] - y) > radius + 12;
      const shaft = pathBetween(entry.source, target, radius).filter(isBeforeHead);
      const angle = Math.atan2(to[1] - shaft.at(-1)[1], to[0] - shaft.at(-1)[0]);
      const before = (distance, turn = 0, end = to) =>
        [end[0] - distance * Math.cos(angle + turn), end[1] - distance * Math.sin(angle + turn)];
      const [tip, size] = [before(radius + 3), current ? 11 : radius + 2];
      line([...shaft, before(size / 2, 0, tip)], stroke, current ? 3 : 1.5, entry.lost ? [5, 4] : []);
      pen.beginPath();
      for (const point of [tip, before(size, 0.45, tip), before(size, -0.45, tip)]) pen.lineTo(...point);
      pen.fill();
    }
  }
  pen.globalAlpha = 1;
}

/** The devices that have made or received the followed observation by now. */
function holders() {
  const { observation } = view.followed;
  const names = new Set();
  for (const entry of observation ? view.concerned : []) {
    if (entry.t > view.now) break;
    if (entry.kind === "made" || entry.kind === "delivered") names.add(entry.devices[0]);
    if (!entry.carried?.includes(observation)) continue;
    names.add(entry.source);
    for (const [device, t] of entry.arrivals ?? []) if (t <= view.now) names.add(device);
  }
  return names;
}

function drawDevices(pen, line, colours, outages, radius) {
  const has = holders();
  const asleep = new Set(asleepAt(view.now));
  const leaders = new Set(termsAt(view.now).filter((term) => !isDeposed(term)).map((term) => term.device));
  const deposed = new Set(termsAt(view.now).filter(isDeposed).map((term) => term.device));
  const faulty = new Set(outages.flatMap((outage) => outage.devices));
  const active = new Set([view.followed.device, ...(view.rows[view.at]?.devices.slice(0, 2) ?? [])]);
  const labels = [];
  const markers = new Map();
  for (const { name, label, role } of run.devices) {
    const [x, y] = places.get(name);
    const size = role === "birdhouse" ? radius : 8;
    markers.set(name, { x, y, width: 2 * size + 4, height: 2 * size + 4 });
    const outline = (half) => {
      pen.beginPath();
      if (role === "sink" || role === "storage") pen.roundRect(x - half, y - half, 2 * half, 2 * half, 3);
      else pen.arc(x, y, half, 0, 7);
    };
    if (leaders.has(name)) {
      outline(size + 5);
      pen.fillStyle = colours.lead;
      pen.fill();
    } else if (deposed.has(name)) {
      outline(size + 4);
      Object.assign(pen, { strokeStyle: colours.lead, lineWidth: 2 });
      pen.setLineDash([3, 3]);
      pen.stroke();
      pen.setLineDash([]);
    }
    outline(size);
    const fill = faulty.has(name) ? "alert" : has.has(name) ? "data" : asleep.has(name) ? "muted" : "paper";
    Object.assign(pen, { fillStyle: colours[fill], strokeStyle: colours.ink, lineWidth: size > 4 ? 1.5 : 1 });
    pen.fill();
    pen.stroke();
    for (const d of faulty.has(name) ? [size / 2, -size / 2] : []) {
      line([[x - d, y - size / 2], [x + d, y + size / 2]], colours.paper, 1.8);
    }
    const rank = active.has(name) || leaders.has(name) ? 0 : faulty.has(name) ? 1 : role === "birdhouse" ? 3 : 2;
    if (rank < 3 || devices.size <= LABELLED_MAX) labels.push({ name, text: shortened(label, 18), rank });
  }
  drawLabels(pen, colours, labels.sort((a, b) => a.rank - b.rank).slice(0, LABELLED_MAX), markers);
}

function labelFont(rank) {
  return `${rank < 3 ? 600 : 400} 12px system-ui, sans-serif`;
}

function drawLabels(pen, colours, labels, markers) {
  Object.assign(pen, { textAlign: "center", textBaseline: "middle", strokeStyle: colours.paper, lineWidth: 3.5, lineJoin: "round" });
  const sizes = new Map();
  for (const { name, text, rank } of labels) {
    pen.font = labelFont(rank);
    sizes.set(name, [pen.measureText(text).width, 12]);
  }
  const boxes = placeLabels(sizes, markers, run.links, $("#map").clientWidth);
  for (const { name, text, rank } of labels) {
    if (!boxes.has(name)) continue;
    const { x, y } = boxes.get(name);
    Object.assign(pen, { font: labelFont(rank), fillStyle: rank < 3 ? colours.ink : colours.muted });
    pen.strokeText(text, x, y);
    pen.fillText(text, x, y);
  }
}

/** The traffic of the page's time, with faults, new leaders, and the times whose messages are left out. */
function drawStrip() {
  const { pen, width } = cleared($("#strip"));
  const [start, end] = run.window;
  const span = end - start || 1;
  const x = (t) => 8 + ((width - 16) * (clamp(t, start, end) - start)) / span;
  const bar = (from, to, top, height) => from <= end && start <= to && pen.fillRect(x(from), top, Math.max(2, x(to) - x(from)), height);
  pen.fillStyle = colour("wash");
  bar(0, run.duration, 4, 26);
  const totals = [];
  for (const series of [...linkLoad.values(), ...senderLoad.values()]) {
    series.forEach((bytes, n) => (totals[n] = (totals[n] ?? 0) + bytes));
  }
  const [most, step] = [totals.reduce((a, b) => Math.max(a, b), 1), run.load.interval_s];
  pen.fillStyle = colour("load");
  totals.forEach((bytes, n) => bar(n * step, Math.min(run.duration, (n + 1) * step), 30, (-18 * bytes) / most));
  pen.fillStyle = colour("paper");
  pen.globalAlpha = 0.7;
  [...run.periods, [run.duration]].forEach(([to], n) => {
    const from = n ? run.periods[n - 1][1] : 0;
    if (to > from) bar(from, to, 4, 26);
  });
  pen.globalAlpha = 1;
  pen.fillStyle = colour("alert");
  for (const outage of run.outages) bar(outage.start_s, outage.end_s ?? run.duration, 4, 6);
  pen.fillStyle = colour("lead");
  for (const term of run.terms.filter(({ start_s }) => start <= start_s && start_s <= end)) pen.fillRect(x(term.start_s) - 1.5, 10, 3, 20);
  const least = (span * (isLong ? 120 : 64)) / width;
  const ticks = isLong ? CLOCK_TICKS_S : [1, 2, 5, 10].map((n) => n * 10 ** Math.floor(Math.log10(least)));
  const tick = ticks.find((each) => each >= least) ?? 86400 * Math.ceil(least / 86400);
  Object.assign(pen, { fillStyle: colour("muted"), font: "11px system-ui, sans-serif" });
  for (let n = Math.ceil(start / tick); n * tick <= end; n++) {
    pen.textAlign = x(n * tick) < 36 ? "left" : x(n * tick) > width - 28 ? "right" : "center";
    pen.fillText(isLong ? moment(n * tick, 0) : `${Number((n * tick).toPrecision(6))} s`, x(n * tick), 44);
  }
}
