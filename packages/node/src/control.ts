// A client of the control API.

import { type IncomingMessage, request } from "node:http";
import { json } from "node:stream/consumers";
import type { Action, CreateTopic, Target } from "./actions";
import { ControlError, HighwaterError } from "./errors";
import type { Outcome } from "./outcome";
import { resolveToken } from "./token";

// The server has its own timeouts, which report the cluster's state. This one is a last resort.
const TIMEOUT_MS = 180_000;

/** Controls a cluster that was started with `highwater up --control`. */
export class Control {
  readonly #token: string | undefined;

  /** The default token is that of HIGHWATER_CONTROL_TOKEN or HIGHWATER_CONTROL_TOKEN_FILE. */
  constructor(
    /** The control API's `host:port`. */
    readonly control: string,
    options: { token?: string } = {},
  ) {
    this.#token = resolveToken(options.token);
  }

  /** Sends any request and returns the decoded response; see `GET /openapi.json`. */
  async request<Result = unknown>(method: string, path: string, body?: unknown): Promise<Result> {
    const data = body === undefined ? "" : JSON.stringify(body);
    const headers = {
      "Content-Type": "application/json",
      "Content-Length": Buffer.byteLength(data),
      ...(this.#token && { Authorization: `Bearer ${this.#token}` }),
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
  async createTopic(topic: string, options: Omit<CreateTopic, "topic"> = {}): Promise<void> {
    await this.perform({ "create-topic": { ...options, topic } });
  }

  /** Produces one batch with `acks=all`, and returns its first offset. */
  async produce(topic: string, values: string[], partition = 0): Promise<number> {
    return (await this.perform({ produce: { topic, partition, values } })).offset!;
  }

  /** The values in the leader's log, including uncommitted ones. */
  async values(topic: string, partition = 0): Promise<(string | null)[]> {
    const { records = [] } = await this.perform({ "read-replica": { topic, partition } });
    return records.map((record) => record.value);
  }

  /** The partition's leader according to the controller, if it has one. */
  async leader(topic: string, partition = 0): Promise<number | null> {
    type Snapshot = { topics: { name: string; partitions: { leader: number }[] }[] };
    const path = topic.startsWith("__") ? "/cluster?internal=true" : "/cluster";
    const { topics } = await this.request<Snapshot>("GET", path);
    const found = topics.find(({ name }) => name === topic)?.partitions[partition];
    if (!found) throw new HighwaterError(`the cluster has no partition ${topic}-${partition}`);
    return found.leader >= 0 ? found.leader : null;
  }

  /** Crashes a node, named by its id or by a role such as "leader:orders". Returns its id. */
  async kill(node: Target): Promise<number> {
    return (await this.perform({ kill: { node } })).node!;
  }

  /** Starts a node that is down, and returns its id. */
  async start(node: Target): Promise<number> {
    return (await this.perform({ start: { node } })).node!;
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
