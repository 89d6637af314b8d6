// Decides how far a chart's line goes from each sample. The drawing and the cursor both follow it.
//
// A line ends at a failed reading, at the end of the data, and at the present. A state holds until one of these or
// the next reading, however long that takes. A line of numbers also ends where readings are missing.

const GAP_RATIO = 10; // readings are missing where a pause is this many times the usual one
const CLOCK_ERROR_S_MAX = 60; // a reading that is dated further ahead lies in the future

// An emulated clock has no date, so nothing is ahead of it.
export const isAhead = (time, now) => now >= 1e9 && time > now + CLOCK_ERROR_S_MAX;

// Adds `isJoined`, which says that the line reaches the next sample, and `start_s` and `end_s`: the time that the
// sample covers. `breaks` maps the index of a sample to the time at which the line before it ends.
export function withLines(samples, { breaks, holdsState, interval_s, now }) {
  const pauseMax = holdsState ? Infinity : longestPause(samples, interval_s);
  return samples.map((sample, index) => {
    const next = samples[index + 1];
    const failure = breaks.get(index + 1);
    const isJoined = Boolean(next) && failure === undefined && !isAhead(next.last_s, now) && next.first_s - sample.last_s <= pauseMax;
    let end_s = sample.last_s;
    if (holdsState || isJoined) end_s = failure ?? next?.first_s ?? end_s;
    if (isAhead(end_s, now)) end_s = Math.max(sample.last_s, now);
    // An interval after a break may have failed readings among its own.
    const start_s = holdsState && breaks.has(index) ? sample.last_s : sample.first_s;
    return { ...sample, isJoined, start_s, end_s };
  });
}

// The samples that reach into a range which begins at `since`.
export const samplesFrom = (since, samples) => samples.filter(({ last_s, end_s }) => last_s >= since || end_s > since);

// Splits the samples into those that one line joins.
export function runsOf(samples) {
  const runs = [];
  samples.forEach((sample, index) => (samples[index - 1]?.isJoined ? runs.at(-1).push(sample) : runs.push([sample])));
  return runs;
}

function longestPause(samples, interval_s) {
  const pauses = samples.slice(1).map(({ first_s }, i) => first_s - samples[i].last_s);
  // Pauses within intervals count too, or the gaps between a few bursts would seem usual.
  const inner = samples.filter(({ count }) => count > 1).map(({ first_s, last_s, count }) => (last_s - first_s) / (count - 1));
  const all = [...pauses, ...inner].filter(Boolean).sort((a, b) => a - b);
  return Math.max(GAP_RATIO * (all[all.length >> 1] ?? 0), interval_s);
}
