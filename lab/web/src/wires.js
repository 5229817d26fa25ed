// Lays the links across the open space beside the brokers: their curves, the positions of their
// labels, and the messages in flight. It runs once the rows have been laid out.

/** @import { Arrow, Frame } from "../api.js" */
/** @import { Box, Point, Space } from "./labels.js" */
/** @import { Link } from "./links.js" */
import { find, h, render } from "./dom.js";
import { SAMPLE_GAP, distance, fitLabel } from "./labels.js";
import { QUORUM_ROW, isActive, isInward, linkEmphasis, linksOf, toneOf } from "./links.js";
import { cargo } from "./log.js";
import { state } from "./state.js";
import { clamp } from "./widgets.js";

/**
 * @typedef {object} Wire
 * @property {Link} link
 * @property {Point[]} curve A cubic Bézier curve from the link's row to its peer.
 * @property {number} anchor How far along the curve its label belongs, from 0 to 1.
 * @property {boolean} [isLevel] Whether it is horizontal, so that its label can be above it.
 */

/** The room for arrowheads between the labels and the brokers. */
const PORT_WIDTH = 14;
const PORT_GAP = 15;

/** In a narrower space, the longest arc runs along the board's edge to make room for a label. */
const NARROW_WIDTH = 200;

/** The time in which a message whose latency is unknown crosses the board. */
const REPLAY_MS = 600;

const reducedMotion = matchMedia("(prefers-reduced-motion: reduce)");

/** @type {WeakMap<HTMLElement, {layout: string, tethers: string[]}>} */
const labelled = new WeakMap();

/** @type {WeakMap<HTMLElement, Map<string, {arrow: Arrow, until: number}>>} By link. */
const replays = new WeakMap();

/**
 * @param {HTMLElement} board
 * @param {Frame} frame
 */
export function drawWires(board, frame) {
  const origin = board.getBoundingClientRect();
  const zoom = origin.width / board.offsetWidth;
  /** @param {Element} element */
  const measure = (element) => {
    const { left, top, right, bottom } = element.getBoundingClientRect();
    return {
      left: Math.round((left - origin.left) / zoom),
      top: Math.round((top - origin.top) / zoom),
      right: Math.round((right - origin.left) / zoom),
      bottom: Math.round((bottom - origin.top) / zoom),
    };
  };
  const rows = new Map(
    [...board.querySelectorAll("[data-row]")].map((element) => [
      element.getAttribute("data-row") ?? "",
      measure(element),
    ]),
  );
  const wires = route(linksOf(frame), rows);
  const right = (wires[0]?.curve[3].x ?? 0) - PORT_WIDTH;
  const tethers = placeLabels(board, wires, {
    bounds: { left: 0, top: 0, right, bottom: board.offsetHeight - 1 },
    taken: [...board.querySelectorAll(".who > *, .ruler-name > *, .flag, .quorum-nodes > *")].map(
      measure,
    ),
  });
  render(/** @type {Element} */ (find(".wires", board)), [
    wires.map((wire) => wireView(wire, frame)),
    tethers.map((d) => h("path.tether", { d })),
  ]);
  drawPackets(/** @type {HTMLElement} */ (find(".packets", board)), wires, frame);
}

/** @param {Box} box */
function middle({ top, bottom }) {
  return (top + bottom) / 2;
}

/**
 * Brokers are joined by nested arcs, and a client's wire sweeps around those.
 * @param {Link[]} links
 * @param {Map<string, Box>} rows
 * @returns {Wire[]}
 */
