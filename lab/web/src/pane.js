// One run: its explanation, the partition's state and counters, and the board.

/** @import { Frame, NodeId, Violation } from "../api.js" */
/** @import { Child } from "./dom.js" */
/** @import { Pane } from "./state.js" */
import { boardView } from "./board.js";
import { h } from "./dom.js";
import { linksOf } from "./links.js";
import { legend } from "./log.js";
import { openMenu, showRule } from "./overlays.js";
import { pickPartition } from "./picker.js";
import { act, keepOnly, seek, span, togglePlay } from "./session.js";
import { can, state } from "./state.js";
import { button, grouped, icon, seconds } from "./widgets.js";

/**
 * @param {Pane} pane
 * @param {number} index
 */
export function paneView(pane, index) {
  const { run, frame } = pane.shown;
  const compared = state.panes.length > 1;
  return h(
    "section.pane",
    { key: index, "aria-label": compared ? `Run ${paneLetter(index)}` : "Cluster" },
    compared && paneHead(pane, index),
    explanation(pane, compared),
    !compared && violation(frame),
    run.halted &&
      frame.at_us >= run.end_us &&
      h(
        "div.alert.waiting",
        { role: "alert" },
        icon("info"),
        h("p.halted", { tabindex: 0 }, run.halted),
      ),
    h(
      "div.sheet",
      {},
      frame.partition && h("div.facts", {}, facts(frame), counters(frame)),
      boardView(pane),
      h("div.sheet-foot", {}, faults(pane), frame.partition && legend()),
    ),
  );
}

/** @param {number} index */
export function paneLetter(index) {
  return index === 0 ? "A" : "B";
}

/**
 * @param {Pane} pane
 * @param {number} index
 */
function paneHead(pane, index) {
  const { run, lesson, frame } = pane.shown;
  const [first] = frame.violations;
  return h(
    "div.pane-head",
    {},
    h("span.letter", {}, paneLetter(index)),
    h("h2", {}, run.variant ?? lesson?.page.variant ?? pane.label ?? run.title),
    pane.pinned && h("span.muted", {}, "how it ended"),
    first &&
      h(
        "button.violation.brief",
        { type: "button", title: first.text, on: { click: () => showViolation(first) } },
        icon("danger"),
        h("span", { role: "alert" }, `Invariant violated: ${first.title}`),
      ),
    !lesson &&
      !pane.pinned &&
      button(`Close run ${paneLetter(index)}`, () => keepOnly(state.panes[1 - index]), {
        icon: "close",
        kind: "quiet bare small",
      }),
  );
}

/**
 * @param {Pane} pane
 * @param {boolean} compared
 */
function explanation(pane, compared) {
  const { text, detail, tone, rule } = pane.shown.frame.explanation;
  return h(
    "div.explanation",
    { class: [tone] },
    h("span.explanation-icon", {}, icon(tone)),
    h(
      "div.explanation-text",
      {},
      h("p.sentence", {}, text.replace(/(\d) (m?s)\b/g, "$1\u00a0$2")),
      (detail || rule) &&
        h(
          "p.detail",
          {},
          detail,
          " ",
          rule &&
            h(
              "button.text-button",
              { type: "button", on: { click: () => showRule(rule) } },
              `Rule ${rule}`,
            ),
        ),
    ),
    !compared && nextAction(pane),
  );
}

/** @param {Pane} pane */
function nextAction(pane) {
  if (!can("act")) {
    const label = state.at_us >= span().end ? "Replay from the start" : "Play";
    return (
      !state.playing &&
      h("div.next", {}, button(label, togglePlay, { icon: "play", kind: "primary" }))
    );
  }
  const [best, ...others] = pane.shown.frame.suggestions;
  if (!best) return null;
  const items = others.map(({ label, hint, actions }) => ({
    label,
    hint,
    choose: () => act(actions),
  }));
  return h(
    "div.next",
    { role: "group", "aria-label": "Try next" },
    button(best.label, () => act(best.actions), { kind: "primary", title: best.hint }),
    items.length > 0 &&
      button("More to try", (event) => openMenu(event, "More to try", items), {
        kind: "primary bare",
        menu: true,
      }),
  );
}

