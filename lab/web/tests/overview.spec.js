// The overview of partitions and groups, the dialog of a record, and the event list under load.

import { spawn } from "node:child_process";
import { once } from "node:events";
import { writeFile } from "node:fs/promises";
import { pathToFileURL } from "node:url";
import { LOSING_STEPS, MARKUP, expect, scenario, test } from "./fixtures.js";
import { highwater, serve } from "./processes.js";

/** The cells of a partition's row, after its name. */
function row(scope, table, name) {
  const rows = scope.getByRole("table", { name: table, exact: true }).getByRole("row");
  return rows.filter({ hasText: new RegExp(`^${name}`) }).getByRole("cell");
}

async function openScenario(lab, simulator, text) {
  await lab.openPaused(simulator);
  await lab.openFile("test.yaml", text);
}

test("the overview filters many partitions, and a click shows one", async ({
  lab,
  page,
  simulator,
}) => {
  const topics = "topics:\n  a: {partitions: 40, replication_factor: 1}\n  b: {replicas: [[1, 2]]}";
  await openScenario(
    lab,
    simulator,
    `version: 1\ntitle: Many\ncluster: {preset: fast}\n${topics}\nsteps:\n  - produce: {topic: b, values: [x, y]}\n`,
  );
  await lab.inspect("Overview");
  const table = page.getByRole("table", { name: "Partitions" });
  await expect(page.getByText("41 partitions", { exact: true })).toBeVisible();
  await expect(table.getByRole("rowheader")).toHaveCount(30);
  await lab.click("Show 11 more");
  await expect(table.getByRole("rowheader")).toHaveCount(41);
  await page.getByLabel("Filter partitions and groups").fill("B-");
  await expect(table.getByRole("rowheader")).toHaveText(["b-0"]);
  await expect(row(page, "Partitions", "b-0")).toHaveText(["1", "{1, 2}", "2", "2: 0", "healthy"]);
  await lab.click("b-0", table);
  await expect(lab.record(2, /^Offset 1: y/)).toBeVisible();
});

test("a record shows text as text, bytes as hex, and null unlike empty", async ({
  lab,
  page,
  simulator,
}) => {
  const records = [
    { key: "", value: MARKUP, headers: [{ key: MARKUP, value: null }] },
    { key: { hex: "ff00" }, value: null },
  ];
  const step = `produce: ${JSON.stringify({ topic: "orders", records })}`;
  await openScenario(lab, simulator, scenario("Records", step));
  await lab.record(2, /^Offset 0/).click();
  await expect(lab.dialog).toContainText(/Offset 0 of orders-0.*Key 0 bytes\s*empty/s);
  await expect(lab.dialog.getByRole("group", { name: "Value" })).toHaveText(MARKUP);
  await expect(lab.dialog.getByRole("row")).toHaveText(`${MARKUP}null`);
  await expect(page.locator("img")).toHaveCount(0);
  await page.keyboard.press("Escape");
  await lab.record(2, /^Offset 1/).click();
  await expect(lab.dialog.getByRole("group", { name: "Key" })).toHaveText("ff 00");
  await expect(lab.dialog).toContainText("null (a tombstone)");
});

test("a trace has an overview at the cursor, and says what it lacks", async ({
  lab,
  page,
}, info) => {
  const [source, trace, file] = ["t.yaml", "t.jsonl", "t.html"].map((it) => info.outputPath(it));
  await writeFile(source, scenario("Trace", ...LOSING_STEPS));
  await highwater("scenario", "run", source, "--trace", trace);
  await writeFile(file, (await highwater("trace", trace, "--to", "html")).stdout);
  await lab.goto(pathToFileURL(file).href);
  await lab.record(2, /^Offset 1/).click();
  await expect(lab.dialog).toContainText("A trace has no record contents.");
  await page.keyboard.press("Escape");
  await lab.inspect("Overview");
  const cells = row(page, "Partitions", "orders-0");
  await expect(cells).toHaveText(["2", "{1, 2, 3}", "2", "1: 0 3: 0", "healthy"]);
  await expect(page.getByText("Groups are unknown")).toBeVisible();
  await page.keyboard.press("Home");
  await expect(cells.first()).toHaveText("1");
});

