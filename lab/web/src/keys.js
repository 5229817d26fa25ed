// Keyboard shortcuts. They apply unless the focused element uses the key itself.

import { consume, produce } from "./controls.js";
import { showHelp, showLessons } from "./header.js";
import { answer, proceed } from "./lesson.js";
import { changeSpeed } from "./playback.js";
import { act, fork, inspect, seek, span, step, toEnd, togglePlay } from "./session.js";
import { activePane, can, state } from "./state.js";

/** @param {KeyboardEvent} event */
export function onKey(event) {
  const target = /** @type {Element} */ (event.target);
  if (event.defaultPrevented || event.ctrlKey || event.metaKey || event.altKey) return;
  if (state.dialog || state.menu || state.panes.length === 0) return;
  if (target.matches("input:not([type=range])") || (event.key === " " && target.matches("button")))
    return;
  const command = commandFor(event.key.length === 1 ? event.key.toLowerCase() : event.key);
  if (!command) return;
  event.preventDefault();
  command();
}

/**
 * @param {string} key
 * @returns {(() => unknown) | false | null | undefined}
 */
function commandFor(key) {
  const { lesson, frame } = activePane().shown;
  const acts = can("act") && !lesson;
  if (/^[1-9]$/.test(key)) return lesson && (() => answer(Number(key) - 1));
  return {
    " ": togglePlay,
    ArrowLeft: () => step(-1),
    ArrowRight: () => step(1),
    Home: () => seek(span().start),
    End: toEnd,
    "+": () => changeSpeed(1),
    "=": () => changeSpeed(1),
    "-": () => changeSpeed(-1),
    n: lesson ? proceed : frame.suggestions.length > 0 && (() => act(frame.suggestions[0].actions)),
    p: acts && produce,
    c: acts && consume,
    f: can("simulate") && fork,
    e: () => inspect(state.inspector === "events" ? null : "events"),
    i: () => inspect(state.inspector === null || state.inspector === "events" ? "messages" : null),
    l: can("simulate") && showLessons,
    "?": showHelp,
    Escape: state.inspector && (() => inspect(null)),
  }[key];
}
