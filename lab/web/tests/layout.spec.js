// Every page of every lesson and challenge fits a projector, a tablet and a phone.

import { expect, test } from "./fixtures.js";
import { LESSONS, SIZES, coveringLabels, defects, walkPages } from "./layout.js";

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

test("a broker stays in place while a lesson shows and hides others", async ({
  lab,
  simulator,
}) => {
  const positions = new Set();
  await lab.goto(`${simulator}/#lesson=pull-replication`);
  const visit = async () => {
    const { x, y } = await lab.broker(1).locator(".broker").boundingBox();
    positions.add(`${Math.round(x)} ${Math.round(y)}`);
  };
  await walkPages(lab, visit, { sizes: [SIZES[0]], pages: [1, 4, 5, 6, 7, 9, 12, 13] });
  expect([...positions]).toHaveLength(1);
});

test("a label fits between the wires of two followers", async ({ lab, page, simulator }) => {
  const found = [];
  await lab.goto(`${simulator}/#lesson=acks-and-min-isr`);
  const visit = async ({ size }) => {
    await expect(page.locator(".wire")).toHaveCount(3);
    const whole = size.name === "phone" ? ":has(.main:last-child)" : "[data-size=full]";
    await expect(page.locator(`.link${whole}:not([data-size=dot])`)).toHaveCount(3);
    for (const label of await coveringLabels(page)) found.push(`${size.name}: ${label}`);
  };
  await walkPages(lab, visit, { pages: [2] });
  expect(found).toEqual([]);

  await page.locator('.link[data-link="number 2 1"]').evaluate(({ style }) => {
    Object.assign(style, { translate: "0 0", width: "100%", maxWidth: "none", height: "100%" });
  });
  expect(await coveringLabels(page)).toContain(
    "the label of number 2 1 covers the wire of number 3 1",
  );
});

test("beside the sequence diagram, no label covers a wire", async ({ lab, page, simulator }) => {
  await lab.openLesson(simulator, "isr", "&page=7");
  await lab.lessonPage();
  await expect(page.locator(".sequence")).toContainText("Propose ISR {1, 2}");
  await expect(page.locator(".state")).toContainText("ISR{1, 2}");
  await expect(page.locator(".legend")).not.toContainText("uncommitted");
  await expect(page.locator(".link[data-size=dot]").first()).toBeVisible();
  await expect(page.locator(".link:not([data-size=dot])")).toHaveCount(0);
});

test("each kind of defect is found", async ({ page }) => {
  await page.setContent(`<!doctype html><html data-presenter>
    <div id="app" style="width: 2000px; height: 2000px">
      <p style="height: 9px; overflow: auto">scrolling</p>
      <p style="width: 9px; overflow: hidden; text-overflow: ellipsis">ellipsis</p>
      <p style="width: 1px; overflow: hidden; clip-path: inset(50%)">for screen readers</p>
      <p style="zoom: 0.5">shrunk</p>
      <div class="board">
        <b class="message">request</b><b class="message" style="margin-left: -20px">response</b>
      </div>
    </div>`);
  expect(await defects(page, SIZES[0])).toEqual([
    "the page scrolls horizontally",
    "the page scrolls vertically",
    "p scrolls vertically",
    '"ellipsis" is clipped by p',
    "p has 8.0 px type",
    '"request" overlaps "response"',
  ]);
});
