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
export declare function explore(args: readonly string[], options?: ExploreOptions): Promise<void>;
