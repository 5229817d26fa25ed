// Finds a shape and a position for a label on or near its wire, at which it covers nothing else.

/** @typedef {{x: number, y: number}} Point */
/** @typedef {{left: number, top: number, right: number, bottom: number}} Box */

/**
 * @typedef {object} Space
 * @property {Box} bounds
 * @property {Box[]} taken The cards, and the labels that have a position.
 * @property {Point[][]} wires Evenly spaced points on each wire.
 */

/** The distance between the points on a wire. A label that is no further from one is attached. */
export const SAMPLE_GAP = 12;

const STEP = 6;
const REACH = 240;
const MARGIN = 4;

/** The cost of a pixel between a label and its wire, and of covering another wire. */
const DETACHED_COST = 4;
const COVERED_COST = 150;

/** The widths at which a label can wrap. Each costs as much as a move by that many pixels. */
const WRAPS = [
  { width: "23em", cost: 0 },
  { width: "14em", cost: 30 },
  { width: "11em", cost: 45 },
  { width: "8.6em", cost: 60 },
];

/** The cost of omitting a label's routine messages. Only a phone is narrow enough to justify it. */
const BRIEF_COST = 50;
const phone = matchMedia("(width < 640px)");

/** The displacements to try, shortest first. */
const MOVES = Array.from({ length: (2 * REACH) / STEP + 1 }, (_, index) => index * STEP - REACH)
  .flatMap((x, _, all) => all.map((y) => ({ x, y, length: Math.hypot(x, y) })))
  .sort((a, b) => a.length - b.length);

/**
 * @param {Point} point
 * @param {Box} box
 */
export function distance({ x, y }, { left, top, right, bottom }) {
  const [dx, dy] = [Math.max(left - x, 0, x - right), Math.max(top - y, 0, y - bottom)];
  // Math.hypot is several times slower, and a crowded board needs millions of distances.
  return Math.sqrt(dx * dx + dy * dy);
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
 * Returns the best free box for a label and its cost, or null if none within reach is cheap enough.
 * @param {{width: number, height: number}} size
 * @param {Point} anchor Where its centre would ideally be.
 * @param {Point[]} wire Its own entry of `space.wires`.
 * @param {Space} space
 * @param {number} maxCost
 */
function findBox({ width, height }, anchor, wire, { bounds, taken, wires }, maxCost) {
  if (width > bounds.right - bounds.left || height > bounds.bottom - bounds.top) return null;
  const others = wires.filter((other) => other !== wire);
  /** @type {Box | null} */
  let best = null;
  let lowest = maxCost;
  const tried = new Set();
  for (const move of MOVES) {
    if (move.length >= lowest) break;
    const [x, y] = [anchor.x + move.x - width / 2, anchor.y + move.y - height / 2];
    const left = Math.round(Math.max(bounds.left, Math.min(bounds.right - width, x)));
    const top = Math.round(Math.max(bounds.top, Math.min(bounds.bottom - height, y)));
    // The bounds turn many moves into the same box.
    const key = top * bounds.right + left;
    if (tried.has(key)) continue;
    tried.add(key);
    const box = { left, top, right: left + width, bottom: top + height };
    if (taken.some((other) => collide(box, other))) continue;
    const gap = Math.min(...wire.map((point) => distance(point, box)));
    // Leaving its own wire is no better than covering another.
    let cost = move.length + gap * DETACHED_COST + (gap > SAMPLE_GAP ? COVERED_COST : 0);
    if (cost >= lowest) continue;
    for (const other of others)
      if (other.some((point) => distance(point, box) < MARGIN)) cost += COVERED_COST;
    if (cost < lowest) [best, lowest] = [box, cost];
  }
  return best && { box: best, cost: lowest };
}

/**
 * Gives a label the shape that fits best, and returns its box, or null if none fits. Rather than
 * cover another wire, it wraps, and on a phone it omits its routine messages.
 * @param {HTMLElement} element
 * @param {string} size
 * @param {{anchor: Point, path: Point[], isLevel?: boolean}} wire
 * @param {Space} space
 */
export function fitLabel(element, size, { anchor, path, isLevel }, space) {
  const shapes = WRAPS.map((wrap) => ({ ...wrap, size }));
  // Lessons discuss the newest message, such as the offset of a follower's next fetch.
  const keepsNewest = element.querySelector(".message:last-child:is(.main, .notable)") !== null;
  if (size === "full" && phone.matches && keepsNewest)
    shapes.push(...WRAPS.map((wrap) => ({ ...wrap, size: "brief", cost: wrap.cost + BRIEF_COST })));
  /** @param {{size: string, width: string}} shape */
  const reshape = (shape) => {
    element.dataset.size = shape.size;
    element.style.setProperty("--wrap-width", shape.width);
  };
  let best = { shape: shapes[0], box: /** @type {Box | null} */ (null), cost: Infinity };
  const tried = new Set();
  for (const shape of shapes) {
    if (shape.cost >= best.cost) continue;
    reshape(shape);
    const { offsetWidth: width, offsetHeight: height } = element;
    const dimensions = `${width} ${height}`;
    if (tried.has(dimensions)) continue;
    tried.add(dimensions);
    if (shape.width !== WRAPS[0].width && width < unbrokenWidth(element)) continue;
    // A horizontal wire has its label above it.
    const center = { x: anchor.x, y: anchor.y - (isLevel ? height / 2 + 5 : 0) };
    const found = findBox({ width, height }, center, path, space, best.cost - shape.cost);
    if (found) best = { shape, box: found.box, cost: found.cost + shape.cost };
  }
  reshape(best.shape);
  return best.box;
}

/**
 * The least width at which a label breaks no word.
 * @param {HTMLElement} element
 */
function unbrokenWidth(element) {
  element.classList.add("unbroken");
  const { offsetWidth } = element;
  element.classList.remove("unbroken");
  return offsetWidth;
}
