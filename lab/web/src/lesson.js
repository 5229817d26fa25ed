// The lesson panel: narration, a prediction, and what the run then showed.

/** @import { LessonPage, LessonView } from "../api.js" */
import { find, h } from "./dom.js";
import { newCluster, openLesson } from "./files.js";
import { arrange, cursorOf, enqueue, fork, inspect, seek, show, toEnd, viewOf } from "./session.js";
import { activePane, preference, state, update } from "./state.js";
import { call } from "./transport.js";
import { button, icon, prose } from "./widgets.js";

/**
 * The pages of the open lesson that the cursor has reached. Their text stays available when the
 * user rewinds.
 * @type {{key: string, run: number, at_us: number, lesson: LessonView}[]}
 */
let pages = [];

/** How many pages the user has turned back. */
let turnedBack = 0;

/** The inspector panel that a page opened, which the next page closes. */
let openedPanel = /** @type {LessonPage["panel"]} */ (null);

/** @param {LessonView} lesson */
function pageKey({ page, done }) {
  return `${activePane().shown.run.id} ${page.number} ${page.kind} ${done}`;
}

/** @param {LessonView} lesson */
function isReady(lesson) {
  return lesson.ready || pages.at(-1)?.key === pageKey(lesson);
}

/** @param {string} id */
export function isCompleted(id) {
  return preference(`lesson.${id}`) !== null;
}

/** @param {number} choice */
export function answer(choice) {
  if (turnedBack > 0) return;
  enqueue(async () => {
    const pane = activePane();
    const { lesson } = pane.shown;
    if (
      lesson?.page.kind !== "question" ||
      !isReady(lesson) ||
      choice >= lesson.page.choices.length
    )
      return;
    await show(pane, await call("answer", { ...cursorOf(pane), choice }));
  });
}

/** Skips the animation, or turns the page. */
export function proceed() {
  const { lesson } = activePane().shown;
  if (lesson && turnedBack > 0 && pages.at(-1)?.key === pageKey(lesson))
    return review(turnedBack - 1);
  if (!lesson || lesson.done) return;
  if (!isReady(lesson)) return toEnd();
  if (lesson.page.kind === "question" && lesson.chosen === null) return;
  const key = pageKey(lesson);
  enqueue(async () => {
    const pane = activePane();
    // A double click must not turn two pages.
    if (!pane.shown.lesson || pageKey(pane.shown.lesson) !== key) return;
    await show(pane, await call("continue", { ...cursorOf(pane), at_us: pane.shown.run.end_us }));
    await showVariants();
    update({ playing: true });
  });
}

/**
 * Shows an earlier page, and the cluster as it was then.
 * @param {number} distance The number of pages before the newest one.
 */
function review(distance) {
  turnedBack = distance;
  const { run, at_us } = pages[pages.length - 1 - distance];
  if (run === activePane().shown.run.id) seek(at_us);
  update();
}

/** Shows how the previous variant ended, next to the current one. */
async function showVariants() {
  const { shown } = activePane();
  update({ lesson: { id: state.lesson?.id ?? null, run: shown.run.id } });
  const run = shown.lesson?.previous_run ?? null;
  if (run === null || state.panes[0].shown.run.id === run) return;
  arrange([{ shown: await call("frame", { run, view: viewOf() }), pinned: true }, { shown }]);
}

async function leave() {
  await newCluster();
  // A server that was started with a lesson file opens that instead of the default cluster.
  if (activePane().shown.lesson) fork();
}

export function resumeLesson() {
  enqueue(async () => {
    if (!state.lesson) return;
    arrange([{ shown: await call("frame", { run: state.lesson.run, view: viewOf() }) }]);
    await showVariants();
  });
}

/** Reacts to a page that has just become ready. */
export function syncLesson() {
  const { lesson, run } = activePane().shown;
  if (!lesson?.ready) return;
  const page = { key: pageKey(lesson), run: run.id, at_us: run.end_us, lesson };
  const last = pages.at(-1);
  if (last?.key === page.key) {
    last.lesson = lesson;
    return;
  }
  const continues = last?.run === run.id || last?.run === lesson.previous_run;
  pages = continues ? [...pages, page] : [page];
  turnedBack = 0;
  update();
  if (lesson.done && state.lesson?.id) preference(`lesson.${state.lesson.id}`, "done");
  if (lesson.page.panel) inspect(lesson.page.panel);
  else if (openedPanel && state.inspector === openedPanel) inspect(null);
  openedPanel = lesson.page.panel;
  if (document.activeElement === document.body) find(".lesson .primary")?.focus();
}

