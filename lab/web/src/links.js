// Draws messages as arrows beside the rows. Each row has one link, to the node that it sends
// requests to. Its last request is written above the line and the last response below.

/** @import { Arrow, Endpoint, FaultView, Frame, NodeId } from "../api.js" */
/** @import { MenuItem, Pane } from "./state.js" */
import { find, h, render } from "./dom.js";
import { openMenu } from "./overlays.js";
import { act, inspect } from "./session.js";
import { can, state } from "./state.js";
import { clamp, icon, ring } from "./widgets.js";

/**
 * @typedef {object} Link
 * @property {string} row The row that shows its labels.
 * @property {string} peer The row at its other end.
 * @property {[NodeId, NodeId] | null} nodes The requesting and the responding node, if they differ.
 * @property {Arrow} [request]
 * @property {Arrow} [response]
 * @property {FaultView[]} faults
 */

export const QUORUM_ROW = "quorum";

/** Messages that a node handles as a controller, which belong to the quorum's row. */
const CONTROLLER_APIS = new Set(["AlterPartition", "BrokerHeartbeat", "Metadata"]);

/** How long a delivered message stays highlighted. */
const FRESH_US = 300_000;
const LIVE_FRESH_US = 700_000;

const LANE_GAP = 9;
const PORT_GAP = 10;

const reducedMotion = matchMedia("(prefers-reduced-motion: reduce)");

/** @param {Endpoint} endpoint */
export function rowOf(endpoint) {
  return `${typeof endpoint} ${endpoint}`;
}

/** @param {Arrow} arrow */
function parties({ kind, from, to }) {
  return kind === "request" ? [from, to] : [to, from];
}

/**
 * Orders arrows so that the one to show comes last.
 * @param {Arrow} a
 * @param {Arrow} b
 */
function byRelevance(a, b) {
  /** @param {Arrow} arrow */
  const rank = (arrow) =>
    arrow.major && arrow.state === "flying" ? 2 : arrow.state === "held" ? 1 : 0;
  return rank(a) - rank(b) || a.sent_us - b.sent_us || a.id - b.id;
}

/**
 * @param {Frame} frame
 * @returns {Map<string, Link>} The links by row.
 */
export function linksOf(frame) {
  const replicas = new Set(frame.partition?.replicas.map((replica) => replica.node));
  const leader = frame.partition?.leader ?? null;
  /** @type {Map<string, Link>} */
  const links = new Map();
  /**
   * @param {string} row
   * @param {Endpoint | null} requester
   * @param {Endpoint | null} responder
   * @param {Arrow[]} arrows
   */
  const add = (row, requester, responder, arrows) => {
    const latest = arrows.toSorted(byRelevance).at(-1);
    const [from, to] = latest ? parties(latest) : [requester, responder];
    const peer = row === QUORUM_ROW ? from : to;
    if (typeof peer !== "number" || !replicas.has(peer) || rowOf(peer) === row) return;
    const own = arrows
      .filter((arrow) => String(parties(arrow)) === String([from, to]))
      .sort(byRelevance);
    /** @type {Link["nodes"]} */
    const nodes =
      typeof from === "number" && typeof to === "number" && from !== to ? [from, to] : null;
    links.set(row, {
      row,
      peer: rowOf(peer),
      nodes,
      request: own.findLast((arrow) => arrow.kind === "request"),
      response: own.findLast((arrow) => arrow.kind === "response"),
      faults: frame.faults.filter(
        (fault) => nodes && affects(fault, nodes, row === QUORUM_ROW ? "control" : "data"),
      ),
    });
  };
  const control = frame.arrows.filter((arrow) => CONTROLLER_APIS.has(arrow.api));
  /** @param {Endpoint} endpoint */
  const sentBy = (endpoint) =>
    frame.arrows.filter((arrow) => !control.includes(arrow) && parties(arrow)[0] === endpoint);
  for (const node of replicas) if (node !== leader) add(rowOf(node), node, leader, sentBy(node));
  for (const client of frame.clients)
    add(rowOf(client.id), client.id, client.node, sentBy(client.id));
  add(
    QUORUM_ROW,
    leader,
    frame.quorum.leader,
    control.filter(
      (arrow) =>
        arrow.major && (arrow.api !== "Metadata" || arrow.to === leader || isActive(arrow, frame)),
    ),
  );
  return links;
}

/**
 * @param {FaultView} fault
 * @param {[NodeId, NodeId]} nodes
 * @param {FaultView["plane"]} traffic
 */
