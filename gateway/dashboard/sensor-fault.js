// The form that makes a device's sensor report wrong values.

import { Keyed, byId, make } from "./dom.js";
import { labelOf } from "./names.js";

export class SensorFault {
  constructor(send) {
    const [sensor, mode, amount] = ["sensor", "mode", "amount"].map((name) => byId(`bad-${name}`));
    this.sensors = new Keyed(sensor, (kind) => ({ node: make("option", {}, kind) }), () => {});
    mode.addEventListener("input", () => (amount.required = mode.value !== "stuck"));
    byId("bad-form").addEventListener("submit", (event) => {
      event.preventDefault();
      const fault = { fault: "bad-sensor", device: this.name, sensor: sensor.value, mode: mode.value };
      if (amount.value) fault.amount = amount.valueAsNumber;
      send({ fault, label: `Break ${sensor.value} on ${labelOf(this.name)}` });
    });
  }

  // `device` is null while a link is chosen.
  show(device) {
    this.name = device?.name;
    const kinds = device?.sensors ?? [];
    this.sensors.show(kinds, String);
    byId("bad").hidden = kinds.length === 0;
  }
}
