// A client of the control API.

import { type IncomingMessage, request } from "node:http";
import { json } from "node:stream/consumers";
import type * as actions from "./actions";
import type { Action, Target } from "./actions";
import {
  type Config,
  checkNoMore,
  checkOptions,
  configText,
  hostAndPort,
  wrongType,
} from "./arguments";
import { ControlError, HighwaterError } from "./errors";
import { InjectedFault } from "./fault";
import type { Outcome, Snapshot, StoredRecord } from "./outcome";
import { generatedToken, resolveToken, tokenInUrl } from "./token";

// The server has its own timeouts, which report the cluster's state. This one is a last resort.
const TIMEOUT_MS = 180_000;

/** The arguments of the `wait` action. A null `leader` or `controller` means that there is none. */
export type Condition = Omit<actions.Wait, "leader" | "controller"> & {
  leader?: actions.Who | null;
  controller?: actions.Who | null;
};

/**
 * Controls a cluster that was started with `highwater up --control`.
 *
 * A node is an id, or a role such as "leader:orders". Methods that take one return its id.
 */
export class Control {
  /** The control API's `host:port`. */
  readonly control: string;
  readonly #token: string | undefined;

  /**
   * `address` is `HOST:PORT`, a port on loopback, or the URL that `up --lab` prints. The default
   * token is that in the URL, or else that of HIGHWATER_CONTROL_TOKEN or
   * HIGHWATER_CONTROL_TOKEN_FILE, or else the one that this user's cluster has generated.
   */
  constructor(address: string | number | URL, options: { token?: string } = {}) {
    checkOptions("Control", options, ["token"]);
    this.control = hostAndPort(address);
    this.#token = resolveToken(options.token ?? tokenInUrl(address));
  }

  /** Sends any request and returns the decoded response; see `GET /openapi.json`. */
  async request<Result = unknown>(method: string, path: string, body?: unknown): Promise<Result> {
    const data = body === undefined ? "" : JSON.stringify(body);
    // A generated token changes when its cluster restarts, so it is read for each request.
    const token = this.#token ?? generatedToken(this.control);
    const headers = {
      "Content-Type": "application/json",
      "Content-Length": Buffer.byteLength(data),
      ...(token && { Authorization: `Bearer ${token}` }),
    };
    // Without the global agent, no proxy applies and no connection stays open.
    const options = {
      method,
      path,
      headers,
      agent: false,
      signal: AbortSignal.timeout(TIMEOUT_MS),
    };
    let response: IncomingMessage, result: unknown;
    try {
      response = await new Promise((resolve, reject) => {
        request(`http://${this.control}`, options, resolve).on("error", reject).end(data);
      });
      result = await json(response);
    } catch (cause) {
      const message = `no control API at ${this.control} (${(cause as Error).message})`;
      throw new HighwaterError(`${message}; is the cluster running?`, { cause });
    }
    if (response.statusCode !== 200) {
      const message = (result as { error?: string } | null)?.error ?? JSON.stringify(result);
      throw new ControlError(message, response.statusCode ?? 0);
    }
    return result as Result;
  }

  /** Performs any action, such as `{ "slow-disk": { node: 1, latency_ms: 200 } }`. */
  perform(action: Action): Promise<Outcome> {
    return this.request("POST", "/actions", action);
  }

  /** Creates a topic, by default of one partition with up to three replicas. */
  async createTopic(
    topic: string,
    options: Omit<actions.CreateTopic, "topic" | "config"> & { config?: Readonly<Config> } = {},
  ): Promise<void> {
    checkOptions("createTopic", options);
    const config = configText(options?.config);
    await this.perform({ "create-topic": { ...options, topic, config } });
  }

