// The first screen of the simulator, and the list of lessons and challenges.

/** @import { Hello } from "../api.js" */
/** @import { Child } from "./dom.js" */
import { h } from "./dom.js";
import { chooseFile, newCluster, openLesson } from "./files.js";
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

/** The lessons and challenges that every lab has. They are numbered in this order. */
export function builtIn() {
  return state.hello?.lessons.filter(({ id }) => !isCustom(id)) ?? [];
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

/** @param {Entry} entry */
function lessonTile(entry) {
  const done = isCompleted(entry.id);
  const mark = h(
    "span.tile-number",
    { class: [done && "done"] },
    done
      ? [icon("check"), h("span.hidden-label", {}, "Completed")]
      : builtIn().indexOf(entry) + 1 || icon(entry.kind === "challenge" ? "goal" : "lessons"),
  );
  return tile(entry, () => openLesson(entry.id), mark);
}

/** @param {"h2" | "h3"} heading */
function catalog(heading) {
  /** @type {[string, string, Entry[]][]} */
  const groups = [
    ["This course", "", state.hello?.lessons.filter(({ id }) => isCustom(id)) ?? []],
    [
      "Lessons",
      "About five minutes each. You predict what happens, and the cluster shows the answer.",
      builtIn().filter(({ kind }) => kind !== "challenge"),
    ],
    [
      "Challenges",
      "Reach a goal with a few controls. The lab checks the result.",
      builtIn().filter(({ kind }) => kind === "challenge"),
    ],
  ];
  return [
    ...groups
      .filter(([, , entries]) => entries.length > 0)
      .map(([title, text, entries]) =>
        h(
          "div.catalog",
          { key: title },
          h("div.catalog-head", {}, h(heading, {}, title), h("p.muted", {}, text)),
          h("div.tiles", {}, entries.map(lessonTile)),
        ),
      ),
    h("div.dialog-actions", {}, button("Open your own lesson", chooseFile, { icon: "open" })),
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
  const [first] = builtIn();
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
            button("Start lesson 1", () => openLesson(first.id), { kind: "primary", icon: "play" }),
          button("Free play", newCluster, { title: "A running cluster with every control" }),
        ),
      ),
      illustration(),
    ),
    catalog("h2"),
  );
}
