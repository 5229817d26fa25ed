import type { Control } from "./control";
/** The result of `clientFault`. */
export declare class InjectedFault {
    #private;
    readonly id: number;
    constructor(control: Control, id: number);
    /** The number of requests affected so far. `remove` keeps it, but `heal` does not. */
    hits(): Promise<number>;
    /** Waits until the fault has affected at least `hits` requests. */
    wait(hits?: number, options?: {
        timeout_ms?: number;
    }): Promise<void>;
    /** Removes the fault. With `discard`, a paused connection closes instead of resuming. */
    remove(options?: {
        discard?: boolean;
    }): Promise<void>;
}
