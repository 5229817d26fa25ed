// The top bar, and the dialogs that it opens: comparisons and help.

/** @import { Acks } from "../api.js" */
import { togglePresenter } from "./address.js";
import { h } from "./dom.js";
import { chooseFile, clearLocation, exportScenario, newCluster, share } from "./files.js";
import { manualLink } from "./manual.js";
import { closeDialog } from "./overlays.js";
import { resumeLesson } from "./reading.js";
import { compare, enqueue, vary } from "./session.js";
import { activePane, can, preference, state, update } from "./state.js";
import { showLessons, tile } from "./welcome.js";
import { badge, button, icon } from "./widgets.js";

const SOURCES = { simulator: "Simulator", live: "Live cluster", trace: "Recording" };

const GLOSSARY = [
  [
    "Replica",
    "One broker's copy of the partition. Each row is one. Followers fetch from the leader.",
  ],
  [
    "High watermark (HW)",
    "Records to its left are committed: every in-sync replica has them, and consumers can read them. A follower learns of it later than the leader.",
  ],
  ["ISR", "The in-sync replicas. A follower leaves when it has not caught up for too long."],
  ["ELR", "Eligible leader replicas: outside the ISR, but known to have every committed record."],
  [
    "Leader epoch (e0, e1)",
    "Increases with each election. A record keeps the epoch in which it was written.",
  ],
  [
    "Last stable offset (LSO)",
    "The start of the oldest open transaction. read_committed consumers stop here.",
  ],
  [
    "Acknowledged",
    "The producer got a successful response. With acks=1, that precedes the commit.",
  ],
  [
    "Parked",
    "The leader delays its response until there are records, or until they are committed.",
  ],
];

const KEYS = [
  ["Space", "Play or pause"],
  ["← →", "Step back or forward. In a lesson, turn the page, or step with Shift"],
  ["PgUp PgDn", "Turn the page"],
  ["A B C", "Choose a prediction"],
  ["Home End", "Go to the start or the end"],
  ["− +", "Change the speed"],
  ["N", "Next action or page"],
  ["P C", "Produce or consume"],
  ["F", "Fork"],
  ["E S I", "Events, sequence or internals"],
  ["L", "Lessons"],
  ["Z", "Presenter mode"],
  ["?", "This help"],
];

export function applyTheme() {
  document.documentElement.style.colorScheme = preference("theme") ?? "";
}

function toggleTheme() {
  const { style } = document.documentElement;
  const dark = style.colorScheme
    ? style.colorScheme === "dark"
    : matchMedia("(prefers-color-scheme: dark)").matches;
  style.colorScheme = preference("theme", dark ? "light" : "dark") ?? "";
}

export function headerView() {
  const shown = state.welcome ? null : activePane().shown;
  const isFree = shown !== null && !shown.lesson;
  return h(
    "header.header",
    { class: [shown && state.presenting && "hidden-label"] },
    h("h1.brand", {}, icon("logo"), h("span", {}, "Highwater ", h("span.muted", {}, "Lab"))),
    isFree && runLabels(),
    !(shown && state.presenting) &&
      h(
        "nav.tools",
        { "aria-label": "Lab" },
        shown &&
          can("simulate") && [
            button("Lessons", showLessons, { icon: "lessons", kind: "quiet secondary" }),
            isFree && runTools(),
            button("Share", share, {
              icon: "share",
              kind: "quiet optional",
              title: "Get a link to this moment",
            }),
          ],
        (shown || state.presenting) &&
          button("Present", togglePresenter, {
            icon: "present",
            kind: isFree ? "quiet bare present" : "quiet optional present",
            pressed: state.presenting,
            title: "Presenter mode, with large type (Z)",
          }),
        !shown && manualLink(),
        button("Switch between light and dark", toggleTheme, { icon: "theme", kind: "quiet bare" }),
        button("Help", showHelp, { icon: "help", kind: "quiet bare" }),
      ),
  );
}

/** What is running. A lesson omits this, because it could give an answer away. */
function runLabels() {
  const { run } = activePane().shown;
  return [
    state.hello &&
      badge(SOURCES[state.hello.source], "plain", undefined, {
        title: run.seed === null ? null : `Seed ${run.seed}`,
      }),
    h(
      "p.run-title",
      { title: run.description },
      !can("follow") && run.title,
      !can("follow") && run.description && ` · ${run.description}`,
    ),
    state.panes.length === 1 &&
      (run.rules ?? "highwater") !== "highwater" &&
      badge(`Rules: ${run.rules}`, "plain"),
    state.panes.length === 1 && run.bugs.map((bug) => badge(`Bug: ${bug}`, "danger", "danger")),
    !state.presenting && resumeButton(),
  ];
}

/** Returns from an experiment to the lesson that it was forked from. */
export function resumeButton() {
  return (
    state.lesson && button("Back to the lesson", resumeLesson, { icon: "reply", kind: "small" })
  );
}

function runTools() {
  return [
    button("Compare", showComparisons, { icon: "compare", kind: "quiet secondary" }),
    h("span.divider"),
    button("New", newCluster, {
      icon: "restart",
      kind: "quiet optional",
      title: "Start a new cluster",
    }),
    button("Open", chooseFile, {
      icon: "open",
      kind: "quiet optional",
      title: "Open a scenario or lesson file",
    }),
    button("Export", exportScenario, {
      icon: "export",
      kind: "quiet optional",
      title: "Save the run as a scenario file",
    }),
  ];
}

function showComparisons() {
  /** @param {() => unknown} start */
  const choose = (start) => () => {
    closeDialog();
    clearLocation();
    start();
  };
  const { bugs } = activePane().shown.run;
  const body = () => [
    h("h3.eyebrow", {}, "Prepared comparisons"),
    h(
      "div.tiles",
      {},
      state.hello?.comparisons.map((entry) =>
        tile(
          entry,
          choose(() => enqueue(() => compare(entry.id))),
        ),
      ),
    ),
    h("h3.eyebrow", {}, "Replay your run with one change"),
    h(
      "div.variations",
      {},
      /** @type {Acks[]} */ (["0", "1", "all"]).map((acks) =>
        button(
          `acks=${acks}`,
          choose(() => vary({ acks })),
        ),
      ),
    ),
    h(
      "details.bugs",
      {},
      h("summary", {}, "With a historical bug on or off"),
      h(
        "div.tiles",
        {},
        state.hello?.bugs.map(({ name, origin, summary }) => {
          const on = !bugs.includes(name);
          const entry = {
            title: `${on ? "With" : "Without"} ${name}`,
            summary: `${origin}: ${summary}`,
          };
          return tile(
            entry,
            choose(() => vary({ bug: name, on })),
          );
        }),
      ),
    ),
  ];
  update({ dialog: { title: "Compare two runs", kind: "wide", body } });
}

export function showHelp() {
  const body = () =>
    h(
      "div.help",
      { tabindex: 0, role: "group", "aria-label": "Help" },
      h(
        "div",
        {},
        h("h3.eyebrow", {}, "Reading the view"),
        h(
          "dl.glossary",
          {},
          GLOSSARY.map(([term, text]) => [h("dt", {}, term), h("dd", {}, text)]),
        ),
      ),
      h(
        "div",
        {},
        h("h3.eyebrow", {}, "Keys"),
        h(
          "dl.glossary",
          {},
          KEYS.map(([keys, text]) => [
            h(
              "dt",
              {},
              keys.split(" ").map((key) => h("kbd", {}, key)),
            ),
            h("dd", {}, text),
          ]),
        ),
        manualLink(),
      ),
    );
  update({ dialog: { title: "Help", kind: "wide", body } });
}
