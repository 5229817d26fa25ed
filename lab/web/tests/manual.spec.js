// The manual beside the static lab: the links between them, its search and its diagrams.

import { readFile, readdir } from "node:fs/promises";
import { join } from "node:path";
import { expect, test } from "./fixtures.js";
import { SITE, serve } from "./processes.js";

let server;
test.beforeAll(async () => {
  process.env.HIGHWATER_SITE = SITE;
  server = await serve("lab", "--listen", "127.0.0.1");
});
test.afterAll(() => server.stop());

test("a reader goes from the lab to the manual, searches it and returns", async ({ lab, page }) => {
  await page.goto(server.url);
  await page.getByRole("link", { name: "Manual" }).click();
  await page.getByTitle("Search").click();
  await page.getByRole("searchbox").pressSequentially("zoo.cfg myid");
  await page.locator("#mdbook-searchresults a").first().click();
  await expect(page.getByRole("main")).toContainText("myid");
  await page.getByRole("link", { name: "Open the lab" }).click();
  await expect(lab.button("Free play")).toBeVisible();
});

test("the lab does not link to a missing manual", async ({ lab, page }) => {
  await page.route("**/manual/*", (route) => route.fulfill({ status: 404 }));
  await Promise.all([page.waitForResponse("**/manual/*"), page.goto(server.url)]);
  await expect(lab.button("Free play")).toBeVisible();
  await expect(page.getByRole("link", { name: "Manual" })).toHaveCount(0);
});

test("the manual does not link to a missing lab", async ({ lab }) => {
  const { page } = lab;
  await page.route("**/worker.js", (route) => route.fulfill({ status: 404 }));
  await page.goto(new URL("manual/reference/durability.html", server.url).href);
  // The links of the table lead to `highwater lab` instead, as the page says.
  const cell = page.locator("table a").first();
  await expect(cell).toHaveAttribute("href", /^http:\/\/127.0.0.1:9070\/#run=/);
  await expect(page.getByRole("link", { name: "Open the lab" })).toHaveCount(0);
});

test("every diagram is drawn", async ({ lab }) => {
  const names = await readdir(join(SITE, "manual"), { recursive: true });
  let total = 0;
  for (const name of names.filter((name) => name.endsWith(".html"))) {
    const text = await readFile(join(SITE, "manual", name), "utf8");
    const count = text.split('class="language-mermaid"').length - 1;
    if (count === 0) continue;
    await lab.page.goto(new URL(`manual/${name}`, server.url).href);
    const drawn = '.mermaid > svg[aria-roledescription]:not([aria-roledescription="error"])';
    await expect(lab.page.locator(drawn), name).toHaveCount(count);
    total += count;
  }
  expect(total).toBeGreaterThan(0);
});

test("long keys do not push a table's last column off the page", async ({ lab }) => {
  const { page } = lab;
  await page.setViewportSize({ width: 800, height: 900 });
  for (const name of ["kafka-differences", "settings"]) {
    await page.goto(new URL(`manual/reference/${name}.html`, server.url).href);
    const overflows = await page
      .locator(".table-wrapper")
      .evaluateAll((tables) => tables.map((table) => table.scrollWidth - table.clientWidth));
    expect(Math.max(...overflows), name).toBe(0);
  }
});