/** @param {LessonView} newest */
export function lessonView(newest) {
  const isCurrent = pages.at(-1)?.key === pageKey(newest);
  const reviewing = isCurrent && turnedBack > 0;
  const lesson = reviewing ? pages[pages.length - 1 - turnedBack].lesson : newest;
  const back = button("Back", () => review(turnedBack + 1), {
    icon: "left",
    kind: "quiet bare",
    disabled: !isCurrent || turnedBack >= pages.length - 1,
  });
  const { page } = lesson;
  const lessons = state.hello?.lessons ?? [];
  const index = lessons.findIndex(({ id }) => id === state.lesson?.id);
  const ready = isReady(lesson);
  return h(
    "section.lesson",
    {
      "aria-label": "Lesson",
      "data-page": `${page.number} ${lesson.done ? "done" : ready ? page.kind : "running"}`,
    },
    h(
      "div.lesson-head",
      {},
      h(
        "p.eyebrow",
        {},
        index < 0 ? "Lesson" : `Lesson ${index + 1} of ${lessons.length}`,
        page.variant && h("span.variant", {}, ` · ${page.variant}`),
      ),
      button("Leave the lesson", leave, { icon: "close", kind: "quiet bare small" }),
      h("h2", {}, lesson.title),
      h("div.progress", {
        role: "progressbar",
        "aria-label": "Lesson progress",
        "aria-valuenow": page.number,
        "aria-valuemin": 0,
        "aria-valuemax": page.count,
        style: { "--done": page.number / page.count },
      }),
    ),
    h(
      "div.lesson-live",
      { "aria-live": "polite" },
      h(
        "div.lesson-body",
        {
          key: `${pageKey(lesson)} ${ready}`,
          tabindex: 0,
          role: "group",
          "aria-label": "Lesson text",
        },
        lesson.done ? summary(lesson) : ready ? pageView(lesson) : running(page),
      ),
    ),
    h(
      "div.lesson-foot",
      {},
      back,
      lesson.done
        ? afterwards(index < 0 ? undefined : lessons[index + 1])
        : [
            h("span.muted", {}, `${page.number} of ${page.count}`),
            mainButton(lesson, ready, reviewing),
          ],
    ),
  );
}

/**
 * @param {LessonView} lesson
 * @param {boolean} ready
 * @param {boolean} reviewing
 */
function mainButton({ page, chosen }, ready, reviewing) {
  if (!ready) return button("Skip ahead", proceed, { icon: "forward" });
  if (reviewing || page.kind !== "question")
    return button("Continue", proceed, { kind: "primary" });
  return button("Run and reveal", proceed, { kind: "primary", disabled: chosen === null });
}

/** @param {LessonPage} page */
function running(page) {
  return [
    h("p.kicker.info", {}, icon("play"), "Watch the cluster"),
    h(
      "ol.steps",
      {},
      page.steps.map((step) => h("li", {}, step)),
    ),
  ];
}

/** @param {LessonView} lesson */
function pageView({ page, chosen }) {
  return [
    page.kind === "question" && h("p.kicker.info", {}, icon("help"), "Predict"),
    page.reveal
      ? revealView(page, page.reveal)
      : h("div.narration", { class: [page.kind] }, prose(page.text)),
    page.kind === "question" &&
      h(
        "div.choices",
        { role: "group", "aria-label": "Your prediction" },
        page.choices.map((choice, index) =>
          h(
            "button.choice",
            {
              type: "button",
              "aria-pressed": index === chosen,
              on: { click: () => answer(index) },
            },
            h("span.choice-key"),
            h("span", {}, choice),
          ),
        ),
      ),
    page.terms.length > 0 &&
      h(
        "dl.terms",
        {},
        page.terms.map(({ term, definition }) =>
          h("div", {}, h("dt", {}, term), h("dd", {}, prose(definition))),
        ),
      ),
  ];
}

/**
 * @param {LessonPage} page
 * @param {NonNullable<LessonPage["reveal"]>} reveal
 */
function revealView({ choices, text }, { chosen, answer: right, correct, observed, feedback }) {
  return h(
    "div.reveal",
    {},
    h(
      "p.kicker.verdict",
      { class: [correct ? "ok" : "waiting"] },
      icon(correct ? "ok" : "differs"),
      correct ? "Correct" : "Not quite",
    ),
    !correct &&
      chosen !== null &&
      choices[chosen] &&
      h(
        "p.outcome.wrong",
        {},
        icon("close"),
        h("span", {}, h("span.hidden-label", {}, "You predicted: "), choices[chosen]),
      ),
    h(
      "p.outcome.right",
      {},
      icon("check"),
      h(
        "span",
        {},
        h("span.answer", {}, choices[right]),
        h("span.observed", {}, observed.charAt(0).toUpperCase() + observed.slice(1)),
      ),
    ),
    feedback && h("div.narration", {}, prose(feedback)),
    h("div.narration", {}, prose(text)),
  );
}

/** @param {LessonView} lesson */
function summary({ score: { right, asked } }) {
  return h(
    "div.summary",
    {},
    icon("ok"),
    h("p.empty-title", {}, "Lesson complete"),
    asked > 0 &&
      h(
        "p",
        {},
        `You predicted ${right} of ${asked} ${asked === 1 ? "outcome" : "outcomes"} correctly.`,
      ),
    h("p.muted", {}, "Rewind to see any step again, or take over this cluster and experiment."),
  );
}

/** @param {{id: string} | undefined} next */
function afterwards(next) {
  return [
    button("Experiment", fork, { kind: next ? "" : "primary" }),
    next && button("Next lesson", () => openLesson(next.id), { kind: "primary" }),
  ];
}
