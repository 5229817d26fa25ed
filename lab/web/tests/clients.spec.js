// The clients' timelines: in the simulator, on a live cluster, in a trace and in explore's report.

import { spawn } from "node:child_process";
import { writeFile } from "node:fs/promises";
import { pathToFileURL } from "node:url";
import AxeBuilder from "@axe-core/playwright";
import { LOSING_STEPS, MARKUP, expect, scenario, test } from "./fixtures.js";
import { highwater, serve } from "./processes.js";

const DROP = { action: "drop-response", api: "Produce", count: 1 };

const history = (page) => page.getByRole("group", { name: "What happened" });

async function expectAccessible(page, selector) {
  const axe = new AxeBuilder({ page }).include(selector).options({ preload: false });
  expect((await axe.analyze()).violations.map(({ id }) => id)).toEqual([]);
}

/** Checks the shortest list of events at the end of `LOSING_STEPS`. */
async function expectChangesOnly(lab) {
  const events = lab.page.locator("#events");
  await lab.inspect("Events");
  await expect(events).toContainText(/appends|advances its high watermark/);
  await lab.click("Changes", lab.page.getByRole("group", { name: "Events to list" }));
  await expect(events).not.toContainText(/appends|advances its high watermark/);
  await expect(events).toContainText("truncates");
}

test("the list of changes leaves out the traffic", async ({ lab, simulator }) => {
  await lab.goto(simulator);
  await lab.openFile("lost.yaml", scenario("Lost", ...LOSING_STEPS));
  await expect(lab.counter("lost")).toHaveText("1");
  await expectChangesOnly(lab);
});

test("a lost acknowledgement reads as an error, a retry and a duplicate", async ({
  lab,
  page,
  simulator,
}, info) => {
  const file = info.outputPath("lost-ack.yaml");
  const produce = (rest) => `produce: {topic: orders, values: [${JSON.stringify(MARKUP)}]${rest}}`;
  const fault = `client-fault: ${JSON.stringify(DROP)}`;
  const steps = [fault, produce(", error: NETWORK_EXCEPTION"), "sleep: 200", produce("")];
  await writeFile(file, scenario("Lost", ...steps));
  await lab.goto(simulator);
  await page.locator("input[type=file]").setInputFiles(file);
  await expect(lab.counter("duplicated")).toHaveText("1");
  await lab.inspect("Clients");
  const lane = page.getByRole("group", { name: "testkit, producer" });
  await expect(lane.locator(".badge")).toHaveText(["1 error", "1 retry", "1 duplicate"]);
  await expect(history(page)).toContainText(/no response.*<img src=x.* again.*offsets 0 and 1/);
  await expect(page.locator("img")).toHaveCount(0);

  await history(page).locator("li", { hasText: "no response" }).getByRole("button").click();
  await expect(lane.locator(".badge")).toHaveText(["1 error"]);
  await expect(lab.counter("duplicated")).toHaveText("0");
  await expectAccessible(page, ".ct");
});

test("the time of a run of writes goes to its start", async ({ lab, page, simulator }) => {
  const produce = "produce: {topic: orders, values: [a]}";
  await lab.goto(simulator);
  await lab.openFile("run.yaml", scenario("Run", produce, "sleep: 500", produce));
  const time = history(page).locator("li", { hasText: "Wrote 2 records" }).getByRole("button");
  await lab.inspect("Clients");
  const shown = parseFloat(await time.textContent());
  await time.click();
  await expect(history(page)).toContainText('Wrote "a" to orders-0 at offset 0');
  expect(parseFloat(await page.locator(".clock").textContent())).toBeCloseTo(shown, 1);
});

/** Checks that the list's first line has a wall-clock time between `since` and now. */
async function expectClockTime(page, since) {
  const clock = history(page).locator("time").first();
  const at = new Date(await clock.getAttribute("datetime"));
  expect(at >= since && at <= new Date(), at.toISOString()).toBe(true);
  await expect(clock).toContainText(at.toTimeString().slice(0, 8));
}

