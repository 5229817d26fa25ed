// Opens runs and moves the cursor. Commands run one at a time, so each sees the previous result.

/** @import { Action, Change, Cursor, Open, RunId, Shown, View } from "../api.js" */
/** @import { Pane } from "./state.js" */
import { allowsPanel } from "./elements.js";
import { activePane, can, notify, showsInternals, state, update } from "./state.js";
import { SourceError, call } from "./transport.js";
import { seconds } from "./widgets.js";

/** The time between frames while no message is in flight, and when following a live cluster. */
const IDLE_MS = 80;
const LIVE_MS = 200;
const RETRY_MS = 1000;

/** After a longer gap, such as in a background tab, playback continues where it was. */
const MAX_ELAPSED_MS = 400;

let queue = Promise.resolve();
let explainedPause = false;

/**
 * Runs a user's command after those before it. The page is busy until it ends.
 * @param {() => Promise<unknown>} command
 * @param {(error: Error) => void} [failed]
 */
export function enqueue(command, failed = report) {
  update({ commands: state.commands + 1 });
  return serialize(command, failed).finally(() => update({ commands: state.commands - 1 }));
}

/**
 * @param {() => Promise<unknown>} command
 * @param {(error: Error) => void} failed
 */
function serialize(command, failed) {
  queue = queue
    .then(command)
    .then(() => update({ disconnected: false }))
    .catch(failed);
  return queue;
}

/** @param {Error} error */
export function report(error) {
  if (!(error instanceof SourceError)) reportError(error);
  const kind = error instanceof SourceError ? error.kind : "failed";
  if (kind === "unreachable") return update({ disconnected: true });
  if (kind === "gone" || kind === "failed")
    update({ playing: false, following: false, disconnected: false });
  const restart = { label: "Start again", choose: () => enqueue(() => open({})) };
  notify(error.message, "danger", kind === "gone" ? restart : undefined);
}

/**
 * @param {Pane} [pane]
 * @returns {View}
 */
export function viewOf(pane) {
  return {
    partition: state.partition,
    columns: pane?.columns,
    from_offset: pane?.fromOffset,
    panels: showsInternals(),
  };
}

/**
 * @param {Pane} pane
 * @returns {Cursor}
 */
export function cursorOf(pane) {
  return { run: pane.shown.run.id, at_us: pane.shown.frame.at_us, view: viewOf(pane) };
}

/** The times that the cursor can move between. */
export function span() {
  const runs = movingPanes().map((pane) => pane.shown.run);
  return {
    start: Math.min(...runs.map((run) => run.start_us)),
    end: Math.max(...runs.map((run) => run.end_us)),
  };
}

function movingPanes() {
  return state.panes.filter((pane) => !pane.pinned);
}

/** @param {Pane} pane */
function canAdvance({ shown: { run } }) {
  return run.open_ended || run.end_us > state.at_us;
}

/** @param {Pane} pane */
function inFlight({ shown: { frame } }) {
  return frame.arrows.some((arrow) => arrow.major && arrow.state === "flying");
}

/**
 * Repeats a request until the source has caught up.
 * @param {Shown} shown
 * @param {View} view
 */
async function settle(shown, view) {
  if (shown.notice) notify(shown.notice);
  while (shown.busy)
    shown = await call("frame", { run: shown.run.id, at_us: shown.busy.target_us, view });
  return shown;
}

/**
 * @param {Pane} pane
 * @param {number} [at_us] The default is the newest frame.
 */
async function load(pane, at_us) {
  const view = viewOf(pane);
  pane.shown = await settle(await call("frame", { run: pane.shown.run.id, at_us, view }), view);
}

/**
 * Shows a frame in a pane, and moves the cursor and the other pane to its time.
 * @param {Pane} pane
 * @param {Shown} shown
 */
export async function show(pane, shown) {
  pane.shown = await settle(shown, viewOf(pane));
  const { at_us } = pane.shown.frame;
  for (const other of movingPanes()) if (other !== pane) await load(other, at_us);
  update({ at_us });
}

/**
 * Replaces the panes. The last one becomes active.
 * @param {(Omit<Pane, "columns">)[]} runs
 * @param {boolean} [linked]
 */
export function arrange(runs, linked = false) {
  const panes = runs.map((run) => ({ ...run, columns: state.panes[0]?.columns ?? 16 }));
  const active = panes.length - 1;
  update({ panes, active, linked, at_us: panes[active].shown.frame.at_us, menu: null });
  refresh();
}

