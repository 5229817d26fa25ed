// Solves each built-in challenge with the page's own controls, after a plausible attempt that fails.

import { expect, test } from "./fixtures.js";

/** Opens a challenge, paused, and returns the verdict that appears once it is solved. */
async function openChallenge(lab, url, id) {
  await lab.openLesson(url, id);
  expect(await lab.lessonPage()).toBe("challenge");
  await pause(lab);
  return lab.lesson.locator(".verdict", { hasText: "Solved" });
}

function leader(lab, id) {
  return lab.broker(id).getByText("leader", { exact: true });
}

async function pause(lab) {
  if (await lab.button("Pause").count()) await lab.click("Pause");
}

test("an isolated leader loses a write that it acknowledged with acks=1", async ({
  lab,
  simulator,
}) => {
  const solved = await openChallenge(lab, simulator, "lose-a-record");
  await lab.fault(1, "Isolate");
  await lab.produce("safe", "all");
  await lab.stepUntil(lab.broker(1).getByText("fenced in"));
  const gap = async () => {
    const box = (id) => lab.broker(id).locator(".broker").boundingBox();
    const [first, second] = [await box(1), await box(2)];
    return second.y - first.y - first.height;
  };
  await expect.poll(gap, "the leader's badges have room").toBeGreaterThanOrEqual(0);
  await lab.stepUntil(leader(lab, 2));
  await expect(solved).toHaveCount(0);

  await lab.fault(2, "Isolate");
  await lab.produce("doomed", "1");
  await lab.fault(1, "Reconnect");
  await lab.stepUntil(solved);
  await expect(lab.counter("lost")).toHaveText("1");
});

test("repeating a write that timed out stores it twice", async ({ lab, page, simulator }) => {
  const solved = await openChallenge(lab, simulator, "make-a-duplicate");
  await lab.produce("fine");
  await lab.produce("fine");
  await lab.stepUntil(lab.counter("acknowledged").filter({ hasText: "3" }));
  await lab.fault(3, "Freeze");
  await lab.produce("pay");
  await lab.stepUntil(page.locator(".board").getByText("REQUEST_TIMED_OUT"));
  await expect(solved).toHaveCount(0);

  await lab.fault(3, "Resume");
  await lab.produce("pay");
  await lab.stepUntil(solved);
  await expect(lab.counter("duplicated")).toHaveText("1");
});

test("a broker outside the ISR is passed over in an election", async ({ lab, simulator }) => {
  const solved = await openChallenge(lab, simulator, "pick-the-leader");
  await lab.fault(1, "Crash");
  await lab.stepUntil(leader(lab, 2));
  await lab.click("Start again");
  await pause(lab);

  await lab.fault(2, "Crash");
  await lab.stepUntil(lab.broker(2).filter({ hasText: "Not in ISR" }));
  await lab.fault(1, "Crash");
  await lab.stepUntil(leader(lab, 3));
  await expect(solved).toHaveCount(0);
  await lab.fault(1, "Start");
  await lab.fault(2, "Start");
  await lab.stepUntil(solved);
});
