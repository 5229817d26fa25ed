// The panel that opens on demand, with the events, other views and the brokers' internal tables.

/** @import { Panel } from "../api.js" */
/** @import { Tab } from "./state.js" */
/** @import { IconName } from "./widgets.js" */
import { clientsView, syncClients } from "./clients.js";
import { find, h } from "./dom.js";
import { allowsPanel } from "./elements.js";
import { overviewView, syncOverview } from "./overview.js";
import { sequenceView, syncSequence } from "./sequence.js";
import { inspect } from "./session.js";
import { activePane, showsInternals, state, update } from "./state.js";
import { syncTimeline, timelineView } from "./timeline.js";
import { button, segmented } from "./widgets.js";

/** @type {{tab: Tab, label: string, icon: IconName, hint: string}[]} */
export const VIEWS = [
  { tab: "events", label: "Events", icon: "events", hint: "Every event, with its cause and rule" },
  { tab: "sequence", label: "Sequence", icon: "sequence", hint: "The messages in order of time" },
  { tab: "clients", label: "Clients", icon: "clients", hint: "What happened to each client" },
  { tab: "overview", label: "Overview", icon: "overview", hint: "All partitions and groups" },
  {
    tab: "messages",
    label: "Internals",
    icon: "table",
    hint: "Messages, epoch cache, purgatory and fetch sessions",
  },
];

/** @type {{tab: Tab, label: string}[]} */
const INTERNALS = [
  { tab: "messages", label: "Messages" },
  { tab: "epochs", label: "Epochs" },
  { tab: "purgatory", label: "Purgatory" },
  { tab: "sessions", label: "Sessions" },
];

/** The entry of `VIEWS` that is open. */
export function openView() {
  return showsInternals() ? "messages" : state.inspector;
}

/** @param {Tab} tab An entry of `VIEWS`. */
export function toggleView(tab) {
  inspect(openView() === tab ? null : tab);
}

export function syncInspector() {
  syncTimeline();
  syncSequence();
  syncClients();
  syncOverview();
}

/** A page that opens a panel shows no tabs for the others, which it has not introduced. */
function isOpenedByPage() {
  const { lesson } = activePane().shown;
  return lesson !== null && !lesson.done && lesson.page.panel === state.inspector;
}

/**
 * @param {string} name
 * @param {{tab: Tab, label: string}[]} entries
 * @param {Tab | null} selected
 */
function tabList(name, entries, selected) {
  const tabs = entries.filter(({ tab }) => tab === selected || !isOpenedByPage());
  /** @param {KeyboardEvent} event */
  const keydown = (event) => {
    const direction = { ArrowLeft: -1, ArrowRight: 1 }[event.key];
    if (!direction) return;
    event.preventDefault();
    const index = tabs.findIndex(({ tab }) => tab === selected);
    const { tab } = tabs[(index + direction + tabs.length) % tabs.length];
    inspect(tab);
    find(`[data-tab=${tab}]`, /** @type {HTMLElement} */ (event.currentTarget))?.focus();
  };
  return h(
    "div.tabs",
    {
      key: name,

      role: "tablist",
      "aria-label": name,
      on: { keydown },
    },
    tabs.map(({ tab, label }) =>
      h(
        "button",
        {
          type: "button",
          role: "tab",
          "data-tab": tab,
          "aria-selected": tab === selected,
          tabindex: tab === selected ? 0 : -1,
          on: { click: () => inspect(tab) },
        },
        label,
      ),
    ),
  );
}

/** @param {Tab} tab */
function contents(tab) {
  if (tab === "events") return timelineView();
  if (tab === "sequence") return sequenceView();
  if (tab === "clients") return clientsView();
  if (tab === "overview") return overviewView();
  const panel = activePane().shown.frame.panels?.find(({ id }) => id === tab);
  return panel && tableView(panel);
}

export function inspectorView() {
  const { inspector } = state;
  if (!inspector || !allowsPanel(inspector)) return null;
  const label = [...INTERNALS, ...VIEWS].find(({ tab }) => tab === inspector)?.label;
  const compared = state.panes.length > 1 && !state.panes[0].pinned;
  return h(
    "section.inspector",
    { "aria-label": "Inspector" },
    h(
      "div.inspector-head",
      {},
      !(showsInternals() && isOpenedByPage()) && tabList("Panels", VIEWS, openView()),
      showsInternals() && tabList("Internals", INTERNALS, inspector),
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
    h("div.inspector-body", { role: "tabpanel", "aria-label": label }, contents(inspector)),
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
