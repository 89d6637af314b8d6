// Shows devices under the names that the user wrote: "Büro" for buro. Requests and addresses use the stored names.

let labels = new Map();

export function setLabels(byName = {}) {
  labels = new Map(Object.entries(byName));
}

export const labelOf = (name) => labels.get(name) ?? name;
// For "buro" or "buro/g1".
export const addressLabel = (address) => address.replace(/^[^/]+/, labelOf);
// For a text such as "slow-disk buro commit_ms=200", whose first word is a verb.
export const faultLabel = (text) => text.replace(/(?<=[\s,|])\w+(?![\w=.-])/g, labelOf);
