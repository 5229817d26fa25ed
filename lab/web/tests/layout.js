// Walks a lesson's pages at each size that the lab supports, and finds what does not fit.

import { readdirSync } from "node:fs";
import { join } from "node:path";
import { ROOT } from "./processes.js";

/** The built-in lessons and challenges. */
export const LESSONS = readdirSync(join(ROOT, "scenarios/lessons"))
  .filter((file) => file.endsWith(".yaml"))
  .sort()
  .map((file) => {
    const [, number, id] = file.match(/^(\d+)-(.*)\.yaml$/);
    return { file, number: Number(number), id };
  });

/** On a projector nothing may scroll. Elsewhere the page may scroll vertically. */
export const SIZES = [
  { name: "projector", width: 1280, height: 720, scrolls: false },
  { name: "presenter", width: 1280, height: 720, scrolls: false, presenter: true },
  { name: "tablet", width: 820, height: 1180, scrolls: true },
  { name: "phone", width: 390, height: 844, scrolls: true },
];

/** Resizes the window, and waits until the page has adapted. */
export async function resize(lab, { width, height, presenter = false }) {
  const { page } = lab;
  await page.setViewportSize({ width, height });
  const presents = await page.evaluate(() => "presenter" in document.documentElement.dataset);
  if (presents !== presenter) await page.keyboard.press("z");
  await page.locator(presenter ? "html[data-presenter]" : "html:not([data-presenter])").waitFor();
  // A new width can change the number of columns, which takes a request.
  await page.evaluate(async () => {
    for (let idleFrames = 0; idleFrames < 3;) {
      await new Promise(requestAnimationFrame);
      const isLoading = document.querySelector("[aria-busy=true]") !== null;
      idleFrames = isLoading ? 0 : idleFrames + 1;
    }
  });
}

/** Calls `visit` with each page of the open lesson at each size. It chooses the first answers. */
export async function walkPages(lab, visit, { sizes = SIZES, pages } = {}) {
  await lab.page.emulateMedia({ reducedMotion: "reduce" });
  for (;;) {
    const kind = await lab.lessonPage();
    const number = parseInt(await lab.lesson.getAttribute("data-page"));
    // Playback may stop by itself at any moment, so a click on Pause could miss.
    await lab.page.evaluate(async () => (await import("./src/session.js")).pause());
    if (!pages || pages.includes(number)) {
      for (const size of sizes) {
        await resize(lab, size);
        await visit({ number, kind, size });
      }
      await resize(lab, SIZES[0]);
    }
    if (kind === "done" || kind === "challenge" || number >= Math.max(...(pages ?? [Infinity])))
      return;
    if (kind === "question") await lab.lesson.locator(".choice").first().click();
    await lab.click(kind === "question" ? "Run and reveal" : "Continue", lab.lesson);
  }
}

/** Describes each overflow, clipped text, overlapping message label and small presented text. */
export function defects(page, { scrolls }) {
  return page.evaluate(findDefects, scrolls);
}

