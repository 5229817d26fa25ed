export * from "./actions";
export { Cluster, type ClusterOptions } from "./cluster";
export { Control } from "./control";
export { ControlError, HighwaterError } from "./errors";
export type { Outcome, StoredRecord } from "./outcome";
export { vitestFixture } from "./vitest";
