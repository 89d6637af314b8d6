// The header and the store's health, for a gateway without an emulated network.

import { Keyed, byId, make, put, set } from "./dom.js";
import { bytes, counted, dateTime } from "./format.js";
import { alerting, rows } from "./tables.js";

const LAG_SHOWN_MIN = 1000; // replicas of a busy group always differ a little

export class Health {
  constructor() {
    this.groups = rows("groups", ["name", "state", "leader", "replicas"], ["state", "leader", "replicas"])(showGroup);
    this.problems = new Keyed(byId("problems"), (text) => ({ node: make("li", {}, text) }), () => {});
  }

  show({ run, now, health, devices, destinations }) {
    put(byId("run-name"), run.name);
    document.title = `${run.name} · Birdhouse`;
    put(byId("clock"), dateTime(now));
    const failing = destinations.filter(({ trouble }) => trouble).map(({ name, trouble }) => `${name}: ${trouble}`);
    const degraded = failing.length > 0 || health.groups.some(isDegraded);
    const word = health.problems.length ? "not ready" : degraded ? "degraded" : "healthy";
    put(byId("health"), word);
    set(byId("health"), "data-health", word);
    const waiting = destinations.filter(({ oldest_s }) => oldest_s > 2).reduce((sum, each) => sum + each.waiting, 0);
    const facts = [
      counted(devices.length, "device"),
      health.broker_connected && "MQTT connected",
      health.disk_free_bytes !== null && `${bytes(health.disk_free_bytes)} free on this machine`,
      waiting && `${counted(waiting, "reading")} waiting`,
    ];
    put(byId("service-facts"), facts.filter(Boolean).join(" · "));
    this.problems.show([...health.problems, ...failing], (text) => text);
    this.groups.show(health.groups, ({ name }) => name);
  }
}

// What the last state said of the service's health no longer holds.
export function showUnknownHealth(words) {
  put(byId("health"), words);
  set(byId("health"), "data-health", "unknown");
  put(byId("service-facts"), "");
}

const host = (address) => address.split("/")[0];
const isDegraded = (group) => group.replicas.some(trouble);

function trouble({ up, role, lag, disk_full, differs }) {
  if (!up) return "(unreachable)";
  if (differs) return "(data differs)";
  if (disk_full) return "(disk full)";
  if (role === "joining") return "(no vote)";
  return lag >= LAG_SHOWN_MIN ? "(catching up)" : "";
}

const remark = (replica) => trouble(replica) || (replica.kept_copies ? "(old data kept)" : "");

function showGroup(cells, group) {
  put(cells.name, group.name === "ctl" ? "controller" : group.name);
  const outage = group.replicas.some((replica) => replica.disk_full) ? "disk full" : "no majority";
  const state = !group.has_quorum ? outage : !group.leader ? "no leader" : isDegraded(group) ? "degraded" : "healthy";
  alerting(cells.state, state, state !== "healthy");
  put(cells.leader, host(group.leader) || "none");
  put(cells.replicas, group.replicas.map((each) => `${host(each.address)} ${remark(each)}`.trim()).join(", "));
}
