// Addresses of pages: `#/block/12`. What follows the `#` never leaves the browser. `?trust=…` at its end is
// for `proof/trust.js`.

import { useWatch } from "./view.js";

/** The link to a page, from the parts of its path. */
export const to = (...parts) => `#/${parts.map((each) => encodeURIComponent(each)).join("/")}`;

export const go = (...parts) => location.assign(to(...parts));

/** Go there, without a way back to where we are. */
export const goInstead = (...parts) => location.replace(to(...parts));

export function usePath() {
  useWatch((draw) => {
    addEventListener("hashchange", draw);
    return () => removeEventListener("hashchange", draw);
  });
  return readPath(location.hash);
}

function readPath(hash) {
  try {
    return hash.replace(/^#?\/?|\?.*$/g, "").split("/").filter(Boolean).map(decodeURIComponent);
  } catch {
    return ["unreadable address"];
  }
}
