// Prints the lab's response times as a table. Set HIGHWATER_BIN to a release build. An argument
// names the address of a static site to measure instead.

import { chromium, expect } from "@playwright/test";
import { LabPage } from "../tests/lab-page.js";
import { launchOptions, serve } from "../tests/processes.js";

const EVENTS = 100_000;
const PARTITIONS = 1000;

const server = process.argv[2] ? { url: process.argv[2], stop() {} } : await serve("lab");
const browser = await chromium.launch(launchOptions());

async function newLab() {
  const page = await browser.newPage({ viewport: { width: 1280, height: 720 } });
  page.setDefaultTimeout(600_000);
  return new LabPage(page);
}

async function report(name, runs, measure) {
  const times = [];
  for (let run = 0; run < runs; run++) times.push(await measure(run));
  times.sort((a, b) => a - b);
  console.log(`| ${name} | ${times[runs >> 1].toFixed(0)} ms | ${times.at(-1).toFixed(0)} ms |`);
}

/** The time from a key press until the first animation frame with its result. */
function keyPress(page, key) {
  return page.evaluate(async (key) => {
    const start = performance.now();
    document.body.dispatchEvent(new KeyboardEvent("keydown", { key, bubbles: true }));
    do await new Promise(requestAnimationFrame);
    while (document.querySelector("main").ariaBusy === "true");
    return performance.now() - start;
  }, key);
}

/** The time from scrolling a list to a fraction of its length until it has rows there. */
function jump(page, fraction) {
  return page.getByRole("listbox").evaluate(async (list, fraction) => {
    const start = performance.now();
    list.scrollTop = fraction * (list.scrollHeight - list.clientHeight);
    const isShown = (row) =>
      row.offsetTop >= list.scrollTop && row.offsetTop < list.scrollTop + list.clientHeight;
    do await new Promise(requestAnimationFrame);
    while (![...list.querySelectorAll(".option")].some(isShown));
    return performance.now() - start;
  }, fraction);
}

async function openScenario(brokers, topic, steps) {
  const lab = await newLab();
  await lab.openPaused(server.url);
  const text = JSON.stringify({
    version: 1,
    title: "Measurement",
    cluster: { brokers, controllers: 1 },
    topics: { t: topic },
    steps,
  });
  await lab.page
    .locator("#file")
    .setInputFiles({ name: "measure.yaml", mimeType: "text/plain", buffer: Buffer.from(text) });
  await lab.page.locator(".run-title", { hasText: "Measurement" }).waitFor();
  return lab;
}

/** Runs the simulator on by a number of seconds, faster than playback could. */
function runOn(page, seconds) {
  return page.evaluate(async (seconds) => {
    const [session, { activePane }] = await Promise.all([
      import("./src/session.js"),
      import("./src/state.js"),
    ]);
    session.seek(session.span().end + seconds * 1e6);
    await session.enqueue(async () => {});
    return activePane().shown.run;
  }, seconds);
}

const scattered = (run) => (0.1 + run * 0.37) % 1;

try {
  console.log("| Measurement | Median | Slowest |\n|---|---|---|");
  await report("Page load to first screen, empty cache", 7, async () => {
    const { page } = await newLab();
    await page.addInitScript(() => {
      const check = () =>
        document.querySelector("main")?.ariaBusy === "false"
          ? (window.readyMs = performance.now())
          : requestAnimationFrame(check);
      check();
    });
    await page.goto(server.url);
    const ms = await (await page.waitForFunction(() => window.readyMs)).jsonValue();
    await page.close();
    return ms;
  });

  const small = await newLab();
  await small.openPaused(server.url);
  for (let record = 0; record < 6; record++) await keyPress(small.page, "p");
  await runOn(small.page, 2);
  await report("Step back", 15, () => keyPress(small.page, "ArrowLeft"));
  await small.page.close();

  const writes = Array.from({ length: 450 }, (_, index) => [
    { produce: { topic: "t", values: [`v${index}`] } },
    { sleep: 100 },
  ]);
  // Many followers make many events within the limits of one run.
  const long = await openScenario(12, { replication_factor: 12 }, writes.flat());
  let run;
  do run = await runOn(long.page, 60);
  while (run.event_count < EVENTS && run.open_ended);
  const events = `${run.event_count.toLocaleString("en-US")} events`;
  await long.click("Events");
  await long.click("All");
  await long.page.getByRole("option").first().waitFor();
  await report(`Step back, ${events}`, 15, () => keyPress(long.page, "ArrowLeft"));
  await report(`Jump to the start or end, ${events}`, 15, (index) =>
    keyPress(long.page, index % 2 ? "Home" : "End"),
  );
  await report(`Scroll the list to any of ${events}`, 15, (index) =>
    jump(long.page, scattered(index)),
  );
  await long.page.close();

  const wide = await openScenario(3, { partitions: PARTITIONS }, writes.slice(0, 6).flat());
  await runOn(wide.page, 2);
  await report("Step back, 1,000 partitions", 15, () => keyPress(wide.page, "ArrowLeft"));
  await wide.click("t-0");
  await expect(wide.dialog.getByRole("status")).toHaveText("1,000 partitions");
  await report("Scroll the picker to any of 1,000 partitions", 15, (index) =>
    jump(wide.page, scattered(index)),
  );
} finally {
  await browser.close();
  await server.stop();
}
