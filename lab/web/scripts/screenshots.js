// Writes the pages of lessons as pictures for review, and prints what does not fit on them.

import { mkdir, readFile } from "node:fs/promises";
import { basename, join } from "node:path";
import { parseArgs } from "node:util";
import { chromium } from "@playwright/test";
import { LabPage } from "../tests/lab-page.js";
import { LESSONS, SIZES, defects, walkPages } from "../tests/layout.js";
import { launchOptions, serve } from "../tests/processes.js";

const USAGE = `usage: node scripts/screenshots.js DIRECTORY [OPTIONS] [LESSON...]
  LESSON          a built-in lesson's number or name, or a .yaml file (default: all built-in ones)
  --sizes LIST    some of ${SIZES.map(({ name }) => name).join(",")}
  --pages LIST    page numbers, such as 3,7
  --dark          use the dark colour scheme`;

function fail(message) {
  console.error(`${message}\n${USAGE}`);
  process.exit(2);
}

const { values, positionals } = parseArgs({
  allowPositionals: true,
  options: { sizes: { type: "string" }, pages: { type: "string" }, dark: { type: "boolean" } },
});
const [directory = fail("DIRECTORY is missing"), ...names] = positionals;
const sizes = values.sizes
  ?.split(",")
  .map((name) => SIZES.find((size) => size.name === name) ?? fail(`there is no size ${name}`));
const pages = values.pages?.split(",").map((page) => Number(page) || fail(`${page} is no page`));
const selected = names.map((name) =>
  name.endsWith(".yaml")
    ? { file: name }
    : (LESSONS.find(({ number, id }) => number === Number(name) || id === name) ??
      fail(`there is no lesson ${name}`)),
);

await mkdir(directory, { recursive: true });
const server = await serve("lab");
const browser = await chromium.launch(launchOptions());
try {
  for (const { file, id } of selected.length > 0 ? selected : LESSONS) {
    const page = await browser.newPage({ colorScheme: values.dark ? "dark" : "light" });
    page.setDefaultTimeout(120_000);
    page.on("pageerror", (error) => console.error(error));
    const lab = new LabPage(page);
    await lab.goto(id ? `${server.url}/#lesson=${id}` : server.url);
    if (!id) await lab.openFile(basename(file), await readFile(file));
    const save = async ({ number, kind, size }) => {
      const name = [basename(file, ".yaml"), String(number).padStart(2, "0"), kind, size.name];
      const path = join(directory, `${name.join("-")}.png`);
      for (const defect of await defects(page, size)) console.log(`${basename(path)}: ${defect}`);
      await page.mouse.move(0, 0);
      await page.screenshot({ path, fullPage: size.scrolls });
    };
    await walkPages(lab, save, { sizes, pages });
    await page.close();
  }
} finally {
  await browser.close();
  await server.stop();
}
