// The rows of one partition: producers, replicas, consumers and the controller quorum.

/** @import { ClientView, Frame, NodeView, PartitionView, ReplicaView } from "../api.js" */
/** @import { Child, Props } from "./dom.js" */
/** @import { Link } from "./links.js" */
/** @import { Pane } from "./state.js" */
import { produceAction } from "./controls.js";
import { find, h } from "./dom.js";
import { QUORUM_ROW, drawLinks, linkLabel, linksOf, rowOf } from "./links.js";
import { logView, position, ruler, watermark } from "./log.js";
import { openMenu } from "./overlays.js";
import { act, refresh } from "./session.js";
import { can, state, update } from "./state.js";
import { badge, button, clamp, icon, remaining, ring } from "./widgets.js";

/** The number of producers, and of consumers, that are shown until the user asks for all. */
const CLIENT_ROWS = 2;

const MIN_ZOOM = 0.76;
const BOARD_PADDING = 10;

/** @type {WeakMap<HTMLElement, string>} What each board's zoom was computed for. */
const fitted = new WeakMap();

/** @param {Pane} pane */
export function boardView(pane) {
  const { frame } = pane.shown;
  const { partition } = frame;
  const links = linksOf(frame);
  return h(
    "div.board-scroll",
    { tabindex: 0, role: "group", "aria-label": "Replicas" },
    h(
      "div.board",
      {},
      h("svg.wires", { manual: true, "aria-hidden": true }),
      partition
        ? [
            clientRows(pane, partition, "producer", links),
            h(
              "div.logs",
              { style: { "--replicas": partition.replicas.length } },
              watermark(partition),
              ruler(pane, partition),
              partition.replicas.map((replica) =>
                replicaRow(pane, partition, replica, links.get(rowOf(replica.node))),
              ),
            ),
            clientRows(pane, partition, "consumer", links),
          ]
        : noTopic(pane),
      quorumRow(pane, links.get(QUORUM_ROW)),
    ),
  );
}

/**
 * Draws a pane's arrows, and reloads its frame if a different number of offsets fits.
 * @param {HTMLElement} element
 * @param {Pane} pane
 */
export function syncBoard(element, pane) {
  const board = find(".board", element);
  if (!board) return;
  fit(board, pane.shown.frame);
  drawLinks(board, pane.shown.frame);
  const [track, cell] = [find(".ruler .track", element), find(".offset", element)];
  if (!track || !cell?.offsetWidth) return;
  const columns = clamp(Math.floor(track.offsetWidth / cell.offsetWidth - 0.3), 2, 200);
  if (columns === pane.columns) return;
  pane.columns = columns;
  refresh();
}

/**
 * Shrinks a board that is a little too tall. Beyond that, it scrolls.
 * @param {HTMLElement} board
 * @param {Frame} frame
 */
function fit(board, { partition }) {
  const { clientWidth, clientHeight } = /** @type {HTMLElement} */ (board.parentElement);
  const parts = board.querySelectorAll(".row, .ghosts, .badge, .status").length;
  const layout = JSON.stringify([
    clientWidth,
    clientHeight,
    parts,
    partition?.replicas.map((replica) => replica.disagreement),
  ]);
  if (fitted.get(board) === layout) return;
  fitted.set(board, layout);
  board.classList.add("measuring");
  const zoom = clamp(
    Math.floor(((clientHeight - BOARD_PADDING) / board.offsetHeight) * 50) / 50,
    MIN_ZOOM,
    1,
  );
  board.classList.remove("measuring");
  board.style.setProperty("--zoom", String(zoom));
}

/** @param {Pane} pane */
function noTopic(pane) {
  const create = () => act([{ "create-topic": { topic: "orders" } }], pane);
  return h(
    "div.empty",
    {},
    h("p.empty-title", {}, "No topic yet"),
    h("p", {}, "A partition appears here as soon as a topic is created."),
    can("act") && pane.shown.frame.suggestions.length === 0 && button("Create a topic", create),
  );
}

