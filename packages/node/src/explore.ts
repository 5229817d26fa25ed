// Runs `highwater explore` as a test.

import { AssertionError } from "node:assert";
import { spawn } from "node:child_process";
import { randomBytes } from "node:crypto";
import { rmSync } from "node:fs";
import { resolve } from "node:path";
import { argumentList, checkOptions } from "./arguments";
import { findBinary } from "./binary";
import { HighwaterError } from "./errors";

/** A usage error quotes the offending argument. Unless that is an option, it may hold a password. */
const QUOTED_VALUE =
  /(argument|value) '(?:[^-]|[\w-]*[^\w'-]).*'( found| for)| *tip: to pass.*'\n\n/gs;
const SHOWN_PLANS = 5;

export interface ExploreOptions {
  /** The `highwater` binary. The default is HIGHWATER_BIN, or else the bundled one. */
  binary?: string;
  /** Stops the search. Pass the test's own signal, so that a timeout does. */
  signal?: AbortSignal;
}

/**
 * Runs `highwater explore` with `args`, and rejects with an AssertionError that has its findings.
 *
 * A search without a verdict is a HighwaterError. Unless `args` has `--out`, a search that does not
 * pass leaves its files in a new directory under `findings`.
 */
export async function explore(args: readonly string[], options?: ExploreOptions): Promise<void> {
  checkOptions("explore", options, ["binary", "signal"]);
  args = argumentList(args);
  const out = resolve("findings", randomBytes(4).toString("hex"));
  const hasOut = args.find((it) => /^--($|out$|out=)/.test(it))?.startsWith("--out");
  const command = ["explore", "--json", ...(hasOut ? [] : [`--out=${out}`]), ...args];
  const [binary, signal] = [findBinary(options?.binary), options?.signal];
  signal?.throwIfAborted();
  const child = spawn(binary, command, { stdio: ["ignore", "pipe", "pipe"], signal });
  let [stdout, stderr, errorCode] = ["", "", ""];
  child.on("error", ({ code }: NodeJS.ErrnoException) => (errorCode = `${code}`));
  child.stdout.setEncoding("utf8").on("data", (text) => (stdout += text));
  child.stderr.setEncoding("utf8").on("data", (text) => (stderr += text));
  const status = await new Promise((done) => child.on("close", done));
  signal?.throwIfAborted();
  if (errorCode) {
    throw new HighwaterError(`cannot run the Highwater binary '${binary}' (${errorCode})`);
  } else if (status === 2 && !stdout) {
    throw new HighwaterError(`highwater explore: ${stderr.replace(QUOTED_VALUE, "$1$2")}`);
  } else if ((status !== 0 && status !== 1 && status !== 2) || !stdout.startsWith("{")) {
    // Standard error is left out, because its replay lines have the user's commands.
    const end = child.signalCode ?? `exit status ${status}`;
    throw new HighwaterError(`highwater explore ended without a result (${end})`);
  }
  const result = JSON.parse(stdout);
  for (const notice of result.notices ?? []) console.warn(`highwater explore: ${notice}`);
  if (status !== 0) {
    const message = `highwater explore: ${describe(result)}`;
    throw status === 1 ? new AssertionError({ message }) : new HighwaterError(message);
  }
  rmSync(out, { recursive: true, force: true });
}

type Finding = Record<"title" | "explanation" | "replay", string> & {
  number: number;
  id?: string;
  service: string | null;
  faults: string[];
  rules_cause?: string | null;
};
type Summary = Record<"verdict" | "report", string> & {
  rules?: string;
  findings: Finding[];
  coverage: { plans: { description: string; reason: string | null }[] };
};

function describe(result: Summary | { error: string }): string {
  if ("error" in result) return `no verdict: ${result.error}`;
  const lines = [result.verdict, ...(result.rules ? [`Rules: ${result.rules}`] : [])];
  for (const finding of result.findings) {
    const { number, title, service, explanation, faults, rules_cause: cause, replay } = finding;
    lines.push("", `Finding ${number}: ${title}`, ...(service ? [`  Service: ${service}`] : []));
    lines.push(`  ${explanation}`, ...faults.map((it) => `  Fault: ${it}`));
    lines.push(...(cause ? [`  Cause: ${cause}`] : []));
    lines.push(...(finding.id ? [`  Id: ${finding.id}`] : []), `  Replay: ${replay}`);
  }
  if (result.findings.length === 0) {
    const plans = result.coverage.plans.filter((it) => it.reason).slice(0, SHOWN_PLANS);
    lines.push(...plans.map((it) => `  ${it.description}: ${it.reason}`));
  }
  return [...lines, "", `Report: ${result.report}`].join("\n");
}
