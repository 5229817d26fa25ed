// The child process that runs a cluster, and its log.

import { type ChildProcess, spawn } from "node:child_process";
import { randomUUID } from "node:crypto";
import { closeSync, fstatSync, openSync, readSync, unlinkSync } from "node:fs";
import type { Socket } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { clearTimeout, setTimeout } from "node:timers";
import { HighwaterError } from "./errors";

// `highwater up` reports its own timeouts, which are shorter.
const START_TIMEOUT_MS = 90_000;
const STOP_TIMEOUT_MS = 40_000;

export interface Addresses {
  bootstrap: string;
  control: string;
  /** The control API's token, if the cluster has generated it. */
  token?: string | null;
  rules?: "highwater" | "kafka";
  warnings?: string[];
}

export class ClusterProcess {
  readonly #child: ChildProcess;
  /** Resolves with the reason when the process has ended, or could not be run. */
  readonly #ended: Promise<string>;
  /** The log's file descriptor, or its text once the process has been stopped. */
  #log: number | string;

  constructor(binary: string, args: string[], token: string | undefined) {
    // A pipe would fill up and block the cluster while this process waits in a debugger.
    const path = join(tmpdir(), `highwater-${randomUUID()}.log`);
    this.#log = openSync(path, "wx+", 0o600);
    unlinkSync(path);
    this.#child = spawn(binary, args, {
      stdio: ["pipe", "pipe", this.#log],
      env: {
        ...process.env,
        HIGHWATER_CONTROL_TOKEN: token,
        HIGHWATER_CONTROL_TOKEN_FILE: undefined,
      },
      // Ctrl-C must not reach the cluster before the test's own cleanup.
      detached: true,
    });
    this.#ended = new Promise((resolve) => {
      this.#child.on("error", ({ code }: NodeJS.ErrnoException) => {
        resolve(`cannot run the Highwater binary '${binary}' (${code})`);
      });
      this.#child.on("exit", (status, signal) => {
        resolve(`\`highwater up\` did not start (${signal ?? `exit status ${status}`})`);
      });
    });
  }

  /** Waits for the ready line. If there is none, stops the process and throws with its log. */
  async ready(): Promise<Addresses> {
    const stdout = this.#child.stdout as Socket;
    let timer: NodeJS.Timeout | undefined;
    const result = await new Promise<Addresses | string>((resolve) => {
      const late = `the cluster is not ready after ${START_TIMEOUT_MS / 1000} s`;
      timer = setTimeout(resolve, START_TIMEOUT_MS, late);
      this.#ended.then(resolve);
      createInterface(stdout).once("line", (line) => {
        try {
          resolve(JSON.parse(line));
        } catch {
          resolve(`\`highwater up\` printed '${line}' instead of its addresses`);
        }
      });
    });
    clearTimeout(timer);
    if (typeof result === "string") {
      await this.stop();
      throw new HighwaterError(this.log ? `${result}:\n${this.log}` : result);
    }
    // A cluster that is never closed must not keep Node.js running. It stops when Node.js exits.
    this.#child.unref();
    stdout.unref();
    return result;
  }

  get pid(): number {
    return this.#child.pid!;
  }

  get log(): string {
    if (typeof this.#log === "string") return this.#log;
    // The child shares the file position, so it must not move.
    const buffer = Buffer.alloc(fstatSync(this.#log).size);
    readSync(this.#log, buffer, 0, buffer.length, 0);
    return buffer.toString();
  }

  async stop(): Promise<void> {
    this.#child.stdin?.destroy();
    // A process that could not be run has no id to signal.
    if (this.#child.pid !== undefined) this.#child.kill("SIGTERM");
    const timer = setTimeout(() => this.#child.kill("SIGKILL"), STOP_TIMEOUT_MS);
    await this.#ended;
    clearTimeout(timer);
    const file = this.#log;
    this.#log = this.log;
    if (typeof file === "number") closeSync(file);
  }
}
