// Every page of every lesson and challenge fits a projector, a tablet and a phone.

import { expect, test } from "./fixtures.js";
import { LESSONS, SIZES, defects, walkPages } from "./layout.js";

for (const { file, id } of LESSONS) {
  test(`every page of ${file} fits`, async ({ lab, page, simulator }) => {
    test.slow();
    const found = [];
    await lab.goto(`${simulator}/#lesson=${id}`);
    await walkPages(lab, async ({ number, kind, size }) => {
      for (const defect of await defects(page, size))
        found.push(`page ${number} (${kind}), ${size.name}: ${defect}`);
    });
    expect(found).toEqual([]);
  });
}

test("each kind of defect is found", async ({ page }) => {
  await page.setContent(`<!doctype html>
    <div id="app" style="width: 2000px; height: 2000px">
      <p style="height: 9px; overflow: auto">scrolling</p>
      <p style="width: 9px; overflow: hidden; text-overflow: ellipsis">ellipsis</p>
      <p style="width: 1px; overflow: hidden; clip-path: inset(50%)">for screen readers</p>
      <div class="board">
        <b class="message">request</b><b class="message" style="margin-left: -20px">response</b>
      </div>
    </div>`);
  expect(await defects(page, SIZES[0])).toEqual([
    "the page scrolls horizontally",
    "the page scrolls vertically",
    "p scrolls vertically",
    '"ellipsis" is clipped by p',
    '"request" overlaps "response"',
  ]);
});
