// The first screen of the simulator, and the list of lessons and challenges.

/** @import { Hello } from "../api.js" */
/** @import { Child } from "./dom.js" */
import { h } from "./dom.js";
import { chooseFile, newCluster, openLesson } from "./files.js";
import { assignmentsLink } from "./manual.js";
import { isCompleted } from "./reading.js";
import { state, update } from "./state.js";
import { button, icon, prose } from "./widgets.js";

/** @typedef {Hello["lessons"][number]} Entry */

/**
 * Whether a teacher added the lesson, so that other labs do not have it.
 * @param {string} id
 */
export function isCustom(id) {
  return id.startsWith("custom-");
}

/**
 * @param {{title: string, summary: string}} entry
 * @param {() => unknown} click
 * @param {Child} [mark]
 */
export function tile({ title, summary }, click, mark) {
  return h(
    "button.tile",
    { type: "button", title: summary, on: { click } },
    mark,
    h(
      "span.tile-text",
      {},
      h("b", {}, title),
      h("span.tile-summary", {}, prose(summary, "span.paragraph")),
    ),
  );
}

/**
 * A built-in lesson's position within its track, counted from 1, and the length of that track.
 * @param {Entry} entry
 */
export function trackPosition(entry) {
  const entries = state.hello?.lessons.filter(({ track }) => track === entry.track) ?? [];
  return entry.track ? { position: entries.indexOf(entry) + 1, count: entries.length } : null;
}

/** @param {Entry} entry */
function lessonTile(entry) {
  const done = isCompleted(entry.id);
  const mark = h(
    "span.tile-number",
    { class: [done && "done"] },
    done
      ? [icon("check"), h("span.hidden-label", {}, "Completed")]
      : (trackPosition(entry)?.position ?? icon(entry.kind === "challenge" ? "goal" : "lessons")),
  );
  return tile(entry, () => openLesson(entry.id), mark);
}

/** @param {"h2" | "h3"} heading */
function catalog(heading) {
  const { lessons = [], tracks = [] } = state.hello ?? {};
  const groups = [
    { title: "This course", summary: "", entries: lessons.filter(({ id }) => isCustom(id)) },
    ...tracks.map((it) => ({ ...it, entries: lessons.filter(({ track }) => track === it.title) })),
  ];
  return [
    h(
      "p.muted",
      {},
      "Take the lessons in the order shown. Each lasts about five minutes: you predict what happens, and the cluster shows the answer.",
    ),
    ...groups
      .filter(({ entries }) => entries.length > 0)
      .map(({ title, summary, entries }) =>
        h(
          "div.catalog",
          { key: title },
          h("div.catalog-head", {}, h(heading, {}, title), h("p.muted", {}, summary)),
          h("div.tiles", {}, entries.map(lessonTile)),
        ),
      ),
    h(
      "div.dialog-actions",
      {},
      assignmentsLink(),
      button("Open your own lesson", chooseFile, { icon: "open" }),
    ),
  ];
}

export function showLessons() {
  update({ dialog: { title: "Lessons and challenges", kind: "wide", body: () => catalog("h3") } });
}

/** A still picture of a record on its way to the last replica. */
function illustration() {
  return h(
    "div.illustration",
    { role: "img", "aria-label": "A leader and two followers with copies of the same log" },
    [
      ["Broker 1", "leader", "abcd"],
      ["Broker 2", "follower", "abcd"],
      ["Broker 3", "follower", "abc"],
    ].map(([name, role, log]) =>
      h(
        "div.sketch-row",
        {},
        h("span.sketch-name", {}, h("b", {}, name), h("span.muted", {}, role)),
        [..."abcd"].map((value) =>
          h(
            "span.sketch-record",
            { class: [value === "d" && (log.includes(value) ? "new" : "awaited")] },
            log.includes(value) && value,
          ),
        ),
      ),
    ),
  );
}

export function welcomeView() {
  const first = state.hello?.lessons.find(({ id }) => !isCustom(id));
  return h(
    "main.welcome",
    { "aria-busy": state.commands > 0 },
    h(
      "div.hero",
      {},
      h(
        "div.hero-text",
        {},
        h("h2", {}, "See how Kafka replication works"),
        h(
          "p",
          {},
          "Kafka copies each record to several servers, so that one can fail. Follow a record through a simulated cluster, then break the cluster and see what survives.",
        ),
        h(
          "div.hero-actions",
          {},
          first &&
            button("Start with the basics", () => openLesson(first.id), {
              kind: "primary",
              icon: "play",
            }),
          button("Free play", newCluster, { title: "A running cluster with every control" }),
        ),
      ),
      illustration(),
    ),
    catalog("h2"),
  );
}
