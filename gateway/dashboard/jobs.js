// Monitors and cancels jobs, and shows their results. Polls only while the section is visible.

import { Denied, askJob, askJobs, cancelJob, csvAddress, firstRows, hasToken, saveWithToken } from "./api.js";
import { armedButton } from "./armed.js";
import { Keyed, byId, factsIn, make, put, set } from "./dom.js";
import { bytes, counted, duration, figures } from "./format.js";
import { JobForm } from "./job-form.js";
import { addressLabel, labelOf } from "./names.js";
import { alerting, rows } from "./tables.js";
import { askForToken } from "./token.js";

const BUSY_MS = 700; // polling interval while a job runs
const CALM_MS = 3000;
const PAUSE_MS_MAX = 8000;
const ROWS_MAX = 20;
const TASKS_MAX = 100;
const CELL_CHARS_MAX = 120;
const IMPORTED_PARAMETER = "input.imported"; // the gateway adds it, to tell the job what the store's names mean
const MARKS = { planning: "…", running: "▸", done: "●", failed: "✕", cancelled: "–" };
const TASKS = ["task", "state", "worker", "host", "attempts", "backup", "progress", "seconds"];

const ended = (job) => ["done", "failed", "cancelled"].includes(job.state);

export class Jobs {
  constructor() {
    this.chosen = null; // the id of the job that is shown
    this.job = null; // its last known state, with tasks
    this.fetched = null; // the id of the job whose rows are shown or loading
    this.asked = 0;
    this.form = new JobForm((id) => this.#choose(id));
    this.workers = factsIn(byId("job-workers"));
    this.list = new Keyed(byId("job-list"), (job) => this.#buildItem(job), (part, job) => this.#showItem(part, job));
    this.facts = factsIn(byId("job-facts"));
    this.tasks = rows("job-tasks", TASKS, ["state", "worker", "host", "backup"])(showTask);
    this.bad = new Keyed(byId("job-bad"), () => ({ node: make("li") }), (part, bad) => put(part.node, bad));
    const warnings = make("ul", { id: "job-warnings", class: "alert" });
    byId("job-problem").after(warnings);
    this.warnings = new Keyed(warnings, () => ({ node: make("li") }), (part, text) => put(part.node, text));
    this.cancel = armedButton({ label: "Cancel this job", breaks: true }, () => this.#cancel());
    byId("job-actions").append(this.cancel.node);
    byId("jobs-sign-in").addEventListener("click", () => askForToken("Jobs need the admin token."));
    byId("job-again").addEventListener("click", () => this.#fetchRows(this.job));
    byId("job-csv").addEventListener("click", (event) => this.#save(event));
    byId("jobs").addEventListener("toggle", () => this.#follow());
    this.seen = false;
    new IntersectionObserver((entries) => {
      this.seen = entries.at(-1).isIntersecting;
      this.#follow();
    }).observe(byId("jobs-body"));
    document.addEventListener("visibilitychange", () => this.#follow());
  }

  show({ devices }) {
    if (this.#watched()) this.form.showKinds(devices);
  }

  #watched() {
    return this.seen && byId("jobs").open && document.visibilityState === "visible";
  }

  async #follow() {
    if (this.following) return;
    this.following = true;
    let failures = 0;
    while (this.#watched()) {
      failures = (await this.#ask()) ? 0 : failures + 1;
      const pause = this.busy ? BUSY_MS : CALM_MS;
      await new Promise((resolve) => setTimeout(resolve, Math.min(pause * 1.5 ** failures, PAUSE_MS_MAX)));
    }
    this.following = false;
  }

  // Returns whether the gateway answered. Responses to superseded requests are ignored.
  async #ask() {
    const number = ++this.asked;
    const trouble = byId("jobs-trouble");
    try {
      const told = await askJobs();
      if (number !== this.asked) return true;
      this.#show(told);
      const known = told.jobs.find((job) => job.id === this.chosen);
      if (!known) byId("job").hidden = true;
      else if (!(this.job?.id === known.id && ended(this.job))) {
        const job = await askJob(known.id);
        if (number === this.asked) this.#showJob(job);
      }
      put(trouble, told.problem ?? "");
      trouble.hidden = !told.problem;
      return true;
    } catch (error) {
      put(trouble, `Could not load the jobs: ${error.message}`);
      trouble.hidden = false;
      if (error instanceof Denied) {
        byId("jobs-sign-in").hidden = false;
        byId("jobs-side").hidden = true;
        this.chosen = this.job = null;
        byId("job").hidden = true;
      }
      return false;
    }
  }

  #show(told) {
    const { jobs, workers } = told;
    byId("jobs-side").hidden = false;
    byId("jobs-sign-in").hidden = true;
    this.form.showJobs(told);
    this.workers.show(Object.entries(workers).map(([worker, status]) => [addressLabel(worker), status]));
    byId("job-workers-none").hidden = Object.keys(workers).length > 0;
    this.list.show(jobs, (job) => job.id);
    byId("job-list-none").hidden = jobs.length > 0;
    this.busy = jobs.some((job) => !ended(job));
  }

  // ------------------------------------------------------------------------------------------- the list

  #buildItem(job) {
    const mark = make("span", { class: "mark", "aria-hidden": "true" });
    const name = make("button", { type: "button", class: "name" }, job.name);
    name.addEventListener("click", () => this.#choose(job.id));
    const state = make("span", { class: "standing" });
    const id = make("span", { class: "age" }, job.id);
    const counts = make("p", { class: "counts" });
    return { node: make("li", {}, make("div", { class: "top" }, mark, name, state, id), counts), mark, name, state, counts };
  }

  #showItem(part, job) {
    set(part.node, "data-state", job.state);
    set(part.name, "aria-pressed", job.id === this.chosen);
    put(part.mark, MARKS[job.state] ?? "");
    put(part.state, job.state);
    const done = job.state === "done" ? `${figures(job.rows)} rows from ${figures(job.records)} records` : progress(job);
    put(part.counts, `${done}, ${duration(job.seconds)}`);
  }

  // ------------------------------------------------------------------------------------------- the job

  #choose(id) {
    this.chosen = id;
    if (this.job?.id === id) byId("job").scrollIntoView({ block: "nearest" });
    for (const [key, part] of this.list.parts) set(part.name, "aria-pressed", key === id);
    this.#ask();
  }

  #showJob(job) {
    const first = this.job?.id !== job.id;
    const before = first ? null : this.job.state;
    this.job = job;
    const box = byId("job");
    set(box, "data-state", job.state);
    put(byId("h-job"), `${job.name}, job ${job.id}`);
    put(byId("job-state"), `${MARKS[job.state] ?? ""} ${job.state}`);
    alerting(byId("job-problem"), job.problem, job.problem !== "");
    this.warnings.show(warningsOf(job), (text) => text);
    this.facts.show(facts(job));
    for (const [id, done, of] of [["job-maps", job.maps_done, job.maps], ["job-reduces", job.reduces_done, job.reduces]]) {
      set(byId(id), "max", Math.max(1, of));
      set(byId(id), "value", done);
      put(byId(`${id}-count`), `${done} of ${of}`);
    }
    // A common scale shows how much traffic data locality saved.
    const amounts = { read: job.read_bytes, moved: job.read_far_bytes + job.shuffled_bytes, result: job.result_bytes };
    const most = Math.max(1, ...Object.values(amounts));
    for (const [name, amount] of Object.entries(amounts)) {
      set(byId(`job-${name}-bar`), "width", (100 * amount) / most);
      put(byId(`job-${name}-bytes`), bytes(amount));
    }
    const bad = job.bad.map(([, record, error]) => `${record}: ${error}`);
    byId("job-bad-part").hidden = job.bad_records === 0;
    put(byId("job-bad-count"), `${figures(job.bad_records)} bad ${job.bad_records === 1 ? "record was" : "records were"} skipped${bad.length ? ", such as" : ""}`);
    this.bad.show(bad, (text) => text);
    this.tasks.show(job.tasks.slice(0, TASKS_MAX), (task) => `${task.kind} ${task.task}`);
    const rest = job.tasks.length - TASKS_MAX;
    put(byId("job-tasks-rest"), rest > 0 ? `and ${figures(rest)} more` : "");
    byId("job-actions").hidden = ended(job);
    byId("job-result").hidden = job.state !== "done";
    box.hidden = false;
    if (first) box.scrollIntoView({ block: "nearest" });
    if (before && before !== job.state && ended(job)) put(byId("job-answer"), `${job.name}, job ${job.id}, is ${job.state}`);
    if (job.state === "done" && this.fetched !== job.id) this.#fetchRows(job);
  }

  async #cancel() {
    const { id, name } = this.job;
    const answer = byId("job-answer");
    try {
      const job = await cancelJob(id);
      put(answer, `${name}, job ${id}, is ${job.state}`);
      // The button is about to be hidden, so move the focus to the heading.
      if (byId("job-actions").contains(document.activeElement)) byId("h-job").focus({ preventScroll: true });
    } catch (error) {
      put(answer, `Job ${id} was not cancelled: ${error.message}`);
    }
    this.#ask();
  }

  // ------------------------------------------------------------------------------------------- its result

  async #fetchRows(job) {
    this.fetched = job.id;
    const count = byId("job-rows-count");
    const table = byId("job-rows");
    table.replaceChildren();
    set(byId("job-csv"), "href", csvWithUnits(job));
    set(byId("job-csv"), "download", fileName(job));
    byId("job-csv").hidden = byId("job-again").hidden = true;
    put(count, "Loading the result…");
    try {
      const found = await firstRows(job.id, ROWS_MAX);
      if (this.fetched !== job.id) return; // another job was chosen meanwhile
      fillTable(table, found, job.key_names, job.facts?.units?.columns ?? {});
      const all = found.length < ROWS_MAX ? found.length : job.rows;
      put(count, all > found.length ? `The first ${found.length} of ${figures(all)} rows` : all === 1 ? "One row" : `${all || "No"} rows`);
      byId("job-csv").hidden = false;
    } catch (error) {
      if (this.fetched !== job.id) return;
      put(count, `Could not load the result: ${error.message}`);
      byId("job-again").hidden = false;
    }
  }

