// The main view and its controls, on the native simulator.

import { LOSING_STEPS, expect, scenario, test } from "./fixtures.js";

test("the first screen is a running cluster with one primary action", async ({
  lab,
  page,
  simulator,
}) => {
  await lab.goto(simulator);
  await expect(lab.sentence).toContainText("High watermark is 3");
  await expect(page.locator(".cell.committed")).toHaveCount(9);
  await expect(page.locator(".primary:not(.bare)")).toHaveText(["Cut off broker 3 and produce"]);
  await lab.menu(lab.button("1×"), "10×");
  await expect(lab.button("10×")).toBeVisible();
  await expect(lab.clock).not.toHaveText(await lab.clock.textContent());
  await lab.expectToFit();
});

test("a stuck high watermark shows what it waits for, and moves when the ISR shrinks", async ({
  lab,
  page,
  simulator,
}) => {
  await lab.openPaused(simulator);
  await lab.stall();
  await expect(lab.sentence).toHaveText(
    /High watermark is 3: waiting for broker 3, which leaves the ISR in \d/,
  );
  await expect(lab.broker(3)).toContainText(/Leaves the ISR in \d+ s/);
  await expect(lab.broker(3).locator(".missing")).toHaveCount(1);
  await expect(
    lab.record(1, "Log start offset 0, Last stable offset 3, High watermark 3, Log end offset 4"),
  ).toBeVisible();
  await expect(page.locator(".producer .link")).toContainText("parked");
  await lab.expectToFit();

  await lab.stepUntil(lab.record(1, /^Offset 3: m3, leader epoch 0, committed, acknowledged/));
  await expect(lab.broker(3)).toContainText("Not in ISR");
  await expect(lab.counter("acknowledged")).toHaveText("4");
});

test("stepping back and scrubbing restore earlier states", async ({ lab, page, simulator }) => {
  await lab.openPaused(simulator);
  await lab.stall();
  const stalled = await lab.picture();
  for (let steps = 0; steps < 3; steps++) await lab.click("Step forward");
  expect(await lab.picture()).not.toEqual(stalled);
  for (let steps = 0; steps < 3; steps++) await lab.click("Step back");
  expect(await lab.picture()).toEqual(stalled);

  await page.getByRole("slider").click({ position: { x: 1, y: 12 } });
  await expect(lab.record(1, /^Offset 3/)).toHaveCount(0);
});

test("an event shows its cause and rule, and the panels show a broker's internals", async ({
  lab,
  page,
  simulator,
}) => {
  await lab.openPaused(simulator);
  await lab.stall();
  await lab.click("Internals");
  for (const [tab, text] of [
    ["Messages", "Fetch request"],
    ["Epochs", "Start offset"],
    ["Purgatory", "high watermark 4"],
    ["Sessions", "Broker 2"],
  ]) {
    await page.getByRole("tab", { name: tab }).click();
    await expect(page.getByRole("table")).toContainText(text);
  }
  await lab.click("Close the panel");
  await lab.stepUntil(lab.broker(3).filter({ hasText: "Not in ISR" }));
  await lab.click("Events");
  await page
    .getByRole("option")
    .filter({ hasText: /shrink/i })
    .first()
    .click();
  const detail = page.getByRole("region", { name: "Selected event" });
  await detail.getByRole("button", { name: /^After: Broker 1 proposes the ISR/ }).click();
  await expect(detail).toContainText(/Cause.*replica\.lag\.time\.max\.ms.*Rule.*H09/s);
});

test("a link can be cut, and min ISR then rejects a write", async ({ lab, page, simulator }) => {
  await lab.openPaused(simulator);
  await lab.menu(lab.button("Min ISR 2"), "3");
  await lab.stepUntil(lab.button("Min ISR 3"));
  await page.getByRole("switch", { name: "Unclean election" }).click();
  await lab.idle();
  await lab.stepUntil(page.getByRole("switch", { checked: true }));
  await lab.menu(lab.broker(2).locator(".link"), "Cut the link");
  await lab.produce("one", "1");
  await lab.stepUntil(lab.broker(2).filter({ hasText: "In ELR" }));
  // The leader accepts writes until it has learned the controller's decision.
  await lab.stepUntil(page.locator(".state", { hasNotText: "proposed" }));
  await lab.produce("all");
  await lab.stepUntil(page.locator(".producer", { hasText: "NOT_ENOUGH_REPLICAS" }));

  await lab.menu(lab.broker(2).locator(".link"), "Repair");
  await lab.stepUntil(lab.record(1, /^Offset 3: one.*, committed/));
  await lab.click("Consume");
  await lab.stepUntil(page.getByRole("img", { name: "Position 4" }));
  await expect(page.locator(".violation")).toHaveCount(0);
});

