#!/usr/bin/env node
// The `highwater` command: runs the bundled binary, and passes on signals and the exit status.

import { spawn } from "node:child_process";
import { constants } from "node:os";
import { bundledBinary } from "./binary";

function fail(error: unknown): void {
  console.error(`error: ${(error as Error).message}`);
  process.exitCode = 1;
}

try {
  const child = spawn(bundledBinary(), process.argv.slice(2), { stdio: "inherit" });
  // Otherwise, stopping this process would leave a cluster running.
  for (const signal of ["SIGINT", "SIGTERM", "SIGHUP"] as const) {
    process.on(signal, () => child.kill(signal));
  }
  child.on("error", fail);
  child.on("exit", (status, signal) => {
    process.exitCode = signal ? 128 + constants.signals[signal] : (status ?? 1);
  });
} catch (error) {
  fail(error);
}
