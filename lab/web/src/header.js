// The top bar, and the dialogs that it opens: lessons, comparisons and help.

/** @import { Acks } from "../api.js" */
/** @import { Child } from "./dom.js" */
import { h } from "./dom.js";
import {
  chooseFile,
  clearLocation,
  exportScenario,
  fileInput,
  newCluster,
  openLesson,
  share,
} from "./files.js";
import { isCompleted, resumeLesson } from "./lesson.js";
import { closeDialog } from "./overlays.js";
import { compare, enqueue, vary } from "./session.js";
import { activePane, can, preference, state, update } from "./state.js";
import { badge, button, icon } from "./widgets.js";

const SOURCES = { simulator: "Simulator", live: "Live cluster", trace: "Recording" };

const GLOSSARY = [
  [
    "Replica",
    "One broker's copy of the partition. Each row is one. Followers fetch from the leader.",
  ],
  [
    "High watermark (HW)",
    "Records to its left are committed: every in-sync replica has them, and consumers can read them.",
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
  ["← →", "Step back or forward"],
  ["Home End", "Go to the start or the end"],
  ["− +", "Change the speed"],
  ["N", "Next action or lesson page"],
  ["1 2 3", "Choose a prediction"],
  ["P C", "Produce or consume"],
  ["F", "Fork"],
  ["E I", "Events or internals"],
  ["L", "Lessons"],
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
  const { run, lesson } = activePane().shown;
  return h(
    "header.header",
    {},
    h("h1.brand", {}, icon("logo"), h("span", {}, "Highwater ", h("span.muted", {}, "Lab"))),
    state.hello &&
      badge(SOURCES[state.hello.source], "plain", undefined, {
        title: run.seed === null ? null : `Seed ${run.seed}`,
      }),
    h(
      "p.run-title",
      { title: run.description },
      !lesson && !can("follow") && run.title,
      !lesson && !can("follow") && run.description && ` · ${run.description}`,
    ),
    state.panes.length === 1 && run.bugs.map((bug) => badge(`Bug: ${bug}`, "danger", "danger")),
    state.lesson &&
      !lesson &&
      button("Back to the lesson", resumeLesson, { icon: "reply", kind: "small" }),
    h(
      "nav.tools",
      { "aria-label": "Lab" },
      can("simulate") && [
        button("Lessons", showLessons, { icon: "lessons", kind: "quiet" }),
        button("Compare", showComparisons, { icon: "compare", kind: "quiet" }),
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
        button("Share", share, {
          icon: "share",
          kind: "quiet optional",
          title: "Get a link to this moment",
        }),
        h("span.divider"),
        fileInput(),
      ],
      button("Switch between light and dark", toggleTheme, { icon: "theme", kind: "quiet bare" }),
      button("Help", showHelp, { icon: "help", kind: "quiet bare" }),
    ),
  );
}

/**
 * @param {{title: string, summary: string}} entry
 * @param {() => unknown} click
 * @param {Child} [mark]
 */
function tile({ title, summary }, click, mark) {
  return h(
    "button.tile",
    { type: "button", title: summary, on: { click } },
    mark,
    h("span.tile-text", {}, h("b", {}, title), h("span.tile-summary", {}, summary)),
  );
}

export function showLessons() {
  const body = () => [
    h(
      "div.tiles",
      {},
      state.hello?.lessons.map((lesson, index) => {
        const done = isCompleted(lesson.id);
        const mark = h(
          "span.tile-number",
          { class: [done && "done"] },
          done ? [icon("check"), h("span.hidden-label", {}, "Completed")] : index + 1,
        );
        return tile(lesson, () => openLesson(lesson.id), mark);
      }),
    ),
    h(
      "div.dialog-actions",
      {},
      h(
        "p.muted",
        {},
        "Each takes about five minutes. You predict what happens, and the cluster shows the answer.",
      ),
      button("Open your own lesson", chooseFile, { icon: "open" }),
    ),
  ];
  update({ dialog: { title: "Lessons", kind: "wide", body } });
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
      ),
    );
  update({ dialog: { title: "Help", kind: "wide", body } });
}
