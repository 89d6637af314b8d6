// Loads what one chart draws.

import { ask } from "./api.js";

const LOOK_BACK_RATIO = 8;
const LONE_READING_MARGIN_S = 1800;

// Returns the gateway's answer, with `field`, `samples`, and `since` and `until` for the time axis.
// A series without a single value shows the field that `preferred` lists first, or else its first field.
export async function loadChart({ device, kind, field, preferred, holdsState }, { since, until }, signal) {
  const path = `/api/v1/devices/${[device, kind].map(encodeURIComponent).join("/")}/chart`;
  const read = async (from, to) => {
    const query = new URLSearchParams({ since: Math.max(0, from).toFixed(3), until: Math.max(0, to).toFixed(3), field });
    return (await ask(`${path}?${query}`, { signal })).json();
  };
  let answer = await read(since, until);
  if (!field && !answer.intervals.length && answer.fields.length > 1) {
    field = preferred.find((name) => answer.fields.includes(name)) ?? answer.fields[0];
    answer = await read(since, until);
  }
  let { states } = answer;
  const samples = samplesOf(answer);
  const isEmpty = !samples.length && !answer.omitted;
  if (Number.isFinite(since) && (states.length || (isEmpty && holdsState))) {
    const before = await stateBefore(read, since, until - since);
    if (before) {
      states = withState(states, before.name, before.value);
      samples.unshift(sampleOf([before.time, states.find(({ name }) => name === before.name).value]));
    }
  }
  return { ...answer, field, states, samples, ...timeAxis(samples, since, until) };
}

const sampleOf = ([time, value]) => ({ first_s: time, last_s: time, count: 1, min: value, mean: value, max: value, last: value });

const samplesOf = ({ sampled, intervals, points }) => (sampled ? intervals : points.map(sampleOf));

// The state in which a range begins. The store only reads forwards, so this tries ever longer ranges before it.
async function stateBefore(read, end, length) {
  for (; end > 0; end -= length, length *= LOOK_BACK_RATIO) {
    const { intervals, states, omitted } = await read(end - length, end);
    const { last_s, last } = intervals.at(-1) ?? {};
    const state = states.find(({ value }) => value === last);
    if (intervals.length || omitted) return state && { ...state, time: last_s };
  }
}

// Only the values 0 and 1 mean the same in all answers. Any other word gets the next free value.
function withState(states, name, value) {
  if (states.some((state) => state.name === name)) return states;
  if (value > 1) value = 1 + Math.max(1, ...states.map((state) => state.value));
  return [...states, { name, value }].sort((a, b) => a.value - b.value);
}

// The axis has the chosen range. For "everything", it has the readings' own.
function timeAxis(samples, since, until) {
  if (Number.isFinite(since) || !samples.length) return { since, until };
  const [first, last] = [samples[0].first_s, samples.at(-1).last_s];
  const margin = last - first < 2 ? LONE_READING_MARGIN_S : 0;
  return { since: first - margin, until: last + margin };
}