/** @param {Violation} violation */
function showViolation({ id, at_us, text }) {
  showRule(id, `Violated at ${seconds(at_us)}: ${text}`);
}

/** @param {Frame} frame */
function violation({ violations }) {
  const [first] = violations;
  if (!first) return null;
  return h(
    "div.alert.violation",
    { role: "alert" },
    icon("danger"),
    h(
      "p",
      { title: first.text },
      h("b", {}, `Invariant violated: ${first.title}`),
      violations.length > 1 && ` (and ${violations.length - 1} more)`,
      h("span.violation-text", {}, first.text),
    ),
    button(`Go to ${seconds(first.at_us)}`, () => seek(first.at_us), { kind: "small" }),
    button("Details", () => showViolation(first), { kind: "small" }),
  );
}

/** @param {Frame} frame */
function facts({ partition, partition_count }) {
  if (!partition) return null;
  /** @param {NodeId[]} nodes */
  const list = (nodes) => nodes.toSorted((a, b) => a - b).join(", ") || "empty";
  /**
   * @param {string} name
   * @param {Child} value
   * @param {string} title
   */
  const fact = (name, value, title) =>
    h("div", { key: name, title }, h("dt", {}, name), h("dd", {}, value));
  return [
    partition_count > 1
      ? button(partition.name, pickPartition, {
          kind: "small partition",
          menu: true,
          title: `Choose one of ${grouped(partition_count)} partitions`,
        })
      : h("b.partition", {}, partition.name),
    h(
      "dl.state",
      {},
      fact("Leader", partition.leader ?? "none", "The leader that the controller has elected"),
      fact("Epoch", partition.leader_epoch, "The leader epoch"),
      fact(
        "ISR",
        [
          list(partition.isr),
          partition.pending_isr &&
            h("span.pending", {}, ` → ${list(partition.pending_isr)} proposed`),
        ],
        "In-sync replicas",
      ),
      partition.elr.length > 0 && fact("ELR", list(partition.elr), "Eligible leader replicas"),
      partition.min_isr !== null && fact("Min ISR", partition.min_isr, "min.insync.replicas"),
    ),
  ];
}

/** @param {Frame} frame */
function counters({ counters: counts }) {
  const names = /** @type {const} */ (["acknowledged", "committed", "lost", "duplicated"]);
  return h(
    "ul.counters",
    { "aria-label": "Records" },
    names.map((name) => {
      const alarming = counts[name] > 0 && (name === "lost" || name === "duplicated");
      return h(
        "li",
        { class: [name, alarming && "alarming"] },
        alarming && icon("danger"),
        h("b", {}, grouped(counts[name])),
        ` ${name}`,
      );
    }),
    counts.incomplete &&
      h(
        "li.incomplete",
        { title: "The acknowledged, lost and duplicated counts may be too low." },
        "Counts are incomplete: events were dropped",
      ),
  );
}

/** @param {Pane} pane */
function faults(pane) {
  const { faults: all } = pane.shown.frame;
  if (all.length === 0) return null;
  const drawn = [...linksOf(pane.shown.frame).values()].flatMap((link) =>
    link.faults.map(({ label }) => label),
  );
  return h(
    "ul.faults",
    { "aria-label": "Network and client faults" },
    all.map(({ label, remove }) =>
      h(
        "li",
        { key: label, class: [drawn.includes(label) && "on-link"] },
        icon("blocked"),
        h("span", {}, label),
        remove.length > 0 &&
          !pane.pinned &&
          button(`Repair: ${label}`, () => act(remove, pane), {
            icon: "close",
            kind: "quiet bare small",
          }),
      ),
    ),
  );
}
