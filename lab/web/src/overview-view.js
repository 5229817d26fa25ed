// Draws an overview of partitions and groups. It knows nothing of the lab's state, because the
// report of `highwater explore` draws one too.

/** @import { GroupRow, Overview, PartitionRow } from "../api.js" */
/** @import { Child } from "./dom.js" */
import { h, render, valueOf } from "./dom.js";
import { brokerSet } from "./widgets.js";

/**
 * What the reader has chosen to see.
 * @typedef {object} Selection
 * @property {string} query
 * @property {boolean} internal Whether internal topics are listed.
 * @property {Map<string, number>} limits The length of each list that was extended.
 */

/**
 * @typedef {object} Host
 * @property {() => void} redraw Called after the selection has changed.
 * @property {(partition: string) => void} [show] Called on a click on a partition.
 * @property {string} [shown] The partition to highlight.
 */

/** @typedef {Host & {selection: Selection, isLong: boolean}} Context */

/**
 * @template T
 * @typedef {{title: string, hint?: string, number?: boolean, cell: (row: T) => Child}} Column
 */

/** The initial lengths of the lists, and the rows that "Show more" adds. */
const FIRST = { groups: 3, members: 6, offsets: 6, partitions: 30 };
const MORE = 100;

/** From this many rows on, the overview starts with a summary and a filter. */
const FILTER_ROWS = 10;

const SEVERITY = { danger: 0, waiting: 1, info: 2, ok: 2 };

/** @returns {Selection} */
export function newSelection() {
  return { query: "", internal: false, limits: new Map() };
}

/**
 * Draws an overview that does not change into an element.
 * @param {Element} element
 * @param {Overview} overview
 */
export function mountOverview(element, overview) {
  const selection = newSelection();
  const redraw = () => render(element, [overviewContent(overview, selection, { redraw })]);
  redraw();
}

/**
 * @param {Overview} overview
 * @param {Selection} selection
 * @param {Host} host
 */
export function overviewContent({ partitions, groups, notes }, selection, host) {
  const listed = partitions.filter((row) => selection.internal || !row.internal);
  const isLong = selection.query !== "" || listed.length + (groups?.length ?? 0) >= FILTER_ROWS;
  const context = { ...host, selection, isLong };
  /** @param {Event} event */
  const input = (event) => {
    selection.query = valueOf(event);
    host.redraw();
  };
  const sections = [groupsView(groups, context), partitionsView(partitions, listed, context)];
  return h(
    "div.overview",
    {},
    isLong && summaryView(listed),
    notes.map((note) => h("p.overview-note", {}, note)),
    isLong &&
      h("input.overview-filter", {
        type: "search",
        placeholder: "Filter by topic or group",
        "aria-label": "Filter partitions and groups",
        value: selection.query,
        on: { input },
      }),
    h("div.overview-sections", {}, groups?.length ? sections : sections.reverse()),
  );
}

/**
 * @param {PartitionRow[]} all
 * @param {PartitionRow[]} listed
 * @param {Context} context
 */
function partitionsView(all, listed, context) {
  const { selection } = context;
  const rows = listed
    .filter(({ name }) => matches(name, context))
    .sort((a, b) => Number(a.internal) - Number(b.internal) || SEVERITY[a.tone] - SEVERITY[b.tone]);
  const knowsReplicas = all.some((row) => row.followers);
  /** @type {(Column<PartitionRow> | false)[]} */
  const columns = [
    { title: "Leader", cell: (row) => row.leader ?? faint("none") },
    knowsReplicas && { title: "ISR", cell: isrView },
    HIGH_WATERMARK,
    knowsReplicas && {
      title: "Follower lag",
      hint: "The records that each follower has yet to fetch from the leader",
      cell: followersView,
    },
    knowsReplicas && {
      title: "State",
      cell: (row) => (row.health ? stateView(row.health, row.tone) : unknown()),
    },
  ];
  const internal = all.filter((row) => row.internal).length;
  const toggle = () => {
    selection.internal = !selection.internal;
    context.redraw();
  };
  const [shown, more] = limited("partitions", rows, FIRST.partitions, context);
  return h(
    "div.overview-section",
    { key: "partitions", role: "group", "aria-label": "Partitions" },
    context.isLong ? h("p.overview-head", {}, h("b", {}, "Partitions")) : summaryView(listed),
    rows.length > 0
      ? tableView("Partitions", columns, shown, context)
      : listed.length > 0 && h("p.overview-note", {}, "No partition matches."),
    h(
      "p.overview-actions",
      {},
      more,
      internal > 0 &&
        action(
          `${selection.internal ? "Hide" : "Show"} ${count(internal, "internal partition")}`,
          toggle,
        ),
    ),
  );
}

