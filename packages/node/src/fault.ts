// A fault that was injected into client requests.

import { checkOptions } from "./arguments";
import type { Control } from "./control";

/** The result of `clientFault`. */
export class InjectedFault {
  readonly #control: Pick<Control, "request" | "wait">;
  #finalHits: number | undefined;

  constructor(
    control: Pick<Control, "request" | "wait">,
    readonly id: number,
  ) {
    this.#control = control;
  }

  /** The number of requests affected so far. `remove` keeps it, but `heal` does not. */
  async hits(): Promise<number> {
    if (this.#finalHits !== undefined) return this.#finalHits;
    return (await this.#control.request<{ hits: number }>("GET", `/faults/${this.id}`)).hits;
  }

  /** Waits until the fault has affected at least `hits` requests. */
  async wait(hits = 1, options?: { timeout_ms?: number }): Promise<void> {
    checkOptions("wait", options, ["timeout_ms"]);
    await this.#control.wait({ ...options, fault: String(this.id), hits });
  }

  /** Removes the fault. With `discard`, a paused connection closes instead of resuming. */
  async remove(options?: { discard?: boolean }): Promise<void> {
    checkOptions("remove", options, ["discard"]);
    const path = `/faults/${this.id}${options?.discard ? "?lost=true" : ""}`;
    const { ended } = await this.#control.request<{ ended: { hits: number } }>("DELETE", path);
    this.#finalHits = ended.hits;
  }
}
