// The links to the manual, which a static site has if it was built with one.

import { find, h } from "./dom.js";
import { update } from "./state.js";

const ADDRESS = "manual/index.html";
let isPublished = false;

if (find("meta[name=lab-worker]")) {
  fetch(ADDRESS, { method: "HEAD" }).then(
    ({ ok }) => {
      isPublished = ok;
      update();
    },
    () => {},
  );
}

export function assignmentsLink() {
  const href = "manual/assignments/index.html";
  return isPublished && h("a.button", { href }, "Programming assignments");
}

export function manualLink() {
  return isPublished && h("a.button.quiet", { href: ADDRESS }, "Manual");
}
