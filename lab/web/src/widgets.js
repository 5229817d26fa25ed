// Icons, buttons and text formats that all views share.

/** @import { Countdown, Tone } from "../api.js" */
/** @import { Child, Props } from "./dom.js" */
import { h } from "./dom.js";

const CIRCLE = "M12 3a9 9 0 1 0 0 18a9 9 0 0 0 0-18z";

/** Stroked paths on a 24 by 24 grid. */
const ICONS = {
  logo: "M5 7h8M5 12h8M5 17h5M17 4v16",
  ok: `${CIRCLE}M8 12.5l3 3l5-6.5`,
  info: `${CIRCLE}M12 11v5M12 7.8v.2`,
  waiting: "M6 3h12M6 21h12M7.5 3v3.5L12 12l-4.5 5.5V21M16.5 3v3.5L12 12l4.5 5.5V21",
  danger: "M12 3.5L2.5 20h19zM12 10v4.5M12 17.2v.1",
  check: "M5 12.5l4.5 4.5L19 7",
  close: "M6 6l12 12M18 6L6 18",
  down: "M6 9.5l6 6l6-6",
  left: "M14.5 6l-6 6l6 6",
  right: "M9.5 6l6 6l-6 6",
  next: "M4 12h15M13 6l6 6l-6 6",
  reply: "M20 12H5M11 6l-6 6l6 6",
  play: "M8 5v14l11-7z",
  pause: "M7 5h2.5v14H7zM14.5 5H17v14h-2.5z",
  back: "M6 6v12M18 6v12l-8.5-6z",
  forward: "M18 6v12M6 6v12l8.5-6z",
  restart: "M4 4v5h5M4.5 9A8 8 0 1 1 4 13",
  fork: "M3 12h6l5-6h7M9 12l5 6h7M18 3l3 3l-3 3M18 15l3 3l-3 3",
  compare: "M3.5 5h7v14h-7zM13.5 5h7v14h-7z",
  lessons: "M12 6.5C10 5 7 4.5 3 5v13.5c4-.5 7 0 9 1.5c2-1.5 5-2 9-1.5V5c-4-.5-7 0-9 1.5V20",
  share:
    "M10 14a4 4 0 0 0 5.7 0l3.5-3.5a4 4 0 0 0-5.7-5.7l-1 1M14 10a4 4 0 0 0-5.7 0l-3.5 3.5a4 4 0 0 0 5.7 5.7l1-1",
  open: "M3 6a1 1 0 0 1 1-1h5l2 2.5h9a1 1 0 0 1 1 1V18a1 1 0 0 1-1 1H4a1 1 0 0 1-1-1z",
  export: "M12 4v11M7.5 10.5L12 15l4.5-4.5M4 16v4h16v-4",
  events: "M9 6h11M9 12h11M9 18h11M4 6h.5M4 12h.5M4 18h.5",
  table: "M4 5h16v14H4zM4 10h16M10 10v9",
  theme: "M20 14.5A8.5 8.5 0 0 1 9.5 4A8.5 8.5 0 1 0 20 14.5z",
  help: `${CIRCLE}M9.5 9.5a2.5 2.5 0 1 1 3.5 2.3c-.7.4-1 .9-1 1.7M12 16.8v.1`,
  leader: "M4 18L3 7l5.5 4L12 5l3.5 6L21 7l-1 11z",
  frozen: "M12 3v18M4.2 7.5l15.6 9M19.8 7.5l-15.6 9M9.5 4.5L12 6.5l2.5-2M9.5 19.5l2.5-2l2.5 2",
  power: "M12 3v9M7 6.3a8 8 0 1 0 10 0",
  blocked: `${CIRCLE}M5.7 5.7l12.6 12.6`,
  differs: "M5 9h14M5 15h14M16 4L8 20",
  producer: "M21 3L3 10.5l7.5 3l3 7.5zM21 3L10.5 13.5",
  consumer: "M3 13l3-8h12l3 8v6H3zM3 13h5l1.5 2.5h5L16 13h5",
  quorum: "M12 3l8 3v6c0 4.5-3.5 7.5-8 9c-4.5-1.5-8-4.5-8-9V6z",
  up: "M12 20V5M6 11l6-6l6 6",
  sequence: "M5 3v18M19 3v18M5 7l14 3M19 14L5 17",
  clients: "M3 7h7M14 7h7M3 12h12M19 12h2M3 17h3M10 17h11",
  overview: "M4 4h6.5v6.5H4zM13.5 4H20v6.5h-6.5zM4 13.5h6.5V20H4zM13.5 13.5H20V20h-6.5z",
  present: "M3 4h18M5 4v11h14V4M12 15v3M8 21l4-3l4 3",
  goal: "M5 21V4M5 4h13l-3 4.5l3 4.5H5",
};

