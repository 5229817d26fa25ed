// Draws the clients' timelines: a lane for each on one time axis, and a list of what happened.
// The lab and explore's report both use it, so it reads no state of the page.

/** @import { ClientItem, ClientTimeline, ClientTimelines, ClusterMark } from "../api.js" */
/** @import { Child } from "./dom.js" */
/** @import { IconName } from "./widgets.js" */
import { h } from "./dom.js";
import { badge, clamp, icon } from "./widgets.js";

/** @type {Record<ClientItem["kind"] | ClusterMark["kind"] | "frozen", IconName>} */
const ICONS = {
  error: "danger",
  retry: "restart",
  stall: "waiting",
  duplicate: "compare",
  "possible-duplicate": "compare",
  rewind: "back",
  rebalance: "fork",
  commit: "check",
  abort: "close",
  write: "producer",
  read: "consumer",
  outage: "blocked",
  exit: "power",
  note: "info",
  redelivery: "back",
  accept: "check",
  release: "restart",
  reject: "close",
  action: "next",
  leader: "leader",
  program: "play",
  frozen: "frozen",
};

/**
 * A mark as an event. Only a program that starts or resumes gets the icon of its kind.
 * @param {ClusterMark} mark
 */
function markEvent(mark) {
  const { change = "started" } = mark;
  /** @type {keyof typeof ICONS} */
  let kind = mark.kind;
  if (change !== "started" && change !== "thawed") kind = change === "frozen" ? "frozen" : "exit";
  return { ...mark, kind, from_us: mark.at_us, tone: "plain" };
}

/** The kinds that a lane draws as a bar. The others, except notes, are icons. */
const BARS = new Set(["write", "read", "commit", "accept", "stall"]);

/** Icons that are closer than this share of the axis stand side by side, one of each kind. */
const CLUSTER_WIDTH = 0.07;

/**
 * @typedef {object} Options
 * @property {string | null} selected The client to which the list is limited.
 * @property {(id: string | null) => void} select
 * @property {(at_us: number) => void} [seek] Makes the times in the list buttons.
 * @property {Child} [controls]
 */

/** @typedef {(at_us: number) => number} Scale Maps a time to its share of the axis. */

/**
 * @param {ClientTimelines} view
 * @param {Options} options
 */
export function clientTimelines(view, options) {
  const { from_us, at_us, clients, omissions } = view;
  const notes = omissions.map((text) => h("p.ct-omission.waiting", {}, icon("info"), text));
  if (clients.length === 0) {
    return h("div.ct.ct-empty", {}, h("p.muted", {}, "No client has been seen so far."), notes);
  }
  /** @type {Scale} */
  const scale = (time) => clamp((time - from_us) / Math.max(1, at_us - from_us), 0, 1);
  const selected = clients.find(({ id }) => id === options.selected);
  return h(
    "div.ct",
    {},
    h(
      "div.ct-lanes",
      { role: "group", "aria-label": "Clients", tabindex: 0 },
      options.controls,
      axis(view, scale),
      clients.map((client) => lane(client, view.marks, scale, client === selected, options.select)),
      view.origin_unix_us !== undefined && clockNote(view.origin_unix_us),
      notes,
    ),
    h(
      "div.ct-history",
      { role: "group", "aria-label": "What happened", tabindex: 0 },
      h("ol.ct-list", {}, rows(selected ? [selected] : clients, view, options.seek)),
    ),
  );
}

/** @param {number} origin_us */
function clockNote(origin_us) {
  const start = new Date(origin_us / 1000).toLocaleString("en-GB", {
    dateStyle: "medium",
    timeStyle: "long",
  });
  return h("p.ct-zone.muted", {}, `Clock times are in your time zone. 0 s is ${start}.`);
}

/**
 * The time of day, as an application's log has it.
 * @param {number} unix_us
 */
function wallClock(unix_us) {
  const date = new Date(unix_us / 1000);
  const datetime = date.toISOString();
  const text = date.toTimeString().slice(0, 8) + datetime.slice(-5, -1);
  return h("time.ct-clock", { datetime, title: datetime }, text);
}

/** @param {number} share */
function percent(share) {
  return `${(share * 100).toFixed(2)}%`;
}

/**
 * The times, and the marks of the cluster.
 * @param {ClientTimelines} view
 * @param {Scale} scale
 */
function axis({ from_us, at_us, marks }, scale) {
  const wanted = Math.max(1000, (at_us - from_us) / 5);
  const power = 10 ** Math.floor(Math.log10(wanted));
  const step = power * ([1, 2, 5].find((factor) => factor * power >= wanted) ?? 10);
  const ticks = [];
  for (let time = Math.ceil(from_us / step) * step; time <= at_us; time += step) {
    const style = { "--at": percent(scale(time)) };
    ticks.push(h("span.ct-tick", { style }, `${time / 1e6} s`));
  }
  const events = marks.map(markEvent);
  return h(
    "div.ct-axis",
    { "aria-hidden": true },
    h("div.ct-ticks", {}, ticks),
    marks.length > 0 && h("div.ct-track.ct-cluster", {}, icons(events, scale)),
  );
}

