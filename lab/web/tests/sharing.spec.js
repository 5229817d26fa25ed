// Links, exported and opened files, and what happens when they are bad.

import { readFileSync } from "node:fs";
import { MARKUP, expect, scenario, test } from "./fixtures.js";
import { LabPage } from "./lab-page.js";
import { highwater, serve } from "./processes.js";

test("a shared link restores the moment on another server", async ({ lab, context, simulator }) => {
  await lab.openPaused(simulator);
  await lab.stall();
  const { hash } = new URL(await lab.shareLink());
  const server = await serve("lab");
  try {
    const other = new LabPage(await context.newPage());
    await other.goto(`${server.url}/${hash}`);
    expect(await other.picture()).toEqual(await lab.picture());

    await server.stop();
    await other.page.keyboard.press("ArrowRight");
    await expect(other.page.getByRole("alert")).toContainText("The lab server does not respond");
  } finally {
    await server.stop();
  }
});

test("a link to a comparison restores both runs", async ({ lab, context, simulator }) => {
  await lab.openPaused(simulator);
  await lab.click("Fork");
  await lab.produce("only-b");
  await lab.stepUntil(lab.record(2, /only-b/, lab.run("B")));
  const other = new LabPage(await context.newPage());
  await other.goto(await lab.shareLink());
  expect(await other.picture()).toEqual(await lab.picture());
  await expect(other.run("A")).toContainText("Original");
  await expect(other.run("B")).toContainText("Fork");
});

test("an export passes `scenario run`, and opens again", async ({ lab, page, simulator }, info) => {
  await lab.openPaused(simulator);
  await lab.fault(1, "Isolate");
  await lab.produce("doomed", "1");
  await lab.stepUntil(page.locator(".state", { hasText: "Leader2" }));
  await lab.stepUntil(lab.broker(2).locator(".leads"));
  await lab.produce("kept");
  await lab.stepUntil(lab.record(2, /kept.*acknowledged/));
  await lab.fault(1, "Reconnect");
  await lab.stepUntil(lab.record(1, /doomed.*truncated, acknowledged, lost/));

  const [download] = await Promise.all([page.waitForEvent("download"), lab.click("Export")]);
  const path = info.outputPath(download.suggestedFilename());
  await download.saveAs(path);
  expect((await highwater("scenario", "run", path)).stdout).toContain("doomed");

  await lab.click("New");
  await expect(lab.counter("lost")).toHaveText("0");
  await lab.openFile("again.yaml", readFileSync(path));
  await lab.stepUntil(lab.record(1, /doomed.*truncated, acknowledged, lost/));
});

test("markup in values, titles and lesson text stays text", async ({ lab, page, simulator }) => {
  const quoted = JSON.stringify(MARKUP);
  await lab.openPaused(simulator);
  await lab.produce(MARKUP);
  await lab.stepUntil(lab.record(1, MARKUP));
  await lab.click("Events");
  await expect(page.getByRole("listbox")).toContainText("<img src=x");
  await expect(page.locator("img")).toHaveCount(0);

  const choices = `[{text: ${quoted}, value: 1, correct: true}, {text: Zero, value: 0}]`;
  const steps = [
    `explain: ${quoted}`,
    `predict: {question: ${quoted}, observe: high_watermark, choices: ${choices}}`,
    `produce: {topic: orders, values: [${quoted}]}`,
    `reveal: ${quoted}`,
  ];
  await lab.openFile("own.yaml", scenario(MARKUP, ...steps));
  await expect(lab.lesson.getByRole("heading")).toHaveText(MARKUP);
  const score = await lab.completeLesson(async () => {
    await expect(lab.lesson.locator(".narration").last()).toHaveText(MARKUP);
    await expect(page.locator("img")).toHaveCount(0);
  });
  expect(score).toEqual({ asked: 1, right: 1 });
});

test("a bad file is reported, and the run stays", async ({ lab, simulator }) => {
  await lab.openPaused(simulator);
  const before = await lab.picture();
  for (const [name, contents, message] of [
    [
      "typo.yaml",
      scenario("Typo", "wait: {topic: orders, leadr: 2}"),
      /typo\.yaml:7:\d+.*unknown key `leadr`.*did you mean `leader`/s,
    ],
    ["empty.yaml", "", /empty\.yaml/],
    ["picture.png", [0x89, 0x50, 0x4e, 0x47, 0xff], /not UTF-8 or UTF-16 text/],
    ["huge.yaml", "#".repeat(2 << 20), /at most 1,048,576/],
  ]) {
    await lab.openFile(name, contents);
    await expect(lab.dialog.getByRole("heading")).toHaveText(`${name} cannot be opened`);
    await expect(lab.dialog.getByRole("alert")).toHaveText(message);
    await lab.click("OK");
  }
  expect(await lab.picture()).toEqual(before);
});

test("a file opens in every encoding that `scenario run` accepts", async ({
  lab,
  page,
  simulator,
}) => {
  await lab.openPaused(simulator);
  const text = (title) => scenario(title, "sleep: 10").replaceAll("\n", "\r\n");
  for (const [title, encode] of [
    ["é UTF-8 BOM", (source) => Buffer.from(`\ufeff${source}`)],
    ["é UTF-16LE BOM", (source) => Buffer.from(`\ufeff${source}`, "utf16le")],
    ["é UTF-16BE", (source) => Buffer.from(source, "utf16le").swap16()],
  ]) {
    await lab.openFile("encoded.yaml", encode(text(title)));
    await expect(page.locator(".run-title")).toHaveText(title);
  }
});

test("a bad link is reported, and the default cluster runs", async ({ lab, page, simulator }) => {
  await lab.openPaused(simulator);
  const link = await lab.shareLink();
  for (const [url, message] of [
    [link.slice(0, -12), /link/],
    [`${simulator}/#run=%%%`, /link/],
    [`${simulator}/#lesson=missing`, /missing/],
    [`${simulator}/#lesson=isr&page=first`, /page is not a number/],
    [`${simulator}/#lesson=isr&page=999`, /page/],
    [`${simulator}/#lesson=isr&page=2&choices=a`, /choices/],
    [`${simulator}/#ru`, /copied completely/],
  ]) {
    await page.goto("about:blank");
    await page.goto(url);
    await expect(lab.dialog.getByRole("heading")).toHaveText("This link cannot be opened");
    await expect(lab.dialog.getByRole("alert")).toHaveText(message);
    await lab.click("OK");
    await expect(lab.sentence).toContainText("High watermark is 3");
  }
});
