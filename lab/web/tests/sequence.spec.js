// The sequence diagram follows the timeline, and shows no more than a lesson's page allows.

import { expect, scenario, test } from "./fixtures.js";
import { SIZES, defects, resize } from "./layout.js";

const rows = (page, hasText) => page.locator(".sequence-row").filter({ hasText });
const past = (page, hasText) => rows(page, hasText).and(page.locator(":not(.is-future)"));
const lifelines = (page) => page.getByRole("list", { name: "Lifelines" }).getByRole("listitem");

test("the diagram follows steps, and a message moves the cursor", async ({
  lab,
  page,
  simulator,
}) => {
  await lab.openPaused(simulator);
  await lab.click("Sequence");
  await lab.stall();
  const now = page.locator(".sequence-now");
  await expect(now).toHaveText(`now ${await lab.clock.textContent()}`);
  await expect(now).toBeInViewport();
  const write = rows(page, /^Producer to Broker 1: Produce.*m3/);
  await expect(write).toContainText("parked");
  await expect(past(page, /^Broker 1 to Broker 2: .*m3/)).toHaveCount(1);
  await lab.stepUntil(past(page, /Broker 3.*dropped/));

  await write.click();
  const time = (await write.getAttribute("title")).replace("Go to ", "");
  await expect(lab.clock).toHaveText(time);
  await expect(now).toHaveText(`now ${time}`);
  await expect(rows(page, /^Broker 1 to Broker 2: .*m3/)).toHaveClass(/is-future/);
  await page.keyboard.press("ArrowDown");
  await page.keyboard.press("ArrowDown");
  await page.keyboard.press("Enter");
  await expect(lab.clock).not.toHaveText(time);

  await lab.click("Play");
  await expect(past(page, "ISR is {1, 2}")).toBeVisible();
  await expect(now).toBeInViewport();
});

test("beside a lesson it omits what is hidden, and a question's future", async ({
  lab,
  page,
  simulator,
}) => {
  await lab.openPaused(simulator);
  const lesson = scenario(
    "Hidden",
    "hide: [3, high-watermark]",
    "produce: {topic: orders, node: 2, values: [a], error: NOT_LEADER_OR_FOLLOWER}",
    "produce: {topic: orders, values: [a]}",
    "sleep: 100",
    "panel: sequence",
    "explain: Two writes.",
    "panel: sequence",
    "predict: {question: Who leads?, observe: leader, choices: " +
      "[{text: One, value: 1, correct: true}, {text: Two, value: 2}]}",
    "sleep: 100",
    "reveal: Broker 1.",
  );
  await lab.openFile("hidden.yaml", lesson);
  await lab.lessonPage();
  const error = rows(page, "NOT_LEADER_OR_FOLLOWER");
  await expect(error).toHaveClass(/is-danger/);
  await expect(lifelines(page)).toHaveText(["Producer", "Broker 1, leader", "Broker 2"]);
  await expect(rows(page, /Broker 3|High watermark|HW/)).toHaveCount(0);
  for (const size of SIZES.toReversed()) {
    await resize(lab, size);
    expect(await defects(page, size), size.name).toEqual([]);
  }

  const acknowledgement = rows(page, /^Broker 1 to Producer/);
  await error.click();
  await expect(acknowledgement).toHaveClass(/is-future/);
  await lab.click("Continue");
  expect(await lab.lessonPage()).toBe("question");
  await expect(acknowledgement).not.toHaveClass(/is-future/);
  await error.click();
  await expect(acknowledgement).toHaveCount(0);
});