/**
 * Starts a run, or two side by side. If a request fails, the current run stays.
 * @param {Open[]} requests
 */
export async function open(...requests) {
  const view = { columns: state.panes[0]?.columns };
  const runs = [];
  for (const request of requests)
    runs.push({ shown: await settle(await call("open", { ...request, view }), view) });
  const { lesson, run } = runs[0].shown;
  const { choices = [], ...source } = { ...requests[0], page: undefined };
  if (lesson) arrange([...(await previousVariant(runs[0].shown)), runs[0]]);
  else arrange(runs, runs.length > 1);
  update({
    welcome: false,
    partition: undefined,
    lesson: lesson && { source, run: run.id, choices, settled: new Set() },
    inspector: lesson ? null : state.inspector,
    playing: lesson ? Boolean(lesson.challenge) : can("act") && source.link === undefined,
    following: can("follow"),
  });
}

/**
 * Shows a page of the open lesson.
 * @param {Shown} shown
 */
export async function showLesson(shown) {
  shown = await settle(shown, viewOf(activePane()));
  arrange([...(await previousVariant(shown)), { shown }]);
}

/**
 * Returns a pane with the end of the lesson's previous variant, if there is one.
 * @param {Shown} shown
 */
async function previousVariant({ lesson }) {
  const run = lesson?.previous_run ?? null;
  if (run === null || lesson?.challenge) return [];
  const view = { columns: state.panes[0]?.columns };
  return [{ shown: await call("frame", { run, view }), pinned: true }];
}

/** Plays for as long as the page is open. A hidden page makes no requests. */
export async function runClock() {
  for (let last = performance.now(); ;) {
    const wait = state.disconnected ? RETRY_MS : state.following ? LIVE_MS : IDLE_MS;
    if (state.disconnected || !state.playing || !state.panes.some(inFlight)) {
      await new Promise((resolve) => setTimeout(resolve, wait));
    }
    await new Promise(requestAnimationFrame);
    const now = performance.now();
    const elapsed = Math.min(MAX_ELAPSED_MS, Math.round(now - last));
    last = now;
    if (state.playing) await serialize(() => advance(elapsed), report);
    else if (state.disconnected || can("follow")) await serialize(reload, report);
  }
}

/** @param {number} elapsed_ms */
async function advance(elapsed_ms) {
  if (!state.playing) return;
  if (state.following) return moveTo(undefined);
  const candidates = movingPanes().filter(canAdvance);
  const pane = candidates.find(inFlight) ?? candidates[0];
  if (!pane) return update({ playing: can("follow"), following: can("follow") });
  await show(pane, await call("play", { ...cursorOf(pane), elapsed_ms, speed: state.speed }));
  if (can("follow") && state.playing && state.at_us >= span().end) update({ following: true });
}

/** @param {number | undefined} at_us */
async function moveTo(at_us) {
  for (const pane of movingPanes()) await load(pane, at_us);
  update({ at_us: Math.max(...movingPanes().map((pane) => pane.shown.frame.at_us)) });
}

async function reload() {
  for (const pane of state.panes) await load(pane, pane.shown.frame.at_us);
}

/** Reloads the frames after a change of view. */
export function refresh() {
  enqueue(reload);
}

export function pause() {
  update({ playing: false, following: false });
  // The page is busy until a frame that is on its way has arrived.
  enqueue(async () => {});
}

export function togglePlay() {
  if (state.playing) return pause();
  enqueue(async () => {
    if (!movingPanes().some(canAdvance) && !can("follow")) await moveTo(span().start);
    update({ playing: true });
  });
}

/** Moves to the newest frame, and follows a live cluster from there. */
export function toEnd() {
  enqueue(async () => {
    await moveTo(can("follow") ? undefined : span().end);
    if (can("follow")) update({ playing: true, following: true });
  });
}

/**
 * Pauses at a time. While a request is under way, only the latest time is kept.
 * @param {number} time
 */
export function seek(time) {
  const waiting = state.scrub_us !== null;
  update({ scrub_us: Math.round(time), playing: false, following: false });
  if (waiting) return;
  enqueue(async () => {
    try {
      for (let target = null; target !== state.scrub_us;) {
        target = state.scrub_us;
        await moveTo(target ?? undefined);
      }
    } finally {
      update({ scrub_us: null });
    }
  });
}

/**
 * Moves to the nearest meaningful moment of any pane.
 * @param {1 | -1} direction
 */
