// Loads what one chart draws.

import { ask } from "./api.js";
import { samplesFrom, withLines } from "./chart-lines.js";

const SEARCH_RATIO = 8;

// Returns the gateway's answer, with `field` and `samples`. `t_event` is the time of the series' latest reading.
// A series without a single value shows the field that `preferred` lists first, or else its first field.
export async function loadChart(request, { since, until }, signal) {
  const { device, kind, preferred, timeFields, hasValue, mayHoldState, t_event, now } = request;
  let { field } = request;
  const path = `/api/v1/devices/${[device, kind].map(encodeURIComponent).join("/")}/chart`;
  const read = async (from, to) => {
    const query = new URLSearchParams({ since: Math.max(0, from).toFixed(3), until: Math.max(0, to).toFixed(3), field });
    return (await ask(`${path}?${query}`, { signal })).json();
  };
  let answer = await read(since, until);
  const fields = answer.fields.filter((name) => !timeFields.includes(name));
  const hasFailed = hasValue && answer.breaks.length > 0; // no other field may stand in for a failed value
  if (!field && !hasFailed && !answer.intervals.length && answer.fields.length > 1) {
    field = preferred.find((name) => fields.includes(name)) ?? fields[0] ?? "";
    answer = await read(since, until);
  }
  let { states } = answer;
  let breaks = new Map(answer.breaks);
  const samples = samplesOf(answer);
  if (Number.isFinite(since) && (states.length || (!samples.length && mayHoldState))) {
    const before = await stateBefore(read, since, until - since);
    if (before) {
      states = withState(states, before.name, before.value);
      samples.unshift(sampleOf([before.time, states.find(({ name }) => name === before.name).value]));
      breaks = new Map(answer.breaks.map(([index, time]) => [index + 1, time]));
    }
    const isOpenEnded = samples.length && !breaks.has(samples.length);
    if (isOpenEnded && (await goesOn(read, until, until - since, Math.max(t_event, now)))) breaks.set(samples.length, until);
  }
  const lines = { breaks, holdsState: states.length > 0, interval_s: answer.interval_s, now };
  return { ...answer, field, fields, states, samples: samplesFrom(since, withLines(samples, lines)) };
}

const sampleOf = ([time, value]) => ({ first_s: time, last_s: time, count: 1, min: value, mean: value, max: value, last: value });

const samplesOf = ({ sampled, intervals, points }) => (sampled ? intervals : points.map(sampleOf));

// The state in which a range begins. The store only reads forwards, so this tries ever longer ranges before it.
async function stateBefore(read, end, length) {
  for (; end > 0; end -= length, length *= SEARCH_RATIO) {
    const { intervals, points, breaks, states, omitted } = await read(end - length, end);
    if (new Map(breaks).has(points.length)) return undefined; // the line has ended since its last reading
    const { last_s, last } = intervals.at(-1) ?? {};
    const state = states.find(({ value }) => value === last);
    if (intervals.length || omitted) return state && { ...state, time: last_s };
  }
}

// Whether the data goes on after a range, so that its last state holds until the range ends.
async function goesOn(read, start, length, latest) {
  for (; start <= latest; start += length, length *= SEARCH_RATIO) {
    const { intervals, breaks, omitted } = await read(start, Math.min(start + length, latest + 1));
    if (intervals.length || omitted) return intervals.length > 0 || breaks.length > 0;
  }
  return false;
}

// Only the values 0 and 1 mean the same in all answers. Any other word gets the next free value.
function withState(states, name, value) {
  if (states.some((state) => state.name === name)) return states;
  if (value > 1) value = 1 + Math.max(1, ...states.map((state) => state.value));
  return [...states, { name, value }].sort((a, b) => a.value - b.value);
}
