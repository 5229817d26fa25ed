// The picture of a whole topic, and the tracks.

import { expect, test } from "./fixtures.js";

const partition = (page, index) => page.getByRole("group", { name: `Partition ${index}` });

test("a topic shows its records, readers and idle members", async ({ lab, page, simulator }) => {
  await lab.openLesson(simulator, "consumer-groups", "&page=6");
  await lab.lessonPage();
  await expect(partition(page, 1).locator(".cell")).toHaveText(["joec", "joed"]);
  await expect(partition(page, 1)).toContainText("Consumer Bcommitted offset 2");
  await expect(page.getByText("Consumer D of group billing has no partition.")).toBeVisible();
  await expect(page.locator(".board, .inspector")).toHaveCount(0);
});

test("a topic follows a failover, and the basics lead to lesson 1", async ({
  lab,
  page,
  simulator,
}) => {
  await lab.openLesson(simulator, "broker-failure", "&page=7");
  await lab.lessonPage();
  await expect(partition(page, 0).locator(".leads")).toHaveText(/Broker 1.*Down/);
  await expect(partition(page, 2).locator(".uncommitted")).toHaveText("anne");
  await expect(partition(page, 2).locator(".topic-copies")).toHaveText(["c?", "ce"]);
  await lab.press("PageDown");
  await lab.lessonPage();
  await expect(partition(page, 0).locator(".leads")).toContainText("Broker 2");
  await expect(page.locator(".uncommitted")).toHaveCount(0);

  await lab.openLesson(simulator, "broker-failure", "&page=12");
  await lab.click("Next lesson");
  await expect(lab.lesson.locator(".eyebrow")).toHaveText("Replication 1 of 6");
});

test("a topic shows what its producer wrote and its consumer got", async ({
  lab,
  page,
  simulator,
}) => {
  await lab.openLesson(simulator, "keys-and-partitions", "&page=8");
  await lab.lessonPage();
  await expect(page.locator(".topic-client")).toHaveText(["Producer wrotee to partition 0"]);
  await lab.press("PageDown");
  await expect(page.locator(".topic-client")).toHaveText([
    "Consumer gotce from partition 0andad from partition 2",
  ]);
});
