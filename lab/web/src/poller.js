// Keeps secondary data current without sending a request for every frame.

import { report } from "./session.js";
import { state, update } from "./state.js";

export class Poller {
  #version = "";
  #busy = false;

  /** @param {number} intervalMs The shortest time between requests during playback. */
  constructor(intervalMs) {
    this.intervalMs = intervalMs;
  }

  /**
   * Calls `load` and then draws, if `inputs` changed and no request is under way.
   * @param {unknown[]} inputs
   * @param {() => Promise<void>} load
   */
  async poll(inputs, load) {
    const version = JSON.stringify(inputs);
    if (this.#busy || version === this.#version || state.disconnected) return;
    this.#version = version;
    this.#busy = true;
    await load().catch(report);
    if (state.playing) {
      update();
      await new Promise((resolve) => setTimeout(resolve, this.intervalMs));
    }
    this.#busy = false;
    update();
  }
}