  /**
   * Produces one batch, by default to partition 0 with `acks=all`, and returns its first offset.
   * `options` may be just the partition. A `key` does not choose the partition.
   */
  produce(
    topic: string,
    values: readonly string[],
    options?: number | Omit<actions.Produce, "topic" | "values">,
  ): Promise<number>;
  async produce(
    topic: string,
    values: readonly string[],
    options: unknown = {},
    ...surplus: unknown[]
  ) {
    checkNoMore("produce", surplus);
    if (!Array.isArray(values)) throw wrongType("the values of produce", "an array", values);
    if (typeof options === "number") options = { partition: options };
    checkOptions("produce", options);
    return (await this.perform({ produce: { ...(options as object), topic, values } })).offset!;
  }

  /**
   * Waits for live leaders, and returns the values that a `read_committed` consumer gets. The default
   * is the whole topic, ordered by partition and then by offset. `options` may be just the partition.
   */
  async consume(
    topic: string,
    options?: number | Omit<actions.ReadCommitted, "topic">,
  ): Promise<(string | null)[]> {
    if (typeof options === "number") options = { partition: options };
    checkOptions("consume", options);
    const { records = [] } = await this.perform({ "read-committed": { ...options, topic } });
    return records.map((record) => record.value);
  }

  /** Reads the files of one replica, by default the leader, but not the remote tier. */
  async readReplica(
    topic: string,
    partition = 0,
    options?: { node?: Target },
  ): Promise<StoredRecord[]> {
    checkOptions("readReplica", options, ["node"]);
    return (await this.perform({ "read-replica": { ...options, topic, partition } })).records ?? [];
  }

  /**
   * One partition's values, including uncommitted and tiered ones. See `allValues`. It reads files,
   * and only warns if their node is down. `consume` shows what has survived.
   */
  async values(
    topic: string,
    partition = 0,
    options?: { node?: Target },
  ): Promise<(string | null)[]> {
    checkOptions("values", options, ["node"]);
    const read = { ...options, topic, partition, tier: true };
    const { records = [], warning } = await this.perform({ "read-replica": read });
    if (warning) process.emitWarning(warning, "HighwaterWarning");
    return records.map((record) => record.value);
  }

  /** The `values` of every partition, ordered by partition and then by offset. */
  async allValues(topic: string): Promise<(string | null)[]> {
    const partitions = await this.#partitions(topic);
    if (partitions.length === 0) throw new HighwaterError(`the cluster has no topic ${topic}`);
    const values = [];
    for (const partition of partitions.keys()) values.push(await this.values(topic, partition));
    return values.flat();
  }

  /** The nodes, faults, topics and replicas, as in `highwater describe --json`. */
  async snapshot(options?: { internal?: boolean }): Promise<Snapshot> {
    checkOptions("snapshot", options, ["internal"]);
    return this.request("GET", options?.internal ? "/cluster?internal=true" : "/cluster");
  }

  /** The partition's leader according to the controller, if it has one. */
  async leader(topic: string, partition = 0): Promise<number | null> {
    if (typeof partition === "object") throw wrongType("the partition", "a number", partition);
    const found = (await this.#partitions(topic))[partition];
    if (!found) throw new HighwaterError(`the cluster has no partition ${topic}-${partition}`);
    return found.leader >= 0 ? found.leader : null;
  }

  async #partitions(topic: string): Promise<{ leader: number }[]> {
    if (typeof topic !== "string") throw wrongType("the topic", "a string", topic);
    const { topics, stale } = await this.snapshot({ internal: topic.startsWith("__") });
    const found = topics.find(({ name }) => name === topic);
    // Only an active controller can show that a topic does not exist.
    if (found || !stale) return found?.partitions ?? [];
    await this.wait({ controller: "any" });
    return this.#partitions(topic);
  }