test("an opened scenario shows a deposed leader, and then its lost write as a ghost", async ({
  lab,
  simulator,
}) => {
  await lab.openPaused(simulator);
  await lab.openFile("lost.yaml", scenario("A lost write", ...LOSING_STEPS));
  await lab.stepUntil(lab.record(1, /^Offset 2: doomed.*truncated, acknowledged, lost/));
  await expect(lab.counter("lost")).toHaveText("1");
  await lab.page.keyboard.press("Home");
  await lab.idle();
  await lab.stepUntil(lab.broker(1).locator(".disagreement"));
});

test("a fork leaves the original run unchanged", async ({ lab, simulator }) => {
  await lab.openPaused(simulator);
  await lab.click("Fork");
  await lab.fault(1, "Crash", lab.run("B"));
  await lab.stepUntil(lab.run("B").locator(".state", { hasText: "Leader2" }));
  await expect(lab.run("A").locator(".state")).toContainText("Leader1");
  await lab.expectToFit();
  await lab.click("Close run A");
  await expect(lab.broker(1)).toContainText("Down");
});

test("acting in the past forks, and offers the original for comparison", async ({
  lab,
  simulator,
}) => {
  await lab.openPaused(simulator);
  await lab.stall();
  await lab.page.keyboard.press("Home");
  await lab.produce("other");
  await lab.click("Compare with the original");
  await lab.stepUntil(lab.record(1, /^Offset 3: m3/, lab.run("A")));
  await lab.stepUntil(lab.record(1, /^Offset 3: other/, lab.run("B")));
});

test("a run can be replayed with other acks", async ({ lab, simulator }) => {
  await lab.openPaused(simulator);
  await lab.stall();
  await lab.click("Compare");
  await lab.click("acks=1");
  await lab.stepUntil(lab.record(1, /^Offset 3.*to be committed, acknowledged/, lab.run("B")));
  await expect(lab.counter("acknowledged", lab.run("A"))).toHaveText("3");
});

test("Undo restores the run that a comparison replaced", async ({ lab, simulator }) => {
  await lab.openPaused(simulator);
  await lab.click("Fork");
  await lab.click("Compare");
  await lab.click("acks=1");
  await expect(lab.run("B")).not.toContainText("Fork");
  await lab.click("Undo");
  await expect(lab.run("A")).toContainText("Original");
  await expect(lab.run("B")).toContainText("Fork");
});

test("acks=1 loses a write that acks=all does not acknowledge", async ({ lab, simulator }) => {
  await lab.openPaused(simulator);
  await lab.click("Compare");
  await lab.dialog.locator(".tile", { hasText: "acks=1" }).first().click();
  await lab.idle();
  await lab.stepUntil(lab.record(1, /m1.*truncated, acknowledged, lost/, lab.run("A")));
  await lab.stepUntil(lab.record(1, /m1.*truncated$/, lab.run("B")));
  await expect(lab.counter("lost", lab.run("B"))).toHaveText("0");
  await lab.expectToFit();
});

test("a historical bug violates an invariant only where it is on", async ({
  lab,
  page,
  simulator,
}) => {
  await lab.openPaused(simulator);
  await lab.click("Compare");
  await lab.dialog.locator(".tile", { hasText: "KIP-101" }).first().click();
  await lab.idle();
  await lab.stepUntil(page.locator(".violation"));
  await expect(lab.run("A").getByRole("alert").first()).toContainText("Invariant violated");
  await expect(lab.run("B").locator(".violation")).toHaveCount(0);
  await page.locator(".violation").click();
  await expect(lab.dialog).toContainText(/Violated at.*INV-/s);
});

test("the partition picker draws only the visible rows, and filters", async ({
  lab,
  page,
  simulator,
}) => {
  await lab.openPaused(simulator);
  await lab.openFile(
    "wide.yaml",
    "version: 1\ntitle: Wide\ntopics:\n  wide: {partitions: 120}\nsteps:\n  - sleep: 10\n",
  );
  await lab.click("wide-0");
  await expect(lab.dialog.getByRole("status")).toHaveText("120 partitions");
  expect(await page.getByRole("option").count()).toBeLessThan(60);
  await page.getByRole("listbox").press("End");
  await expect(page.getByRole("option", { name: /^wide-119/ })).toBeInViewport();
  await page.getByLabel("Filter partitions").fill("wide-77");
  await expect(page.getByRole("option")).toHaveCount(1);
  await page.keyboard.press("Enter");
  await expect(lab.button("wide-77")).toBeVisible();
});

test("a long log can be paged", async ({ lab, simulator }) => {
  const values = Array.from({ length: 30 }, (_, index) => `v${index}`);
  await lab.openPaused(simulator);
  await lab.openFile(
    "long.yaml",
    scenario("Long", `produce: {topic: orders, values: [${values}]}`),
  );
  await expect(lab.record(1, /^Offset 29:/)).toBeVisible();
  while (await lab.button("Older offsets").isEnabled()) await lab.click("Older offsets");
  await expect(lab.record(1, /^Offset 0: v0/)).toBeVisible();
  while (await lab.button("Newer offsets").isEnabled()) await lab.click("Newer offsets");
  await expect(lab.record(1, /^Offset 29:/)).toBeVisible();
});
