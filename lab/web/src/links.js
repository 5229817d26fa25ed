// Groups a frame's messages into links between two rows, and describes each link in a label.

/** @import { Arrow, Endpoint, FaultView, Frame, NodeId } from "../api.js" */
/** @import { MenuItem, Pane } from "./state.js" */
import { h } from "./dom.js";
import { emphasis, isAllowed, isShown } from "./elements.js";
import { cargo } from "./log.js";
import { openMenu } from "./overlays.js";
import { act, inspect } from "./session.js";
import { can, state } from "./state.js";
import { icon, ring } from "./widgets.js";

/**
 * @typedef {object} Link
 * @property {string} key
 * @property {string} row The row that holds its label: the requester's, or the quorum's.
 * @property {string} peer The broker's row at its other end.
 * @property {(string | number)[]} elements The names by which a lesson hides its ends.
 * @property {[NodeId, NodeId] | null} nodes The requesting and the responding node, if they differ.
 * @property {boolean} peerIsAbove
 * @property {Arrow[]} messages Those in its label, oldest first.
 * @property {Arrow | undefined} main The one that matters most.
 * @property {number} rank How much that one matters.
 * @property {Arrow[]} flying
 * @property {FaultView[]} faults
 */

export const QUORUM_ROW = "quorum";

/** Messages that a node handles as a controller, which belong to the quorum's row. */
const CONTROLLER_APIS = new Set(["AlterPartition", "BrokerHeartbeat", "Metadata"]);

/** How long a delivered message stays highlighted. */
const FRESH_US = 300_000;
const LIVE_FRESH_US = 700_000;

/** A message that follows a notable response within this time does not take attention from it. */
const FOLLOW_UP_US = 50_000;

/** @param {Endpoint} endpoint */
export function rowOf(endpoint) {
  return `${typeof endpoint} ${endpoint}`;
}

/** @param {Arrow} arrow */
function parties({ kind, from, to }) {
  return kind === "request" ? [from, to] : [to, from];
}

/**
 * Whether a message travels from the link's peer to its row.
 * @param {Arrow} arrow
 * @param {Link} link
 */
export function isInward(arrow, link) {
  return (arrow.kind === "request") === (link.row === QUORUM_ROW);
}

/**
 * How much a message matters now, from 0 for idle traffic.
 * @param {Arrow} arrow
 * @param {Frame} frame
 */
function rankOf(arrow, frame) {
  if (!isActive(arrow, frame)) return arrow.state === "dropped" ? 1 : 0;
  if (arrow.state === "flying") return 5;
  if (arrow.state === "held" || (arrow.state === "parked" && arrow.api === "Produce")) return 4;
  return arrow.kind === "response" && (arrow.record_count > 0 || arrow.tone !== "info") ? 3 : 2;
}

/**
 * @param {Arrow[]} messages Oldest first.
 * @param {Frame} frame
 */
function mainOf(messages, frame) {
  const active = messages.filter((arrow) => isActive(arrow, frame));
  const newest = Math.max(...active.map((arrow) => arrow.arrives_us ?? 0));
  return messages
    .filter(
      (arrow) => rankOf(arrow, frame) !== 3 || newest - (arrow.arrives_us ?? newest) < FOLLOW_UP_US,
    )
    .sort((a, b) => rankOf(a, frame) - rankOf(b, frame))
    .at(-1);
}

/**
 * The messages of one link that its label lists: the last request and response, and before them
 * the response that brought records a moment ago.
 * @param {Arrow[]} arrows Oldest first.
 * @param {Frame} frame
 */
function listed(arrows, frame) {
  /** @param {Arrow["kind"]} kind */
  const last = (kind) =>
    arrows.findLast((arrow) => arrow.kind === kind && rankOf(arrow, frame) >= 4) ??
    arrows.findLast((arrow) => arrow.kind === kind);
  const [request, response] = [last("request"), last("response")];
  const fetched = arrows.filter((arrow) => arrow.api === "Fetch" && arrow.kind === "response");
  const loaded =
    arrows.at(-1)?.api === "Fetch" &&
    fetched.findLast((arrow) => arrow.record_count > 0 && isActive(arrow, frame));
  // The response to an earlier request would read as the response to the one that is waiting.
  const outdated =
    request &&
    response &&
    request.state !== "delivered" &&
    response.state === "delivered" &&
    (request.api !== "Fetch" || !isActive(response, frame));
  const isEmpty = response?.state === "delivered" && response.tone === "info";
  const redundant = loaded && isEmpty && !isShown("high-watermark");
  return arrows.filter(
    (arrow) =>
      arrow === request || arrow === loaded || (arrow === response && !outdated && !redundant),
  );
}