export function step(direction) {
  pause();
  enqueue(async () => {
    const results = [];
    for (const pane of movingPanes()) {
      const shown = await call("step", { ...cursorOf(pane), direction });
      const distance = ((shown.busy?.target_us ?? shown.frame.at_us) - state.at_us) * direction;
      results.push({ pane, shown, distance: distance > 0 ? distance : Number.MAX_VALUE });
    }
    const [nearest] = results.sort((a, b) => a.distance - b.distance);
    await show(nearest.pane, nearest.shown);
  });
}

/**
 * Performs actions at the cursor. A paused simulator stays paused, so that one can step through
 * their effects.
 * @param {Action[]} actions
 * @param {Pane} [target] The pane to act on, unless the panes are linked.
 */
export function act(actions, target) {
  enqueue(async () => {
    if (can("follow")) await moveTo(undefined);
    const chosen = target && !target.pinned ? target : activePane();
    const { lesson } = chosen.shown;
    const resumes = can("follow") || (lesson !== null && !lesson.challenge);
    if (!resumes && !state.playing && !explainedPause) {
      explainedPause = true;
      notify("Time is paused. Step forward or play to see the effect.", "info", {
        label: "Resume",
        choose: () => update({ playing: true }),
      });
    }
    for (const pane of state.linked ? state.panes : [chosen]) {
      const before = pane.shown;
      pane.shown = await settle(await call("act", { ...cursorOf(pane), actions }), viewOf(pane));
      if (pane.shown.run.id !== before.run.id) forked(pane, before);
    }
    if (resumes) update({ playing: true, following: can("follow") });
  });
}

/**
 * @param {Pane} pane
 * @param {Shown} original
 */
function forked(pane, original) {
  if (original.lesson) return arrange([{ shown: pane.shown }]);
  if (state.panes.length > 1) return;
  const action = {
    label: "Compare with the original",
    choose: () => enqueue(() => beside(original.run.id)),
  };
  notify(`Forked the run at ${seconds(state.at_us)}.`, "info", action);
}

/**
 * @param {Shown} original
 * @param {Shown} copy
 */
function arrangeFork(original, copy) {
  arrange([
    { shown: original, label: "Original" },
    { shown: copy, label: "Fork" },
  ]);
}

/** @param {RunId} run The run to show on the left of the current one. */
async function beside(run) {
  const { shown } = activePane();
  const original = await call("frame", { run, at_us: state.at_us, view: viewOf() });
  arrangeFork(await settle(original, viewOf()), shown);
}

/** Labels two runs as an original and its fork. Actions then go to the fork. */
export function showAsFork() {
  const [original, copy] = state.panes;
  arrangeFork(original.shown, copy.shown);
}

/** Shows a copy of the run next to it. Actions then go to the copy. */
export function fork() {
  enqueue(async () => {
    const pane = activePane();
    const shown = await settle(await call("fork", cursorOf(pane)), viewOf(pane));
    if (!pane.shown.lesson) return arrangeFork(pane.shown, shown);
    update({ playing: true });
    arrange([{ shown }]);
  });
}

/**
 * Shows the run next to a replay of it with one change.
 * @param {Change} change
 */
export function vary(change) {
  enqueue(async () => {
    const pane = activePane();
    const copy = pane.shown.lesson
      ? await settle(await call("fork", cursorOf(pane)), viewOf(pane))
      : pane.shown;
    const varied = await call("vary", { ...cursorOf(pane), run: copy.run.id, change });
    const before = state.panes;
    const linked = state.linked;
    if (before.length > 1 && !pane.shown.lesson) {
      const undo = { label: "Undo", choose: () => enqueue(async () => arrange(before, linked)) };
      notify("The comparison replaced the other run.", "info", undo);
    }
    arrange(
      [{ shown: copy, label: "Original" }, { shown: await settle(varied, viewOf(pane)) }],
      true,
    );
  });
}

/** @param {string} id An entry of `Hello.comparisons`. */
export async function compare(id) {
  const { left, right } = await call("compare", { id });
  arrange([{ shown: await settle(left, {}) }, { shown: await settle(right, {}) }], true);
  update({ welcome: false, partition: undefined, lesson: null, playing: true });
}

/** @param {Pane} pane The pane to keep. */
export function keepOnly(pane) {
  enqueue(async () => arrange([{ shown: pane.shown }]));
}

/** @param {string} name */
export function selectPartition(name) {
  for (const pane of state.panes) pane.fromOffset = undefined;
  update({ partition: name });
  refresh();
}

/** @param {typeof state.inspector} inspector */
export function inspect(inspector) {
  if (inspector && !allowsPanel(inspector)) return;
  update({ inspector });
  refresh();
}