/**
 * A node's element: a button if the node has a menu.
 * @param {string} kind
 * @param {Pane} pane
 * @param {NodeView | undefined} node
 * @param {Props} props
 * @param {Child[]} children
 */
function nodeElement(kind, pane, node, props, ...children) {
  if (!node || node.menu.length === 0 || pane.pinned) return h(`div.${kind}`, props, ...children);
  /** @param {MouseEvent} event */
  const click = (event) => {
    const items = node.menu.map(({ label, hint, actions }) => ({
      label,
      hint,
      choose: () => act(actions, pane),
    }));
    const { partition } = pane.shown.frame;
    const claimsToLead = partition?.replicas.some(
      (replica) => replica.node === node.id && replica.role === "leader",
    );
    if (partition && claimsToLead && partition.leader !== node.id && node.state === "running") {
      const choose = () => act([produceAction(partition, node.id)], pane);
      items.unshift({
        label: "Produce to this broker",
        hint: "Acts like a producer with stale metadata.",
        choose,
      });
    }
    openMenu(event, node.label, items);
  };
  return h(
    `button.${kind}`,
    { ...props, type: "button", "aria-haspopup": "menu", on: { click } },
    ...children,
    icon("down"),
  );
}

/** @param {NodeView | undefined} node */
function conditions(node) {
  if (!node) return [];
  return [
    node.state === "down" && badge("Down", "danger", "power"),
    node.state === "frozen" && badge("Frozen", "info", "frozen"),
    node.isolated && badge("Isolated", "danger", "blocked"),
    node.fenced &&
      node.state !== "down" &&
      badge("Fenced", "plain", undefined, {
        title: "The controller has not received its heartbeats",
      }),
    ...node.notes.map((note) => badge(note, "waiting")),
  ];
}

/** @param {ReplicaView} replica */
function membership({ in_isr, in_elr, lag }) {
  if (in_isr && lag) {
    return badge([ring(lag), `ISR ${remaining(lag)}`], "waiting", undefined, {
      title: "Time until it leaves the in-sync replicas",
    });
  }
  if (in_isr) return badge("In ISR", "ok", "check", { title: "In-sync replica" });
  if (in_elr)
    return badge("In ELR", "info", undefined, {
      title: "Eligible leader replica: outside the ISR, but it has every committed record",
    });
  return badge("Not in ISR", "plain", "close", { title: "Not an in-sync replica" });
}

/**
 * @param {Pane} pane
 * @param {PartitionView} partition
 * @param {ReplicaView} replica
 * @param {Link | undefined} link
 */
function replicaRow(pane, partition, replica, link) {
  const { nodes, explanation } = pane.shown.frame;
  const node = nodes.find(({ id }) => id === replica.node);
  const label = node?.label ?? `Broker ${replica.node}`;
  const blamed = explanation.nodes.includes(replica.node) && explanation.tone !== "ok";
  const leads = replica.role === "leader" && node?.state !== "down";
  const disagreement = replica.disagreement ?? node?.disagreement ?? null;
  return h(
    "div.row.replica",
    {
      key: replica.node,
      class: [blamed && `blamed ${explanation.tone}`, replica.stale && "stale", node?.state],
      role: "group",
      "aria-label": label,
    },
    linkLabel(pane, link),
    nodeElement(
      "card",
      pane,
      node,
      { "data-row": rowOf(replica.node), class: [leads && "leads"] },
      h(
        "span.card-title",
        {},
        h("b", {}, label),
        h(
          "span.role",
          { title: replica.leader_epoch === null ? null : `Leader epoch ${replica.leader_epoch}` },
          leads && icon("leader"),
          h("span", {}, node?.state === "down" ? "offline" : replica.role),
        ),
      ),
      h("span.badges", {}, membership(replica), conditions(node)),
    ),
    logView({ ...replica, disagreement }, partition, blamed),
  );
}

/**
 * @param {Pane} pane
 * @param {PartitionView} partition
 * @param {ClientView["kind"]} kind
 * @param {Map<string, Link>} links
 */