function affects({ kind, from, to, plane }, [a, b], traffic) {
  const matches = ((from ?? a) === a && (to ?? b) === b) || ((from ?? b) === b && (to ?? a) === a);
  return matches && kind !== "client" && (plane ?? traffic) === traffic;
}

/**
 * Whether a message deserves attention now.
 * @param {Arrow} arrow
 * @param {Frame} frame
 */
function isActive(arrow, frame) {
  if (arrow.state === "held") return true;
  if (!arrow.major || (arrow.api === "Metadata" && arrow.state === "delivered")) return false;
  return (
    arrow.state === "flying" ||
    (arrow.state === "parked" && arrow.api === "Produce") ||
    frame.at_us - (arrow.arrives_us ?? arrow.sent_us) < (state.following ? LIVE_FRESH_US : FRESH_US)
  );
}

/** @param {Arrow} arrow */
function toneOf(arrow) {
  if (arrow.state === "dropped") return "danger";
  if (arrow.state === "held" || (arrow.state === "parked" && arrow.api === "Produce"))
    return "waiting";
  return arrow.tone === "danger" ? "danger" : "info";
}

/**
 * The labels of a row's link, as a button that opens the link's menu.
 * @param {Pane} pane
 * @param {Link | undefined} link
 */
export function linkLabel(pane, link) {
  if (!link) return null;
  const { frame } = pane.shown;
  /** @param {Arrow | undefined} arrow */
  const message = (arrow) =>
    arrow &&
    h(
      "span.message",
      {
        class: [isActive(arrow, frame) && `active ${toneOf(arrow)}`],
        title: arrow.fields.map((field) => field.join(": ")).join("\n"),
      },
      arrow.label,
    );
  const stopped = [link.request, link.response].find(
    (arrow) => arrow && arrow.state !== "flying" && arrow.state !== "delivered",
  );
  // The response to an earlier request would read as the response to the one that is waiting.
  const outdated =
    link.response &&
    stopped &&
    stopped === link.request &&
    (stopped.api !== "Fetch" || !isActive(link.response, frame));
  const name = link.nodes ? `Link between nodes ${link.nodes.join(" and ")}` : "Messages";
  const [fault] = link.faults;
  /** @param {MouseEvent} event */
  const click = (event) =>
    link.nodes && can("act")
      ? openMenu(event, name, linkMenu(pane, link, link.nodes))
      : inspect("messages");
  return h(
    "button.link",
    { type: "button", "aria-haspopup": link.nodes && can("act") ? "menu" : null, on: { click } },
    h("span.hidden-label", {}, `${name}. `),
    h("span.link-line", {}, message(link.request)),
    h(
      "span.link-line",
      {},
      !outdated && message(link.response),
      stopped &&
        h(
          "span.message-state",
          { class: [isActive(stopped, frame) && `active ${toneOf(stopped)}`] },
          stopped.parked && ring(stopped.parked),
          h("span", {}, stopped.state),
        ),
    ),
    fault &&
      h(
        "span.link-fault",
        { title: fault.label },
        icon(fault.kind === "cut" || fault.kind === "drop" ? "close" : "waiting"),
        h("span.hidden-label", {}, fault.label),
      ),
  );
}

/**
 * @param {Pane} pane
 * @param {Link} link
 * @param {[NodeId, NodeId]} nodes
 * @returns {MenuItem[]}
 */
function linkMenu(pane, link, [from, to]) {
  const message = link.row === QUORUM_ROW ? "AlterPartition" : "Fetch";
  const choices = [
    ...link.faults.map((fault) => ({ label: "Repair", hint: fault.label, actions: fault.remove })),
    {
      label: "Cut the link",
      hint: "No message passes in either direction.",
      actions: [{ cut: { from, to } }],
    },
    {
      label: "Slow it down",
      hint: "Messages take 500 ms longer in each direction.",
      actions: [{ slow: { from, to, both_ways: true, latency_ms: 500 } }],
    },
    {
      label: `Hold ${message} requests`,
      hint: "They are delivered when you repair the link.",
      actions: [{ hold: { message, from, to } }],
    },
    {
      label: `Drop ${message} responses`,
      hint: "Requests arrive, but their responses are lost.",
      actions: [{ drop: { message: `response:${message}`, from: to, to: from } }],
    },
  ];
  return [
    ...choices.map(({ label, hint, actions }) => ({
      label,
      hint,
      choose: () => act(actions, pane),
    })),
    { label: "Show decoded messages", choose: () => inspect("messages") },
  ];
}

/**
 * Draws the lines, once the rows have been laid out.
 * @param {HTMLElement} board
 * @param {Frame} frame
 */
