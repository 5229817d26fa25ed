// Writes docs/images/lab.png. With a directory as its argument, it instead writes every lesson page
// and the main screens there, for review.

import { join } from "node:path";
import { chromium } from "@playwright/test";
import { LabPage } from "../tests/lab-page.js";
import { ROOT, launchOptions, serve } from "../tests/processes.js";

const [directory] = process.argv.slice(2);
const server = await serve("lab");
const browser = await chromium.launch(launchOptions());
try {
  const page = await browser.newPage({ viewport: { width: 1280, height: 720 } });
  const lab = new LabPage(page);
  const save = async (path) => {
    await page.mouse.move(0, 0);
    await page.screenshot({ path, animations: "disabled" });
  };

  await lab.openPaused(server.url);
  await lab.click("Consume");
  await lab.stepUntil(page.getByRole("img", { name: "Position 3" }));
  await lab.stall();
  if (await lab.button("Dismiss").count()) await lab.click("Dismiss");
  await lab.click("Play");
  await lab.sentence.filter({ hasText: /in 4\ss/ }).waitFor();
  await lab.click("Pause");
  await page.evaluate(() => document.activeElement.blur());
  await save(directory ? join(directory, "stuck.png") : join(ROOT, "docs/images/lab.png"));

  if (directory) {
    await page.emulateMedia({ colorScheme: "dark" });
    await save(join(directory, "dark.png"));
    await page.emulateMedia({ colorScheme: "light" });
    await page.setViewportSize({ width: 768, height: 1024 });
    await lab.click("Events");
    await save(join(directory, "tablet.png"));
    await page.setViewportSize({ width: 1280, height: 720 });
    for (let lesson = 1; lesson <= 12; lesson++) {
      await lab.click("Lessons");
      await lab.dialog
        .locator(".tile")
        .nth(lesson - 1)
        .click();
      let number = 0;
      await lab.completeLesson((kind) =>
        save(join(directory, `lesson-${lesson}-${++number}-${kind}.png`)),
      );
    }
  }
} finally {
  await browser.close();
  await server.stop();
}