  /**
   * Waits for a condition such as `{ leader: 2 }`, `{ isr: [1, 2] }` or `{ high_watermark: 5 }`.
   * After `timeout_ms`, the error reports the last observed state.
   */
  wait(topic: string, condition: Omit<Condition, "topic">): Promise<void>;
  wait(condition: Condition): Promise<void>;
  async wait(first: string | Condition, second?: Condition): Promise<void> {
    if (typeof first !== "string") checkOptions("wait", first);
    checkOptions("wait", second);
    const { leader, controller, ...rest } = {
      ...(typeof first === "string" ? { topic: first } : first),
      ...second,
    };
    const who = (node?: actions.Who | null) => (node === null ? "none" : node);
    await this.perform({ wait: { ...rest, leader: who(leader), controller: who(controller) } });
  }

  /** Injects a fault into the client requests that match every filter that is given. */
  async clientFault(
    action: actions.ClientFaultAction,
    options?: Omit<actions.ClientFault, "action">,
  ): Promise<InjectedFault> {
    checkOptions("clientFault", options);
    const outcome = await this.perform({ "client-fault": { ...options, action } });
    return new InjectedFault(this, outcome.fault_ids![0]);
  }

  /** Crashes a node. Written data survives in the page cache. */
  kill(node: Target): Promise<number>;
  kill(...nodes: Target[]): Promise<number> {
    return this.#onNode("kill", nodes);
  }

  /** Crashes a node and discards its unsynced writes. */
  powerLoss(node: Target): Promise<number>;
  powerLoss(...nodes: Target[]): Promise<number> {
    return this.#onNode("power-loss", nodes);
  }

  /** Crashes a node and deletes all its data. */
  wipe(node: Target): Promise<number>;
  wipe(...nodes: Target[]): Promise<number> {
    return this.#onNode("wipe", nodes);
  }

  /** Shuts a node down cleanly. */
  stop(node: Target): Promise<number>;
  stop(...nodes: Target[]): Promise<number> {
    return this.#onNode("stop", nodes);
  }

  /** Starts a node that is down. */
  start(node: Target): Promise<number>;
  start(...nodes: Target[]): Promise<number> {
    return this.#onNode("start", nodes);
  }

  /** Suspends a node. Its connections stay open. */
  freeze(node: Target): Promise<number>;
  freeze(...nodes: Target[]): Promise<number> {
    return this.#onNode("freeze", nodes);
  }

  /** Resumes a frozen node. */
  thaw(node: Target): Promise<number>;
  thaw(...nodes: Target[]): Promise<number> {
    return this.#onNode("thaw", nodes);
  }

  /** Partitions a node from the other nodes, but not from clients, until `heal`. */
  isolate(node: Target): Promise<number>;
  isolate(...nodes: Target[]): Promise<number> {
    return this.#onNode("isolate", nodes);
  }

  async #onNode(action: keyof actions.Actions, [node, ...surplus]: Target[]): Promise<number> {
    checkNoMore(action, surplus);
    return (await this.perform({ [action]: { node } } as Action)).node!;
  }

  /** Moves leadership, by default to the next in-sync replica. Returns the new leader. */
  async moveLeader(topic: string, partition = 0, options?: { to?: number }): Promise<number> {
    checkOptions("moveLeader", options, ["to"]);
    return (await this.perform({ "move-leader": { ...options, topic, partition } })).node!;
  }

  /** Loses a partition's last records through an unclean election, and returns them. */
  async loseRecords(
    topic: string,
    count: number,
    options?: { partition?: number },
  ): Promise<StoredRecord[]> {
    checkOptions("loseRecords", options, ["partition"]);
    return (await this.perform({ "lose-records": { ...options, topic, count } })).records ?? [];
  }

  /** Restarts the brokers cleanly, one at a time. */
  async rollingRestart(): Promise<void> {
    await this.perform({ "rolling-restart": {} });
  }

  /** Removes all network and client faults. */
  async heal(): Promise<void> {
    await this.perform({ heal: {} });
  }

  /** Removes all faults, starts all nodes, and deletes all topics and groups. */
  async reset(): Promise<void> {
    await this.perform({ reset: {} });
  }
}