/**
 * Each row has a link to the broker that it used last, and to any other with a message under way.
 * @param {Frame} frame
 */
export function linksOf(frame) {
  if (!isShown("messages")) return [];
  const replicas = frame.partition?.replicas.map((replica) => replica.node) ?? [];
  const leader = frame.partition?.leader ?? null;
  /**
   * @param {string} row
   * @param {string | number} element
   * @param {(Endpoint | null)[]} usual The requester and the responder while there is no message.
   * @param {Arrow[]} arrows
   * @returns {Link[]}
   */
  const linksOfRow = (row, element, usual, arrows) => {
    const latest = arrows.at(-1);
    const pairs = [
      latest ? parties(latest) : usual,
      ...arrows.filter((arrow) => rankOf(arrow, frame) >= 4).map(parties),
    ];
    const side = row === QUORUM_ROW ? 0 : 1;
    return [...new Map(pairs.map((pair) => [pair[side], pair]))].flatMap(([peer, [from, to]]) => {
      if (typeof peer !== "number" || !replicas.includes(peer) || rowOf(peer) === row) return [];
      if (!isShown(element) || !isShown(peer)) return [];
      const own = arrows.filter((arrow) => parties(arrow)[side] === peer);
      const messages = listed(own, frame);
      const main = mainOf(messages, frame);
      /** @type {Link["nodes"]} */
      const nodes =
        typeof from === "number" && typeof to === "number" && from !== to ? [from, to] : null;
      return {
        key: `${row} ${peer}`,
        row,
        peer: rowOf(peer),
        elements: [element, peer],
        nodes,
        peerIsAbove:
          typeof element !== "number" || replicas.indexOf(peer) < replicas.indexOf(element),
        messages,
        main,
        rank: main ? rankOf(main, frame) : -1,
        flying: own.filter((arrow) => arrow.state === "flying"),
        faults: frame.faults.filter(
          (fault) => nodes && affects(fault, nodes, row === QUORUM_ROW ? "control" : "data"),
        ),
      };
    });
  };
  const control = frame.arrows.filter((arrow) => CONTROLLER_APIS.has(arrow.api));
  /** @param {Endpoint} endpoint */
  const sentBy = (endpoint) =>
    frame.arrows.filter((arrow) => !control.includes(arrow) && parties(arrow)[0] === endpoint);
  const hasProducer = frame.clients.some((client) => client.kind === "producer");
  return [
    ...replicas
      .filter((node) => node !== leader)
      .flatMap((node) => linksOfRow(rowOf(node), node, [node, leader], sentBy(node))),
    ...frame.clients.flatMap(({ id, kind, node }) =>
      linksOfRow(rowOf(id), kind, [id, node], sentBy(id)),
    ),
    ...(hasProducer ? [] : linksOfRow(rowOf("producer"), "producer", ["producer", leader], [])),
    ...linksOfRow(
      QUORUM_ROW,
      "controller",
      [leader, frame.quorum.leader],
      control.filter(
        (arrow) => arrow.major && (arrow.api !== "Metadata" || isActive(arrow, frame)),
      ),
    ),
  ];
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
export function isActive(arrow, frame) {
  if (arrow.state === "held") return true;
  if (!arrow.major || (arrow.api === "Metadata" && arrow.state === "delivered")) return false;
  return (
    arrow.state === "flying" ||
    (arrow.state === "parked" && arrow.api === "Produce") ||
    frame.at_us - (arrow.arrives_us ?? arrow.sent_us) < (state.following ? LIVE_FRESH_US : FRESH_US)
  );
}

/** @param {Arrow} arrow */
export function toneOf(arrow) {
  if (arrow.state === "dropped") return "danger";
  if (arrow.state === "held" || (arrow.state === "parked" && arrow.api === "Produce"))
    return "waiting";
  return arrow.tone;
}

/**
 * A link is lit with the messages, and not dimmed while its row is lit.
 * @param {Link} link
 */
export function linkEmphasis({ elements: [own] }) {
  return emphasis(own) === "spotlit" && emphasis("messages") === "dimmed"
    ? null
    : emphasis("messages");
}

/**
 * A message's label, without the terms that the lesson has yet to introduce.
 * @param {Arrow} arrow
 */
export function wording({ label }) {
  let text = label;
  if (!isShown("high-watermark")) text = text.replace(/, HW \d+$/, "");
  if (!isShown("epochs")) text = text.replace(/, last epoch \d+$/, "");
  if (!isShown("epochs")) text = text.replace(/^Diverged: .* (\d+)$/, "Logs differ from offset $1");
  if (isShown("acknowledgements")) return text;
  const stored = isShown("offsets") ? "Stored at $1" : "Stored";
  return text.replace(/, acks=\w+$/, "").replace(/^Ack (.*)/, stored);
}

/**
 * @param {Arrow} arrow
 * @param {Link} link
 * @param {Frame} frame
 */
function messageView(arrow, link, frame) {
  const inward = isInward(arrow, link);
  const vertical = link.peerIsAbove === inward ? "down" : "up";
  const direction = link.row.startsWith("string") ? (inward ? "left" : "right") : vertical;
  const parked = arrow.state === "parked" && isShown("purgatory");
  return h(
    "span.message",
    {
      class: [
        isActive(arrow, frame) && `active ${toneOf(arrow)}`,
        arrow === link.main && "main",
        rankOf(arrow, frame) >= 3 && "notable",
      ],
      title: arrow.fields.map((field) => field.join(": ")).join("\n"),
    },
    h("span.direction", { class: [`to-${direction}`] }, icon("up")),
    h(
      "span.message-body",
      {},
      h("span.hidden-label", {}, `${arrow.kind}: `),
      // An error's name may wrap after an underscore.
      h(
        "span.message-text",
        {},
        wording(arrow)
          .split(/(?<=_)/)
          .map((part) => [part, h("wbr")]),
      ),
      cargo(arrow),
      (parked || arrow.state === "held" || arrow.state === "dropped") &&
        h(
          "span.message-state",
          { class: [arrow.state, parked && emphasis("purgatory") === "spotlit" && "spotlit"] },
          arrow.parked && ring(arrow.parked),
          arrow.state,
        ),
    ),
  );
}

/**
 * The labels of a row's links, as buttons that open their menus. `drawWires` positions them.
 * @param {Pane} pane
 * @param {Link[]} links
 * @param {string} row
 */
export function linkLabels(pane, links, row) {
  const { frame, lesson } = pane.shown;
  const reading = lesson !== null && lesson.page.kind !== "challenge";
  /** @param {Link} link */
  const label = (link) => {
    const nodes = can("act") && !pane.pinned ? link.nodes : null;
    if (link.messages.length + link.faults.length === 0 && (!nodes || reading)) return null;
    const name = link.nodes ? `Link between nodes ${link.nodes.join(" and ")}` : "Messages";
    const [fault] = link.faults;
    /** @param {MouseEvent} event */
    const click = (event) =>
      nodes ? openMenu(event, name, linkMenu(pane, link, nodes)) : inspect("messages");
    return h(
      "button.link",
      {
        key: link.key,
        type: "button",
        class: [link.main && link.rank > 1 && `active ${toneOf(link.main)}`, linkEmphasis(link)],
        title: link.main ? wording(link.main) : name,
        "data-link": link.key,
        "aria-haspopup": nodes ? "menu" : null,
        on: { click },
      },
      h("span.hidden-label", {}, `${name}. `),
      h(
        "span.messages",
        {},
        link.messages.map((arrow) => messageView(arrow, link, frame)),
      ),
      fault &&
        h(
          "span.link-fault",
          { title: fault.label },
          icon(fault.kind === "cut" || fault.kind === "drop" ? "close" : "waiting"),
          h("span.hidden-label", {}, fault.label),
        ),
    );
  };
  return links.filter((link) => link.row === row).map(label);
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
  const allowed = choices.filter(
    ({ actions: [action] }) =>
      action && isAllowed(typeof action === "string" ? action : Object.keys(action)[0]),
  );
  return [
    ...allowed.map(({ label, hint, actions }) => ({
      label,
      hint,
      choose: () => act(actions, pane),
    })),
    { label: "Show decoded messages", choose: () => inspect("messages") },
  ];
}
