// Everything that the page shows. Views read it, and whoever changes it calls `update`.

/** @import { Acks, Hello, Level, Open, PanelId, RunId, Shown, Tone } from "../api.js" */
/** @import { Child } from "./dom.js" */

/**
 * One run on screen.
 * @typedef {object} Pane
 * @property {Shown} shown
 * @property {number} columns The number of offsets that fit.
 * @property {number} [fromOffset] Set while the user looks at older offsets.
 * @property {string} [label] Its name in a comparison, if the run has no variant.
 * @property {boolean} [pinned] Whether it stays at its end instead of following the cursor.
 */

/**
 * The reader's progress through the open lesson.
 * @typedef {object} Reading
 * @property {Open} source Opens the lesson again.
 * @property {RunId} run
 * @property {(number | null)[]} choices The prediction for each question, or null if it was skipped.
 * @property {Set<number>} settled The questions that were revealed after a prediction.
 * @property {number} [entered] The page that the address and the inspector were last set for.
 * @property {number} [reached] The last page whose moment the cursor reached.
 * @property {Tab | null} [panel] The panel that the page opened, which the next page closes.
 * @property {boolean} [showsHint]
 * @property {boolean} [hadMessages] Whether a page has shown clients or messages.
 */

/** @typedef {PanelId | "events" | "sequence" | "clients" | "overview"} Tab */
/** @typedef {{label: string, hint?: string, checked?: boolean, choose: () => unknown}} MenuItem */
/** @typedef {{title: string, items: MenuItem[], anchor: DOMRect, opener: Element | null}} Menu */
/** @typedef {{title: string, kind?: string, body: () => Child, sync?: () => void}} Dialog */
/** @typedef {{text: string, tone: Tone, action?: {label: string, choose: () => unknown}}} Toast */

const initial = {
  hello: /** @type {Hello | null} */ (null),
  /** Why the page could not start. */
  failure: /** @type {string | null} */ (null),
  /** Whether the source has stopped responding. */
  disconnected: false,
  /** The number of the user's commands that have not finished. */
  commands: 0,
  /** One run, or two side by side. */
  panes: /** @type {Pane[]} */ ([]),
  /** The pane that actions go to and that the inspector shows. */
  active: 0,
  /** Whether actions go to both panes. */
  linked: false,
  partition: /** @type {string | undefined} */ (undefined),
  /** The cursor. */
  at_us: 0,
  /** Where the user is dragging the cursor. */
  scrub_us: /** @type {number | null} */ (null),
  playing: false,
  /** Whether the cursor stays at the present of a live cluster. */
  following: false,
  speed: 1,
  /** The open lesson. It is kept while the user experiments in a fork. */
  lesson: /** @type {Reading | null} */ (null),
  /** Whether the first screen is shown instead of a run. */
  welcome: false,
  presenting: false,
  inspector: /** @type {Tab | null} */ (null),
  level: /** @type {Level} */ ("major"),
  acks: /** @type {Acks} */ ("all"),
  /** The text in the record value field. */
  value: "",
  allClients: false,
  menu: /** @type {Menu | null} */ (null),
  dialog: /** @type {Dialog | null} */ (null),
  toast: /** @type {Toast | null} */ (null),
};

/** @type {Readonly<typeof initial>} */
export const state = initial;

let draw = () => {};
let scheduled = false;
let toastTimer = 0;

/** @param {() => void} callback Draws the page. */
export function onUpdate(callback) {
  draw = callback;
}

/**
 * Applies changes, and draws the page once the current task has made all of its own.
 * @param {Partial<typeof initial>} [changes]
 */
export function update(changes) {
  Object.assign(initial, changes);
  if (scheduled) return;
  scheduled = true;
  queueMicrotask(() => {
    scheduled = false;
    draw();
  });
}

export function activePane() {
  return state.panes[state.active];
}

/** Whether the inspector shows one of `Frame.panels`. */
export function showsInternals() {
  return ["messages", "epochs", "purgatory", "sessions"].includes(state.inspector ?? "");
}

/** @param {keyof Hello["capabilities"]} capability */
export function can(capability) {
  return state.hello?.capabilities[capability] ?? false;
}

/**
 * Shows a short message for a while.
 * @param {string} text
 * @param {Tone} [tone]
 * @param {Toast["action"]} [action]
 */
export function notify(text, tone = "info", action) {
  clearTimeout(toastTimer);
  toastTimer = setTimeout(
    () => update({ toast: null }),
    tone === "danger" || action ? 12000 : 5000,
  );
  update({ toast: { text, tone, action } });
}

/**
 * Reads a preference, after setting it if `value` is given. Browsers can refuse access to storage.
 * @param {string} name
 * @param {string} [value]
 */
export function preference(name, value) {
  try {
    if (value !== undefined) localStorage.setItem(`highwater.${name}`, value);
    return localStorage.getItem(`highwater.${name}`);
  } catch {
    return value ?? null;
  }
}
