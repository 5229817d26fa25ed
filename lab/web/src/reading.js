// Turns a lesson's pages and records the reader's predictions.

/** @import { LessonView } from "../api.js" */
/** @import { Reading } from "./state.js" */
import { writeAddress } from "./address.js";
import { allowsPanel, showsMessages } from "./elements.js";
import { cursorOf, enqueue, inspect, show, showLesson, toEnd, viewOf } from "./session.js";
import { activePane, preference, state, update } from "./state.js";
import { call } from "./transport.js";

/**
 * Whether the page's text is shown. Once the cursor has reached it, it stays if the user rewinds.
 * @param {LessonView} lesson
 */
export function isReady(lesson) {
  return lesson.ready || state.lesson?.reached === pageNumber(lesson);
}

/**
 * Whether the reader came back to a question after seeing how the prediction turned out.
 * @param {LessonView} lesson
 */
export function isSettled({ score }) {
  return state.lesson?.settled.has(score.asked) ?? false;
}

/** @param {string} id */
export function isCompleted(id) {
  return preference(`lesson.${id}`) !== null;
}

/** @param {number} choice */
export function answer(choice) {
  enqueue(async () => {
    const { lesson } = activePane().shown;
    if (lesson?.page.kind !== "question" || !isReady(lesson) || isSettled(lesson)) return;
    if (choice < lesson.page.choices.length) await predict(lesson, choice);
  });
}

/**
 * @param {LessonView} lesson
 * @param {number} choice
 */
async function predict({ score }, choice) {
  const pane = activePane();
  await show(pane, await call("answer", { ...cursorOf(pane), choice }));
  if (!state.lesson) return;
  state.lesson.choices[score.asked] = choice;
  state.lesson.choices = Array.from(state.lesson.choices, (earlier) => earlier ?? null);
  remember(state.lesson);
}

/** Skips the animation, or turns the page. A question without a prediction counts as skipped. */
export function proceed() {
  const { lesson } = activePane().shown;
  if (!lesson || lesson.done) return;
  if (!isReady(lesson)) return toEnd();
  if (lesson.challenge) return;
  enqueue(async () => {
    const pane = activePane();
    // A double click must not turn two pages.
    if (!pane.shown.lesson || pageNumber(pane.shown.lesson) !== pageNumber(lesson)) return;
    await showLesson(await call("continue", { ...cursorOf(pane), at_us: pane.shown.run.end_us }));
    const next = activePane().shown.lesson;
    const earlier = next?.page.kind === "question" && state.lesson?.choices[next.score.asked];
    if (next && !next.done && typeof earlier === "number" && earlier < next.page.choices.length)
      await predict(next, earlier);
    update({ playing: true });
  });
}

/**
 * The page's number for `open`. The summary comes after the last page.
 * @param {LessonView} lesson
 */
export function pageNumber({ page, done }) {
  return page.number + Number(done);
}

/** Runs the lesson again up to the previous page, with the same predictions. */
export function turnBack() {
  enqueue(async () => {
    const pane = activePane();
    const page = pane.shown.lesson ? pageNumber(pane.shown.lesson) - 1 : 0;
    if (page < 1 || !state.lesson) return;
    const { source, choices } = state.lesson;
    await showLesson(await call("open", { ...source, page, choices, view: viewOf(pane) }));
    update({ playing: false });
  });
}

export function restartChallenge() {
  enqueue(async () => {
    await showLesson(await call("restart", cursorOf(activePane())));
    update({ playing: true });
  });
}

export function resumeLesson() {
  enqueue(async () => {
    if (!state.lesson) return;
    state.lesson.entered = undefined;
    await showLesson(await call("frame", { run: state.lesson.run, view: viewOf() }));
  });
}

/**
 * Puts the page and the predictions in the address.
 * @param {Reading} reading
 */
function remember({ source, choices }) {
  const { lesson } = activePane().shown;
  if (!lesson || source.text !== undefined) return writeAddress({});
  writeAddress({
    ...(source.lesson !== undefined && { lesson: source.lesson }),
    ...(source.link !== undefined && { run: source.link }),
    page: String(pageNumber(lesson)),
    ...(choices.length > 0 && { choices: choices.join(",") }),
  });
}

/** Reacts to the page that was just drawn. */
export function syncReading() {
  const { lesson, run } = activePane().shown;
  const reading = state.lesson;
  if (!lesson || !reading) return;
  const number = pageNumber(lesson);
  reading.run = run.id;
  reading.hadMessages ||= showsMessages();
  if (lesson.ready) reading.reached = number;
  for (const [question, choice] of reading.choices.slice(0, lesson.score.asked).entries())
    if (choice !== null) reading.settled.add(question);
  const id = reading.source.lesson;
  if (id && (lesson.challenge?.solved ?? (lesson.done && !run.halted)) && !isCompleted(id))
    preference(`lesson.${id}`, "done");
  if (reading.entered === number) return;
  reading.entered = number;
  remember(reading);
  const { inspector } = state;
  const stays = inspector && inspector !== reading.panel && allowsPanel(inspector);
  reading.panel = lesson.done ? null : lesson.page.panel;
  const panel = reading.panel ?? (stays ? inspector : null);
  if (panel !== inspector) inspect(panel);
}
