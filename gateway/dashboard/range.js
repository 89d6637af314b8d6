// The charts' range, which is part of the address: day=YYYY-MM-DD, since=TIME&until=TIME, or span=NAME.

import { dayStart, parseDay } from "./days.js";

const DAY_S = 86400;
const LATEST_MARGIN_S = 0.002; // `until` is exclusive, and storage keys have whole milliseconds
const LONE_READING_MARGIN_S = 1800;
const TIME = /^(\d{4}-\d\d-\d\d)(T\d\d:\d\d(:\d\d(\.\d+)?)?(Z|[+-]\d\d:\d\d)?)?$/;
const KEYS = ["day", "since", "until", "span"];

// Each of these ends at the device's latest reading.
export const SPANS = new Map([
  ["hour", { label: "Latest hour", seconds: 3600 }],
  ["day", { label: "Latest 24 hours", seconds: DAY_S }],
  ["week", { label: "Latest week", seconds: 7 * DAY_S }],
  ["month", { label: "Latest 30 days", seconds: 30 * DAY_S }],
  ["year", { label: "Latest year", seconds: 365 * DAY_S }],
  ["all", { label: "Everything", seconds: Infinity }],
]);

export const address = () => new URLSearchParams(location.hash.slice(1));

// Returns { span } or { since, until } in Unix seconds, with `day` if it is one. A wrong address gives a `problem`.
export function chosenRange() {
  const given = Object.fromEntries(address());
  const wrong = (problem) => ({ span: "day", problem: `${problem}. The charts show the latest 24 hours.` });
  if ("day" in given) {
    const day = parseDay(given.day);
    if (Number.isNaN(day)) return wrong(`day must be a date such as 2026-12-14, not "${given.day}"`);
    return { day, since: dayStart(day), until: dayStart(day + 1) };
  }
  if ("since" in given || "until" in given) {
    const [since, until] = [given.since, given.until].map((text) => parseTime(text ?? ""));
    if (since < until) return { since, until };
    return wrong("since and until must both be times such as 2026-12-14T06:00, and since must be the earlier one");
  }
  const span = given.span ?? "day";
  return SPANS.has(span) ? { span } : wrong(`span must be one of ${[...SPANS.keys()].join(", ")}, not "${span}"`);
}

// The range's { since, until } for a device whose latest reading is at `latest` seconds.
export function boundsOf(range, latest) {
  if (!range.span) return { since: range.since, until: range.until };
  return { since: latest - SPANS.get(range.span).seconds, until: latest + LATEST_MARGIN_S };
}

// The time axis of a device's charts. For "everything", it begins at `first`, the time of the earliest reading.
export function axisOf({ since, until }, first) {
  if (Number.isFinite(since)) return { since, until };
  const margin = until - first < 2 ? LONE_READING_MARGIN_S : 0;
  return { since: first - margin, until: until + margin };
}

// The address with other keys for the range. All further keys stay.
export function rangeAddress(keys) {
  const changed = address();
  for (const key of KEYS) changed.delete(key);
  for (const [key, value] of Object.entries(keys)) changed.set(key, value);
  return `#${String(changed).replaceAll("%3A", ":")}`;
}

// The times are in UTC, so that the link means the same to everybody.
export function chooseTimes(since, until) {
  const text = (seconds) => new Date(seconds * 1000).toISOString().replace(".000", "");
  location.hash = rangeAddress({ since: text(Math.floor(since)), until: text(Math.ceil(until)) });
}

// Unix seconds, or NaN. A time without a zone is local, and a date is its midnight.
export function parseTime(text) {
  const iso = text.replace(/(T.*) /, "$1+"); // an address turns + into a space
  const [, date, time] = TIME.exec(iso) ?? [];
  if (Number.isNaN(parseDay(date))) return NaN;
  return time ? Date.parse(iso) / 1000 : dayStart(parseDay(date));
}
