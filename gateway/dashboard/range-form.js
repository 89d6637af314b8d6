// The form that changes the charts' range. It only writes the address, so Back undoes each change.

import { dayText, parseDay } from "./days.js";
import { make, put } from "./dom.js";
import { SPANS, boundsOf, chooseTimes, parseTime, rangeAddress } from "./range.js";

const TYPING_PAUSE_MS = 400; // a date input reports a change for each typed digit

export class RangeForm {
  constructor() {
    const options = [...SPANS].map(([value, { label }]) => make("option", { value }, label));
    this.span = make("select", { id: "range-span" }, ...options, make("option", { value: "", hidden: "" }, "Chosen"));
    this.day = make("input", { id: "range-day", type: "date", min: "1970-01-01", max: "2286-01-01" });
    const timeInput = (id) => make("input", { id, type: "datetime-local", min: "1970-01-01T00:00", max: "2286-01-01T00:00" });
    this.since = timeInput("range-since");
    this.until = timeInput("range-until");
    this.earlier = make("button", { id: "range-earlier", type: "button", "aria-label": "Earlier", title: "Earlier" }, "‹");
    this.later = make("button", { id: "range-later", type: "button", "aria-label": "Later", title: "Later" }, "›");
    this.problem = make("p", { id: "range-problem", class: "alert", role: "status" });
    const label = (text, control) => make("label", {}, text, control);
    const controls = make(
      "div",
      { id: "range", role: "group", "aria-label": "Range of the charts" },
      make("div", {}, this.earlier, label("Range", this.span), label("Day", this.day), this.later),
      make("div", {}, label("From", this.since), label("To", this.until)),
    );
    this.node = make("div", {}, controls, this.problem);

    this.span.addEventListener("change", () => (location.hash = rangeAddress({ span: this.span.value })));
    this.earlier.addEventListener("click", () => this.#move(-1));
    this.later.addEventListener("click", () => this.#move(1));
    this.#afterTyping(this.day, () => chooseDay(parseDay(this.day.value)));
    for (const input of [this.since, this.until]) this.#afterTyping(input, () => this.#chooseTypedTimes());
  }

  // `latest` is the time of the device's latest reading.
  show(range, latest) {
    const key = JSON.stringify(range);
    const isEditing = this.node.contains(document.activeElement) && document.activeElement.matches("input");
    if (key === this.key && (isEditing || latest === this.latest || !range.span)) return;
    Object.assign(this, { key, range, latest, bounds: boundsOf(range, latest) });
    const { since, until } = this.bounds;
    setValue(this.span, range.span ?? "");
    setValue(this.day, "day" in range ? dayText(range.day) : "");
    setValue(this.since, Number.isFinite(since) ? localText(since) : "");
    setValue(this.until, localText(Math.ceil(until / 60) * 60));
    this.earlier.disabled = this.later.disabled = !Number.isFinite(since);
    put(this.problem, range.problem ?? "");
  }

  #afterTyping(input, choose) {
    input.addEventListener("change", () => {
      clearTimeout(this.timer);
      this.timer = setTimeout(() => input.value && input.validity.valid && choose(), TYPING_PAUSE_MS);
    });
  }

  #chooseTypedTimes() {
    const [since, until] = [parseTime(this.since.value), parseTime(this.until.value)];
    put(this.problem, since < until ? "" : "Choose a time for From that is before To.");
    if (since < until) chooseTimes(since, until);
  }

  #move(direction) {
    if ("day" in this.range) return chooseDay(this.range.day + direction);
    const [since, until] = [Math.floor(this.bounds.since), Math.floor(this.bounds.until)];
    const shift = direction * (until - since);
    chooseTimes(since + shift, until + shift);
  }
}

function chooseDay(day) {
  location.hash = rangeAddress({ day: dayText(day) });
}

// Assigning even the same value would disturb somebody who is typing.
function setValue(control, value) {
  if (control.value !== value) control.value = value;
}

function localText(seconds) {
  const offset = new Date(seconds * 1000).getTimezoneOffset() * 60;
  return new Date((seconds - offset) * 1000).toISOString().slice(0, 16);
}