test("a live producer whose leader is down is stalled, not acknowledged", async ({ lab, page }) => {
  const since = new Date();
  // The controller does not notice the crash during the test.
  const cluster = await serve("up", "--lab", "--set", "broker.session.timeout.ms=600000");
  const options = ["-X", "transactional.id=pay", "-X", "client.id=payer"];
  const kcat = spawn("kcat", ["-P", "-b", cluster.bootstrap, "-t", "orders", ...options], {
    stdio: ["pipe", "ignore", "ignore"],
  });
  kcat.stdin.on("error", () => {});
  const timer = setInterval(() => kcat.stdin.write(`${"k".padEnd(1100)}\n`), 200);
  try {
    await lab.goto(cluster.url);
    const status = page.locator(".producer .status").first();
    await expect(status).toContainText("acknowledged");
    const layerOf = (selector) =>
      page
        .waitForFunction((selector) => {
          let element = document.querySelector(selector);
          while (element && getComputedStyle(element).zIndex === "auto")
            element = element.parentElement;
          return element && Number(getComputedStyle(element).zIndex);
        }, selector)
        .then((handle) => handle.jsonValue());
    expect(await layerOf(".packet"), "records pass beneath labels").toBeLessThan(
      await layerOf(".link"),
    );
    await lab.fault(await page.locator(".state dd").first().textContent(), "Crash");
    await expect(status).toContainText(/^Stalled for/);
    await lab.inspect("Clients");
    const lane = page.getByRole("group", { name: "payer, producer with transactional id pay" });
    await expect(lane).toContainText(/\d stall.*Stalled for .*: .*(stopped|no response)/);
    await expect(history(page)).toContainText(/Wrote.*Crash broker/);
    await expectClockTime(page, since);
  } finally {
    clearInterval(timer);
    kcat.kill("SIGKILL");
    await cluster.stop();
  }
});

test("an offline trace says what it does not know", async ({ lab, page }, info) => {
  const [source, trace, file] = ["a.yaml", "a.jsonl", "a.html"].map((it) => info.outputPath(it));
  await writeFile(source, scenario("Lost", ...LOSING_STEPS));
  await highwater("scenario", "run", source, "--trace", trace);
  await writeFile(file, (await highwater("trace", trace, "--to", "html")).stdout);
  await lab.goto(pathToFileURL(file).href);
  await expect(lab.counter("duplicated")).toHaveText("?");
  await expectChangesOnly(lab);
  await lab.inspect("Clients");
  await expect(history(page)).toContainText(/Wrote.*Broker 2 becomes the leader of orders-0/);
  await expect(page.locator(".ct-omission")).toContainText("no client journal");
  await page.keyboard.press("Home");
  await expect(page.locator(".ct")).not.toContainText("becomes the leader");
});

test("explore's report draws the same views from one file", async ({ lab, context }, info) => {
  const { page } = lab;
  const [out, since] = [info.outputPath("findings"), new Date()];
  const script = `echo a | kcat -P -b "$KAFKA_BOOTSTRAP_SERVERS" -t out -X 'client.id=${MARKUP}'`;
  const options = "--guarantee exactly-once --max-findings 1 --runs 10 --jobs 1".split(" ");
  const search = highwater("explore", ...options, "--out", out, "--", "sh", "-c", script);
  await expect(search).rejects.toMatchObject({ code: 1 });

  await context.setOffline(true);
  await page.setViewportSize({ width: 390, height: 844 });
  await page.goto(pathToFileURL(`${out}/report.html`).href);
  const lane = page.getByRole("group", { name: `${MARKUP}, producer` });
  await expect(lane).toContainText(/1 retry.*duplicate/);
  await expect(history(page).locator(".ct-evidence").first()).toContainText("Produce");
  await expectClockTime(page, since);
  await lane.getByRole("button").click();
  await expect(lane.getByRole("button")).toHaveAttribute("aria-pressed", "true");
  await expect(page.locator("[data-view=overview]").getByText("out-0")).toBeVisible();
  await expect(page.locator("img")).toHaveCount(0);
  expect(await page.evaluate(() => document.documentElement.scrollWidth)).toBe(390);
  await expectAccessible(page, "#finding-1");
});
