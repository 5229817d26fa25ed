// Sizes a board and its cells for the box that the page gives it.

/** @import { Pane } from "./state.js" */
import { find } from "./dom.js";
import { refresh } from "./session.js";
import { clamp } from "./widgets.js";

const MIN_ZOOM = 0.66;

/** The zoom of a board with a single broker. */
const SOLO_ZOOM = 1.4;

/** Widths in rem: the least that a board needs, the least that a zoomed one keeps, and of a cell. */
const MIN_WIDTH = 24;
const SOLO_WIDTH = 43;
const MIN_CELL = 2.6;
const MAX_CELL = 4.6;

/** Cells keep their size until a log needs more columns than this. */
const MIN_COLUMNS = 6;

/** @type {WeakMap<HTMLElement, string>} What each board's zoom was computed for. */
const fitted = new WeakMap();

/**
 * Also reloads the pane's frame if a different number of offsets fits.
 * @param {HTMLElement} board
 * @param {Pane} pane
 */
export function fitBoard(board, pane) {
  const rem = parseFloat(getComputedStyle(document.documentElement).fontSize);
  fitRows(board, rem);
  const [width, window] = [find(".log", board)?.offsetWidth, pane.shown.frame.partition?.window];
  if (!width || !window) return;
  const columns = clamp(Math.floor(width / (MIN_CELL * rem) - 0.45), 2, 200);
  // A short log has large cells, and room for a note after its end.
  const used = Math.min(Math.max(MIN_COLUMNS, window.last - window.from + 3), columns + 0.45);
  board.style.setProperty("--cell", `${Math.floor(Math.min(MAX_CELL * rem, width / used))}px`);
  if (columns === pane.columns) return;
  pane.columns = columns;
  refresh();
}

/**
 * A board that is too tall becomes compact, and then shrinks. Beyond that, it scrolls.
 * @param {HTMLElement} board
 * @param {number} rem
 */
function fitRows(board, rem) {
  const box = /** @type {HTMLElement} */ (board.parentElement);
  const layout = () =>
    JSON.stringify([
      rem,
      box.offsetWidth,
      box.offsetHeight,
      board.querySelectorAll(".row, .ghosts, .badge, .markers, .role, .water, .track").length,
      [...board.querySelectorAll(".status, .disagreement")].map((it) => it.textContent?.length),
    ]);
  if (fitted.get(board) === layout()) return;
  board.toggleAttribute("data-measuring", true);
  board.toggleAttribute("data-compact", false);
  board.style.setProperty("--zoom", "1");
  const { paddingTop, paddingBottom } = getComputedStyle(box);
  // A box without a height of its own takes that of the board at its natural size.
  const height = box.clientHeight - parseFloat(paddingTop) - parseFloat(paddingBottom) + 1;
  const width = board.offsetWidth / rem;
  const enlarged = board.matches(".solo") ? clamp(width / SOLO_WIDTH, 1, SOLO_ZOOM) : 1;
  let zoom = Math.min(enlarged, width / MIN_WIDTH);
  const overflows = () => {
    board.style.setProperty("--zoom", zoom.toFixed(2));
    return board.offsetHeight * zoom > height;
  };
  while (overflows() && zoom > MIN_ZOOM) {
    if (zoom > 1 || board.hasAttribute("data-compact")) zoom = Math.max(MIN_ZOOM, zoom - 0.04);
    else board.toggleAttribute("data-compact", true);
  }
  board.toggleAttribute("data-measuring", false);
  fitted.set(board, layout());
}