export function drawLinks(board, frame) {
  const origin = board.getBoundingClientRect();
  const zoom = origin.width / board.offsetWidth;
  /** @type {Map<string, DOMRect>} */
  const cards = new Map();
  for (const card of board.querySelectorAll("[data-row]"))
    cards.set(card.getAttribute("data-row") ?? "", card.getBoundingClientRect());
  const wires = [...linksOf(frame).values()].flatMap((link) => {
    const [own, peer] = [cards.get(link.row), cards.get(link.peer)];
    if (!own || !peer) return [];
    /** @param {DOMRect} card */
    const middle = (card) => Math.round((card.top + card.height / 2 - origin.top) / zoom);
    return [
      {
        link,
        x: Math.round((own.left - origin.left) / zoom) - 3,
        start: middle(own),
        end: middle(peer),
        lane: 0,
      },
    ];
  });

  // Short links take the inner lanes and the outer ports, so that links to one row do not cross.
  wires.sort((a, b) => Math.abs(a.end - a.start) - Math.abs(b.end - b.start));
  wires.forEach((wire, index) => {
    const overlapping = wires
      .slice(0, index)
      .filter(
        (other) =>
          Math.min(other.start, other.end) < Math.max(wire.start, wire.end) &&
          Math.max(other.start, other.end) > Math.min(wire.start, wire.end),
      );
    wire.lane = Math.max(-1, ...overlapping.map((other) => other.lane)) + 1;
  });
  const lanes = Math.max(3, ...wires.map((wire) => wire.lane));
  const ports = [
    ...wires.filter((wire) => wire.start < wire.end),
    ...wires.filter((wire) => wire.start > wire.end).reverse(),
  ];
  const shapes = wires.map((wire) => {
    const sharing = ports.filter((other) => other.link.peer === wire.link.peer);
    const gap = Math.min(PORT_GAP, 44 / sharing.length);
    // A row with a link of its own uses the middle of its card for that.
    const isTaken = wires.some((other) => other.link.row === wire.link.peer);
    const middle = wire.end + (isTaken ? Math.sign(wire.start - wire.end) * 22 : 0);
    const end = Math.round(middle + (sharing.indexOf(wire) - (sharing.length - 1) / 2) * gap);
    const lane = 2 + (lanes - wire.lane) * Math.min(LANE_GAP, (Math.min(wire.x, 44) - 16) / lanes);
    return wireView(wire.link, frame, { x: wire.x, lane, start: wire.start, end });
  });
  render(/** @type {Element} */ (find(".wires", board)), shapes);
}

/**
 * @param {Link} link
 * @param {Frame} frame
 * @param {{x: number, lane: number, start: number, end: number}} geometry
 */
function wireView(link, frame, { x, lane, start, end }) {
  const turn = Math.sign(end - start) * 8;
  const d = `M${x} ${start}H${lane + 8}q-8 0 -8 ${turn}V${end - turn}q0 ${turn} 8 ${turn}H${x}`;
  const arrows = [link.request, link.response]
    .filter((arrow) => arrow !== undefined)
    .sort(byRelevance);
  const arrow = arrows.findLast((candidate) => isActive(candidate, frame)) ?? arrows.at(-1);
  const active = arrow && isActive(arrow, frame);
  const outward = !arrow || (arrow.kind === "request") !== (link.row === QUORUM_ROW);
  const broken = link.faults.some((fault) => fault.kind === "cut");
  const parked = link.request?.state === "parked";

  // A live source reports a message after its delivery, so the packet replays its trip.
  const replay = active && state.following && arrow.state === "delivered" && !reducedMotion.matches;
  const moving = active && (arrow.state === "flying" || arrow.state === "held");
  const progress =
    arrow?.state === "flying" && !reducedMotion.matches ? clamp(arrow.progress, 0, 1) : 0.5;
  return h(
    "g.wire",
    {
      key: link.row,
      class: [active && `active ${toneOf(arrow)}`, broken && "broken", parked && "parked"],
    },
    h("path.line", { d }),
    arrow && !broken && h("path.head", { d: `M${x} ${outward ? end : start}l-7 -4v8z` }),
    (moving || replay) &&
      h("path.packet", {
        key: arrow.id,
        class: [replay && "replay", !outward && "inward"],
        d: "M8 0L-6 -7L-3 0L-6 7z",
        style: {
          "offset-path": `path("${d}")`,
          "offset-distance": `${(outward ? progress : 1 - progress) * 100}%`,
        },
      }),
  );
}
