// Writes docs/images/failover.gif: a record is acknowledged, then lost, and the run is rewound.
// Each frame shows a fixed moment of one simulated run, so the machine's speed does not matter.

import { join } from "node:path";
import { chromium } from "@playwright/test";
import sharp from "sharp";
import { LabPage } from "../tests/lab-page.js";
import { ROOT, launchOptions, serve } from "../tests/processes.js";

const STILL_MS = 4000;
const REWIND_FRAMES = 8;
const REWIND_FRAME_MS = 180;
const MAX_BYTES = 500_000;

/** Each page is one still picture, and its text is the caption. */
const LESSON = `
version: 1
title: An acknowledged record is lost
cluster:
  controllers: 1
  config: {broker.session.timeout.ms: 2000, broker.heartbeat.interval.ms: 500}
topics:
  orders: {replicas: [[1, 2, 3]]}
steps:
  - hide: all
  - show: [1, 2, 3, roles, acknowledgements, legend]
  - produce: {topic: orders, values: [a]}
  - sleep: 600
  - explain: Three brokers have record a.
  - sleep: 400
  - isolate: 1
  - produce: {topic: orders, values: [b], acks: 1}
  - sleep: 400
  - explain: The leader is cut off, but acknowledges b (acks=1).
  - wait: {topic: orders, leader: 2}
  - heal
  - wait: {topic: orders, node: 1, log_end: 1}
  - wait: {topic: orders, isr: [1, 2, 3]}
  - expect: {topic: orders, lost: [b]}
  - explain: Broker 2 takes over without b. The record is lost.
`;
const REWIND_CAPTION = "Rewind to any moment, and try something else.";

/** The caption takes the place of the header and the lesson's text. */
const STYLE = `
  .header, .lesson, .facts, .transport.wide-labels, .faults { display: none !important; }
  #app .workspace { grid-template: "stage" minmax(0, 1fr) / minmax(0, 1fr); }
  #app { min-height: 0; }
  html { font-size: 16px !important; }
  #app::before {
    content: attr(data-caption);
    padding: 16px 16px 2px;
    font-size: 26px;
    font-weight: 600;
    text-align: center;
  }`;

/** Runs in the page. Opens each page of the lesson, and returns their times and texts. */
async function readPages(text) {
  const [session, { activePane }] = await Promise.all([
    import("./src/session.js"),
    import("./src/state.js"),
  ]);
  const pages = [];
  for (let count = 1; pages.length < count;) {
    await session.enqueue(() => session.open({ text, page: pages.length + 1 }));
    const { run, lesson } = activePane().shown;
    if (run.halted) throw new Error(run.halted);
    pages.push({ at_us: run.end_us, caption: lesson.page.text });
    count = lesson.page.count;
  }
  return pages;
}

/** Runs in the page. */
async function showMoment({ at_us, caption }) {
  document.querySelector("#app").dataset.caption = caption;
  (await import("./src/session.js")).seek(at_us);
}

/** The still pictures, and then the way back to the first. */
function storyboard([first, ...others]) {
  const span_us = others.at(-1).at_us - first.at_us;
  const rewind = Array.from({ length: REWIND_FRAMES }, (_, index) => ({
    at_us: first.at_us + span_us * (1 - index / REWIND_FRAMES),
    caption: REWIND_CAPTION,
    delay: REWIND_FRAME_MS,
  }));
  return [
    { ...first, delay: STILL_MS / 2 },
    ...others.map((page) => ({ ...page, delay: STILL_MS })),
    ...rewind.with(0, { ...rewind[0], delay: STILL_MS / 4 }),
    { ...first, caption: REWIND_CAPTION, delay: STILL_MS / 2 },
  ];
}

const server = await serve("lab");
const browser = await chromium.launch(launchOptions());
const frames = [];
const delay = [];
try {
  const viewport = { width: 900, height: 500 };
  const page = await browser.newPage({ viewport, bypassCSP: true, reducedMotion: "reduce" });
  const lab = new LabPage(page);
  await lab.openPaused(server.url);
  await page.addStyleTag({ content: STYLE });
  await page.mouse.move(0, 0);
  for (const moment of storyboard(await page.evaluate(readPages, LESSON))) {
    await page.evaluate(showMoment, moment);
    await lab.idle();
    frames.push(await page.screenshot({ animations: "disabled" }));
    delay.push(moment.delay);
  }
} finally {
  await browser.close();
  await server.stop();
}

const path = join(ROOT, "docs/images/failover.gif");
const { size } = await sharp(frames, { join: { animated: true } })
  .gif({ delay, loop: 0, dither: 0 })
  .toFile(path);
const seconds = delay.reduce((sum, ms) => sum + ms) / 1000;
console.log(`${path}: ${frames.length} frames, ${seconds} s, ${size} bytes`);
if (size > MAX_BYTES) throw new Error(`the picture is larger than ${MAX_BYTES} bytes`);