  async #save(event) {
    if (!hasToken()) return; // a plain link works without a token
    event.preventDefault();
    try {
      await saveWithToken(csvWithUnits(this.job), fileName(this.job));
    } catch (error) {
      put(byId("job-answer"), `Could not download the CSV: ${error.message}`);
    }
  }
}

const csvWithUnits = (job) => `${csvAddress(job.id)}&units=true`;
const fileName = (job) => `${job.name}-${job.id}.csv`.replaceAll(/[^\w.-]+/g, "-");

function progress(job) {
  if (job.state === "planning") return "being planned";
  return `maps ${job.maps_done}/${job.maps}, reduces ${job.reduces_done}/${job.reduces}`;
}

// Bad records have their own part of the page.
function warningsOf({ diagnostics = [] }) {
  const shown = diagnostics.filter(({ severity, code }) => severity === "warning" && code !== "bad-records");
  return shown.map(({ message, hint }) => (hint ? `${message}. ${hint}` : message));
}

function facts(job) {
  const told = [["duration", duration(job.seconds)], ["records", figures(job.records)]];
  // An SQL job only exports the records, and the client runs the query.
  if (job.name !== "sql") told.push(["rows", figures(job.rows)]);
  const chosen = Object.entries(job.parameters).filter(([name]) => name !== IMPORTED_PARAMETER);
  const given = chosen.map(([name, value]) => `${name}=${shown(value)}`);
  if (given.length) told.push(["parameters", given.join(", ")]);
  const units = unitsRead(job);
  if (units.length) told.push(["units read", shown(units.join(", "))]);
  told.push(["data-local maps", `${job.local_maps} of ${job.maps_done}`]);
  told.push(["read from other hosts", bytes(job.read_far_bytes)], ["shuffled", bytes(job.shuffled_bytes)]);
  const slow = job.tasks.filter((task) => task.backup && task.state !== "completed");
  const now = slow.length ? `; now ${slow.map((task) => `${task.kind} ${task.task}`).join(", ")}` : "";
  told.push(["backups of stragglers", `${job.backups}${now}`], ["attempts lost", figures(job.lost_attempts)]);
  told.push(["bad records", figures(job.bad_records)]);
  const counters = Object.entries(job.counters).map(([name, by]) => `${name} ${figures(by)}`);
  if (counters.length) told.push(["counters", counters.join(", ")]);
  return told;
}