/** Runs in the page. */
function findDefects(mayScroll) {
  const SLACK = 1.5;
  const LEAST_PRESENTED_PX = 14;
  const found = new Set();
  const root = document.documentElement;
  const nameOf = (element) => [element.localName, ...element.classList].join(".");
  const isScroller = (overflow) => overflow === "auto" || overflow === "scroll";

  if (root.scrollWidth > root.clientWidth) found.add("the page scrolls horizontally");
  if (!mayScroll && root.scrollHeight > root.clientHeight) found.add("the page scrolls vertically");
  for (const element of document.querySelectorAll("#app *")) {
    const { overflowX, overflowY } = getComputedStyle(element);
    if (isScroller(overflowX) && element.scrollWidth > element.clientWidth + SLACK)
      found.add(`${nameOf(element)} scrolls horizontally`);
    const isList = element.closest(".inspector") !== null;
    if (!mayScroll && !isList && isScroller(overflowY))
      if (element.scrollHeight > element.clientHeight + SLACK)
        found.add(`${nameOf(element)} scrolls vertically`);
  }

  /** The boxes of a text's lines, without the font's leading. None if it is not visible. */
  const linesOf = (text) => {
    const options = { opacityProperty: true, visibilityProperty: true };
    if (!text.data.trim() || !text.parentElement.checkVisibility(options)) return [];
    for (let element = text.parentElement; element; element = element.parentElement)
      if (getComputedStyle(element).clipPath === "inset(50%)") return [];
    const range = document.createRange();
    range.selectNodeContents(text);
    return [...range.getClientRects()]
      .filter((line) => line.width > 0)
      .map(({ x, y, width, height }) => new DOMRect(x, y + height * 0.2, width, height * 0.6));
  };
  const texts = [];
  const walker = document.createTreeWalker(document.querySelector("#app"), NodeFilter.SHOW_TEXT);
  while (walker.nextNode()) {
    const { data, parentElement: parent } = walker.currentNode;
    const lines = linesOf(walker.currentNode);
    if (lines.length > 0) texts.push({ quote: `"${data.trim().slice(0, 50)}"`, parent, lines });
  }

  for (const { quote, parent, lines } of texts) {
    const size = parseFloat(getComputedStyle(parent).fontSize) * parent.currentCSSZoom;
    if ("presenter" in root.dataset && size < LEAST_PRESENTED_PX - 0.1)
      found.add(`${nameOf(parent)} has ${size.toFixed(1)} px type`);
    const leaves = (box, start, end) =>
      lines.some((line) => line[start] < box[start] - SLACK || line[end] > box[end] + SLACK);
    // Text that a scroller hides can still be reached, so that direction is not checked further.
    let [checksX, checksY] = [true, true];
    for (let element = parent; element !== document.body; element = element.parentElement) {
      const { overflowX, overflowY, display } = getComputedStyle(element);
      if (display === "inline" || display === "contents") continue;
      checksX &&= !isScroller(overflowX) || element.scrollWidth <= element.clientWidth;
      checksY &&= !isScroller(overflowY) || element.scrollHeight <= element.clientHeight;
      const box = element.getBoundingClientRect();
      if (
        (checksX && overflowX !== "visible" && leaves(box, "left", "right")) ||
        (checksY && overflowY !== "visible" && leaves(box, "top", "bottom"))
      )
        found.add(`${quote} is clipped by ${nameOf(element)}`);
    }
    if (checksX && leaves({ left: 0, right: root.scrollWidth }, "left", "right"))
      found.add(`${quote} is outside the window`);
  }

  const overlap = (a, b) =>
    Math.min(a.right, b.right) - Math.max(a.left, b.left) > SLACK &&
    Math.min(a.bottom, b.bottom) - Math.max(a.top, b.top) > 0;
  const onBoard = texts.filter(({ parent }) => parent.closest(".board"));
  for (const [index, one] of onBoard.entries()) {
    for (const other of onBoard.slice(index + 1)) {
      const labels = [one, other].map(({ parent }) => parent.closest(".message, .transaction"));
      if (labels[0] !== labels[1] && one.lines.some((a) => other.lines.some((b) => overlap(a, b))))
        found.add(`${one.quote} overlaps ${other.quote}`);
    }
  }
  return [...found];
}

/** Names each label that covers the wire of another link. Where wires cross, some have to. */
export function coveringLabels(page) {
  return page.locator(".link:not([data-size=dot])").evaluateAll((labels) =>
    labels.flatMap((label) => {
      const { left, top, right, bottom } = label.getBoundingClientRect();
      const isCovered = (line) =>
        Array.from({ length: line.getTotalLength() }).some((_, length) => {
          const { x, y } = line.getPointAtLength(length).matrixTransform(line.getScreenCTM());
          return Math.min(x - left, right - x, y - top, bottom - y) > 1;
        });
      const { link } = label.dataset;
      return [...label.closest(".board").querySelectorAll(".wire")]
        .filter((wire) => wire.dataset.wire !== link && isCovered(wire.querySelector(".line")))
        .map((wire) => `the label of ${link} covers the wire of ${wire.dataset.wire}`);
    }),
  );
}
