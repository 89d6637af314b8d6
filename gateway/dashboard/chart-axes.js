// The ticks of a chart's axes. Each is a pair of a position and its label.

const DAY_S = 86400;
const STEPS_S = [1, 2, 5, 10, 15, 30, 60, 120, 300, 600, 900, 1800, 3600, 7200, 10800, 21600, 43200];
const STEPS_MONTHS = [1, 2, 3, 6];
const VALUE_STEPS_MAX = 4;

// Round values that enclose `low` and `high`. Each label is exactly its value.
export function valueTicks(low, high) {
  const step = roundStep(high / VALUE_STEPS_MAX - low / VALUE_STEPS_MAX);
  const first = Math.floor(low / step);
  const multiples = Array.from({ length: VALUE_STEPS_MAX + 2 }, (_, i) => Number(((first + i) * step).toPrecision(15)));
  const values = multiples.slice(multiples.findLastIndex((value) => value <= low), multiples.findIndex((value) => value >= high) + 1);
  // There are no round values if the two are equal, or at the limits of floating-point numbers.
  const enclose = values[0] <= low && values.at(-1) >= high && values.every(Number.isFinite);
  return [...new Set(enclose ? values : [low, high])].map((value) => [value, exactText(value)]);
}

// The shortest text that stands for exactly this number.
export function exactText(value) {
  const text = String(value);
  if (text.includes("e") || Math.abs(value) >= 1e15) return value.toExponential();
  return text.replace(/\d+/, (whole) => Number(whole).toLocaleString("en"));
}

// The smallest of 1, 2 or 5 times a power of ten that is at least `wanted`.
function roundStep(wanted) {
  const power = 10 ** Math.floor(Math.log10(wanted));
  return power * [1, 2, 5, 10].find((factor) => factor * power >= wanted);
}

// About `count` round local times from `since` to `until`, and never more.
export function timeTicks(since, until, count) {
  const wanted = (until - since) / count;
  const seconds = STEPS_S.find((step) => step >= wanted);
  let dates;
  if (seconds) dates = clockDates(since, until, seconds);
  else if (wanted <= 15 * DAY_S) dates = dayDates(since, until, Math.ceil(wanted / DAY_S));
  else dates = monthDates(since, until, wanted / (30.5 * DAY_S));
  const label = (date) => {
    const time = date.toLocaleTimeString("en-GB");
    if (seconds && time !== "00:00:00") return seconds < 60 ? time : time.slice(0, 5);
    return date.toLocaleDateString("en-GB", { month: "short", [wanted > 15 * DAY_S ? "year" : "day"]: "numeric" });
  };
  return dates.filter((date) => date / 1000 >= since).map((date) => [date / 1000, label(date)]);
}

// Steps of over an hour follow the local clock, which may change on that day.
function clockDates(since, until, step) {
  const stride = Math.min(step, 900); // all time zones are multiples of this
  const dates = [];
  for (let time = Math.ceil(since / stride) * stride; time <= until; time += stride) {
    const date = new Date(time * 1000);
    if ((date.getHours() * 3600 + date.getMinutes() * 60 + date.getSeconds()) % step === 0) dates.push(date);
  }
  return dates;
}

function dayDates(since, until, days) {
  const start = new Date(since * 1000 - 1);
  return datesUntil(until, (i) => new Date(start.getFullYear(), start.getMonth(), start.getDate() + 1 + i * days));
}

function monthDates(since, until, wantedMonths) {
  const months = STEPS_MONTHS.find((step) => step >= wantedMonths) ?? 12 * Math.ceil(wantedMonths / 12);
  const year = new Date(since * 1000).getFullYear();
  return datesUntil(until, (i) => new Date(year, i * months, 1));
}

function datesUntil(until, dateAt) {
  const dates = [];
  while (dateAt(dates.length) / 1000 <= until) dates.push(dateAt(dates.length));
  return dates;
}