// Such as "temperature in °C" and "temperature without a unit". Empty if no reading states a unit.
function unitsRead(job) {
  const kinds = Object.entries(job.facts?.units?.payloads ?? {});
  const withUnits = kinds.filter(([, counts]) => Object.keys(counts).some(Boolean));
  return withUnits.flatMap(([kind, counts]) => Object.keys(counts).map((unit) => (unit ? `${kind} in ${unit}` : `${kind} without a unit`)));
}

function showTask(cells, task) {
  put(cells.task, `${task.kind} ${task.task}`);
  put(cells.state, task.state);
  put(cells.worker, addressLabel(task.worker));
  put(cells.host, task.kind !== "map" || !task.worker ? "" : task.local ? "local host" : "remote host");
  put(cells.attempts, task.attempts);
  put(cells.backup, task.backup ? "yes" : "");
  put(cells.progress, counted(Math.max(0, task.progress), task.kind === "map" ? "record" : "row"));
  put(cells.seconds, task.seconds ? duration(task.seconds) : "");
}

function fillTable(table, found, keyNames, units) {
  if (!found.length) return;
  // Put the key columns first, as in the CSV. Object order would put numeric names first.
  const names = [...new Set([...keyNames, ...found.flatMap(Object.keys)])];
  const words = new Set(names.filter((name) => found.some((row) => typeof (row[name] ?? 0) !== "number")));
  const cell = (tag, name, text, more = {}) => make(tag, words.has(name) ? { class: "text", ...more } : more, text);
  const title = (name) => (Object.hasOwn(units, name) && units[name] ? `${name} (${units[name]})` : name);
  const head = make("tr", {}, ...names.map((name) => cell("th", name, title(name), { scope: "col" })));
  const body = found.map((row) => make("tr", {}, ...names.map((name, i) => {
    return cell(i ? "td" : "th", name, shown(name === "device" ? labelOf(row[name]) : row[name]), i ? {} : { scope: "row" });
  })));
  table.replaceChildren(make("thead", {}, head), make("tbody", {}, ...body));
}

function shown(value) {
  if (value === null || value === undefined) return "";
  if (typeof value === "number") return Number.isInteger(value) ? String(value) : String(Number(value.toPrecision(6)));
  const text = typeof value === "string" ? value : JSON.stringify(value);
  return text.length > CELL_CHARS_MAX ? `${text.slice(0, CELL_CHARS_MAX)}…` : text;
}
