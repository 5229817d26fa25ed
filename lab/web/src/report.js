// Draws the lab's views in explore's report.html. Each gets a shadow root, so that the report's
// styles and the lab's do not affect each other.

/** @import { ClientTimelines } from "../api.js" */
import { clientTimelines } from "./clients-view.js";
import { find, render } from "./dom.js";
import { mountOverview } from "./overview-view.js";

const styles = new CSSStyleSheet();
styles.replaceSync(JSON.parse(find("#lab-styles")?.textContent ?? "").replaceAll(":root", ":host"));

/**
 * @param {HTMLElement} element
 * @param {ClientTimelines} view
 * @param {string | null} selected
 */
function drawClients(element, view, selected = null) {
  render(element, [
    clientTimelines(view, { selected, select: (id) => drawClients(element, view, id) }),
  ]);
}

for (const host of document.querySelectorAll("[data-view]")) {
  const shadow = host.attachShadow({ mode: "open" });
  shadow.adoptedStyleSheets = [styles];
  const element = shadow.appendChild(document.createElement("div"));
  const data = JSON.parse(host.getAttribute("data-json") ?? "");
  if (host.getAttribute("data-view") === "clients") drawClients(element, data);
  else mountOverview(element, data);
}