/** @param {PartitionRow[]} rows */
function summaryView(rows) {
  /** @type {Map<string, PartitionRow[]>} */
  const problems = new Map();
  for (const row of rows) {
    if (!row.health || row.tone === "ok") continue;
    if (!problems.has(row.health)) problems.set(row.health, []);
    problems.get(row.health)?.push(row);
  }
  return h(
    "p.overview-head",
    {},
    h("b", {}, count(rows.length, "partition")),
    [...problems].map(([health, same]) =>
      stateView(`${number(same.length)} ${health}`, same[0].tone),
    ),
  );
}

/** @param {PartitionRow} row */
function isrView({ isr }) {
  return isr
    ? h("span.overview-isr", {}, isr.length > 0 ? brokerSet(isr) : faint("empty"))
    : unknown();
}

/** @param {PartitionRow} row */
function followersView({ followers, leader }) {
  if (leader === null) return faint("no leader");
  if (!followers?.length) return faint("no followers");
  const sorted = [...followers].sort((a, b) => a.node - b.node);
  return sorted.map(({ node, lag, outage }) =>
    h(
      "span.overview-follower",
      { title: lag === null ? `No fetch of broker ${node} from this leader is known` : null },
      faint(`${node}: `),
      lag !== null ? h(lag > 0 ? "b" : "span", {}, number(lag)) : !outage && unknown(),
      outage && faint(lag === null ? outage : `, ${outage}`),
      " ",
    ),
  );
}

/**
 * @param {GroupRow[] | null} groups
 * @param {Context} context
 */
function groupsView(groups, context) {
  const found = (groups ?? []).filter(
    ({ id, partitions }) =>
      matches(id, context) || partitions.some(({ name }) => matches(name, context)),
  );
  const [shown, more] = limited("groups", found, FIRST.groups, context);
  const absence = !groups
    ? "Groups are unknown: a trace does not record them."
    : groups.length > 0
      ? "No group matches."
      : "No consumer groups.";
  return h(
    "div.overview-section",
    { key: "groups", role: "group", "aria-label": "Groups" },
    groups &&
      groups.length > 1 &&
      h("p.overview-head", {}, h("b", {}, count(groups.length, "group"))),
    found.length > 0
      ? shown.map((group) => groupView(group, context))
      : h("p.overview-note", {}, absence),
    h("p.overview-actions", {}, more),
  );
}

/**
 * @param {GroupRow} group
 * @param {Context} context
 */
function groupView(group, context) {
  const { id, lag, generation, coordinator } = group;
  const rows = group.partitions.filter(
    ({ name }) => matches(id, context) || matches(name, context),
  );
  if (rows.length > FIRST.offsets) rows.sort((a, b) => (b.lag ?? -1) - (a.lag ?? -1));
  const [offsets, moreOffsets] = limited(`offsets ${id}`, rows, FIRST.offsets, context);
  const [members, moreMembers] = limited(`members ${id}`, group.members, FIRST.members, context);
  /** @type {Column<GroupRow["partitions"][number]>[]} */
  const columns = [
    { title: "Member", cell: (row) => h("span.overview-name", {}, row.member ?? faint("none")) },
    {
      title: "Committed",
      hint: "The committed offset: the next one that the group reads",
      number: true,
      cell: (row) => (row.committed === null ? faint("none") : number(row.committed)),
    },
    HIGH_WATERMARK,
    {
      title: "Lag",
      hint: "The high watermark minus the committed offset",
      number: true,
      cell: (row) =>
        row.lag === null ? unknown() : h(row.lag ? "b" : "span", {}, number(row.lag)),
    },
  ];
  const facts = [
    count(group.member_count, "member"),
    generation !== null && `generation ${generation}`,
    coordinator !== null && `coordinator ${coordinator}`,
    group.stale && "last known state",
  ];
  const total = lag === null ? "unknown" : `${group.lag_incomplete ? "≥ " : ""}${number(lag)}`;
  const state = group.stale ? "coordinator unavailable" : group.state;
  const omitted = group.partition_count - group.partitions.length;
  return h(
    "div.overview-group",
    { key: id, role: "group", "aria-label": `Group ${id}` },
    h(
      "p.overview-head",
      {},
      h("b.overview-name", {}, faint(group.share ? "Share group " : "Group "), id),
      state && stateView(state, group.tone),
      group.partition_count > 0 && h("b.overview-total", {}, faint("Lag "), total),
    ),
    h("p.overview-note", {}, facts.filter(Boolean).join(" · ")),
    members.length > 0 &&
      h(
        "ul.overview-members",
        { "aria-label": "Members" },
        members.map(({ id, label, assignment }) =>
          h(
            "li",
            { title: `Member id ${id}` },
            h("b", {}, label),
            " ",
            assignment || faint(assignment === null ? "assignment unknown" : "no partitions"),
          ),
        ),
        moreMembers && h("li.overview-more", {}, moreMembers),
      ),
    offsets.length > 0 && tableView(`Offsets of group ${id}`, columns, offsets, context),
    h("p.overview-actions", {}, moreOffsets),
    omitted > 0 &&
      h("p.overview-note", {}, `Not listed: ${count(omitted, "partition")} with no more lag.`),
  );
}