test.describe("with real clients", () => {
  let cluster;
  const children = [];

  function kcat(name, ...args) {
    const options = ["-b", cluster.bootstrap, "-X", `client.id=${name}`, ...args];
    children.push(spawn("kcat", options, { stdio: ["pipe", "ignore", "ignore"] }));
    return children.at(-1);
  }

  async function produce(name, input, ...args) {
    const producer = kcat(name, "-P", "-t", "orders", ...args);
    producer.stdin.end(input);
    expect((await once(producer, "exit"))[0]).toBe(0);
  }

  test.beforeEach(async () => {
    const delay = "group.initial.rebalance.delay.ms=0";
    cluster = await serve("up", "--lab", "--controllers", "1", "--set", delay);
  });

  test.afterEach(async () => {
    for (const child of children.splice(0)) child.kill("SIGKILL");
    await cluster.stop();
  });

  test("a group shows its member and lag, and a compressed record its contents", async ({
    lab,
    page,
  }) => {
    const value = "v".repeat(20_000);
    await produce("writer", `k:${value}\nk:b\n`, "-z", "zstd", "-K", ":", "-H", "trace=7");
    const options = ["-X", "auto.offset.reset=earliest", "-X", "auto.commit.interval.ms=100"];
    const consumer = kcat("reader", ...options, "-G", "billing", "orders");
    await lab.goto(cluster.url);
    await lab.inspect("Overview");
    const group = page.getByRole("group", { name: "Group billing" }).filter({ hasText: "Lag" });
    const offsets = row(group, "Offsets of group billing", "orders-0");
    await expect(offsets).toHaveText(["reader", "2", "2", "0"]);
    await expect(group).toContainText(/Stable.*1 member.*reader orders \[0]/s);

    consumer.kill();
    await once(consumer, "exit");
    await produce("writer", "c\nd\ne\n");
    await expect(offsets).toHaveText(["none", "2", "5", "3"]);
    await expect(group).toContainText("Empty");

    await lab.record(1, /^Offset 0/).click();
    await expect(lab.dialog.getByRole("group", { name: "Key" })).toHaveText("k");
    await expect(lab.dialog.getByRole("row")).toHaveText("trace7");
    await expect(lab.dialog).toContainText(/the first 16,384 of 20,000 bytes.*Compression\s*zstd/s);
  });

  test("under a steady load, events stay listed and the active client comes first", async ({
    lab,
    page,
  }) => {
    await Promise.all(["a", "b", "c", "d"].map((name) => produce(`${name}-exited`, "x\n")));
    const producer = kcat("z-active", "-P", "-t", "orders", "-X", "linger.ms=0");
    // kcat reads its input in blocks, so short lines would wait in its buffer.
    const timer = setInterval(() => producer.stdin.write(`${"x".repeat(1100)}\n`), 100);
    try {
      await lab.goto(cluster.url);
      await lab.inspect("Events");
      await lab.click("All", page.getByRole("group", { name: "Events to list" }));
      await expect(page.locator("#events .now")).toBeVisible();
      const samples = await page.evaluate(async () => {
        const list = document.querySelector("#events");
        const [samples, start] = [{ filled: 0, blank: 0 }, list.scrollTop];
        // This ends only if the list follows 300 further events.
        while (list.scrollTop < start + 300 * 44) {
          await new Promise(requestAnimationFrame);
          const { top, bottom } = list.getBoundingClientRect();
          const rows = [...list.querySelectorAll(".option")].map((it) =>
            it.getBoundingClientRect(),
          );
          const isFilled = rows[0]?.top <= top + 1 && rows.at(-1).bottom >= bottom - 1;
          samples[isFilled ? "filled" : "blank"]++;
        }
        return samples;
      });
      expect(samples.blank, JSON.stringify(samples)).toBe(0);
      await expect(page.locator(".producer").first()).toContainText("z-active");
    } finally {
      clearInterval(timer);
    }
  });
});
