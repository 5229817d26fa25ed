export * from "./actions";
export type { Config } from "./arguments";
export { Cluster, type ClusterOptions } from "./cluster";
export { type Condition, Control } from "./control";
export { ControlError, HighwaterError } from "./errors";
export { explore, type ExploreOptions } from "./explore";
export { InjectedFault } from "./fault";
export type { Outcome, Snapshot, StoredRecord } from "./outcome";
export { vitestFixture } from "./vitest";