/** @typedef {keyof typeof ICONS} IconName */

/** @param {IconName} name */
export function icon(name) {
  return h(
    "svg.icon",
    { class: [`icon-${name}`], viewBox: "0 0 24 24", "aria-hidden": true },
    h("path", { d: ICONS[name] }),
  );
}

/**
 * @typedef {object} ButtonOptions
 * @property {IconName} [icon]
 * @property {string} [kind] Classes: `primary`, `quiet`, `small`, and `bare` to hide the label.
 * @property {string} [title]
 * @property {boolean} [disabled] A disabled button keeps the focus, unlike with the attribute.
 * @property {boolean} [pressed]
 * @property {boolean} [menu] Whether it opens a menu.
 */

/**
 * @param {string} label
 * @param {(event: MouseEvent) => unknown} click
 * @param {ButtonOptions} [options]
 */
export function button(label, click, options = {}) {
  return h(
    "button.button",
    {
      type: "button",
      class: [options.kind],
      title: options.title ?? (options.kind?.includes("bare") ? label : null),
      "aria-disabled": options.disabled || null,
      "aria-pressed": options.pressed,
      "aria-haspopup": options.menu ? "menu" : null,
      on: { click: (event) => options.disabled || click(event) },
    },
    options.icon && icon(options.icon),
    h("span.label", {}, label),
    options.menu && icon("down"),
  );
}

/**
 * A labelled group of buttons of which one is pressed.
 * @template T
 * @param {string} name
 * @param {[value: T, label: string][]} options
 * @param {T} current
 * @param {(value: T) => unknown} choose
 */
export function segmented(name, options, current, choose) {
  return h(
    "div.segmented",
    { role: "group", "aria-label": name },
    options.map(([value, label]) =>
      h(
        "button",
        { type: "button", "aria-pressed": value === current, on: { click: () => choose(value) } },
        label,
      ),
    ),
  );
}

/**
 * @param {Child} label
 * @param {Tone | "plain" | "strong"} tone
 * @param {IconName} [name]
 * @param {Props} [props]
 */
export function badge(label, tone, name, props = {}) {
  return h("span.badge", { ...props, class: [tone] }, name && icon(name), label);
}

/**
 * A ring that empties as the time runs out.
 * @param {Countdown} countdown
 */
export function ring({ remaining_ms, total_ms }) {
  const left = Math.max(0, Math.min(1, remaining_ms / (total_ms || 1)));
  return h("span.ring", { style: { "--left": left.toFixed(2) }, "aria-hidden": true });
}

/**
 * Plain text, in which each line is a paragraph and only `backticks` have a meaning.
 * @param {string} text
 * @param {string} [selector] The element of a paragraph. A button cannot contain a `p`.
 */
export function prose(text, selector = "p") {
  /** @param {string} paragraph */
  const spans = (paragraph) =>
    paragraph.split(/`([^`\n]+)`/).map((part, index) => (index % 2 ? h("code", {}, part) : part));
  return text
    .trim()
    .split(/\n\s*/)
    .map((paragraph) => h(selector, {}, spans(paragraph)));
}

/**
 * Broker ids in braces, so that a single id does not read as a count.
 * @param {number[]} ids
 */
export function brokerSet(ids) {
  return ids.length > 0 ? `{${ids.toSorted((a, b) => a - b).join(", ")}}` : "empty";
}

/** @param {number} us */
export function seconds(us) {
  return `${(us / 1e6).toFixed(3)} s`;
}

/** @param {Countdown} countdown */
export function remaining({ remaining_ms }) {
  return `${Math.ceil(remaining_ms / 1000)} s`;
}

/** @param {number} number */
export function grouped(number) {
  return number.toLocaleString("en-US");
}

/**
 * @param {number} value
 * @param {number} min
 * @param {number} max
 */
export function clamp(value, min, max) {
  return Math.max(min, Math.min(max, value));
}
