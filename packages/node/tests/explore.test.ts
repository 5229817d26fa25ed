// `explore` turns the result of a search into the result of a test.

import { AssertionError } from "node:assert";
import { existsSync, mkdtempSync, readFileSync, readdirSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";
import { inspect } from "node:util";
import { Cluster, HighwaterError, explore } from "highwater-testkit";
import { beforeEach, expect, test, vi } from "vitest";

const COMMAND = resolve("node_modules/.bin/highwater");
const PRODUCE = 'echo a | "$0" produce --bootstrap-server {bootstrap} --topic out --sync';

beforeEach(() => {
  const [previous, directory] = [process.cwd(), mkdtempSync(join(tmpdir(), "highwater-"))];
  process.chdir(directory);
  return () => {
    process.chdir(previous);
    rmSync(directory, { recursive: true });
  };
});

function program(script: string): string[] {
  return ["--", "sh", "-c", script, COMMAND, "s3cret"];
}

function exploreWithMock(script: string): Promise<void> {
  writeFileSync("mock", `#!/bin/sh\necho Replay s3cret >&2\n${script}`, { mode: 0o755 });
  return explore([], { binary: "./mock" });
}

async function failure(search: Promise<void>, kind: unknown = HighwaterError): Promise<string> {
  const error = await search.catch((it) => it);
  expect(error).toBeInstanceOf(kind);
  expect(inspect(error)).not.toContain("s3cret");
  return error.message;
}

test("findings fail the test and outlast a later search", async () => {
  const buggy = explore(["--max-findings=1", ...program(`${PRODUCE}; true`), "--out"]);
  const message = await failure(buggy, AssertionError);
  await explore(["--runs=1", ...program(PRODUCE)]);
  expect(readdirSync("findings")).toHaveLength(1);
  const out = resolve("findings", readdirSync("findings")[0]);
  expect(message).toContain("Finding 1: A Produce error is ignored\n  The Produce of `a`");
  expect(message).toContain("\n  Fault: fail the first Produce");
  expect(message).toContain("\nRules: highwater\n");
  expect(message).toContain("\n  Id: failed-send-ignored\n");
  expect(message).toContain(`\n  Replay: highwater scenario run ${out}/finding-1.yaml`);
  expect(message).toContain(`\nReport: ${out}/report.html`);
  expect(readdirSync(out)).toContain("finding-1.yaml");
});

test("a chosen directory is kept", async () => {
  await explore(["--runs=1", "--out", "mine", ...program(PRODUCE)]);
  expect(readdirSync("mine")).toContain("report.html");
});

test("a search that cannot run gives the reason", async () => {
  expect(await failure(explore(program("exit 3")))).toContain("no verdict: the program failed");
  expect(await failure(explore(["--rnus"]))).toContain("argument '--rnus' found");
  expect(await failure(explore(["--check s3cret"]))).toContain("unexpected argument found");
  expect(await failure(explore("-- app" as never))).toContain("args must be an array");
  const absent = explore(program("true"), { binary: "./absent" });
  expect(await failure(absent)).toContain("'./absent' (ENOENT)");
  expect(await failure(exploreWithMock("kill -s KILL $$"))).toContain("a result (SIGKILL)");
});

test("the service and inconclusive plans are named", async () => {
  const finding = { number: 1, title: "T", service: "pay", explanation: "E", replay: "R" };
  const coverage = { plans: [{ reason: null }, { description: "freeze", reason: "stuck" }] };
  const search = (status: number, findings: object[]) => {
    const result = JSON.stringify({ verdict: "V", report: "P", findings, coverage });
    return exploreWithMock(`echo '${result}'; exit ${status}`);
  };
  expect(await failure(search(1, [{ ...finding, faults: [] }]), AssertionError)).toBe(
    "highwater explore: V\n\nFinding 1: T\n  Service: pay\n  E\n  Replay: R\n\nReport: P",
  );
  expect(await failure(search(2, []))).toBe("highwater explore: V\n  freeze: stuck\n\nReport: P");
});

test("a cancelled test stops the program", async () => {
  const controller = new AbortController();
  const script = "echo $$ > $$; mv $$ pid; sleep 20; touch finished";
  const search = explore(program(script), { signal: controller.signal });
  const pid = await vi.waitFor(() => Number(readFileSync("pid", "utf8")), 50_000);
  controller.abort(new Error("timed out"));
  expect(await failure(search, Error)).toBe("timed out");
  expect(() => process.kill(pid, 0)).toThrow("ESRCH");
  expect(existsSync("finished")).toBe(false);
});

test("numbers are arguments, and other types are named", async () => {
  writeFileSync("mock", '#!/bin/sh\necho "$@" > words; echo {}', { mode: 0o755 });
  await explore(["--runs", 2 as never], { binary: "./mock" });
  expect(readFileSync("words", "utf8")).toMatch(/ --runs 2\n$/);
  for (const [args, expected] of [
    [["--runs", undefined], "args[1] must be a string or number, not undefined"],
    [[{ password: "s3cret" }], "args[0] must be a string or number, not object"],
    [["s3cret\0"], "args[0] contains a NUL character"],
  ] as [never, string][]) {
    expect(await failure(explore(args, { binary: "./mock" }))).toBe(expected);
    expect(await failure(Cluster.start({ args, binary: "./mock" }).then())).toBe(expected);
  }
});

test("a search that passes prints its notices", async () => {
  const warn = vi.spyOn(console, "warn").mockImplementation(() => {});
  await explore(["--runs=1", "--accept=resend", ...program(PRODUCE)]);
  expect(warn).toHaveBeenCalledWith("highwater explore: --accept resend matched no finding.");
  warn.mockRestore();
});