function clientRows(pane, partition, kind, links) {
  const clients = pane.shown.frame.clients.filter((client) => client.kind === kind);
  if (clients.length === 0) {
    const [label, text] =
      kind === "producer" ? ["Producer", "Nothing sent yet"] : ["Consumer", "Nothing read yet"];
    return h(
      "div.row.client.idle",
      { class: [kind] },
      h("div.card", {}, icon(kind), h("b", {}, label)),
      h("div.track", {}, h("span.status", {}, text)),
    );
  }
  const shown = state.allClients ? clients : clients.slice(0, CLIENT_ROWS);
  const toggle = () => update({ allClients: !state.allClients });
  return shown.map((client, index) => {
    const offset = kind === "consumer" ? client.position : null;
    const { from, to } = partition.window;
    const before = offset !== null && offset - from >= (to - from) / 2;
    return h(
      "div.row.client",
      { key: client.id, class: [kind], role: "group", "aria-label": client.label },
      linkLabel(pane, links.get(rowOf(client.id))),
      h(
        "div.card",
        { "data-row": rowOf(client.id), title: client.label },
        icon(kind),
        h("b", {}, client.label.replace("Consumer (read_committed)", "read_committed")),
      ),
      h(
        "div.track",
        {},
        offset !== null && position(client, partition.window),
        h(
          "span.status",
          {
            class: [client.tone, offset !== null && (before ? "before" : "beside")],
            style: { "--at": clamp(offset ?? from, from, to - 1) - from },
            title: client.text,
          },
          client.parked ? ring(client.parked) : client.tone !== "info" && icon(client.tone),
          h("span", {}, client.text),
          client.read_committed &&
            !client.label.includes("read_committed") &&
            badge("read_committed", "plain"),
        ),
        clients.length > CLIENT_ROWS &&
          index === CLIENT_ROWS - 1 &&
          button(state.allClients ? "Show fewer" : `${clients.length - CLIENT_ROWS} more`, toggle, {
            kind: "small more",
          }),
      ),
    );
  });
}

/**
 * The controllers, and the brokers that have no replica of this partition.
 * @param {Pane} pane
 * @param {Link | undefined} link
 */
function quorumRow(pane, link) {
  const { nodes, quorum, partition } = pane.shown.frame;
  /** @param {NodeView} node */
  const hasRow = (node) => partition?.replicas.some((replica) => replica.node === node.id);
  /** @param {NodeView} node */
  const chip = (node) => {
    const active = node.id === quorum.leader;
    return nodeElement(
      "chip",
      pane,
      node,
      { key: node.id, class: [active && "leads"], title: node.disagreement ?? node.label },
      node.controller && h("span.hidden-label", {}, "Controller "),
      h("b", {}, node.controller ? node.id : node.label),
      node.controller &&
        node.state !== "down" &&
        h("span.role", {}, active ? "active" : node.quorum_role),
      hasRow(node) ? node.state !== "running" && h("span.role", {}, node.state) : conditions(node),
      node.disagreement && [icon("differs"), h("span.hidden-label", {}, node.disagreement)],
    );
  };
  const others = nodes.filter((node) => !node.controller && !hasRow(node));
  return h(
    "div.row.client.quorum",
    { role: "group", "aria-label": "Controller quorum" },
    linkLabel(pane, link),
    h(
      "div.card",
      { "data-row": QUORUM_ROW, title: quorum.text },
      icon("quorum"),
      h("b", {}, "Controllers"),
    ),
    h(
      "div.track",
      {},
      nodes.filter((node) => node.controller).map(chip),
      (quorum.tone === "waiting" || quorum.tone === "danger") &&
        h(
          "span.status",
          { class: [quorum.tone], title: quorum.text },
          icon(quorum.tone),
          h("span", {}, quorum.text),
        ),
      others.length > 0 && [
        h("span.others", {}, partition ? "No replica" : "Brokers"),
        ...others.map(chip),
      ],
    ),
  );
}
