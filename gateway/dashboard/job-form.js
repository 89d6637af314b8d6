// The form that submits a job.

import { submitJob } from "./api.js";
import { Keyed, byId, make, put, set } from "./dom.js";
import { kindName } from "./format.js";

const FIELDS = ["kind", "timezone"]; // parameters with a field of their own

export class JobForm {
  constructor(onSubmitted) {
    this.onSubmitted = onSubmitted;
    this.defaults = {}; // of each ready-made job's parameters
    const option = (name) => ({ node: make("option", { value: name }, name) });
    this.ready = new Keyed(byId("job-ready"), option, () => {});
    this.kinds = new Keyed(byId("job-kinds"), option, () => {});
    byId("job-timezone").value = Intl.DateTimeFormat().resolvedOptions().timeZone; // as in the charts
    byId("job-name").addEventListener("change", () => this.#showChoice());
    byId("job-submit").addEventListener("click", (event) => {
      if (event.detail > 1) event.preventDefault(); // a double click's first job may have been submitted already
    });
    byId("job-form").addEventListener("submit", (event) => {
      event.preventDefault();
      this.#submit();
    });
  }

  // Offers the jobs that can read the store.
  showJobs({ ready_made, parameters }) {
    const first = !this.about;
    this.about = ready_made;
    this.defaults = parameters;
    this.ready.show(Object.keys(parameters).sort(), (name) => name);
    if (first && !byId("job-source").value) byId("job-name").selectedIndex = 0;
    this.#showChoice();
  }

  showKinds(devices) {
    const kinds = new Set(devices.flatMap(({ latest }) => latest.map(kindName)));
    this.kinds.show([...kinds].sort(), (kind) => kind);
  }

  #showChoice() {
    const name = byId("job-name").value;
    const defaults = this.defaults[name] ?? {};
    byId("job-own").hidden = name !== "";
    put(byId("job-about"), name ? (this.about?.[name] ?? "") : "Python code that defines “job”. See docs/data/jobs.md.");
    for (const field of FIELDS) byId(`job-${field}`).parentNode.hidden = !(field in defaults);
    set(byId("job-kind"), "placeholder", defaults.kind || "the job's default");
    const others = Object.entries(defaults).filter(([parameter]) => !FIELDS.includes(parameter));
    const listed = others.map(([parameter, value]) => (value === null || value === "" ? parameter : `${parameter}=${value}`));
    put(byId("job-takes"), listed.length ? `It takes ${listed.join(", ")}` : "");
  }

  #fieldValues() {
    const shown = FIELDS.filter((field) => !byId(`job-${field}`).parentNode.hidden);
    return Object.fromEntries(shown.map((field) => [field, byId(`job-${field}`).value.trim()]).filter(([, value]) => value));
  }

  async #submit() {
    if (this.submitting) return;
    const answer = byId("job-answer");
    const box = byId("job-parameters");
    set(box, "aria-invalid", null);
    const name = byId("job-name").value;
    const source = byId("job-source");
    if (!name && !source.value.trim()) {
      put(answer, "The job file is empty.");
      source.focus();
      return;
    }
    let wanted;
    try {
      const parameters = { ...this.#fieldValues(), ...parametersIn(box.value) };
      const own = { name: byId("job-title").value.trim() || "job", source: source.value, parameters };
      wanted = name ? { name, parameters } : own;
    } catch (error) {
      put(answer, error.message);
      set(box, "aria-invalid", "true");
      box.focus();
      return;
    }
    this.submitting = true;
    put(answer, `${wanted.name}: submitting…`);
    try {
      const job = await submitJob(wanted);
      put(answer, `${job.name} runs as job ${job.id}`);
      this.onSubmitted(job.id);
    } catch (error) {
      put(answer, `Could not submit the job: ${error.message}`);
    } finally {
      this.submitting = false;
    }
  }
}

// Parses one name=value per line. A value may contain "=".
function parametersIn(text) {
  const lines = text.split("\n").filter((line) => line.trim());
  return Object.fromEntries(lines.map((line) => {
    const at = line.indexOf("=");
    const name = line.slice(0, Math.max(0, at)).trim();
    if (!name) throw new Error(`A parameter must be name=value, not ${line.trim()}`);
    return [name, line.slice(at + 1).trim()];
  }));
}
