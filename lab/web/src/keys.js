// Keyboard shortcuts. They apply unless the focused element uses the key itself.

/** @import { LessonView } from "../api.js" */
import { togglePresenter } from "./address.js";
import { consume, produce, showsControls } from "./controls.js";
import { isAllowed, isQuestion } from "./elements.js";
import { showHelp } from "./header.js";
import { toggleView } from "./inspector.js";
import { changeSpeed } from "./playback.js";
import { answer, proceed, turnBack } from "./reading.js";
import { act, fork, inspect, seek, span, step, toEnd, togglePlay } from "./session.js";
import { activePane, can, state } from "./state.js";
import { showLessons } from "./welcome.js";

/** @typedef {(() => unknown) | false | null | undefined} Command */

/** @param {KeyboardEvent} event */
export function onKey(event) {
  const target = /** @type {Element} */ (event.target);
  if (event.defaultPrevented || event.ctrlKey || event.metaKey || event.altKey) return;
  if (state.dialog || state.menu || state.welcome || state.panes.length === 0) return;
  if (target.matches("input:not([type=range])") || (event.key === " " && target.matches("button")))
    return;
  const key = event.key.length === 1 ? event.key.toLowerCase() : event.key;
  const { lesson } = activePane().shown;
  const turn = lesson && lessonCommand(lesson, key, event.shiftKey);
  const command = turn || commandFor(key);
  if (!command) return;
  event.preventDefault();
  // A key that is held down steps through time, but does not race through the pages.
  if (!turn || !event.repeat) command();
}

/**
 * @param {LessonView} lesson
 * @param {string} key
 * @param {boolean} shift
 * @returns {Command}
 */
function lessonCommand({ challenge }, key, shift) {
  if (isQuestion() && /^[a-f1-6]$/.test(key))
    return () => answer(Math.max("abcdef".indexOf(key), "123456".indexOf(key)));
  const arrowsTurn = !shift && !challenge;
  return {
    n: proceed,
    PageDown: proceed,
    PageUp: turnBack,
    ArrowRight: arrowsTurn && proceed,
    ArrowLeft: arrowsTurn && turnBack,
  }[key];
}

/**
 * @param {string} key
 * @returns {Command}
 */
function commandFor(key) {
  const { suggestions } = activePane().shown.frame;
  return {
    " ": togglePlay,
    ArrowLeft: () => step(-1),
    ArrowRight: () => step(1),
    Home: () => seek(span().start),
    End: toEnd,
    "+": () => changeSpeed(1),
    "=": () => changeSpeed(1),
    "-": () => changeSpeed(-1),
    n: suggestions.length > 0 && (() => act(suggestions[0].actions)),
    p: showsControls() && isAllowed("produce") && produce,
    c: showsControls() && isAllowed("consume") && consume,
    f: can("simulate") && !activePane().shown.lesson?.challenge && fork,
    e: () => toggleView("events"),
    s: () => toggleView("sequence"),
    i: () => toggleView("messages"),
    l: can("simulate") && showLessons,
    z: togglePresenter,
    "?": showHelp,
    Escape: state.inspector ? () => inspect(null) : state.presenting && togglePresenter,
  }[key];
}