/** @type {Column<{high_watermark: number | null}>} */
const HIGH_WATERMARK = {
  title: "HW",
  hint: "The leader's high watermark",
  number: true,
  cell: (row) => (row.high_watermark === null ? unknown() : number(row.high_watermark)),
};

/**
 * A table with a partition in each row.
 * @template {{name: string}} T
 * @param {string} label
 * @param {(Column<T> | false)[]} wanted
 * @param {T[]} rows
 * @param {Context} context
 */
function tableView(label, wanted, rows, { show, shown }) {
  const columns = wanted.filter((column) => column !== false);
  /** @param {T} row */
  const rowView = (row) =>
    h(
      "tr",
      {
        key: row.name,
        class: [show && "overview-link", row.name === shown && "overview-shown"],
        on: { click: () => show?.(row.name) },
      },
      h(
        "th.overview-name",
        { scope: "row" },
        show
          ? h("button", { type: "button", "aria-current": row.name === shown }, row.name)
          : row.name,
      ),
      columns.map((it) => h("td", { class: [it.number && "overview-number"] }, it.cell(row))),
    );
  const titles = columns.map(({ title, hint, number }) =>
    h("th", { scope: "col", title: hint, class: [number && "overview-number"] }, title),
  );
  return h(
    "table.overview-table",
    { "aria-label": label },
    h("thead", {}, h("tr", {}, h("th", { scope: "col" }, "Partition"), titles)),
    h("tbody", {}, rows.map(rowView)),
  );
}

/**
 * The start of a list, and the button that extends it.
 * @template T
 * @param {string} name
 * @param {T[]} items
 * @param {number} initial
 * @param {Context} context
 * @returns {[T[], ReturnType<typeof h> | false]}
 */
function limited(name, items, initial, { selection, redraw }) {
  const limit = selection.limits.get(name) ?? initial;
  const rest = items.length - limit;
  const extend = () => {
    selection.limits.set(name, limit + MORE);
    redraw();
  };
  const label = rest > MORE ? `Show ${MORE} more of ${number(rest)}` : `Show ${rest} more`;
  return [items.slice(0, limit), rest > 0 && action(label, extend)];
}

/**
 * @param {string} name
 * @param {Context} context
 */
function matches(name, { selection }) {
  return name.toLowerCase().includes(selection.query.trim().toLowerCase());
}

/**
 * @param {string} label
 * @param {() => void} click
 */
function action(label, click) {
  return h("button.overview-action", { type: "button", on: { click } }, label);
}

/**
 * @param {string} text
 * @param {string} tone
 */
function stateView(text, tone) {
  return h("span.overview-state", { "data-tone": tone }, text);
}

/** @param {string} text */
function faint(text) {
  return h("span.overview-faint", {}, text);
}

function unknown() {
  return faint("unknown");
}

/** @param {number} value */
function number(value) {
  return value.toLocaleString("en-US");
}

/**
 * @param {number} value
 * @param {string} noun
 */
function count(value, noun) {
  return `${number(value)} ${noun}${value === 1 ? "" : "s"}`;
}
