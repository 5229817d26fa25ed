// The panel that opens on demand, with the events and the brokers' internal tables.

/** @import { Panel, PanelId } from "../api.js" */
import { find, h } from "./dom.js";
import { inspect } from "./session.js";
import { activePane, state, update } from "./state.js";
import { timelineView } from "./timeline.js";
import { button, segmented } from "./widgets.js";

/** @type {[PanelId | "events", string][]} */
const TABS = [
  ["events", "Events"],
  ["messages", "Messages"],
  ["epochs", "Epochs"],
  ["purgatory", "Purgatory"],
  ["sessions", "Sessions"],
];

export function inspectorView() {
  const { inspector } = state;
  if (!inspector) return null;
  const panel = activePane().shown.frame.panels?.find(({ id }) => id === inspector);
  /** @param {KeyboardEvent} event */
  const keydown = (event) => {
    const direction = { ArrowLeft: -1, ArrowRight: 1 }[event.key];
    if (!direction) return;
    event.preventDefault();
    const [id] =
      TABS[(TABS.findIndex(([tab]) => tab === inspector) + direction + TABS.length) % TABS.length];
    inspect(id);
    find(`#tab-${id}`)?.focus();
  };
  const tabs = TABS.map(([id, label]) =>
    h(
      "button",
      {
        type: "button",
        role: "tab",
        id: `tab-${id}`,
        "aria-selected": id === inspector,
        tabindex: id === inspector ? 0 : -1,
        on: { click: () => inspect(id) },
      },
      label,
    ),
  );
  const compared = state.panes.length > 1 && !state.panes[0].pinned;
  return h(
    "section.inspector",
    { "aria-label": "Inspector" },
    h(
      "div.inspector-head",
      {},
      h("div.tabs", { role: "tablist", "aria-label": "Panels", on: { keydown } }, tabs),
      compared &&
        segmented(
          "Run to inspect",
          [
            [0, "A"],
            [1, "B"],
          ],
          state.active,
          (active) => update({ active }),
        ),
      button("Close the panel", () => inspect(null), { icon: "close", kind: "quiet bare small" }),
    ),
    h(
      "div.inspector-body",
      { role: "tabpanel", "aria-labelledby": `tab-${inspector}` },
      inspector === "events" ? timelineView() : panel && tableView(panel),
    ),
  );
}

/** @param {Panel} panel */
function tableView({ id, title, caption, columns, rows, empty }) {
  return h(
    "div.table",
    { key: id, tabindex: 0, role: "group", "aria-label": title },
    h("p.caption", {}, h("b", {}, `${title}. `), caption),
    rows.length === 0
      ? h("p.no-rows", {}, empty)
      : h(
          "table",
          {},
          h(
            "thead",
            {},
            h(
              "tr",
              {},
              columns.map((column) => h("th", { scope: "col" }, column)),
            ),
          ),
          h(
            "tbody",
            {},
            rows.map((row) =>
              h(
                "tr",
                {},
                row.map((text, index) => h("td", { "data-column": columns[index] }, text)),
              ),
            ),
          ),
        ),
  );
}
