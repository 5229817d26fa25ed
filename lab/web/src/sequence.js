// The sequence diagram: one row for each message or key event around the cursor.

/** @import { Arrow, Lifeline, Sequence, SequenceRow } from "../api.js" */
import { find, h } from "./dom.js";
import { isQuestion, isShown } from "./elements.js";
import { wording } from "./links.js";
import { cargo } from "./log.js";
import { Poller } from "./poller.js";
import { cursorOf, seek } from "./session.js";
import { activePane, state } from "./state.js";
import { call } from "./transport.js";
import { icon, seconds } from "./widgets.js";

/** A longer pause between two rows is labelled. */
const PAUSE_US = 1e6;

const poller = new Poller(120);

/** @type {{subject: string, sequence: Sequence} | null} */
let loaded = null;

/** What the diagram showed when it last scrolled to the cursor. Empty while it is closed. */
let followed = "";

/** Whether the user has scrolled up from the cursor, which playback then leaves alone. */
let scrolledAway = false;

/** The row that has the tab stop. */
let focused = "";

function subject() {
  return JSON.stringify([activePane().shown.run.id, state.partition]);
}

export function syncSequence() {
  if (state.inspector !== "sequence" || state.hello?.source === "trace") {
    followed = "";
    return;
  }
  const [pane, requested] = [activePane(), subject()];
  const { run, frame } = pane.shown;
  poller.poll([requested, frame.at_us, run.event_count], async () => {
    loaded = { subject: requested, sequence: await call("sequence", cursorOf(pane)) };
  });
  follow();
}

/** Scrolls to the cursor after it has moved, unless it is in view or the user reads earlier rows. */
function follow() {
  const [box, now] = [find(".sequence"), find(".sequence-now")];
  if (!box || !now) return;
  const version = `${loaded?.subject} ${loaded?.sequence.at_us} ${now.offsetTop} ${box.clientHeight}`;
  if (version === followed) return;
  const isOpening = followed === "";
  followed = version;
  if (!isOpening && (state.playing ? scrolledAway : isInView(box, now))) return;
  box.scrollTop = now.offsetTop + now.offsetHeight - box.clientHeight * 0.8;
  scrolledAway = false;
}

/**
 * @param {HTMLElement} box
 * @param {HTMLElement} row
 */
function isInView(box, row) {
  const top = row.offsetTop - box.scrollTop;
  return top >= box.clientHeight * 0.2 && top + row.offsetHeight <= box.clientHeight;
}

export function sequenceView() {
  if (state.hello?.source === "trace")
    return notice("An offline trace has no history of messages. Events lists what happened.");
  if (loaded?.subject !== subject()) return notice("Loading…");
  const { sequence } = loaded;
  const { lesson } = activePane().shown;
  // What comes next would give away a prediction, or the outcome that a lesson is playing.
  const showsFuture = !isQuestion() && !(lesson && !lesson.ready && state.playing);
  // A lesson's text describes its steps.
  const showsActions = !lesson || lesson.done || lesson.challenge !== null;
  const known = new Map(sequence.lifelines.map((lifeline) => [lifeline.id, lifeline]));
  const rows = sequence.rows.filter(
    (row) =>
      (showsFuture || row.at_us <= activePane().shown.frame.at_us) &&
      (showsActions || !("event" in row) || row.event.kind !== "Action") &&
      row.elements.every((name) => isShown(name)) &&
      row.lifelines.every((id) => isShown(known.get(id)?.element ?? "")),
  );
  const lifelines = sequence.lifelines.filter(
    ({ id, element, replica }) =>
      isShown(element) && (replica || rows.some((row) => row.lifelines.includes(id))),
  );
  if (lifelines.length === 0) return notice("There are no messages yet.");

  const past = rows.filter((row) => row.at_us <= sequence.at_us);
  const keys = rows.map(keyOf);
  const stop = keys.includes(focused) ? focused : keys[Math.max(0, past.length - 1)];
  const views = rows.map((row, index) => {
    const pause = row.at_us - (rows[index - 1] ?? row).at_us;
    return [
      pause >= PAUSE_US &&
        h(
          "p.sequence-pause",
          { key: keys[index] },
          downViews(rows[index - 1], lifelines),
          h("span.sequence-label", {}, `${(pause / 1e6).toFixed(1)} s later`),
        ),
      rowView(row, lifelines, index >= past.length, keys[index] === stop),
    ];
  });
  return h(
    "div.sequence",
    {
      role: "group",
      "aria-label": "Sequence diagram",
      tabindex: rows.length === 0 ? 0 : null,
      style: { "--lifelines": lifelines.length },
      on: { keydown, scroll },
    },
    h(
      "div.sequence-sheet",
      {},
      h("ul.sequence-head", { "aria-label": "Lifelines" }, lifelines.map(headView)),
      h(
        "div.sequence-rows",
        {},
        remarks(sequence, rows).map((text) => h("p.sequence-remark", { key: text }, text)),
        views.slice(0, past.length),
        h(
          "p.sequence-now",
          {},
          past.length > 0 && downViews(past[past.length - 1], lifelines),
          h("span.sequence-time", {}, `now ${seconds(sequence.at_us)}`),
        ),
        views.slice(past.length),
      ),
    ),
  );
}

