// Draws what is aligned by offset: the ruler, record cells, ghosts and offset markers.

/** @import { Cell, ClientView, PartitionView, ReplicaView } from "../api.js" */
/** @import { Pane } from "./state.js" */
import { h } from "./dom.js";
import { refresh } from "./session.js";
import { button, clamp, icon, remaining, ring } from "./widgets.js";

/** @typedef {PartitionView["window"]} Window */

const EPOCH_COLOURS = 6;

/** The width of a marker's label, in cells. */
const LABEL_WIDTH = 0.55;

const TRANSACTIONS = {
  open: ["open", "in an open transaction"],
  committed: ["txn", "in a committed transaction"],
  aborted: ["aborted", "in an aborted transaction"],
  commit: ["marker", "commit marker"],
  abort: ["marker", "abort marker"],
};

/**
 * The style that places an element at an offset, or at the nearest edge of the window.
 * @param {number} offset
 * @param {Window} window
 */
function at(offset, { from, to }) {
  return { "--at": clamp(offset, from, to) - from };
}

/**
 * @param {number} first
 * @param {number} end
 */
function range(first, end) {
  return Array.from({ length: Math.max(0, end - first) }, (_, index) => first + index);
}

/** @param {PartitionView} partition */
function leaderOf({ replicas, leader }) {
  return replicas.find((replica) => replica.node === leader);
}

/**
 * @param {Pane} pane
 * @param {PartitionView} partition
 */
export function ruler(pane, { window }) {
  const { from, to, first, last } = window;
  /** @param {number} direction */
  const pan = (direction) => {
    const target = from + direction * Math.ceil((to - from) / 2);
    pane.fromOffset = target + to - from > last ? undefined : Math.max(first, target);
    if (direction < 0) pane.fromOffset ??= first;
    refresh();
  };
  return h(
    "div.row.ruler",
    {},
    h(
      "div.ruler-name",
      {},
      (first < from || last > to) && [
        button("Older offsets", () => pan(-1), {
          icon: "left",
          kind: "quiet bare small",
          disabled: first >= from,
        }),
        button("Newer offsets", () => pan(1), {
          icon: "right",
          kind: "quiet bare small",
          disabled: last <= to,
        }),
      ],
      "offset",
    ),
    h(
      "div.track",
      { "aria-hidden": true },
      range(from, to).map((offset) => h("span.offset", { style: at(offset, window) }, offset)),
    ),
  );
}

/**
 * The leader's high watermark, as a line through all replicas with the committed side shaded.
 * @param {PartitionView} partition
 */
export function watermark(partition) {
  const offset = leaderOf(partition)?.high_watermark;
  if (offset === undefined) return null;
  const { from, to } = partition.window;
  const outside = offset < from || offset > to;
  return h(
    "div.water",
    {
      class: [outside && "outside", offset - from > (to - from) * 0.6 && "flip"],
      style: at(offset, partition.window),
    },
    h(
      "span.flag",
      {},
      offset < from && icon("left"),
      "High watermark ",
      h("b", {}, offset),
      offset > to && icon("right"),
    ),
  );
}

/**
 * One replica's records.
 * @param {ReplicaView} replica
 * @param {PartitionView} partition
 * @param {boolean} blamed Whether the explanation names it.
 */
export function logView(replica, partition, blamed) {
  const { window } = partition;
  /** @param {Cell} cell */
  const visible = ({ offset }) => offset >= window.from && offset < window.to;
  const leaderEnd = leaderOf(partition)?.log_end ?? 0;
  const missing = blamed
    ? range(Math.max(replica.log_end, window.from), Math.min(leaderEnd, window.to))
    : [];
  const end = Math.max(replica.log_end, (missing.at(-1) ?? -1) + 1);
  const truncated = replica.ghosts.filter(visible);
  // Ghosts stay in place until other records take their offsets, and then move above them.
  const displaced =
    truncated.some(({ offset }) => offset < end) || (blamed && replica.lag !== null);
  return h(
    "div.track.log",
    {},
    displaced && truncated.length > 0 && h("div.ghosts", {}, ghosts(truncated, window)),
    h(
      "div.cells",
      {},
      !displaced && ghosts(truncated, window),
      replica.cells.filter(visible).map((cell) => cellView(cell, window, false)),
      missing.map((offset) =>
        h(
          "span.missing",
          {
            key: offset,
            style: at(offset, window),
            title: `Offset ${offset} has not been fetched`,
          },
          "?",
        ),
      ),
      blamed &&
        replica.lag &&
        h(
          "span.after",
          { style: at(end, window) },
          h("span.callout", {}, ring(replica.lag), `Leaves the ISR in ${remaining(replica.lag)}`),
        ),
      truncated.length === 0 &&
        !(blamed && replica.lag) &&
        replica.cells.some((cell) => cell.lost) &&
        h(
          "span.after",
          { style: at(end, window) },
          h("span.ghost-note.lost", {}, icon("danger"), "Missing on the leader"),
        ),
      h("span.own-watermark", {
        style: at(replica.high_watermark, window),
        hidden: replica.high_watermark < window.from || replica.high_watermark > window.to,
      }),
    ),
    markers(replica, window),
    replica.disagreement &&
      h("p.disagreement", {}, icon("differs"), h("span", {}, replica.disagreement)),
  );
}

/**
 * @param {Cell[]} cells
 * @param {Window} window
 */
