// Runs the cases that every language's package must pass. tools/release/test-packages copies the
// files of this directory into a project that has installed the package.

import { execFileSync } from "node:child_process";
import { existsSync, readFileSync } from "node:fs";
import { connect } from "node:net";
import { once } from "node:events";
import * as highwater from "highwater-testkit";
import { expect, onTestFinished, test, vi } from "vitest";

interface Step {
  perform?: highwater.Action;
  /** An action, through the method of the same name. */
  method?: Record<string, Record<string, unknown>>;
  /** A method of the last client fault. */
  fault?: [string, number?, number?];
  connect?: string;
  without_token?: boolean;
  hidden_from_ps?: string;
  request?: [string, string, unknown?];
  call?: [string, ...unknown[]];
  log_contains?: string;
  bootstrap_servers?: number;
  every_action_has_a_type?: boolean;
  result?: unknown;
  warning?: string;
  error?: { status?: number; message: string };
}

interface Case {
  name: string;
  start: highwater.ClusterOptions;
  start_error?: string;
  warning?: string;
  steps?: Step[];
}

const cases: Case[] = JSON.parse(readFileSync(process.env.HIGHWATER_CASES!, "utf8")).cases;

/** The arguments that come before a method's options. The default is the topic alone. */
const POSITIONAL: Record<string, string[]> = {
  produce: ["topic", "values"],
  "read-replica": ["topic", "partition"],
  "move-leader": ["topic", "partition"],
  "lose-records": ["topic", "count"],
  "client-fault": ["action"],
};

let fault: highwater.InjectedFault;

function call(cluster: highwater.Cluster, name: string, args: unknown[]): Promise<unknown> {
  const method = name.replace(/[-_](.)/g, (_, letter) => letter.toUpperCase());
  return Reflect.get(cluster, method).apply(cluster, args);
}

async function run(cluster: highwater.Cluster, step: Step): Promise<unknown> {
  if (step.method) {
    const [[name, args]] = Object.entries(step.method);
    const positional = POSITIONAL[name] ?? ("topic" in args ? ["topic"] : []);
    const options = Object.entries(args).filter(([key]) => !positional.includes(key));
    const result = await call(cluster, name === "read-committed" ? "consume" : name, [
      ...positional.map((key) => args[key]),
      Object.fromEntries(options),
    ]);
    if (name === "client-fault") fault = result as highwater.InjectedFault;
    return result;
  }
  if (step.fault) {
    const [name, hits, timeout_ms] = step.fault;
    if (name === "hits") return fault.hits();
    if (name === "wait") return fault.wait(hits, { timeout_ms });
    return fault.remove({ discard: name === "discard" });
  }
  if (step.connect !== undefined) {
    const [host, port] = cluster.control.split(":");
    const address = step.connect.replace("HOST", host).replace("PORT", port);
    const control = new highwater.Control(address, step.without_token ? {} : { token: "s3cret" });
    expect(control.control).toBe(cluster.control);
    return control.heal();
  }
  if (step.hidden_from_ps) {
    const args = String(execFileSync("ps", ["-ww", "-o", "args=", "-p", `${cluster.pid}`])).trim();
    expect(args).not.toContain(step.hidden_from_ps);
    return expect(args.split("--config-file=").slice(1).map(existsSync)).toEqual([false]);
  }
  if (step.perform) return cluster.perform(step.perform);
  if (step.request) return cluster.request(...step.request);
  if (step.call) return call(cluster, step.call[0], step.call.slice(1));
  if (step.log_contains) return expect(cluster.log).toContain(step.log_contains);
  if (step.bootstrap_servers) {
    return expect(cluster.bootstrap.split(",")).toHaveLength(step.bootstrap_servers);
  }
  if (!step.every_action_has_a_type) throw new Error("unknown step");
  const { paths } = await cluster.request<{ paths: object }>("GET", "/openapi.json");
  const names = Object.keys(paths).flatMap((path) => /^\/actions\/(.+)/.exec(path)?.[1] ?? []);
  return expect(new Set(highwater.actionNames)).toEqual(new Set(names));
}

/** The part of `actual` that `expected` describes, with null for what is absent. */
function subset(actual: unknown, expected: unknown): unknown {
  if (!(actual instanceof Object && expected instanceof Object)) return actual ?? null;
  const part = (key: string | number) =>
    subset(Reflect.get(actual, key), Reflect.get(expected, key));
  if (Array.isArray(actual)) return actual.map((_, index) => part(index));
  return Object.fromEntries(Object.keys(expected).map((key) => [key, part(key)]));
}

async function check(cluster: highwater.Cluster, step: Step): Promise<void> {
  const label = JSON.stringify(step);
  if (step.error) {
    const error = await run(cluster, step).catch((error) => error);
    expect(error, label).toBeInstanceOf(highwater.HighwaterError);
    const message = expect.stringContaining(step.error.message);
    expect(subset(error, step.error), label).toEqual({ ...step.error, message });
  } else {
    const result = await run(cluster, step);
    if ("result" in step) expect(subset(result, step.result), label).toEqual(step.result);
  }
}

test.for(cases)("$name", async ({ start, start_error, warning, steps = [] }) => {
  if (start_error) {
    return expect(highwater.Cluster.start(start)).rejects.toThrow(start_error);
  }
  const warn = vi.spyOn(process, "emitWarning").mockImplementation(() => {});
  onTestFinished(() => warn.mockRestore());
  await using cluster = await highwater.Cluster.start(start);
  const expectWarning = (text?: string) => {
    const expected = text ? [[expect.stringContaining(text), "HighwaterWarning"]] : [];
    expect(warn.mock.calls).toEqual(expected);
    warn.mockClear();
  };
  expectWarning(warning);
  for (const step of steps) {
    await check(cluster, step);
    expectWarning(step.warning);
  }

  await cluster.close();
  await cluster.close();
  expect(() => process.kill(cluster.pid, 0)).toThrow("ESRCH");
  for (const address of [cluster.control, ...cluster.brokers]) {
    const [host, port] = address.split(":");
    await expect(once(connect(Number(port), host), "connect")).rejects.toThrow("ECONNREFUSED");
  }
  await expect(cluster.heal()).rejects.toThrow("is the cluster running?");
});
