// A teacher's own lesson on the static site.

import { mkdir, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { expect, scenario, test } from "./fixtures.js";
import { SITE, serve } from "./processes.js";

test("a class runs the teacher's lesson in its browsers", async ({ lab, page }, info) => {
  const lessons = info.outputPath("lessons");
  await mkdir(lessons, { recursive: true });
  const steps = ["explain: Week one", "produce: {topic: orders, values: [a]}", "explain: Written"];
  await writeFile(join(lessons, "week-1.yaml"), scenario("My course", ...steps));
  process.env.HIGHWATER_SITE = SITE;
  const server = await serve("lab", "--lessons", lessons, "--listen", "127.0.0.1");
  try {
    await lab.goto(server.url);
    await lab.click("Lessons");
    await lab.dialog.getByText("My course").click();
    await expect(lab.lesson).toContainText("Week one");
    await lab.click("Continue", lab.lesson);
    await lab.reload();
    await expect(lab.lesson).toContainText("Written");
    expect(page.workers()).toHaveLength(1);

    await lab.openLesson(server.url, "custom-week-1");
    await expect(lab.lesson).toContainText("Week one");
  } finally {
    await server.stop();
  }
});
