// The bar that moves through time: play, step, speed, the scrubber and the latest event.

/** @import { Mark } from "../api.js" */
import { togglePresenter } from "./address.js";
import { h, valueOf } from "./dom.js";
import { allowsPanel, isShown } from "./elements.js";
import { resumeButton } from "./header.js";
import { VIEWS, openView, toggleView } from "./inspector.js";
import { openMenu } from "./overlays.js";
import { Poller } from "./poller.js";
import { fork, inspect, seek, span, step, toEnd, togglePlay, viewOf } from "./session.js";
import { activePane, can, state, update } from "./state.js";
import { selectEvent } from "./timeline.js";
import { call } from "./transport.js";
import { button, clamp, icon, seconds } from "./widgets.js";

const SPEEDS = [0.25, 0.5, 1, 2, 4, 10];

/** @type {Mark[]} */
let marks = [];
const poller = new Poller(500);

/** @param {1 | -1} direction */
export function changeSpeed(direction) {
  update({ speed: SPEEDS[clamp(SPEEDS.indexOf(state.speed) + direction, 0, SPEEDS.length - 1)] });
}

export function syncMarks() {
  const { run } = activePane().shown;
  poller.poll([run.id, run.event_count, state.partition], async () => {
    ({ marks } = await call("marks", { run: run.id, view: viewOf() }));
  });
}

export function playbackView() {
  const speeds = SPEEDS.map((speed) => ({
    label: `${speed}×`,
    checked: speed === state.speed,
    choose: () => update({ speed }),
  }));
  return h(
    "footer.playback",
    {},
    h(
      "div.transport",
      {},
      button("Step back", () => step(-1), {
        icon: "back",
        kind: "quiet bare",
        title: "Step back (Shift+←)",
      }),
      button(state.playing ? "Pause" : "Play", togglePlay, {
        icon: state.playing ? "pause" : "play",
        kind: "bare round",
        title: "Play or pause (Space)",
      }),
      button("Step forward", () => step(1), {
        icon: "forward",
        kind: "quiet bare",
        title: "Step to the next event (Shift+→)",
      }),
      can("follow")
        ? button(state.following ? "Live" : "Go live", toEnd, {
            kind: "quiet live",
            pressed: state.following,
          })
        : button(`${state.speed}×`, (event) => openMenu(event, "Speed", speeds), {
            kind: "quiet speed",
            menu: true,
            title: "Speed",
          }),
    ),
    scrubber(),
    h(
      "div.transport.wide-labels",
      {},
      activePane().shown.lesson ? lessonTools() : tools(),
      state.presenting &&
        !activePane().shown.lesson && [
          resumeButton(),
          button("Stop presenting", togglePresenter, { icon: "close", kind: "quiet bare" }),
        ],
    ),
  );
}

const FORK_HINT = "Copy the run up to here, and try something else";

function tools() {
  return [
    can("simulate") && button("Fork", fork, { icon: "fork", kind: "quiet", title: FORK_HINT }),
    ...VIEWS.map(({ tab, label, icon: name, hint }) =>
      button(label, () => toggleView(tab), {
        icon: name,
        kind: "quiet",
        pressed: openView() === tab,
        title: hint,
      }),
    ),
  ];
}

/** A lesson keeps the same tools in a menu, where they do not distract a beginner. */
function lessonTools() {
  const items = VIEWS.filter(({ tab }) => allowsPanel(tab)).map(({ tab, label, hint }) => ({
    label,
    hint,
    choose: () => inspect(tab),
  }));
  const { lesson } = activePane().shown;
  const panel = lesson?.page.panel;
  if (panel && items.length === 0)
    items.push({ label: "Panel", hint: "The table for this page", choose: () => inspect(panel) });
  if (!lesson?.challenge) items.unshift({ label: "Experiment", hint: FORK_HINT, choose: fork });
  return button("More", (event) => openMenu(event, "More", items), { kind: "quiet", menu: true });
}

function scrubber() {
  const { start, end } = span();
  const now = clamp(state.scrub_us ?? state.at_us, start, end);
  /** @param {number} time */
  const fraction = (time) => (end > start ? (time - start) / (end - start) : 1).toFixed(4);
  // Events are commentary, like the banner, and could give a question's answer away.
  const comments = isShown("banner") && allowsPanel("events");
  const latest =
    comments && activePane().shown.frame.recent.findLast((event) => event.at_us >= start);
  /** @param {KeyboardEvent} event */
  const keydown = (event) => {
    const direction = { ArrowLeft: -1, ArrowDown: -1, ArrowRight: 1, ArrowUp: 1 }[event.key];
    if (!direction) return;
    event.preventDefault();
    seek(clamp(now + (direction * (end - start)) / 100, start, end));
  };
  return h(
    "div.scrubber",
    {},
    h(
      "div.ticker",
      {},
      h("span.clock", {}, seconds(now)),
      latest &&
        h(
          "button.latest",
          {
            type: "button",
            title: "Show its cause and rule",
            on: { click: () => selectEvent(latest) },
          },
          h("span", {}, latest.text),
          icon("right"),
        ),
    ),
    h(
      "div.rail",
      { style: { "--played": fraction(now) } },
      h(
        "div.marks",
        { "aria-hidden": true },
        marks
          .filter((mark) => comments && mark.at_us >= start && mark.at_us <= end)
          .map((mark) =>
            h("span.mark", {
              key: mark.id,
              class: [mark.tone],
              style: { "--at": fraction(mark.at_us) },
            }),
          ),
      ),
      h("input", {
        type: "range",
        min: start,
        max: end,
        value: now,
        "aria-label": "Time",
        "aria-valuetext": `${Math.floor(now / 1e6)} of ${Math.floor(end / 1e6)} seconds`,
        on: { input: (event) => seek(Number(valueOf(event))), keydown },
      }),
    ),
  );
}
