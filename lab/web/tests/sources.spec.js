// The other three sources: a live cluster, an offline file and the static site.

import { spawn } from "node:child_process";
import { once } from "node:events";
import { access, readFile, writeFile } from "node:fs/promises";
import { createServer } from "node:http";
import { extname, join } from "node:path";
import { pathToFileURL } from "node:url";
import { LOSING_STEPS, MARKUP, expect, scenario, test } from "./fixtures.js";
import { LabPage } from "./lab-page.js";
import { SITE, highwater, serve } from "./processes.js";

test("a live leader is killed while kcat produces", async ({ lab, page }) => {
  const cluster = await serve(
    "up",
    "--lab",
    "--controllers",
    "1",
    "--set",
    "broker.session.timeout.ms=4000",
    "--set",
    "broker.heartbeat.interval.ms=500",
  );
  const options = ["acks=all", "enable.idempotence=true", "client.id=my-app"].flatMap((option) => [
    "-X",
    option,
  ]);
  const kcat = spawn("kcat", ["-P", "-b", cluster.bootstrap, "-t", "orders", ...options], {
    stdio: ["pipe", "ignore", "ignore"],
  });
  const exited = once(kcat, "exit");
  let sent = 0;
  // kcat reads its input in blocks, so short lines would wait in its buffer.
  const timer = setInterval(() => kcat.stdin.write(`${`k${sent++}`.padEnd(1100)}\n`), 200);
  try {
    await lab.goto(cluster.url);
    await expect(page.getByRole("banner")).toContainText("Live cluster");
    await expect(page.locator(".producer").first()).toContainText("my-app");
    await expect(
      page.getByRole("img", { name: /^Offset \d+: k\d+.*committed, acknowledged/ }).first(),
    ).toBeVisible();

    const leader = page.locator(".state dd").first();
    const killed = await leader.textContent();
    await lab.fault(killed, "Crash");
    await expect(lab.broker(killed)).toContainText("Down");
    await expect(leader).toHaveText(new RegExp(`^[^${killed}]$`));
    await expect(
      page.getByRole("img", { name: /leader epoch [1-9], committed, acknowledged/ }).first(),
    ).toBeVisible();

    clearInterval(timer);
    kcat.stdin.end();
    expect((await exited)[0]).toBe(0);
    await lab.fault(killed, "Start");
    await expect(lab.broker(killed)).toContainText("In ISR");
    await expect(lab.counter("committed")).toHaveText(String(sent));
    await expect(lab.counter("lost")).toHaveText("0");
    await expect(lab.counter("duplicated")).toHaveText("0");

    await lab.inspect("Sequence");
    await expect(page.getByRole("button", { name: `Unfences broker ${killed}` })).toBeVisible();
    await expect(page.getByRole("button", { name: /: Offsets? \d+/ }).first()).toBeVisible();

    await lab.click("Step back");
    await lab.click("Go live");
    await expect(lab.button("Live")).toHaveAttribute("aria-pressed", "true");
  } finally {
    clearInterval(timer);
    kcat.kill();
    await cluster.stop();
  }
});

test("a cluster with ACLs opens with its printed URL or its token", async ({ browser }) => {
  const authorizer = "org.apache.kafka.metadata.authorizer.StandardAuthorizer";
  const settings = [`authorizer.class.name=${authorizer}`, "super.users=User:ANONYMOUS"];
  const sets = settings.map((setting) => `--set=${setting}`);
  const cluster = await serve("up", "--lab", "--brokers=1", ...sets);
  const { origin, searchParams } = new URL(cluster.url);
  const httpCredentials = { username: "anyone", password: searchParams.get("token") };
  try {
    for (const [url, options, text] of [
      [cluster.url, {}, "Live cluster"],
      [origin, { httpCredentials }, "Live cluster"],
      [origin, {}, "open the URL that `highwater up` has printed"],
    ]) {
      const page = await browser.newPage(options);
      await page.goto(url);
      await expect(page.locator("#app")).toContainText(text);
      await page.reload();
      await expect(page.locator("#app")).toContainText(text);
      await page.close();
    }
  } finally {
    await cluster.stop();
  }
});

