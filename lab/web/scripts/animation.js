// Writes docs/images/failover.gif. It advances a paused simulator by a fixed amount for each frame,
// so the result does not depend on the machine's speed.

import { join } from "node:path";
import { chromium } from "@playwright/test";
import sharp from "sharp";
import { LabPage } from "../tests/lab-page.js";
import { ROOT, launchOptions, serve } from "../tests/processes.js";

const FRAME_MS = 80;
const MAX_FRAMES = 200;
/** How long the first and the last frame stay. */
const FIRST_MS = 600;
const LAST_MS = 1600;
const MAX_BYTES = 1_500_000;

const SCENARIO = `
version: 1
title: A leader fails over
cluster:
  controllers: 1
  config: {broker.session.timeout.ms: 2000, broker.heartbeat.interval.ms: 500}
topics:
  orders: {replicas: [[1, 2, 3]], config: {min.insync.replicas: 2}}
steps:
  - produce: {topic: orders, values: [a, b]}
  - sleep: 1000
  - produce: {topic: orders, values: [c]}
  - sleep: 400
  - kill: 1
  - wait: {topic: orders, leader: 2}
  - sleep: 600
  - produce: {topic: orders, values: [d]}
  - sleep: 100
`;
/** The film starts this long after the scenario, when the first records are committed. */
const START_US = 900_000;

/** Runs in the page. Opens the scenario, and pauses before any time has passed. */
async function open({ text, start_us }) {
  const [session, { update }] = await Promise.all([
    import("./src/session.js"),
    import("./src/state.js"),
  ]);
  await session.enqueue(async () => {
    await session.open({ text });
    update({ playing: false });
  });
  session.seek(session.span().start + start_us);
}

/** Runs in the page. Plays one frame's time, and returns whether the scenario has steps left. */
async function advance(elapsed_ms) {
  const [session, { activePane }, { call }] = await Promise.all([
    import("./src/session.js"),
    import("./src/state.js"),
    import("./src/transport.js"),
  ]);
  const pane = activePane();
  await session.show(pane, await call("play", { ...session.cursorOf(pane), elapsed_ms }));
  return pane.shown.run.scripted;
}

const server = await serve("lab");
const browser = await chromium.launch(launchOptions());
const frames = [];
try {
  const page = await browser.newPage({ viewport: { width: 1080, height: 720 } });
  const lab = new LabPage(page);
  await lab.openPaused(server.url);
  await page.evaluate(open, { text: SCENARIO, start_us: START_US });
  await lab.idle();
  do {
    if (frames.length === MAX_FRAMES) throw new Error(`the scenario outlasts ${MAX_FRAMES} frames`);
    frames.push(await page.locator(".panes").screenshot({ animations: "disabled" }));
  } while (await page.evaluate(advance, FRAME_MS));
} finally {
  await browser.close();
  await server.stop();
}

const delay = frames
  .map(() => FRAME_MS)
  .with(0, FIRST_MS)
  .with(-1, LAST_MS);
const path = join(ROOT, "docs/images/failover.gif");
const { size } = await sharp(frames, { join: { animated: true } })
  .gif({ delay, loop: 0, dither: 0 })
  .toFile(path);
const seconds = delay.reduce((sum, ms) => sum + ms) / 1000;
console.log(`${path}: ${frames.length} frames, ${seconds} s, ${size} bytes`);
if (size > MAX_BYTES) throw new Error(`the picture is larger than ${MAX_BYTES} bytes`);
