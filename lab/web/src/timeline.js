// The list of events, and the cause and rule of the selected one.

/** @import { EventDetail, EventPage, EventView, Level } from "../api.js" */
import { h } from "./dom.js";
import { ruleView } from "./overlays.js";
import { report, seek, span, viewOf } from "./session.js";
import { activePane, state, update } from "./state.js";
import { call } from "./transport.js";
import { VirtualList } from "./virtual-list.js";
import { grouped, icon, seconds, segmented } from "./widgets.js";

/** @type {[Level, string][]} */
const LEVELS = [
  ["notable", "Changes"],
  ["major", "Key events"],
  ["all", "All"],
];

/** @type {VirtualList<EventView>} */
const list = new VirtualList({
  id: "events",
  label: "Events",
  rowHeight: 44,
  choose: selectEvent,
  moved: selectEvent,
});

/** @type {{run: number, id: number, detail: EventDetail | null} | null} */
let selected = null;

/** The number of listed events at or before the cursor. */
let reached = 0;

/** The run, partition and level that the list was last loaded for. Empty while it is closed. */
let listed = "";

/**
 * Moves the cursor to an event, and shows why it happened.
 * @param {EventView} event
 */
export function selectEvent({ id, at_us }) {
  const run = activePane().shown.run.id;
  const selection = { run, id, detail: selected?.run === run ? selected.detail : null };
  selected = selection;
  update({ inspector: "events" });
  seek(Math.max(at_us, span().start));
  call("event", { run, id }).then((detail) => {
    selection.detail = detail;
    update();
  }, report);
}

export function timelineView() {
  const current = selected?.run === activePane().shown.run.id ? selected : null;
  return h(
    "div.timeline",
    {},
    h(
      "div.timeline-list",
      {},
      h(
        "div.timeline-head",
        {},
        segmented("Events to list", LEVELS, state.level, (level) => update({ level })),
        h(
          "span.muted.event-count",
          {},
          `${grouped(list.total)} ${list.total === 1 ? "event" : "events"}`,
        ),
      ),
      list.view((event, index) => ({
        props: {
          class: [event.tone, index >= reached && "future", index === reached - 1 && "now"],
          "aria-selected": event.id === current?.id,
          title: event.text,
        },
        content: [
          h("span.event-time", {}, seconds(event.at_us)),
          icon(event.kind === "Action" ? "next" : event.tone),
          h("span.event-text", {}, event.text),
        ],
      })),
    ),
    current?.detail
      ? detailView(current.detail)
      : h("p.event-detail.muted", {}, "Select an event to see its cause and its rule."),
  );
}

/** @param {EventDetail} detail */
function detailView({ event, rule, caused_by }) {
  return h(
    "section.event-detail",
    { key: event.id, tabindex: 0, "aria-label": "Selected event" },
    h("h2.event-title", {}, event.text),
    h("h3.eyebrow", {}, "Cause"),
    h("p", {}, event.cause),
    caused_by &&
      h(
        "button.text-button",
        { type: "button", on: { click: () => selectEvent(caused_by) } },
        `After: ${caused_by.text}`,
      ),
    rule && [h("h3.eyebrow", {}, "Rule"), ruleView(rule)],
  );
}

export function syncTimeline() {
  if (state.inspector !== "events") {
    listed = "";
    return;
  }
  const { run, frame } = activePane().shown;
  const { level } = state;
  const subject = JSON.stringify([run.id, state.partition, level]);
  /** @type {(from: number, count: number) => Promise<EventPage & {items: EventView[]}>} */
  const load = async (from, count) => {
    const request = { run: run.id, view: viewOf(), level, at_us: frame.at_us, from, count };
    const page = await call("events", request);
    return { ...page, items: page.events };
  };
  list.sync([subject, listed, run.event_count, frame.at_us], load, {
    follow(page) {
      // During playback the list follows the cursor, unless the user has scrolled away from it.
      const follows = !state.playing || list.isVisible(reached - 1);
      const chosen = page.events.some(
        (event) => event.id === selected?.id && event.at_us === frame.at_us,
      );
      const moves = listed !== subject || (page.reached !== reached && follows && !chosen);
      return moves ? Math.max(0, page.reached - 1) : -1;
    },
    shown(page) {
      listed = subject;
      reached = page.reached;
    },
  });
}
