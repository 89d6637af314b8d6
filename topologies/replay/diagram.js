// Draws the sequence diagram. Only the rows in sight are in the page, so their number does not matter.
//
// Each entry has one row, whatever the time between two of them. An arrow ends at the height of its arrival.

const rowTime = (t) => (isLong ? moment(t, 3) : t.toFixed(6));
const ROW = 36;
const HEAD = 30;
const LANE_MIN = 40;
const LABEL_SHARE = 0.32; // of the width
const RAW_VALUE = /[0-9a-f]{8}|[[({<…]|^(False|None)?$/i; // Random ids, structures and unset flags appear only in the details.
const CHARACTER = 6.6; // the usual width of one
const EARLIER_ARROWS_MAX = 25; // that begin above the rows in sight and end in them
const RECEIVERS_MAX = 8; // of a broadcast that get a lane, if the lanes follow the rows in sight
const scroller = $("#diagram");
const svg = $("#diagram svg");
let allLanes = [];

function shape(tag, attributes, ...children) {
  const made = document.createElementNS(svg.namespaceURI, tag);
  for (const [name, value] of Object.entries(attributes)) made.setAttribute(name, value);
  made.append(...children);
  return made;
}

/** The devices of these rows: birdhouses first, storage last. */
function lanesOf(rows, receivers = Infinity) {
  const names = new Set(rows.flatMap((entry) => entry.devices.slice(0, entry.message ? 1 + receivers : 1)));
  const roles = ["birdhouse", "relay", "hub", "sink", "storage"];
  const rank = (name) => roles.indexOf(devices.get(name)?.role) * devices.size + (devices.get(name)?.order ?? 0);
  return [...names].sort((a, b) => rank(a) - rank(b));
}

function layOutRows() {
  allLanes = lanesOf(view.rows);
  $("#rows").style.height = `${HEAD + (view.rows.length + 1) * ROW}px`;
}

/** The row, with a fraction, that stands for a time. It is at least `from`. */
function rowAt(t, from = 0) {
  const { rows } = view;
  const next = Math.max(from + 1, countWhile(rows, (entry) => entry.t < t));
  if (next >= rows.length) return rows.length - 0.6;
  return next - 1 + clamp((t - rows[next - 1].t) / (rows[next].t - rows[next - 1].t || 1), 0, 1);
}

/** The first and the last row that are wholly in sight. */
function rowsInSight() {
  const first = Math.ceil(scroller.scrollTop / ROW - 0.01);
  const last = Math.floor((scroller.scrollTop + scroller.clientHeight - HEAD) / ROW + 0.01) - 1;
  return [first, Math.min(view.rows.length - 1, last)];
}

function drawDiagram() {
  const { clientWidth: width, clientHeight: height, scrollTop } = scroller;
  const { rows } = view;
  const [top, bottom] = rowsInSight();
  const [first, last] = [Math.max(0, top - 1), Math.min(rows.length - 1, bottom + 1)];
  const gutter = 22 + CHARACTER * rowTime(run.window[1]).length * (width < 500 ? 0.85 : 1);
  const labelsX = width * (1 - LABEL_SHARE);
  const fit = allLanes.length * LANE_MIN <= labelsX - gutter;
  const lanes = fit ? allLanes : lanesOf(rows.slice(first, last + 1), RECEIVERS_MAX);
  const pitch = (labelsX - gutter - 4) / (lanes.length || 1);
  const xs = new Map(lanes.map((name, n) => [name, gutter + (n + 0.5) * pitch]));
  const y = (row) => HEAD + (row + 0.68) * ROW - scrollTop;
  const band = (row, name) => shape("rect", { class: name, y: HEAD + row * ROW - scrollTop, width, height: ROW });
  const shapes = view.at >= 0 ? [band(view.at, "current")] : [];
  const labels = [];

  for (const x of xs.values()) shapes.push(shape("path", { class: "life", d: `M${x} 0V${height}` }));
  const span = (device, from, to, tone) => {
    if (!xs.has(device) || to < rows[first].t || from > rows[last].t) return;
    const [y1, y2] = [from < rows[0].t ? -1 : rowAt(from), rowAt(to)].map((row) => clamp(y(row), 0, height));
    shapes.push(shape("path", { class: `span ${tone}`, d: `M${xs.get(device)} ${y1}V${y2}` }));
  };
  for (const term of run.terms) span(term.device, term.start_s, term.end_s, "office");
  for (const outage of run.outages) {
    for (const device of outage.devices) span(device, outage.start_s, outage.end_s ?? Infinity, "fault");
  }
  for (let row = first - 1, count = 0; row >= 0 && count < EARLIER_ARROWS_MAX; row--) {
    if (rows[row].arrivals?.at(-1)?.[1] > rows[first].t && xs.has(rows[row].source)) {
      shapes.push(shape("g", { opacity: 0.4 }, ...arrows(row, xs, y)));
      count++;
    }
  }
  for (let row = first; row <= last; row++) {
    const entry = rows[row];
    const x = xs.get(entry.devices[0]);
    const isArrow = entry.message && entry.source !== entry.target;
    if (["fault", "repair", "office"].includes(entry.kind)) shapes.push(band(row, `band ${entry.tone}`));
    if (isArrow) shapes.push(...arrows(row, xs, y));
    else shapes.push(shape("circle", { class: `tip ${entry.tone}`, cx: x, cy: y(row), r: 4 }));
    if (row && !run.periods.some(([from, to]) => from <= rows[row - 1].t && entry.t <= to)) {
      shapes.push(shape("path", { class: "arrow dashed other", d: `M0 ${y(row - 0.68)}H${width}` }));
      labels.push(shape("text", { class: "time", x: 6, y: y(row) - 14, "font-size": 10 }, "after a gap"));
    }
    labels.push(shape("text", { class: "time", x: 6, y: y(row) + 3 }, rowTime(entry.t)));
    const toward = isArrow && !fit ? ` → ${labelOf(entry.target)}` : ""; // Its end may be far out of sight.
    labels.push(rowLabel(entry, toward, labelsX, y(row), width));
  }
  const head = [shape("rect", { class: "head", width, height: HEAD }), shape("text", { class: "time", x: 6, y: 19 }, isLong ? "time" : "time in s")];
  // The names of narrow lanes take turns on two lines, which doubles their room.
  const narrow = lanes.some((name) => 1.25 * CHARACTER * labelOf(name).length > pitch);
  lanes.forEach((name, n) => {
    const text = labelOf(name);
    const size = narrow ? 10 : 12;
    const most = Math.floor(((narrow ? 2 : 1) * pitch) / (0.58 * size));
    const shown = text.length > most ? `…${text.slice(text.length - Math.max(2, most - 1))}` : text;
    const place = { x: xs.get(name), y: narrow ? 12 + (n % 2) * 13 : 19, "text-anchor": "middle", "font-size": size };
    head.push(shape("text", { class: "lane", ...place }, shown, shape("title", {}, text)));
  });
  svg.setAttribute("width", width);
  svg.setAttribute("height", height);
  svg.replaceChildren(...shapes, ...labels, ...head);
}

function arrows(row, xs, y) {
  const entry = view.rows[row];
  const [x1, y1] = [xs.get(entry.source), y(row)];
  const style = `arrow ${entry.lost ? "lost" : entry.tone}${row === view.at ? " bold" : ""}`;
  if (entry.lost) {
    const x2 = xs.has(entry.target) ? x1 + 0.85 * (xs.get(entry.target) - x1) : x1 + 20;
    return [
      shape("path", { class: `${style} dashed`, d: `M${x1} ${y1}L${x2} ${y1 + 3}` }),
      shape("path", { class: `${style} bold cross`, d: `M${x2 - 4} ${y1 - 1}l8 8m0 -8l-8 8` }),
    ];
  }
  return (entry.arrivals ?? [[entry.target, null]]).filter(([device]) => xs.has(device)).flatMap(([device, t]) => {
    const [x2, y2] = [xs.get(device), t === null ? y1 : y(rowAt(t, row)) - 2];
    const turn = (Math.atan2(y2 - y1, x2 - x1) * 180) / Math.PI;
    return [
      shape("path", { class: t === null ? `${style} dashed` : style, d: `M${x1} ${y1}L${x2} ${y2}` }),
      shape("path", { class: `tip ${entry.tone}`, d: "M0 0l-9 -3.5v7z", transform: `translate(${x2} ${y2})rotate(${turn})` }),
    ];
  });
}

/** Labels have a column of their own, so no arrow crosses them. Details go on a second line. */
function rowLabel(entry, toward, x, y, width) {
  const { observation } = view.followed;
  const ids = entry.observations.includes(observation) ? [observation, ...entry.observations.filter((id) => id !== observation)] : entry.observations;
  const name = entry.message ?? "";
  const said = entry.message ? (ids.length ? ` ${listed(ids, 2)}` : "") + toward : entry.text;
  const room = Math.floor((width - x - 4) / CHARACTER);
  const fields = Object.entries(entry.fields ?? {}).filter(([, value]) => !RAW_VALUE.test(value)).map((field) => ` ${field.join("=")}`);
  const first = room - Math.ceil(name.length * 1.15);
  const cut = said.length <= first ? said.length : Math.max(0, said.lastIndexOf(" ", first));
  const rest = fields.reduce((line, field) => ((line + field).length <= room ? line + field : line), said.slice(cut));
  return shape(
    "text", { class: `label ${entry.lost ? "lost" : entry.tone}`, x, y: rest ? y - 9 : y + 3 },
    shape("tspan", { class: "name" }, name),
    shape("tspan", {}, said.slice(0, cut)),
    shape("tspan", { class: cut < said.length ? "" : "fields", x, dy: 14 }, shortened(rest.trim(), room)),
  );
}
