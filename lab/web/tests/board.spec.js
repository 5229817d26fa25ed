// The picture: travelling records, elements that a lesson hides, and readable labels.

import { expect, scenario, test } from "./fixtures.js";
import { SIZES, defects, resize } from "./layout.js";

/** Moves the cursor by a part of a message's flight, as playing does. */
function advance(page, elapsed_ms) {
  return page.evaluate(async (elapsed_ms) => {
    const { cursorOf, enqueue, show } = await import("./src/session.js");
    const { activePane } = await import("./src/state.js");
    const { call } = await import("./src/transport.js");
    const pane = activePane();
    await enqueue(async () => show(pane, await call("play", { ...cursorOf(pane), elapsed_ms })));
  }, elapsed_ms);
}

/** Advances until a packet with this text is in flight, and returns how it moves from there. */
async function movement(page, text) {
  const packet = page.locator(".packet", { hasText: text }).first();
  for (let steps = 0; steps < 60 && (await packet.count()) === 0; steps++) await advance(page, 150);
  const before = await packet.boundingBox();
  await advance(page, 100);
  const after = await packet.boundingBox();
  return { x: after.x - before.x, y: after.y - before.y };
}

async function expectReadable(lab, size) {
  await resize(lab, size);
  // The latest event in the playback bar is shortened on purpose.
  await lab.page.locator(".latest").evaluateAll((all) => all.forEach((it) => (it.hidden = true)));
  expect(await defects(lab.page, size), size.name).toEqual([]);
  const sizes = await lab.page
    .locator(".link:not([data-size=dot])")
    .evaluateAll((all) =>
      all.map((it) => parseFloat(getComputedStyle(it).fontSize) * it.currentCSSZoom),
    );
  expect(sizes.length, size.name).toBeGreaterThan(0);
  expect(Math.min(...sizes), size.name).toBeGreaterThan(13.95);
}

test("a record travels to the leader, to the followers and to a consumer", async ({
  lab,
  page,
  simulator,
}) => {
  await lab.openPaused(simulator);
  await lab.produce("new");
  expect((await movement(page, "new")).x).toBeGreaterThan(20);
  await expect(page.locator(".producer .message .cargo")).toHaveText("new");
  await lab.stepUntil(lab.record(1, /^Offset 3: new/));
  expect((await movement(page, "new")).x).toBeLessThan(-10);
  await lab.stepUntil(lab.record(1, /^Offset 3: new.*, committed/));
  await expect(lab.broker(2).locator(".cargo")).toHaveText("new");
  await lab.click("Consume");
  expect((await movement(page, "m0m1m2new")).x).toBeLessThan(-20);

  await page.emulateMedia({ reducedMotion: "reduce" });
  await advance(page, 10);
  await expect(page.locator(".packet")).toHaveCount(0);
  await expect(page.locator(".consumer .cargo")).toHaveText("m0m1m2new");
});

test("a lesson's hidden elements are not drawn, and appear one by one", async ({
  lab,
  page,
  simulator,
}) => {
  const selectors = {
    2: "[aria-label='Broker 2'] .link",
    consumer: ".consumer",
    controller: ".quorum",
    banner: ".explanation",
    roles: ".broker .role",
    offsets: ".ruler",
    "log-start": ".marker.start",
    "log-end": ".marker.end",
    "last-stable-offset": ".marker.lso",
    "high-watermark": ".water, .marker.hw, .own-watermark, .cell.committed, .cell.uncommitted",
    isr: ".membership",
    "min-isr": ".state [title='min.insync.replicas']",
    epochs: ".epoch",
    acknowledgements: ".tick",
    purgatory: ".message-state.parked",
    counters: ".counters",
    "client-status": ".status",
    legend: ".legend",
  };
  const reveals = Object.keys(selectors).flatMap((name) => [`spotlight: ${name}`, "explain: Next"]);
  const start = [
    "hide: all",
    "show: [1, producer, messages]",
    "produce: {topic: orders, values: [a]}",
  ];
  await lab.openPaused(simulator);
  await lab.openFile(
    "a.yaml",
    scenario("Elements", ...start, "sleep: 20", "explain: First", ...reveals),
  );
  await lab.lessonPage();
  const pane = page.locator(".pane");
  await expect(lab.record(1, /^Offset 0: a$/)).toBeVisible();
  await expect(pane.locator(".message-text")).toHaveText(["Produce", "Stored"]);
  for (const [name, selector] of Object.entries(selectors)) {
    await expect(pane.locator(selector), name).toHaveCount(0);
    await lab.click("Continue", lab.lesson);
    await lab.lessonPage();
    await expect(pane.locator(selector).first(), name).toBeVisible();
    await expect(pane.locator(".spotlit").first(), name).toBeVisible();
  }
  await expect(lab.broker(3)).toHaveCount(0);
});

test("a diverging epoch is readable at every size", async ({ lab, page, simulator }) => {
  const steps = [
    "produce: {topic: orders, values: [a, b]}",
    "hold: {name: fetches, message: Fetch, to: 1}",
    "wait: {fault: fetches, hits: 2}",
    "produce: {topic: orders, values: [x, y], acks: 1}",
    "kill: 1",
    "wait: {topic: orders, leader: 2}",
    "release: {name: fetches, lost: true}",
    "produce: {topic: orders, values: [c, d]}",
    "hold: {name: response, message: 'response:Fetch', to: 1}",
    "start: 1",
    "wait: {fault: response, hits: 1}",
    "explain: The response is held.",
  ];
  await page.emulateMedia({ reducedMotion: "reduce" });
  await lab.openPaused(simulator);
  await lab.openFile("a.yaml", scenario("Divergence", ...steps));
  await lab.lessonPage();
  const label = lab.broker(1).locator(".link:not([data-size=dot])");
  for (const size of SIZES) {
    await expectReadable(lab, size);
    await expect(label).toContainText("Diverged: epoch 0 ends at 2");
  }
});

test("five brokers' labels are readable, alone and in a comparison", async ({
  lab,
  page,
  simulator,
}) => {
  const values = Array.from({ length: 30 }, (_, index) => `v${index}`);
  const file = scenario(
    "Five",
    `produce: {topic: orders, values: [${values}]}`,
    "consume: {topic: orders}",
  )
    .replace("preset: fast", "preset: fast, brokers: 5")
    .replace("1, 2, 3", "1, 2, 3, 4, 5");
  await page.emulateMedia({ reducedMotion: "reduce" });
  await lab.openPaused(simulator);
  await lab.openFile("five.yaml", file);
  await lab.click("Pause");
  await lab.stepUntil(page.locator(".consumer .cargo"));
  await expectReadable(lab, SIZES[0]);
  await expect(page.locator(".link:not([data-size=dot])")).toHaveCount(6);
  await lab.click("Fork");
  for (const size of SIZES.filter(({ scrolls }) => scrolls)) await expectReadable(lab, size);
});

test("a record opens by a click and by keyboard", async ({ lab, page, simulator }) => {
  await lab.openPaused(simulator);
  await lab.record(2, /^Offset 0: m0/).click();
  await expect(lab.dialog).toContainText("m0");
  await page.keyboard.press("Escape");

  const time = await lab.clock.textContent();
  await lab.broker(3).locator(".card").focus();
  for (const key of ["Tab", "ArrowLeft", "Enter"]) await page.keyboard.press(key);
  await expect(lab.dialog).toContainText("m1");
  await expect(lab.clock).toHaveText(time);
});
