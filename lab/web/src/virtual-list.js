// A list box that loads and draws only the rows near the visible ones.

/** @import { Child, Props } from "./dom.js" */
import { find, h } from "./dom.js";
import { Poller } from "./poller.js";
import { update } from "./state.js";
import { clamp } from "./widgets.js";

/** Requests start at a multiple of this many rows, so that scrolling a little needs none. */
const BLOCK = 20;

/** @template T */
export class VirtualList {
  total = 0;
  /** The position of the row that the arrow keys move from, or -1. */
  cursor = -1;
  #from = 0;
  /** @type {T[]} */
  #items = [];
  #poller = new Poller(200);
  /** Whether the cursor has moved to a row that `moved` has not received yet. */
  #moving = false;
  /** The row to scroll to once the loaded rows have been drawn, or -1. */
  #pendingRow = -1;

  /**
   * @param {object} options
   * @param {string} options.id
   * @param {string} options.label
   * @param {number} options.rowHeight
   * @param {(item: T) => unknown} options.choose Called on a click or Enter.
   * @param {(item: T) => unknown} [options.moved] Called when a key moves the cursor.
   */
  constructor(options) {
    this.options = options;
  }

  get #element() {
    return find(`#${this.options.id}`);
  }

  /** @param {(item: T, index: number) => {props?: Props, content: Child}} row */
  view(row) {
    const { id, label, rowHeight, choose } = this.options;
    const rows = this.#items.map((item, offset) => {
      const index = this.#from + offset;
      const { props, content } = row(item, index);
      const click = () => {
        update();
        this.cursor = index;
        choose(item);
      };
      return h(
        "div.option",
        {
          "aria-selected": index === this.cursor,
          ...props,
          key: index,
          id: `${id}-${index}`,
          role: "option",
          "aria-posinset": index + 1,
          "aria-setsize": this.total,
          style: { top: `${index * rowHeight}px`, height: `${rowHeight}px` },
          on: { click },
        },
        content,
      );
    });
    return h(
      "div.list",
      {
        id,
        role: "listbox",
        tabindex: 0,
        "aria-label": label,
        "aria-activedescendant": this.#current() ? `${id}-${this.cursor}` : null,
        on: { scroll: () => update(), keydown: (event) => this.key(event) },
      },
      h("div.list-content", { style: { height: `${this.total * rowHeight}px` } }, rows),
    );
  }

  /**
   * Loads the visible rows, if they or `inputs` changed.
   * @template {{total: number, from: number, items: T[]}} Page
   * @param {unknown[]} inputs
   * @param {(from: number, count: number) => Promise<Page>} load
   * @param {object} [hooks]
   * @param {(page: Page) => number} [hooks.follow] Returns the row to scroll to, or -1.
   * @param {(page: Page) => void} [hooks.shown] Called when the page replaces the previous one.
   */
  sync(inputs, load, { follow, shown } = {}) {
    const element = this.#element;
    if (!element) return;
    const { rowHeight, moved } = this.options;
    if (this.#pendingRow >= 0) this.reveal(this.#pendingRow);
    this.#pendingRow = -1;
    const from = this.#firstRow(element.scrollTop);
    const count = Math.min(200, Math.ceil(element.clientHeight / rowHeight) + 2 * BLOCK);
    this.#poller.poll([...inputs, from, count], async () => {
      let page = await load(from, count);
      let row = follow?.(page) ?? -1;
      // The rows must be there before the list scrolls to them. One that grows quickly would
      // otherwise always have scrolled past those that it has loaded.
      const next = row < 0 ? from : this.#firstRow(this.#scrollTopFor(element, row));
      if (next !== from) {
        page = await load(next, count);
        row = follow?.(page) ?? -1;
      }
      ({ total: this.total, from: this.#from, items: this.#items } = page);
      if (row >= 0) this.cursor = this.#pendingRow = row;
      shown?.(page);
    });
    const item = this.#current();
    if (this.#moving && item) {
      this.#moving = false;
      moved?.(item);
    }
  }

  /** @param {number} index */
  isVisible(index) {
    const element = this.#element;
    const top = index * this.options.rowHeight;
    return (
      element !== null &&
      top + this.options.rowHeight >= element.scrollTop &&
      top <= element.scrollTop + element.clientHeight
    );
  }

  /** @param {number} index */
  reveal(index) {
    const element = this.#element;
    if (element) element.scrollTop = this.#scrollTopFor(element, index);
  }

  /**
   * The nearest scroll position at which a row is visible.
   * @param {HTMLElement} element
   * @param {number} index
   */
  #scrollTopFor({ scrollTop, clientHeight }, index) {
    const { rowHeight } = this.options;
    return clamp(scrollTop, (index + 1) * rowHeight - clientHeight, index * rowHeight);
  }

  /**
   * The first row to load for a scroll position.
   * @param {number} scrollTop
   */
  #firstRow(scrollTop) {
    return Math.max(0, Math.floor(scrollTop / this.options.rowHeight / BLOCK - 0.5) * BLOCK);
  }

  /** @param {KeyboardEvent} event */
  key(event) {
    const page = Math.floor((this.#element?.clientHeight ?? 0) / this.options.rowHeight);
    /** @type {Record<string, number>} */
    const moves = { ArrowDown: 1, ArrowUp: -1, PageDown: page, PageUp: -page };
    if (event.target === this.#element) Object.assign(moves, { Home: -Infinity, End: Infinity });
    const item = this.#current();
    if (event.key in moves) {
      this.cursor = clamp(this.cursor + moves[event.key], 0, this.total - 1);
      this.#moving = true;
      this.reveal(this.cursor);
      update();
    } else if (event.key === "Enter" && item) this.options.choose(item);
    else return;
    event.preventDefault();
  }

  /** @returns {T | undefined} */
  #current() {
    return this.#items[this.cursor - this.#from];
  }
}
