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

// A series' latest reading in one line. One without a single value shows its fields, or else its size.
export function valueText({ text, main_value, value, is_picture, object_key, size_bytes }) {
  if (is_picture) return "picture";
  if (typeof main_value === "boolean") return text.replace(String(main_value), main_value ? "on" : "off"); // as in charts
  return text || fields(value) || (object_key ? `${bytes(size_bytes)} of data` : "no value");
}

// Lists all fields of a reading that has several. The reading's value is the `text` that the server sends.
export function fields(reading) {
  if (Array.isArray(reading)) return JSON.stringify(reading);
  if (reading === null || typeof reading !== "object") return "";
  const entries = Object.entries(reading).filter(([name, part]) => name !== "value" || part !== null);
  if (entries.filter(([name]) => name !== "unit").length < 2) return "";
  return entries.map(([name, part]) => `${name} ${typeof part === "string" ? part : JSON.stringify(part)}`).join(", ");
}
