// What the lesson's current page hides, spotlights and allows. Outside a lesson, everything shows.

/** @import { Tab } from "./state.js" */
import { activePane, state } from "./state.js";

/** The page that is being read. A finished lesson has none. */
function currentPage() {
  const lesson = activePane()?.shown.lesson;
  return lesson && !lesson.done ? lesson.page : null;
}

/**
 * The summary keeps the last page's picture, unless the lesson has failed.
 * @param {string | number} name An element, such as `isr`, or a node id.
 */
export function isShown(name) {
  const shown = activePane()?.shown;
  return Boolean(shown?.run.halted) || !shown?.lesson?.page.hidden.includes(String(name));
}

/**
 * Returns the class of something that belongs to any of these elements, or null if the page has no
 * spotlight.
 * @param {(string | number)[]} names
 */
export function emphasis(...names) {
  const spotlight = currentPage()?.spotlight ?? [];
  if (spotlight.length === 0) return null;
  return names.some((name) => spotlight.includes(String(name))) ? "spotlit" : "dimmed";
}

/**
 * Whether hidden elements keep their room, so that the others stay in place from page to page.
 * A panel, a second run or a phone leaves none to spare.
 */
export function isSteady() {
  const { lesson } = activePane().shown;
  return lesson !== null && state.panes.length === 1 && !state.inspector && innerWidth >= 640;
}

/** Whether anything is shown in the open space beside the brokers. */
export function showsMessages() {
  return ["messages", "producer", "consumer"].some(isShown);
}

export function isQuestion() {
  return currentPage()?.kind === "question";
}

/**
 * A panel could give a question's answer away, so only the one that the lesson opened is allowed.
 * @param {Tab} tab
 */
export function allowsPanel(tab) {
  return !isQuestion() || currentPage()?.panel === tab;
}

/** @param {string} action An action's name, such as `produce`. A challenge allows only some. */
export function isAllowed(action) {
  const challenge = currentPage() && activePane().shown.lesson?.challenge;
  return challenge?.controls.includes(action) ?? true;
}
