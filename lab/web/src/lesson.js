// The lesson panel: narration, a prediction and what the run then showed, or a challenge.

/** @import { LessonPage, LessonView } from "../api.js" */
import { togglePresenter } from "./address.js";
import { find, h } from "./dom.js";
import { newCluster, openLesson, share } from "./files.js";
import { showRule } from "./overlays.js";
import {
  answer,
  isReady,
  isSettled,
  pageNumber,
  proceed,
  restartChallenge,
  syncReading,
  turnBack,
} from "./reading.js";
import { fork } from "./session.js";
import { activePane, state, update } from "./state.js";
import { trackPosition } from "./welcome.js";
import { button, icon, prose } from "./widgets.js";

/** @type {WeakMap<HTMLElement, string>} What each page's font size was computed for. */
const fitted = new WeakMap();

/** The panel that was open when the page last scrolled. */
let uncovered = state.inspector;

async function leave() {
  await newCluster();
  // A server that was started with a lesson file opens that instead of the default cluster.
  if (activePane().shown.lesson) fork();
}

export function syncLesson() {
  // This is the panel that was drawn. A new page may now open another.
  const { inspector } = state;
  syncReading();
  const body = find(".lesson-body");
  if (!body) return;
  const isNew = !fitted.has(body);
  fitText(body);
  if (isNew || inspector !== uncovered) uncoverBoard();
  uncovered = inspector;
  if (isNew && document.activeElement === document.body)
    find(".lesson .primary")?.focus({ preventScroll: true });
}

/**
 * On a phone the text covers the end of the page. Scrolls as much of the board as fits above it, or
 * further to a panel or a spotlit element that the text is about.
 */
function uncoverBoard() {
  const [board, stage, text] = [".pane:last-child :is(.board, .topic)", ".stage", ".lesson"].map(
    (it) => find(it),
  );
  if (!board || !stage || !text || getComputedStyle(text).position !== "sticky") return;
  /** @param {Element} element */
  const covered = (element) =>
    element.getBoundingClientRect().bottom - (innerHeight - text.offsetHeight);
  const subject = (!find(".steps") && find(".inspector")) || find(".spotlit", board);
  const usual = Math.min(board.getBoundingClientRect().top, covered(stage));
  const needed = subject
    ? Math.min(subject.getBoundingClientRect().top, covered(subject) + 8)
    : usual;
  scrollBy(0, Math.max(usual, needed));
}

/**
 * Shrinks a page that is too long, because an audience cannot scroll.
 * @param {HTMLElement} body
 */
function fitText(body) {
  const layout = `${body.offsetWidth} ${body.offsetHeight} ${state.presenting} ${body.textContent}`;
  if (fitted.get(body) === layout) return;
  fitted.set(body, layout);
  body.style.fontSize = "";
  const style = getComputedStyle(body);
  const least = parseFloat(style.getPropertyValue("--least-font-size"));
  let size = parseFloat(style.fontSize);
  while (body.scrollHeight > body.clientHeight && size > least) {
    size = Math.max(least, size - 0.5);
    body.style.fontSize = `${size}px`;
  }
}

/** @param {LessonView} lesson */
export function lessonView(lesson) {
  const { page, challenge, done } = lesson;
  const ready = isReady(lesson);
  return h(
    "section.lesson",
    {
      "aria-label": "Lesson",
      "data-page": `${page.number} ${done ? "done" : ready ? page.kind : "running"}`,
    },
    head(lesson),
    h(
      "div.lesson-live",
      { "aria-live": "polite" },
      h(
        "div.lesson-body",
        {
          key: `${pageNumber(lesson)} ${ready} ${challenge?.solved}`,
          tabindex: 0,
          role: "group",
          "aria-label": "Lesson text",
        },
        done ? summary(lesson) : ready ? pageView(lesson) : running(page),
      ),
    ),
    h(
      "div.lesson-foot",
      {},
      button("Back", turnBack, {
        icon: "left",
        kind: "quiet bare",
        title: "Previous page (Page Up)",
        disabled: pageNumber(lesson) === 1,
      }),
      h("span.muted", {}, !done && !challenge && `${page.number} of ${page.count}`),
      nextButtons(lesson, ready),
    ),
  );
}

