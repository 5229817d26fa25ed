/// <reference lib="esnext.disposable" preserve="true" />
// A cluster that belongs to a test.

import { type Config, argumentList, checkOptions, configText } from "./arguments";
import { findBinary } from "./binary";
import { withConfigFile } from "./config-file";
import { Control } from "./control";
import { HighwaterError } from "./errors";
import { type Addresses, ClusterProcess } from "./process";
import { resolveToken } from "./token";

export interface ClusterOptions {
  /** Number of brokers; the default is 3. Their ids start at 1. */
  brokers?: number;
  /** The default, "fast", has short timeouts and a dedicated controller; `null` keeps Kafka's. */
  preset?: "fast" | null;
  /** Broker configuration, which overrides the preset. An unknown key causes a process warning. */
  config?: Config;
  /** "kafka" for Apache Kafka's replication and group rules. The default is "highwater". */
  rules?: "highwater" | "kafka";
  /** The release of Apache Kafka whose API versions and features clients see, such as "3.9". */
  kafkaVersion?: string;
  /** Rack names, which the nodes get in turn. "ID=NAME" names one node's rack. */
  racks?: readonly string[];
  /** More options for `highwater up`, such as `["--processes"]`. */
  args?: readonly string[];
  /** The `highwater` binary. The default is HIGHWATER_BIN, or else the bundled one. */
  binary?: string;
  /** A token for the control API to require. Without one, a secured cluster generates its own. */
  token?: string;
}

const OPTIONS: (keyof ClusterOptions)[] = [
  "brokers",
  "preset",
  "config",
  "rules",
  "kafkaVersion",
  "racks",
  "args",
  "binary",
  "token",
];

/** A cluster in a child process. It runs until `close`, or until this process ends. */
export class Cluster extends Control {
  /** The value for a client's `bootstrap.servers`. */
  readonly bootstrap: string;
  /** The same addresses as a list, for clients such as KafkaJS. */
  readonly brokers: string[];
  /** The id of the cluster's process. */
  readonly pid: number;
  /** The rules that the cluster follows. */
  readonly rules: "highwater" | "kafka";
  readonly #process: ClusterProcess;

  /** Starts a cluster on free ports, and resolves when it is ready. */
  static async start(options: ClusterOptions = {}): Promise<Cluster> {
    checkOptions("Cluster.start", options, OPTIONS);
    const { brokers = 3, preset = "fast" } = options;
    const args = argumentList(options.args ?? []);
    const config = configText(options.config);
    const command = ["up", "--port=0", "--control=0", "--json", "--while-stdin"];
    command.push(`--brokers=${brokers}`, ...args, ...(preset ? [`--preset=${preset}`] : []));
    if (options.rules) command.push(`--rules=${options.rules}`);
    if (options.kafkaVersion) command.push(`--kafka-version=${options.kafkaVersion}`);
    for (const rack of argumentList(options.racks ?? [], "racks")) command.push(`--racks=${rack}`);
    const binary = findBinary(options.binary);
    const token = resolveToken(options.token);
    const { child, ready } = await withConfigFile(config, async (configOptions) => {
      const child = new ClusterProcess(binary, [...command, ...configOptions], token);
      return { child, ready: await child.ready() };
    });
    for (const warning of ready.warnings ?? []) process.emitWarning(warning, "HighwaterWarning");
    return new Cluster(child, ready, token ?? ready.token ?? undefined);
  }

  private constructor(child: ClusterProcess, addresses: Addresses, token: string | undefined) {
    if (!(child instanceof ClusterProcess)) {
      throw new HighwaterError("create a cluster with `await Cluster.start(options)`, not `new`");
    }
    super(addresses.control, { token });
    this.#process = child;
    this.pid = child.pid;
    this.bootstrap = addresses.bootstrap;
    this.brokers = addresses.bootstrap.split(",");
    this.rules = addresses.rules ?? "highwater";
  }

  /** The cluster's log so far: warnings, elections, ISR changes and truncations. */
  get log(): string {
    return this.#process.log;
  }

  /** Stops the cluster and deletes its data. Later calls do nothing. */
  close(): Promise<void> {
    return this.#process.stop();
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }
}