/**
 * @param {{kind: keyof typeof ICONS, tone: string, from_us: number, text: string}[]} events
 * @param {Scale} scale
 */
function icons(events, scale) {
  /** @type {{at: number, kinds: Map<string, Child>}[]} */
  const clusters = [];
  for (const { kind, tone, from_us, text } of events) {
    const at = scale(from_us);
    if (at - (clusters.at(-1)?.at ?? -1) > CLUSTER_WIDTH) clusters.push({ at, kinds: new Map() });
    const { kinds } = clusters[clusters.length - 1];
    const symbol = h("span.ct-symbol", { class: [tone], title: text }, icon(ICONS[kind]));
    if (!kinds.has(kind)) kinds.set(kind, symbol);
  }
  return clusters.map(({ at, kinds }) =>
    h("span.ct-symbols", { style: { "--at": percent(at) } }, ...kinds.values()),
  );
}

/**
 * @param {ClientTimeline} client
 * @param {ClusterMark[]} marks
 * @param {Scale} scale
 * @param {boolean} pressed
 * @param {Options["select"]} select
 */
function lane(client, marks, scale, pressed, select) {
  const { id, description, status, totals, items } = client;
  const bars = items
    .filter(({ kind }) => BARS.has(kind))
    .map(({ kind, tone, from_us, at_us, text }) => {
      const [from, to] = [scale(from_us), scale(at_us)];
      const style = { "--at": percent(from), "--width": percent(to - from) };
      return h("span.ct-bar", { class: [tone, `ct-${kind}`], style, title: text });
    });
  const lines = marks.map(({ at_us }) =>
    h("span.ct-line", { style: { "--at": percent(scale(at_us)) } }),
  );
  const events = items.filter(({ kind }) => !BARS.has(kind) && kind !== "note");
  return h(
    "div.ct-lane",
    { key: id, class: [`ct-${status.state}`], role: "group", "aria-label": labelOf(client) },
    h(
      "div.ct-head",
      {},
      h(
        "button.ct-name",
        {
          type: "button",
          title: "List only this client",
          "aria-pressed": pressed,
          on: { click: () => select(pressed ? null : id) },
        },
        h("b", {}, nameOf(client)),
        " ",
        h("span.muted", {}, description),
      ),
      h(
        "span.ct-totals",
        {},
        totals.map(([kind, tone, text]) => badge(text, tone, ICONS[kind])),
      ),
    ),
    h("div.ct-track", { "aria-hidden": true }, lines, bars, icons(events, scale)),
    h("p.ct-status", { class: [status.tone] }, status.text),
  );
}

/** @param {ClientTimeline} client */
function nameOf({ name }) {
  return name || "(no client.id)";
}

/** @param {ClientTimeline} client */
function labelOf(client) {
  return `${nameOf(client)}, ${client.description}`;
}

/**
 * The items of `clients` and the marks, in order of time.
 * @param {ClientTimeline[]} clients
 * @param {ClientTimelines} view
 * @param {Options["seek"]} seek
 */
function rows(clients, { marks, origin_unix_us }, seek) {
  /** The shortest name that sets a client apart. @param {ClientTimeline} client */
  const who = (client) => {
    const namesakes = clients.filter(({ name }) => name === client.name);
    if (namesakes.length === 1) return clients.length > 1 && nameOf(client);
    const isOnly = namesakes.filter(({ role }) => role === client.role).length === 1;
    return `${nameOf(client)} ${isOnly ? client.role : client.description}`;
  };
  const all = [
    ...marks.map((it) => ({ ...markEvent(it), detail: null, name: null })),
    ...clients.flatMap((client) => {
      const name = who(client);
      return client.items.map((item) => ({ ...item, name }));
    }),
  ];
  return all
    .sort((a, b) => a.from_us - b.from_us)
    .map(({ kind, tone, from_us, text, detail, evidence, name }) => {
      const time = `${(from_us / 1e6).toFixed(2)} s`;
      const click = () => seek?.(from_us);
      return h(
        "li.ct-row",
        { key: `${name} ${kind} ${from_us}`, class: [tone, evidence && "ct-evidence"] },
        h(
          "div.ct-when",
          {},
          seek
            ? h("button.ct-time", { type: "button", title: "Go there", on: { click } }, time)
            : h("span.ct-time", {}, time),
          origin_unix_us !== undefined && wallClock(origin_unix_us + from_us),
        ),
        icon(ICONS[kind]),
        h(
          "p",
          {},
          name && h("b", {}, `${name}: `),
          text,
          evidence && [" ", badge("evidence", "info")],
          detail && h("span.ct-detail", {}, detail),
        ),
      );
    });
}
