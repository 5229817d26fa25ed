// Finds a position for a label on or near its wire, at which it covers nothing else.

/** @typedef {{x: number, y: number}} Point */
/** @typedef {{left: number, top: number, right: number, bottom: number}} Box */

/**
 * @typedef {object} Space
 * @property {Box} bounds
 * @property {Box[]} taken The cards, and the labels that have a position.
 * @property {Point[][]} wires Evenly spaced points on each wire.
 */

const STEP = 6;
const REACH = 240;
const MARGIN = 4;

/** The cost of a pixel between a label and its wire, and of covering another wire. */
const DETACHED_COST = 4;
const COVERED_COST = 50;

/** The displacements to try, shortest first. */
const MOVES = Array.from({ length: (2 * REACH) / STEP + 1 }, (_, index) => index * STEP - REACH)
  .flatMap((x, _, all) => all.map((y) => ({ x, y, length: Math.hypot(x, y) })))
  .sort((a, b) => a.length - b.length);

/**
 * @param {Point} point
 * @param {Box} box
 */
export function distance({ x, y }, { left, top, right, bottom }) {
  return Math.hypot(Math.max(left - x, 0, x - right), Math.max(top - y, 0, y - bottom));
}

/**
 * @param {Box} a
 * @param {Box} b
 */
function collide(a, b) {
  return (
    a.left < b.right + MARGIN &&
    b.left < a.right + MARGIN &&
    a.top < b.bottom + MARGIN &&
    b.top < a.bottom + MARGIN
  );
}

/**
 * Returns the best free box for a label, or null if there is none within reach.
 * @param {{width: number, height: number}} size
 * @param {Point} anchor Where its centre would ideally be.
 * @param {Point[]} wire Its own entry of `space.wires`.
 * @param {Space} space
 */
export function findBox({ width, height }, anchor, wire, { bounds, taken, wires }) {
  if (width > bounds.right - bounds.left || height > bounds.bottom - bounds.top) return null;
  const others = wires.filter((other) => other !== wire);
  /** @type {Box | null} */
  let best = null;
  let lowest = Infinity;
  for (const move of MOVES) {
    if (move.length >= lowest) break;
    const [x, y] = [anchor.x + move.x - width / 2, anchor.y + move.y - height / 2];
    const left = Math.round(Math.max(bounds.left, Math.min(bounds.right - width, x)));
    const top = Math.round(Math.max(bounds.top, Math.min(bounds.bottom - height, y)));
    const box = { left, top, right: left + width, bottom: top + height };
    if (taken.some((other) => collide(box, other))) continue;
    const gap = Math.min(...wire.map((point) => distance(point, box)));
    let cost = move.length + gap * DETACHED_COST;
    if (cost >= lowest) continue;
    for (const other of others)
      if (other.some((point) => distance(point, box) === 0)) cost += COVERED_COST;
    if (cost < lowest) [best, lowest] = [box, cost];
  }
  return best;
}
