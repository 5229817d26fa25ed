// Keyboard use, WCAG rules in both themes, reduced motion and tablet sizes.

import AxeBuilder from "@axe-core/playwright";
import { expect, test } from "./fixtures.js";

async function expectAccessible(page) {
  const { violations } = await new AxeBuilder({ page }).options({ preload: false }).analyze();
  expect(
    violations.flatMap(({ id, nodes }) =>
      nodes.map((node) => `${id}: ${node.html} ${node.failureSummary}`),
    ),
  ).toEqual([]);
}

for (const colorScheme of ["light", "dark"]) {
  test(`axe finds no violation in the ${colorScheme} theme`, async ({ lab, page, simulator }) => {
    await page.emulateMedia({ colorScheme, reducedMotion: "reduce" });
    await lab.openPaused(simulator);
    await lab.stall();
    await page.locator(".latest").click();
    await expect(page.getByRole("region", { name: "Selected event" })).toBeVisible();
    await expectAccessible(page);

    await lab.inspect("Sequence");
    await page.getByRole("button", { name: /^Producer to Broker 1.*m3/ }).click();
    await expect(page.locator(".is-future").first()).toBeVisible();
    await expectAccessible(page);

    await lab.click("Lessons");
    await expectAccessible(page);
    await lab.dialog.locator(".tile", { hasText: "KIP-101" }).first().click();
    while ((await lab.lessonPage()) !== "question" || (await lab.run("B").count()) === 0) {
      await page.keyboard.press("1");
      await lab.idle();
      await page.keyboard.press("n");
    }
    await expectAccessible(page);
  });
}

test("the theme button overrides the system's theme, and is remembered", async ({
  lab,
  page,
  simulator,
}) => {
  const root = page.locator("html");
  await lab.goto(simulator);
  await expect(root).toHaveCSS("background-color", "rgb(243, 245, 248)");
  await lab.click("Switch between light and dark");
  await lab.goto(simulator);
  await expect(root).toHaveCSS("background-color", "rgb(13, 18, 24)");
});

test("the lab works by keyboard alone", async ({ lab, page, simulator }) => {
  const press = async (...keys) => {
    for (const key of keys) {
      await page.keyboard.press(key);
      await lab.idle();
    }
  };
  const tabTo = async (locator) => {
    for (
      let tabs = 0;
      tabs < 60 && !(await locator.evaluate((element) => element === document.activeElement));
      tabs++
    ) {
      await page.keyboard.press("Tab");
    }
    await expect(locator).toBeFocused();
  };
  await lab.goto(simulator);
  await press("Space", "p");
  await lab.stepUntil(lab.record(3, /^Offset 3/));

  const card = lab.broker(2).locator(".card");
  await tabTo(card);
  await press("Enter", "ArrowDown");
  await expect(page.getByRole("menuitem", { name: /^Freeze/ })).toBeFocused();
  await press("Enter");
  await expect(card).toBeFocused();
  await lab.stepUntil(card.filter({ hasText: "Frozen" }));

  await press("e");
  await tabTo(page.getByRole("listbox"));
  await press("ArrowUp");
  await expect(page.getByRole("region", { name: "Selected event" })).toBeVisible();
  await press("Escape", "?");
  await expect(lab.dialog).toContainText("Step back or forward");
  await press("Escape", "l");
  await tabTo(lab.dialog.locator(".tile").first());
  await press("Enter");
  while ((await lab.lessonPage()) !== "question") await press("n");
  await press("1", "n");
  expect(await lab.lessonPage()).toBe("reveal");
});

test("nothing is animated with reduced motion", async ({ lab, page, simulator }) => {
  const animated = () =>
    [...document.querySelectorAll("*")]
      .map((element) => getComputedStyle(element))
      .filter((style) => style.animationName !== "none" || style.transitionDuration !== "0s")
      .length;
  await lab.openPaused(simulator);
  expect(await page.evaluate(animated)).toBeGreaterThan(0);
  await page.emulateMedia({ reducedMotion: "reduce" });
  expect(await page.evaluate(animated)).toBe(0);
});

for (const [width, height] of [
  [768, 1024],
  [1024, 768],
]) {
  test.describe(`a ${width}x${height} tablet`, () => {
    test.use({ viewport: { width, height }, hasTouch: true });

    test("shows a run, a comparison and a lesson without scrolling", async ({ lab, simulator }) => {
      await lab.openPaused(simulator);
      await lab.stall();
      await lab.expectToFit();
      await lab.button("Fork").tap();
      await expect(lab.run("B")).toBeVisible();
      await lab.expectToFit();
      await lab.button("Lessons").tap();
      await lab.dialog.locator(".tile").first().tap();
      await lab.lessonPage();
      await lab.expectToFit();
    });
  });
}

test("ignored keys are readable on a desktop and on a phone", async ({ lab, page, simulator }) => {
  const config = "{max.connections: 5, connections.max.idle.ms: 60000}";
  await lab.openPaused(simulator);
  await lab.openFile(
    "a.yaml",
    `{version: 1, title: t, cluster: {config: ${config}}, steps: [heal]}`,
  );
  const notice = page.getByText(/ignored by the simulated backend: .*max\.connections/);
  for (const width of [1280, 390]) {
    await page.setViewportSize({ width, height: 720 });
    await expect(notice).toBeVisible();
    await expect(notice).toBeInViewport({ ratio: 1 });
    const isClipped = (it) => it.scrollWidth > it.clientWidth || it.scrollHeight > it.clientHeight;
    expect(await notice.evaluate(isClipped)).toBe(false);
  }
  await expectAccessible(page);
});