function ghosts(cells, window) {
  if (cells.length === 0) return null;
  // Where an offset was truncated more than once, a lost record is the one to show.
  const ordered = cells.toSorted((a, b) => Number(a.lost) - Number(b.lost));
  const shown = [...new Map(ordered.map((cell) => [cell.offset, cell])).values()];
  const lost = shown.some((cell) => cell.lost);
  const end = Math.max(...shown.map((cell) => cell.offset)) + 1;
  return [
    ...shown.map((cell) => cellView(cell, window, true)),
    h(
      "span.after",
      { style: at(end, window) },
      h(
        "span.ghost-note",
        { class: [lost && "lost"] },
        lost && icon("danger"),
        lost ? "Acknowledged, then lost" : "Truncated",
      ),
    ),
  ];
}

/**
 * @param {Cell} cell
 * @param {Window} window
 * @param {boolean} ghost
 */
function cellView(cell, window, ghost) {
  const [tag, transaction] = cell.transaction ? TRANSACTIONS[cell.transaction] : [];
  const isMarker = tag === "marker";
  const description = [
    `Offset ${cell.offset}${cell.value === null || isMarker ? "" : `: ${cell.value}`}`,
    cell.epoch !== null && `leader epoch ${cell.epoch}`,
    ghost ? "truncated" : cell.committed ? "committed" : "uncommitted",
    cell.acknowledged && "acknowledged",
    cell.lost && "lost",
    transaction,
  ]
    .filter(Boolean)
    .join(", ");
  const value = isMarker ? cell.transaction : (cell.value ?? "•");
  return h(
    "span.cell",
    {
      key: cell.offset,
      class: [
        cell.epoch !== null && `epoch-${cell.epoch % EPOCH_COLOURS}`,
        ghost ? "ghost" : cell.committed ? "committed" : "uncommitted",
        cell.lost && "lost",
        cell.transaction && `transaction-${cell.transaction}`,
        (value?.length ?? 0) > 3 && "long",
        value?.length === 1 && "short",
      ],
      style: at(cell.offset, window),
      role: "img",
      title: description,
      "aria-label": description,
    },
    h("span.value", {}, value),
    h(
      "span.epoch",
      {},
      cell.epoch !== null && `e${cell.epoch}`,
      tag && !isMarker && h("span.transaction", {}, tag),
    ),
    cell.acknowledged && h("span.tick", {}, icon("check")),
  );
}

/**
 * Labels a replica's four offsets. Where labels would overlap, they make room for the HW label.
 * @param {ReplicaView} replica
 * @param {Window} window
 */
function markers(replica, window) {
  const all = [
    { offset: replica.log_start, label: "start", name: "Log start offset" },
    { offset: replica.last_stable, label: "LSO", name: "Last stable offset" },
    { offset: replica.high_watermark, label: "HW", name: "High watermark" },
    { offset: replica.log_end, label: "end", name: "Log end offset" },
  ];
  // At the left edge there is no room for labels before HW, which then stands for them too.
  const isCrowded = replica.high_watermark === window.from;
  const shown = all
    .filter(({ offset }) => offset >= window.from && offset <= window.to)
    .filter(
      ({ offset, label }) =>
        !isCrowded || offset > window.from || label === "HW" || label === "end",
    )
    .sort((a, b) => a.offset - b.offset);
  const lefts = shown.map(({ offset }) => offset - window.from - LABEL_WIDTH / 2);
  for (let index = shown.findIndex(({ label }) => label === "HW") - 1; index >= 0; index--) {
    lefts[index] = Math.min(lefts[index], lefts[index + 1] - LABEL_WIDTH);
  }
  let free = -LABEL_WIDTH / 2;
  const labels = shown.map(({ offset, label, name }, index) => {
    const left = Math.max(free, lefts[index]);
    free = left + LABEL_WIDTH;
    const distinct = label === "LSO" && offset !== replica.high_watermark;
    return h(
      "span.marker",
      {
        key: label,
        class: [label.toLowerCase(), distinct && "distinct"],
        style: { "--at": left.toFixed(2) },
        title: `${name}: ${offset}`,
      },
      label,
    );
  });
  return h(
    "div.markers",
    { role: "img", "aria-label": all.map(({ name, offset }) => `${name} ${offset}`).join(", ") },
    shown.map(({ offset, label }) => h("span.notch", { key: label, style: at(offset, window) })),
    labels,
    replica.log_end < window.from &&
      h("span.behind", {}, icon("left"), `ends at ${replica.log_end}`),
  );
}

/**
 * Points at the next offset that a consumer reads.
 * @param {ClientView} client
 * @param {Window} window
 */
export function position({ position: offset }, window) {
  if (offset === null) return null;
  const direction = offset < window.from ? "left" : offset >= window.to ? "right" : "up";
  return h(
    "span.position",
    {
      style: at(Math.min(offset, window.to - 1), window),
      role: "img",
      title: `Position ${offset}`,
      "aria-label": `Position ${offset}`,
    },
    icon(direction),
    offset,
  );
}

export function legend() {
  /**
   * @param {string} kind
   * @param {string} label
   */
  const entry = (kind, label) => h("li", {}, h("span.swatch", { class: [kind] }), label);
  return h(
    "ul.legend",
    { "aria-label": "Legend" },
    entry("committed", "committed"),
    entry("uncommitted", "uncommitted"),
    h("li", {}, h("span.tick", {}, icon("check")), "acknowledged"),
    entry("ghost", "truncated"),
    h("li", {}, h("b", {}, "e0"), "leader epoch"),
    h("li.optional", {}, h("b", {}, "LSO"), "last stable offset"),
    h("li.optional", {}, h("b", {}, "ISR"), "in-sync replicas"),
  );
}