function route(links, rows) {
  const spans = links.flatMap((link) => {
    const [own, peer] = [rows.get(link.row), rows.get(link.peer)];
    if (!own || !peer) return [];
    return [{ link, own, peer, drop: middle(own) - middle(peer), isArc: own.left > peer.left / 2 }];
  });
  /**
   * Where a link meets a row. Short arcs take the outer ports, so that no wires cross there.
   * @param {Link} link
   * @param {string} row
   * @param {Box} box
   */
  const port = (link, row, box) => {
    const ends = spans
      .filter((span) => span.link.peer === row || (span.link.row === row && span.isArc))
      .map((span) => {
        const drop = span.link.peer === row ? span.drop : -span.drop;
        return { link: span.link, order: span.isArc ? Math.sign(drop) * 1e5 - drop : drop };
      })
      .sort((a, b) => a.order - b.order);
    const gap = Math.min(PORT_GAP, (box.bottom - box.top - 12) / ends.length);
    const index = ends.findIndex((end) => end.link === link);
    return { x: box.left - 1, y: Math.round(middle(box) + (index - (ends.length - 1) / 2) * gap) };
  };
  const brokers = [...rows].filter(([row]) => row.startsWith("number")).map(([, box]) => box);
  const height = Math.max(1, ...brokers.map((box) => middle(box) - middle(brokers[0])));
  return spans.map(({ link, own, peer, drop, isArc }, index) => {
    const end = port(link, link.peer, peer);
    if (isArc) {
      const start = port(link, link.row, own);
      // A long arc swings wide, so that the label of a shorter one fits inside it.
      const swing = end.x < NARROW_WIDTH ? 1.1 : 0.85;
      const x = end.x * (0.8 - Math.min(swing + 0.05, swing * (drop / height) ** 2));
      const curve = [start, { x, y: start.y }, { x, y: end.y }, end];
      return { link, curve, anchor: isDormant(link) ? 0.02 : brokers.length > 3 ? 0.2 : 0.3 };
    }
    const passes = spans.some(
      (other) => !other.isArc && other.drop / drop > 0 && other.drop / drop < 1,
    );
    const isLevel = Math.abs(drop) < own.bottom - own.top;
    // Without arcs in the way, a wire leaves sideways instead of passing another client.
    if (isLevel || (passes && brokers.length === 1)) {
      const [start, x] = [{ x: own.right + 1, y: middle(own) }, (own.right + end.x) / 2];
      return {
        link,
        curve: [start, { x, y: start.y }, { x, y: end.y }, end],
        anchor: 0.5,
        isLevel: true,
      };
    }
    // Of several clients on one side, the farthest starts furthest to the left.
    const outer = spans.filter(
      (other) => !other.isArc && other.drop / drop > 1 && other !== spans[index],
    );
    const x = Math.min(own.left + 20 + outer.length * 22, own.right - 12);
    const start = { x, y: drop < 0 ? own.bottom + 1 : own.top - 1 };
    const bend = { x, y: start.y + (end.y - start.y) * 0.8 };
    const curve = [start, bend, { x: x + (end.x - x) * 0.3, y: end.y }, end];
    if (drop < 0 && end.y - start.y < 90) return { link, curve, anchor: 0.68 };
    // A label stays on its own side of the clients that its wire passes.
    return { link, curve, anchor: passes ? 0.08 : 0.3 };
  });
}

/**
 * Whether a link to the controller has nothing to show, so that its wire would only be clutter.
 * @param {Link} link
 */
function isDormant({ row, messages, faults }) {
  return row === QUORUM_ROW && messages.length + faults.length === 0;
}

/**
 * @param {Point[]} curve
 * @param {number} t
 */
function pointAt([a, b, c, d], t) {
  const u = 1 - t;
  /** @param {"x" | "y"} axis */
  const mix = (axis) =>
    u ** 3 * a[axis] + 3 * u * u * t * b[axis] + 3 * u * t * t * c[axis] + t ** 3 * d[axis];
  return { x: mix("x"), y: mix("y") };
}

/**
 * Points at about equal distances along a curve, including both ends.
 * @param {Point[]} curve
 */
function sample(curve) {
  const points = [curve[0]];
  for (let step = 1; step < 200; step++) {
    const [point, last] = [pointAt(curve, step / 200), points[points.length - 1]];
    if (Math.hypot(point.x - last.x, point.y - last.y) >= SAMPLE_GAP) points.push(point);
  }
  return [...points, curve[3]];
}

