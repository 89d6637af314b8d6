// The form that asks for a token: when the gateway refuses the page, or when a part needs another role.

import { useToken } from "./api.js";
import { byId, put } from "./dom.js";

byId("token-form").addEventListener("submit", (event) => {
  event.preventDefault();
  useToken(byId("token").value.trim());
  byId("token").value = "";
  // The gateway's refusal, if there is one, brings the form back.
  byId("token-form").hidden = true;
});

// `problem` says why the present token does not do. It is empty if none was given.
export function askForToken(problem) {
  put(byId("token-problem"), problem);
  if (!byId("token-form").hidden) return;
  byId("token-form").hidden = false;
  byId("token").focus();
}
