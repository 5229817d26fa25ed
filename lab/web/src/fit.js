// Sizes a board and its cells for the box that the page gives it.

/** @import { Pane } from "./state.js" */
import { find } from "./dom.js";
import { refresh } from "./session.js";
import { update } from "./state.js";
import { clamp } from "./widgets.js";

/** A board shrinks until a rem is this many pixels. */
const MIN_REM = 9.3;

/** The zoom of a board with a single broker. */
const SOLO_ZOOM = 1.4;

/** Board widths in rem: the least, the least with cards beside logs, and that of a zoomed board. */
const MIN_WIDTH = 24;
const WIDE = 49;
const SOLO_WIDTH = 43;

/** Cell widths in rem. A lesson has short values, and its text refers to the whole log. */
const MIN_CELL = 2.6;
const MIN_WIDE_CELL = 3.6;
const MIN_LESSON_CELL = 1.85;
const MAX_CELL = 4.6;

/** Cells keep their size until a log needs more columns than this. */
const MIN_COLUMNS = 6;

/** @type {WeakMap<HTMLElement, string>} What each board's zoom was computed for. */
const fitted = new WeakMap();

/** @type {WeakMap<Pane, number>} */
const cellWidths = new WeakMap();

/**
 * The width of a pane's cells, in rem.
 * @param {Pane} pane
 */
export function cellWidth(pane) {
  return cellWidths.get(pane) ?? MIN_CELL;
}

/**
 * Also reloads the pane's frame if a different number of offsets fits.
 * @param {HTMLElement} board
 * @param {Pane} pane
 */
export function fitBoard(board, pane) {
  const rem = parseFloat(getComputedStyle(document.documentElement).fontSize);
  const window = pane.shown.frame.partition?.window;
  fitRows(board, rem, window ? window.last - window.first : 0);
  const width = find(".log", board)?.offsetWidth;
  if (!width || !window) return;
  const usual = width > 30 * rem ? MIN_WIDE_CELL : MIN_CELL;
  const least = pane.shown.lesson || pane.pinned ? MIN_LESSON_CELL : usual;
  const columns = clamp(Math.floor(width / (least * rem) - 0.1), 2, 200);
  const needed = Math.min(window.last - window.from + 1, columns);
  // A short log has large cells, and room for a note after its end.
  const roomy = clamp(width / rem / Math.max(MIN_COLUMNS, needed + 2), usual, MAX_CELL);
  const cell = Math.floor(Math.min(roomy * rem, width / (needed + 0.1)));
  board.style.setProperty("--cell", `${cell}px`);
  if (cellWidth(pane) !== cell / rem) {
    cellWidths.set(pane, cell / rem);
    update();
  }
  if (columns === pane.columns) return;
  pane.columns = columns;
  refresh();
}

/**
 * A board that is too tall becomes compact, and then shrinks. Beyond that, it scrolls.
 * @param {HTMLElement} board
 * @param {number} rem
 * @param {number} records The length of the log.
 */
function fitRows(board, rem, records) {
  const isSolo = board.matches(".solo");
  // A single broker is enlarged less as its log grows.
  const soloWidth = isSolo ? SOLO_WIDTH + 6 * clamp(records - 5, 0, 10) : Infinity;
  const box = /** @type {HTMLElement} */ (board.parentElement);
  const layout = () =>
    JSON.stringify([
      rem,
      soloWidth,
      board.matches(".logs-only"),
      box.offsetWidth,
      box.offsetHeight,
      board.querySelectorAll(".row, .ghosts, .badge, .markers, .role, .water, .track").length,
      [...board.querySelectorAll(".status, .disagreement")].map((it) => it.textContent?.length),
    ]);
  if (fitted.get(board) === layout()) return;
  board.toggleAttribute("data-measuring", true);
  board.toggleAttribute("data-compact", false);
  board.style.setProperty("--zoom", "1");
  const width = board.offsetWidth / rem;
  board.toggleAttribute("data-stacked", isSolo || width < WIDE);
  const { paddingTop, paddingBottom } = getComputedStyle(box);
  // A box without a height of its own takes that of the board at its natural size.
  const height = box.clientHeight - parseFloat(paddingTop) - parseFloat(paddingBottom) + 1;
  let zoom = Math.min(clamp(width / soloWidth, 1, SOLO_ZOOM), width / MIN_WIDTH);
  const overflows = () => {
    board.style.setProperty("--zoom", zoom.toFixed(2));
    return board.getBoundingClientRect().height > height;
  };
  const least = MIN_REM / rem;
  while (overflows() && zoom > least) {
    if (zoom > 1 || board.hasAttribute("data-compact")) zoom = Math.max(least, zoom - 0.04);
    else board.toggleAttribute("data-compact", true);
  }
  board.toggleAttribute("data-measuring", false);
  fitted.set(board, layout());
}