/**
 * Positions the labels, most important first. Where room runs out, all leave out their routine
 * messages. Returns the paths that tie displaced labels to their wires.
 * @param {HTMLElement} board
 * @param {Wire[]} wires
 * @param {Omit<Space, "wires">} room
 */
function placeLabels(board, wires, room) {
  const elements = /** @type {HTMLElement[]} */ ([...board.querySelectorAll(".link")]);
  const labels = elements.flatMap((element) => {
    const wire = wires.find(({ link }) => link.key === element.dataset.link);
    return wire ? [{ element, wire }] : [];
  });
  // The diagram lists every message, and the board beside it has no room to repeat them.
  const isBare = state.inspector === "sequence" && board.matches("[data-stacked]:not(.solo)");
  const layout = JSON.stringify([
    isBare,
    room,
    wires.map(({ curve }) => curve),
    labels.map(({ element, wire }) => [wire.link.rank, element.textContent, element.className]),
  ]);
  const known = labelled.get(board);
  if (known?.layout === layout && elements.every((it) => it.dataset.size)) return known.tethers;

  const paths = new Map(wires.map((wire) => [wire, sample(wire.curve)]));
  const drawn = [...paths].filter(([wire]) => !isDormant(wire.link)).map(([, path]) => path);
  board.style.setProperty("--label-width", `${room.bounds.right - 1}px`);
  labels.sort((a, b) => b.wire.link.rank - a.wire.link.rank);
  /** @param {string[]} sizes */
  const placeAll = (sizes) => {
    const space = { bounds: room.bounds, taken: [...room.taken], wires: drawn };
    return labels.map(({ element, wire }) =>
      place(element, wire, paths.get(wire) ?? [], space, sizes),
    );
  };
  let placed = placeAll(isBare ? [] : ["full"]);
  if (!isBare && placed.some(({ isClear }) => !isClear)) placed = placeAll(["brief", "main"]);
  const tethers = placed.flatMap(({ tether }) => tether ?? []);
  labelled.set(board, { layout, tethers });
  return tethers;
}

/**
 * Positions one label at the first size that fits, and otherwise as a dot.
 * @param {HTMLElement} element
 * @param {Wire} wire
 * @param {Point[]} path
 * @param {Space} space
 * @param {string[]} sizes
 * @returns {{isClear: boolean, tether?: string}} It is clear if it is whole and on its wire.
 */
function place(element, wire, path, space, sizes) {
  const anchor = pointAt(wire.curve, wire.anchor);
  const isEmpty = wire.link.messages.length === 0;
  for (const size of [...(isEmpty ? [] : sizes), "dot"]) {
    const box = fitLabel(element, size, { anchor, path, isLevel: wire.isLevel }, space);
    if (!box) continue;
    space.taken.push(box);
    element.style.setProperty("translate", `${box.left}px ${box.top}px`);
    const [near] = path.toSorted((a, b) => distance(a, box) - distance(b, box));
    if (isEmpty || distance(near, box) <= SAMPLE_GAP) return { isClear: isEmpty || size !== "dot" };
    const [x, y] = [clamp(near.x, box.left, box.right), clamp(near.y, box.top, box.bottom)];
    return { isClear: false, tether: `M${near.x} ${near.y}L${x} ${y}` };
  }
  element.style.setProperty("translate", `${anchor.x}px ${anchor.y}px`);
  return { isClear: isEmpty };
}

/**
 * @param {Wire} wire
 * @param {Frame} frame
 */
