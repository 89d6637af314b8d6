// Formats quantities for display.

export function bytes(amount) {
  for (const unit of ["B", "kB", "MB", "GB"]) {
    if (amount < 999.5 || unit === "GB") return `${figures(amount)} ${unit}`;
    amount /= 1000;
  }
}

// Rounds to about three significant digits, but never beyond whole numbers.
export function figures(value) {
  if (value === 0) return "0";
  const size = Math.abs(value);
  if (size >= 100) return Math.round(value).toLocaleString("en");
  if (size >= 10) return String(Number(value.toFixed(1)));
  return size >= 0.01 ? String(Number(value.toFixed(2))) : value.toPrecision(2);
}

// A count with its unit: "1 entry", "2 entries".
export const counted = (count, one, many = `${one}s`) => `${figures(count)} ${figures(count) === "1" ? one : many}`;

const YEAR_S = 365.25 * 86400;

export function duration(seconds) {
  if (seconds === null || seconds === undefined || !Number.isFinite(seconds)) return "never";
  if (seconds < 9.95) return `${Math.max(0, seconds).toFixed(1)} s`;
  if (seconds < 120) return `${Math.round(seconds)} s`;
  if (seconds < 7200) return `${Math.round(seconds / 60)} min`;
  if (seconds > 2 * YEAR_S) return `${Math.floor(seconds / YEAR_S)} years`;
  return seconds < 172800 ? `${Math.round(seconds / 3600)} h` : `${Math.round(seconds / 86400)} d`;
}

function clock(seconds) {
  const [hours, minutes] = [Math.floor(seconds / 3600), Math.floor(seconds / 60) % 60];
  return `${hours ? `${hours} h ` : ""}${minutes} min ${seconds % 60} s`;
}

// Formats Unix time as a time of day, and smaller values as time since the start of the run.
export function instant(seconds) {
  if (seconds < 120) return `${seconds.toFixed(1)} s`;
  if (seconds < 1e9) return clock(Math.floor(seconds));
  return new Date(seconds * 1000).toLocaleTimeString("en-GB");
}

const CALENDAR = new Intl.DateTimeFormat("en-GB", { dateStyle: "medium", timeStyle: "medium" });

// A long kind is stored under a shortened name, which lacks the quantity at its end.
export const kindName = (latest) => latest.full_kind ?? latest.kind;

export const dateTime = (seconds) => CALENDAR.format(seconds * 1000);

// The gateway converts Fahrenheit to Celsius with six decimals. A temperature with that many is shown with two.
// A sensor's own steps, such as 21.0625 °C, have at most four, and stay.
export function rounded(value, unit) {
  return unit === "°C" && value !== Number(value.toFixed(4)) ? Number(value.toFixed(2)) : value;
}

// A series' latest reading in one line. One without a single value shows its fields, or else its size.
export function valueText(latest) {
  const { text, main_value, unit, is_picture, object_key, size_bytes } = latest;
  if (is_picture) return "picture";
  if (typeof main_value === "boolean") return text.replace(String(main_value), main_value ? "on" : "off"); // as in charts
  if (typeof main_value === "number" && rounded(main_value, unit) !== main_value) return `${rounded(main_value, unit)} ${unit}`;
  return text || fields(latest) || (object_key ? `${bytes(size_bytes)} of data` : "no value");
}

// Lists the fields of a latest reading, unless they add nothing to its `text` and its time.
export function fields({ value: reading, text, t_event }) {
  if (Array.isArray(reading)) return JSON.stringify(reading);
  const entries = flattened(reading).filter(([name, part]) => (name === "value" ? part !== null : name !== "$gap" && !statesTime(part, t_event)));
  const parts = entries.filter(([name]) => name !== "unit").map(([, part]) => part);
  if (text ? parts.length < 2 : parts.every((part) => part === null)) return "";
  return entries.map(([name, part]) => `${name} ${fieldText(name, part)}`).join(", ");
}

function fieldText(name, part) {
  if (typeof part === "number" && name === "celsius") return rounded(part, "°C");
  return typeof part === "string" ? part : JSON.stringify(part);
}

// The [name, value] pairs of an object. Those of inner objects have names such as power.total, as in charts.
export function flattened(reading, prefix = "") {
  if (!isObject(reading)) return [];
  return Object.entries(reading).flatMap(([name, part]) => (isObject(part) ? flattened(part, `${prefix}${name}.`) : [[prefix + name, part]]));
}

const isObject = (value) => value !== null && typeof value === "object" && !Array.isArray(value);

// Whether a field's value is this very time, as a date or in Unix seconds or a finer unit.
export function statesTime(part, time) {
  if (time < 1e9) return false; // an emulated clock has no date
  const candidates = [Date.parse(part) / 1000, ...[1, 1e3, 1e6, 1e9].map((perSecond) => Number(part) / perSecond)];
  return candidates.some((seconds) => Math.abs(seconds - time) < 1);
}