/** @param {LessonView} lesson */
function head({ page, title, challenge }) {
  const entry = state.hello?.lessons.find(({ id }) => id === state.lesson?.source.lesson);
  const kind = challenge || entry?.kind === "challenge" ? "Challenge" : "Lesson";
  const within = entry && trackPosition(entry);
  return h(
    "div.lesson-head",
    {},
    h(
      "p.eyebrow",
      {},
      within ? `${entry.track} ${within.position} of ${within.count}` : kind,
      page.variant && h("span.variant", {}, ` · ${page.variant}`),
    ),
    state.presenting
      ? button("Stop presenting", togglePresenter, { icon: "close", kind: "quiet bare small" })
      : button("Leave the lesson", leave, { icon: "close", kind: "quiet bare small" }),
    h("h2", {}, title),
    h("div.progress", {
      role: "progressbar",
      "aria-label": "Lesson progress",
      "aria-valuenow": page.number,
      "aria-valuemin": 0,
      "aria-valuemax": page.count,
      style: { "--done": page.number / page.count },
    }),
  );
}

/**
 * @param {LessonView} lesson
 * @param {boolean} ready
 */
function nextButtons({ page, chosen, done, challenge }, ready) {
  if (!ready) return button("Skip ahead", proceed, { icon: "forward" });
  if (!done && !challenge) {
    return page.kind === "question"
      ? button("Run and reveal", proceed, { kind: "primary", disabled: chosen === null })
      : button("Continue", proceed, { kind: "primary" });
  }
  const entries = state.hello?.lessons ?? [];
  const index = entries.findIndex(({ id }) => id === state.lesson?.source.lesson);
  const next = index >= 0 && (done || challenge?.solved) && entries[index + 1];
  return [
    challenge
      ? button("Start again", restartChallenge)
      : button("Experiment", fork, { kind: next ? "" : "primary" }),
    next &&
      button(
        next.kind === "challenge" ? "Next challenge" : "Next lesson",
        () => openLesson(next.id),
        {
          kind: "primary",
        },
      ),
  ];
}

/** @param {LessonPage} page */
function running(page) {
  return [
    h("p.kicker.info", {}, icon("play"), "Watch the cluster"),
    h(
      "ol.steps",
      {},
      page.steps.map((step) => h("li", {}, prose(step, "span"))),
    ),
  ];
}

