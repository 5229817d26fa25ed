// Finds and starts the programs that the tests and scripts use.

import { execFile, spawn } from "node:child_process";
import { once } from "node:events";
import { existsSync } from "node:fs";
import { delimiter, join } from "node:path";
import { createInterface } from "node:readline";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";

export const ROOT = fileURLToPath(new URL("../../..", import.meta.url));
export const BINARY = process.env.HIGHWATER_BIN ?? join(ROOT, "target/debug/highwater");
export const SITE = process.env.HIGHWATER_SITE ?? join(ROOT, "target/site");

/** Uses $CHROMIUM or the Chromium on PATH, and otherwise Playwright's own. */
export function launchOptions() {
  const candidates = ["chromium-headless-shell", "chromium"].flatMap((name) =>
    process.env.PATH.split(delimiter).map((directory) => join(directory, name)),
  );
  return {
    executablePath: process.env.CHROMIUM ?? candidates.find(existsSync),
    args: ["--disable-gpu", "--disable-quic"],
  };
}

/** Runs highwater to completion. It rejects if the exit status is not 0. */
export function highwater(...args) {
  return promisify(execFile)(BINARY, args, { maxBuffer: 1 << 28 });
}

/** Starts `highwater lab` or `highwater up --lab` on free ports, and waits until it is ready. */
export async function serve(...args) {
  const child = spawn(BINARY, [...args, "--port", "0", "--while-stdin"]);
  const exited = once(child, "close");
  let log = "";
  child.stderr.on("data", (text) => (log = (log + text).slice(-4000)));
  const stop = async () => {
    child.stdin.end();
    await exited;
  };
  const ready = {};
  for await (const line of createInterface({ input: child.stdout })) {
    const [, name, value] = line.match(/^ready (\w+)=(\S+)/) ?? [];
    if (name) ready[name] = value;
    if (name === "lab") break;
  }
  child.stdout.resume();
  if (!ready.lab)
    throw new Error(`highwater ${args.join(" ")} exited before it was ready:\n${log}`);
  return { url: ready.lab, bootstrap: ready.bootstrap, stop };
}