/** @param {string} text */
function notice(text) {
  return h("p.sequence-notice.muted", { role: "status" }, text);
}

/**
 * @param {Sequence} sequence
 * @param {SequenceRow[]} rows
 */
function remarks({ earlier, derived }, rows) {
  const hasMessages = rows.some((row) => "message" in row);
  return [
    earlier && "Select the first row to see earlier ones.",
    derived && "A real broker reports a request when it responds, so lost ones are missing.",
    !hasMessages && (isShown("messages") ? "No messages yet." : "This page hides the messages."),
  ].filter((text) => text !== false);
}

/** @param {SequenceRow} row */
function keyOf(row) {
  return "message" in row ? `message ${row.message.id}` : `event ${row.event.id}`;
}

/** @param {Lifeline} lifeline */
function headView({ id, label, replica, leader }) {
  const leads = leader && isShown("roles");
  return h(
    "li",
    { key: id, class: [replica && "is-replica", leads && "is-leader"] },
    label,
    leads && [icon("leader"), h("span.hidden-label", {}, ", leader")],
  );
}

/**
 * The position of a lifeline, as a fraction of the diagram's width.
 * @param {Lifeline[]} lifelines
 * @param {Lifeline["id"]} id
 */
function positionOf(lifelines, id) {
  return (lifelines.findIndex((lifeline) => lifeline.id === id) + 0.5) / lifelines.length;
}

/**
 * Marks the lifelines of nodes that are down or frozen.
 * @param {SequenceRow} row
 * @param {Lifeline[]} lifelines
 */
function downViews({ down }, lifelines) {
  return down
    .filter((node) => lifelines.some(({ id }) => id === node))
    .map((node) => h("span.sequence-down", { style: { "--at": positionOf(lifelines, node) } }));
}

/**
 * @param {SequenceRow} row
 * @param {Lifeline[]} lifelines
 * @param {boolean} isFuture
 * @param {boolean} isTabStop
 */
function rowView(row, lifelines, isFuture, isTabStop) {
  const [from = 0.5, to = from] = row.lifelines.map((id) => positionOf(lifelines, id));
  const names = row.lifelines.map((id) => lifelines.find((it) => it.id === id)?.label).join(" to ");
  const classes =
    "message" in row
      ? [row.message.kind, row.message.state, row.message.tone, to < from && "leftward"]
      : [row.lifelines.length > 0 ? "note" : "across", row.event.tone];
  const key = keyOf(row);
  return h(
    "button.sequence-row",
    {
      key,
      type: "button",
      tabindex: isTabStop ? 0 : -1,
      title: `Go to ${seconds(row.at_us)}`,
      class: [...classes.map((name) => name && `is-${name}`), isFuture && "is-future"],
      style: { "--left": Math.min(from, to), "--right": Math.max(from, to) },
      on: { click: () => seek(row.at_us), focus: () => (focused = key) },
    },
    downViews(row, lifelines),
    names && h("span.hidden-label", {}, `${names}: `),
    h(
      "span.sequence-label",
      {},
      "message" in row ? messageLabel(row) : (row.label ?? row.event.text),
    ),
    "message" in row &&
      h("span.sequence-arrow", {}, row.message.state === "dropped" && icon("close")),
  );
}

/** @param {{message: Arrow, count: number, waited_ms: number | null}} row */
function messageLabel({ message, count, waited_ms }) {
  const { state } = message;
  const parks = isShown("purgatory");
  const notes = [
    state === "dropped" && "dropped",
    state === "held" && "held",
    state === "parked" && parks && "parked",
    waited_ms !== null && parks && `parked ${(waited_ms / 1000).toFixed(1)} s`,
    count > 1 && `${count} times`,
  ].filter(Boolean);
  return [
    wording(message),
    " ",
    cargo(message),
    notes.length > 0 && h("span.sequence-state", {}, ` ${notes.join(", ")}`),
  ];
}

/** @param {KeyboardEvent} event */
function keydown(event) {
  const direction = { ArrowUp: -1, ArrowDown: 1 }[event.key];
  if (!direction) return;
  event.preventDefault();
  const rows = [...document.querySelectorAll(".sequence-row")];
  const next = rows[rows.indexOf(/** @type {Element} */ (event.target)) + direction];
  /** @type {HTMLElement | undefined} */ (next)?.focus();
}

/** @param {Event} event */
function scroll(event) {
  const { scrollTop, clientHeight } = /** @type {HTMLElement} */ (event.target);
  scrolledAway = (find(".sequence-now")?.offsetTop ?? 0) > scrollTop + clientHeight;
}
