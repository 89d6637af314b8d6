// Calendar days in the browser's time zone, numbered from 1970-01-01. Not all of them have 24 hours.

import { askPictures } from "./api.js";

const DAY_MS = 86_400_000;

export const dayStart = (day) => new Date(1970, 0, 1 + day) / 1000;
export const dayText = (day) => new Date(day * DAY_MS).toISOString().slice(0, 10);

// NaN unless the text is a real date as YYYY-MM-DD.
export function parseDay(text) {
  const day = Date.parse(`${text}T00:00Z`) / DAY_MS;
  return Number.isFinite(day) && dayText(day) === text ? day : NaN;
}

export function dayOf(seconds) {
  const date = new Date(Math.round(seconds * 1000)); // as in storage keys
  return Date.UTC(date.getFullYear(), date.getMonth(), date.getDate()) / DAY_MS;
}

// The first day with pictures from `day` on, or Infinity.
export async function firstDayFrom(device, day, signal) {
  const { pictures } = await askPictures(device, { since: Math.max(0, dayStart(day)), limit: 1 }, signal);
  return pictures.length ? Math.max(day, dayOf(pictures[0].t_event)) : Infinity;
}

// The last day with pictures before `day`, or -Infinity. The store only reads forwards, so this bisects.
export async function lastDayBefore(device, day, signal) {
  let known = await firstDayFrom(device, dayOf(0), signal);
  if (known >= day) return -Infinity;
  let end = day;
  let probe = day - 1; // the usual answer
  while (probe > known) {
    const found = await firstDayFrom(device, probe, signal);
    if (found < end) known = found;
    else end = probe;
    probe = Math.floor((known + end) / 2);
  }
  return known;
}
