// Starts the page, and draws it after every change of state.

import { syncBoard } from "./board.js";
import { controlsView } from "./controls.js";
import { find, h, render } from "./dom.js";
import { openFile, openLocation } from "./files.js";
import { applyTheme, headerView } from "./header.js";
import { inspectorView, syncInspector } from "./inspector.js";
import { onKey } from "./keys.js";
import { lessonView, syncLesson } from "./lesson.js";
import { overlays, syncOverlays } from "./overlays.js";
import { paneView } from "./pane.js";
import { playbackView, syncMarks } from "./playback.js";
import { enqueue, runClock } from "./session.js";
import { activePane, can, onUpdate, state, update } from "./state.js";
import { call } from "./transport.js";
import { button, icon } from "./widgets.js";

const root = /** @type {HTMLElement} */ (find("#app"));

/** The explanation for screen readers. It does not change with each second of a countdown. */
let announced = "";

function draw() {
  if (state.panes.length === 0) return render(root, [splash()]);
  const { run, lesson, frame } = activePane().shown;
  /** @param {string} text */
  const timeless = (text) => text.replace(/[\d.]+ m?s\b/g, "");
  if (timeless(frame.explanation.text) !== timeless(announced)) announced = frame.explanation.text;
  render(root, [
    headerView(),
    state.disconnected &&
      h(
        "p.disconnected",
        { role: "alert" },
        icon("danger"),
        "The lab server does not respond. Check that highwater is still running. Retrying…",
      ),
    run.ignored &&
      h("aside.ignored.waiting", { "aria-label": "Ignored keys", tabindex: 0 }, run.ignored),
    h(
      "main.workspace",
      {
        class: [
          lesson && "with-lesson",
          state.inspector && "with-inspector",
          state.panes.length > 1 && "compared",
        ],
        "data-panel": state.inspector,
        "aria-busy": state.commands > 0,
      },
      h(
        "div.stage",
        {},
        h("div.panes", {}, state.panes.map(paneView)),
        can("act") && !lesson && controlsView(),
      ),
      lesson && lessonView(lesson),
      inspectorView(),
      h("p.hidden-label", { "aria-live": "polite" }, announced),
    ),
    playbackView(),
    overlays(),
  ]);
  root
    .querySelectorAll(".pane")
    .forEach((element, index) =>
      syncBoard(/** @type {HTMLElement} */ (element), state.panes[index]),
    );
  syncOverlays();
  syncLesson();
  syncInspector();
  syncMarks();
}

function splash() {
  return h(
    "main.splash",
    {},
    h("h1.brand", {}, icon("logo"), "Highwater Lab"),
    state.failure
      ? [
          h("p", { role: "alert" }, state.failure),
          button("Reload", () => location.reload(), { kind: "primary" }),
        ]
      : h("p.muted", { role: "status" }, "Starting the cluster…"),
  );
}

async function start() {
  update({ hello: await call("hello", {}) });
  await openLocation();
  addEventListener("hashchange", () => enqueue(openLocation));
  runClock();
}

applyTheme();
onUpdate(draw);
update();
addEventListener("keydown", onKey);
addEventListener("resize", () => update());
addEventListener("dragover", (event) => can("simulate") && event.preventDefault());
addEventListener("drop", (event) => {
  const file = event.dataTransfer?.files[0];
  if (!file || !can("simulate")) return;
  event.preventDefault();
  openFile(file);
});
enqueue(start, (error) => update({ failure: error.message }));