function wireView({ link, curve }, frame) {
  if (isDormant(link)) return null;
  const [start, ...rest] = curve.map(({ x, y }) => `${x} ${y}`);
  const { main } = link;
  const broken = link.faults.some((fault) => fault.kind === "cut");
  const active = main && isActive(main, frame);
  const [tip, tail] = main && isInward(main, link) ? curve.slice(0, 2) : [curve[3], curve[2]];
  const angle = (Math.atan2(tip.y - tail.y, tip.x - tail.x) * 180) / Math.PI;
  const waiting = main?.state === "parked" || main?.state === "held" || main?.state === "dropped";
  return h(
    "g.wire",
    {
      key: link.key,
      "data-wire": link.key,
      class: [
        active && `active ${toneOf(main)}`,
        broken && "broken",
        waiting && "dashed",
        linkEmphasis(link) === "dimmed" && "dimmed",
      ],
    },
    h("path.line", { d: `M${start}C${rest.join(" ")}` }),
    main &&
      !broken &&
      h("path.head", {
        d: "M1 0l-11 -5.5v11z",
        transform: `translate(${tip.x} ${tip.y}) rotate(${angle})`,
      }),
  );
}

/**
 * The CSS `translate` of a message that has come part of its way.
 * @param {Wire} wire
 * @param {Arrow} arrow
 * @param {number} progress
 */
function positionOf({ link, curve }, arrow, progress) {
  const points = sample(curve);
  // It stays clear of the cards at both ends.
  const along = 0.06 + 0.88 * (isInward(arrow, link) ? 1 - progress : progress);
  const exact = along * (points.length - 1);
  const [a, b, part] = [points[Math.floor(exact)], points[Math.ceil(exact)], exact % 1];
  const [x, y] = [a.x + (b.x - a.x) * part, a.y + (b.y - a.y) * part];
  // However wide it is, it stays between the board's edge and the brokers.
  return `calc(${x.toFixed(1)}px - ${((100 * x) / curve[3].x).toFixed(1)}%) ${y.toFixed(1)}px`;
}

/**
 * A live cluster or a trace reports a message only after its delivery, so its trip is replayed.
 * Under load, each link finishes one trip before it starts the next.
 * @param {HTMLElement} layer
 * @param {Link} link
 * @param {Frame} frame
 */
function replayed(layer, link, frame) {
  const byLink = replays.get(layer) ?? new Map();
  replays.set(layer, byLink);
  const known = byLink.get(link.key);
  if (known && performance.now() < known.until) return known.arrow;
  const instant = link.messages.filter((it) => it.arrives_us === it.sent_us && isActive(it, frame));
  const arrow = instant.findLast((it) => it.record_count > 0) ?? instant.at(-1);
  if (!arrow || arrow.id === known?.arrow.id) return null;
  byLink.set(link.key, { arrow, until: performance.now() + REPLAY_MS });
  return arrow;
}

/**
 * With reduced motion nothing travels, and the labels alone show the records.
 * @param {HTMLElement} layer
 * @param {Wire[]} wires
 * @param {Frame} frame
 */
function drawPackets(layer, wires, frame) {
  const packets = (reducedMotion.matches ? [] : wires).flatMap((wire) => {
    const replay = state.playing && replayed(layer, wire.link, frame);
    return (replay ? [replay] : wire.link.flying).map((arrow) => ({ wire, arrow }));
  });
  render(
    layer,
    packets.map(({ wire, arrow }) =>
      h(
        "div.packet",
        {
          key: arrow.id,
          class: [toneOf(arrow), arrow.kind, arrow.state !== "flying" && "replay"],
          style: { translate: positionOf(wire, arrow, clamp(arrow.progress, 0, 1)) },
        },
        cargo(arrow),
      ),
    ),
  );
  packets.forEach(({ wire, arrow }, index) => {
    const element = /** @type {HTMLElement} */ (layer.children[index]);
    if (arrow.state === "flying" || element.dataset.started) return;
    element.dataset.started = "true";
    const translate = Array.from({ length: 13 }, (_, step) => positionOf(wire, arrow, step / 12));
    element.animate({ translate, opacity: [1, 1] }, REPLAY_MS);
  });
}
