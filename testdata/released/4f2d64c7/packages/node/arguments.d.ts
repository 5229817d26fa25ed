import { HighwaterError } from "./errors";
type Scalar = string | number | boolean;
/** Broker or topic configuration. A list stands for its items, separated by commas. */
export type Config = Record<string, Scalar | readonly Scalar[]>;
/** Names the value's type, and not the value, which may be a secret. */
export declare function wrongType(name: string, expected: string, value: unknown): HighwaterError;
/** Throws unless `options` is absent or an object, with only the `known` keys if those are given. */
export declare function checkOptions(method: string, options: unknown, known?: readonly string[]): void;
/** Throws if there are surplus arguments, other than the index and array that `map` passes. */
export declare function checkNoMore(method: string, surplus: unknown[]): void;
/** Converts each argument of a command to text. */
export declare function argumentList(args: Iterable<unknown>): string[];
/** Converts each value to text. */
export declare function configText(config: Readonly<Config> | undefined): Record<string, string>;
/** Reduces the lab's URL to `host:port`, and expands a bare port to a loopback address. */
export declare function hostAndPort(address: string | number | URL): string;
export {};
