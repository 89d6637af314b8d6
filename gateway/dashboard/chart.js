// A line chart of [Unix seconds, value] points over calendar time.

import { draw } from "./dom.js";
import { dateTime, figures } from "./format.js";

const [WIDTH, HEIGHT, RIGHT, TOP, BOTTOM] = [380, 140, 6, 10, 24];
const GAP_RATIO = 10; // the line is broken where two points are this many usual intervals apart
const DOTS_MAX = 40;
const DAY_S = 86400;
const STEPS_S = [1, 5, 15, 30, 60, 300, 900, 1800, 3600, 10800, 21600, 43200];

export function chart(points, label) {
  const values = points.map(([, value]) => value);
  const [low, high] = [Math.min(...values), Math.max(...values)];
  const [first, last] = [points[0][0], points.at(-1)[0]];
  const levels = [...new Set([low, high])];
  const levelText = low < high && figures(low) === figures(high) ? (value) => value.toPrecision(7) : figures;
  const left = 8 + 7 * Math.max(4, ...levels.map((level) => levelText(level).length));
  const x = (time) => (left + share(time, first, last) * (WIDTH - left - RIGHT)).toFixed(1);
  const y = (value) => (HEIGHT - BOTTOM - share(value, low, high) * (HEIGHT - TOP - BOTTOM)).toFixed(1);
  const described = `${label}: ${levelText(low)} to ${levelText(high)}, from ${dateTime(first)} to ${dateTime(last)}`;
  const svg = draw("svg", { viewBox: `0 0 ${WIDTH} ${HEIGHT}`, role: "img", "aria-label": described });
  for (const level of levels) {
    svg.append(
      draw("path", { class: "grid", d: `M${left} ${y(level)}H${WIDTH - RIGHT}` }),
      draw("text", { x: left - 6, y: y(level), dy: 4, "text-anchor": "end" }, levelText(level)),
    );
  }
  for (const [time, text] of ticks(first, last)) {
    svg.append(
      draw("path", { class: "grid", d: `M${x(time)} ${TOP}V${HEIGHT - BOTTOM + 4}` }),
      draw("text", { x: Math.min(x(time), WIDTH - 3.5 * text.length), y: HEIGHT - 6, "text-anchor": "middle" }, text),
    );
  }
  for (const run of runs(points)) {
    svg.append(draw("path", { class: "spark", d: `M${run.map(([time, value]) => `${x(time)} ${y(value)}`).join("L")}` }));
    const dots = points.length <= DOTS_MAX ? run : run.slice(-1);
    svg.append(...dots.map(([time, value]) => draw("circle", { cx: x(time), cy: y(value), r: 2 })));
  }
  return svg;
}

const share = (value, low, high) => (high > low ? (value - low) / (high - low) : 0.5);

function runs(points) {
  const intervals = points.slice(1).map(([time], i) => time - points[i][0]);
  const usual = [...intervals].sort((a, b) => a - b)[intervals.length >> 1];
  const longest = Math.max(GAP_RATIO * usual, (points.at(-1)[0] - points[0][0]) / 100);
  const found = [];
  points.forEach((point, i) => (i && intervals[i - 1] <= longest ? found.at(-1).push(point) : found.push([point])));
  return found;
}

// Up to five [time, label] pairs at round local times.
function ticks(first, last) {
  const wanted = (last - first) / 4.5;
  const date = new Date(first * 1000);
  const seconds = STEPS_S.find((step) => step >= wanted);
  const byMonth = wanted > 20 * DAY_S;
  date.setHours(0, 0, 0, 0);
  if (byMonth) date.setDate(1);
  if (seconds) date.setTime(+date + Math.floor((first - date / 1000) / seconds) * seconds * 1000);
  const found = [];
  while (date / 1000 <= last) {
    if (date / 1000 >= first) found.push([date / 1000, tickText(date, seconds, byMonth)]);
    if (seconds) date.setTime(+date + seconds * 1000);
    else if (byMonth) date.setMonth(date.getMonth() + Math.ceil(wanted / (30 * DAY_S)));
    else date.setDate(date.getDate() + Math.ceil(wanted / DAY_S));
  }
  return found;
}

function tickText(date, seconds, byMonth) {
  const time = date.toLocaleTimeString("en-GB");
  if (seconds && time !== "00:00:00") return seconds < 60 ? time : time.slice(0, 5);
  return date.toLocaleDateString("en-GB", { month: "short", [byMonth ? "year" : "day"]: "numeric" });
}