/** @param {LessonView} lesson */
function pageView(lesson) {
  const { page, challenge } = lesson;
  return [
    page.kind === "narration" && h("div.narration", {}, prose(page.text), caseLink(page.text)),
    page.kind === "question" && questionView(lesson),
    page.reveal && revealView(page, page.reveal),
    challenge && challengeView(challenge),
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
 * Opens the case of Kafka's data loss that a page names.
 * @param {string} text
 */
function caseLink(text) {
  const [, number] = text.match(/case (\d+) of `kafka-data-loss\.md`/) ?? [];
  const click = () => showRule(`Case ${number}`, "Where Kafka can lose committed data");
  return (
    number && h("button.text-button", { type: "button", on: { click } }, `Read case ${number}`)
  );
}

/**
 * The letter of a choice, which is also its key.
 * @param {number} index
 */
function choiceKey(index) {
  return h("span.choice-key", { "data-key": "ABCDEF"[index] });
}

/** @param {LessonView} lesson */
function questionView(lesson) {
  const { page, chosen } = lesson;
  return [
    h("p.kicker.info", {}, icon("help"), "Predict"),
    h("div.narration.question", {}, prose(page.text)),
    h(
      "div.choices",
      { role: "group", "aria-label": "Your prediction" },
      page.choices.map((choice, index) =>
        h(
          "button.choice",
          {
            type: "button",
            "aria-pressed": index === chosen,
            "aria-disabled": isSettled(lesson) || null,
            on: { click: () => answer(index) },
          },
          choiceKey(index),
          prose(choice, "span"),
        ),
      ),
    ),
  ];
}

/**
 * @param {LessonPage} page
 * @param {NonNullable<LessonPage["reveal"]>} reveal
 */
function revealView({ choices, text }, reveal) {
  const { question, chosen, answer: right, correct, caption, feedback } = reveal;
  /**
   * Feedback is inside the box of the choice that it is about.
   * @param {number} index
   * @param {string} label
   */
  const outcome = (index, label) =>
    h(
      "div.outcome",
      { class: [index === right ? "right" : "wrong"] },
      choiceKey(index),
      h(
        "div",
        {},
        h("span.outcome-label", {}, `${label}: `),
        prose(choices[index], index === right ? "span.answer" : "span"),
        index === right && h("p.observed", {}, caption[0].toUpperCase() + caption.slice(1)),
        index === chosen && feedback && prose(feedback, "p.feedback"),
      ),
    );
  return [
    h("div.asked", {}, prose(question)),
    chosen === null
      ? h("p.kicker.verdict.info", {}, icon("info"), "The answer")
      : h(
          "p.kicker.verdict",
          { class: [correct ? "ok" : "waiting"] },
          icon(correct ? "ok" : "differs"),
          correct ? "Correct" : "Not quite",
        ),
    !correct && chosen !== null && outcome(chosen, "You predicted"),
    outcome(right, "Answer"),
    h("div.narration", {}, prose(text)),
  ];
}

/** The actions whose buttons and menu items have another name. */
const CONTROL_LABELS = new Map([
  ["kill", "Crash"],
  ["stop", "Shut down"],
  ["thaw", "Resume"],
  ["release", "Reconnect"],
  ["power-loss", "Lose power"],
  ["wipe", "Wipe disk"],
  ["move-leader", "Make leader"],
  ["set-config", "Change the topic's settings"],
]);

/** @param {string} action */
function controlLabel(action) {
  return CONTROL_LABELS.get(action) ?? action[0].toUpperCase() + action.slice(1).replace("-", " ");
}

/** @param {NonNullable<LessonView["challenge"]>} challenge */
function challengeView({ goal, hint, controls, solved, success }) {
  if (solved) {
    return [
      h("p.kicker.verdict.ok", {}, icon("ok"), "Solved"),
      h("div.narration.hint", {}, prose(goal)),
      success && h("div.narration.success", {}, prose(success)),
      h("div", {}, button("Share your solution", share, { icon: "share" })),
    ];
  }
  const showHint = () => {
    if (state.lesson) state.lesson.showsHint = true;
    update();
    find(".lesson-body")?.focus({ preventScroll: true });
  };
  return [
    h("p.kicker.info", {}, icon("goal"), "Your goal"),
    h("div.narration.goal", {}, prose(goal)),
    h(
      "p.allowed.muted",
      {},
      "Allowed actions: ",
      controls.map((name, index) => [index > 0 && ", ", h("b", {}, controlLabel(name))]),
      ". Click a broker or a link for those that have no button.",
    ),
    hint &&
      (state.lesson?.showsHint
        ? h("div.narration.hint", {}, prose(hint))
        : h("div", {}, button("Show a hint", showHint, { icon: "help" }))),
  ];
}

/** @param {LessonView} lesson */
function summary({ score: { right, asked } }) {
  const { halted } = activePane().shown.run;
  if (halted) {
    return [
      h("p.kicker.verdict.danger", {}, icon("info"), "The lesson has stopped"),
      h("div.narration", {}, prose(halted)),
    ];
  }
  const predicted = state.lesson?.choices.slice(0, asked).filter((it) => it !== null).length ?? 0;
  return h(
    "div.summary",
    {},
    icon("ok"),
    h("p.summary-title", {}, "Lesson complete"),
    predicted > 0 &&
      h(
        "p",
        {},
        `You predicted ${right} of ${asked} ${asked === 1 ? "outcome" : "outcomes"} correctly`,
        predicted < asked ? `, and skipped ${asked - predicted}.` : ".",
      ),
    h("p.muted", {}, "Rewind to see any step again, or take over this cluster and experiment."),
  );
}