test("an offline file works without a network", async ({ lab, page, context }, info) => {
  const [source, trace, file] = ["lost.yaml", "lost.jsonl", "lost.html"].map((name) =>
    info.outputPath(name),
  );
  await writeFile(source, scenario(MARKUP, ...LOSING_STEPS));
  await highwater("scenario", "run", source, "--trace", trace);
  await writeFile(file, (await highwater("trace", trace, "--to", "html")).stdout);

  const requested = [];
  page.on(
    "request",
    (request) => request.url().startsWith("data:") || requested.push(request.url()),
  );
  await context.setOffline(true);
  await lab.goto(pathToFileURL(file).href);
  await expect(lab.record(1, /^Offset 2.*truncated, acknowledged, lost/)).toBeVisible();
  await expect(lab.counter("lost")).toHaveText("1");
  await expect(lab.button("Produce")).toHaveCount(0);

  await lab.click("Events");
  await page
    .getByRole("option")
    .filter({ hasText: /truncate/ })
    .last()
    .click();
  await expect(page.getByRole("region", { name: "Selected event" })).toContainText(/Cause.*Rule/s);
  await page.getByRole("tab", { name: "Internals" }).click();
  await page.getByRole("tab", { name: "Epochs" }).click();
  await expect(page.getByRole("table")).toContainText("Start offset");
  await page.getByRole("tab", { name: "Sequence" }).click();
  await expect(page.getByRole("tabpanel")).toContainText("has no history of messages");
  await lab.click("Close the panel");
  await page.keyboard.press("Home");
  await expect(lab.counter("lost")).toHaveText("0");
  await lab.stepUntil(lab.record(2, /^Offset 1/));
  await lab.click("Play", page.getByRole("contentinfo"));
  await expect(lab.counter("lost")).toHaveText("1");
  await expect(page.locator("img")).toHaveCount(0);
  expect(requested).toEqual([pathToFileURL(file).href]);
});

test.describe("the static site", () => {
  let server, url;

  // It sends no header but Content-Type, and serves the site from a subdirectory.
  test.beforeAll(async () => {
    const types = { ".html": "text/html", ".js": "text/javascript", ".css": "text/css" };
    await access(join(SITE, "index.html"));
    server = createServer(async (request, response) => {
      const path = request.url.replace(/^\/course\//, "/").replace(/\/$/, "/index.html");
      const body = await readFile(join(SITE, path)).catch(() => null);
      response.writeHead(body ? 200 : 404, {
        "Content-Type": types[extname(path)] ?? "application/octet-stream",
      });
      response.end(body);
    });
    await once(server.listen(0, "127.0.0.1"), "listening");
    url = `http://127.0.0.1:${server.address().port}/course/`;
  });

  test.afterAll(() => server?.close());

  test("a seed gives the same trace as natively", async ({ lab, page, simulator }) => {
    const digest = (seed) =>
      page.evaluate(
        async (seed) => (await import("./src/transport.js")).call("digest", { seed }),
        seed,
      );
    await lab.openPaused(url);
    const inBrowser = [await digest(1), await digest(2)];
    await lab.openPaused(simulator);
    expect([await digest(1), await digest(2)]).toEqual(inBrowser);
    expect(inBrowser[0].events).toBeGreaterThan(100);
    expect(inBrowser[0].digest).not.toBe(inBrowser[1].digest);
  });

  test("a run from the browser replays natively, and a lesson completes", async ({
    lab,
    context,
    simulator,
  }) => {
    await lab.openPaused(url);
    await lab.stall();
    const native = new LabPage(await context.newPage());
    await native.goto(`${simulator}/${new URL(await lab.shareLink()).hash}`);
    expect(await native.picture()).toEqual(await lab.picture());
    await native.page.close();

    await lab.click("Lessons");
    await lab.dialog.locator(".tile").first().click();
    expect((await lab.completeLesson()).asked).toBeGreaterThan(0);
  });
});
