// Starts the page, and draws it after every change of state.

import { syncBoard } from "./board.js";
import { controlsView, showsControls } from "./controls.js";
import { find, h, render } from "./dom.js";
import { isShown } from "./elements.js";
import { fileInput, openFile, openLocation } from "./files.js";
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
import { welcomeView } from "./welcome.js";
import { button, icon } from "./widgets.js";

const root = /** @type {HTMLElement} */ (find("#app"));

/** The explanation for screen readers. It does not change with each second of a countdown. */
let announced = "";

function draw() {
  document.documentElement.toggleAttribute("data-presenter", state.presenting);
  if (!state.welcome && state.panes.length === 0) return render(root, [splash()]);
  render(root, [
    headerView(),
    state.disconnected &&
      h(
        "p.disconnected",
        { role: "alert" },
        icon("danger"),
        "The lab server does not respond. Check that highwater is still running. Retrying…",
      ),
    state.welcome ? welcomeView() : runView(),
    can("simulate") && fileInput(),
    overlays(),
  ]);
  syncOverlays();
  if (state.welcome) return;
  root
    .querySelectorAll(".pane")
    .forEach((element, index) =>
      syncBoard(/** @type {HTMLElement} */ (element), state.panes[index]),
    );
  syncLesson();
  syncInspector();
  syncMarks();
}

function runView() {
  const { run, lesson, frame } = activePane().shown;
  /** @param {string} text */
  const timeless = (text) => text.replace(/[\d.]+ m?s\b/g, "");
  const sentence = isShown("banner") ? frame.explanation.text : "";
  if (timeless(sentence) !== timeless(announced)) announced = sentence;
  return [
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
        showsControls() && controlsView(),
      ),
      lesson && lessonView(lesson),
      inspectorView(),
      h("p.hidden-label", { "aria-live": "polite" }, announced),
    ),
    // A presenter turns a lesson's pages with keys, and the picture gets the room.
    !(state.presenting && lesson && !lesson.challenge) && playbackView(),
  ];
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
  await openLocation(location.hash);
  addEventListener("hashchange", ({ newURL }) => enqueue(() => openLocation(new URL(newURL).hash)));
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
