// The Clients tab: loads the clients' timelines up to the cursor.

/** @import { ClientTimelines } from "../api.js" */
import { clientTimelines } from "./clients-view.js";
import { h } from "./dom.js";
import { Poller } from "./poller.js";
import { seek } from "./session.js";
import { activePane, state, update } from "./state.js";
import { call } from "./transport.js";
import { segmented } from "./widgets.js";

const MINUTE_US = 60e6;

/** @type {[number, string][]} */
const SPANS = [
  [0, "Whole run"],
  [MINUTE_US, "Last minute"],
];

const poller = new Poller(400);

/** @type {{run: number, view: ClientTimelines} | null} */
let loaded = null;

/** @type {string | null} */
let selected = null;

/** The length of the time axis, or 0 for the whole run. */
let span_us = 0;

export function clientsView() {
  const { run, frame } = activePane().shown;
  if (loaded?.run !== run.id) return null;
  const isLong = state.hello?.source !== "trace" && frame.at_us - run.start_us > MINUTE_US;
  const controls =
    isLong &&
    segmented("Time to show", SPANS, span_us, (chosen) => {
      span_us = chosen;
      update();
    });
  /** @param {string | null} id */
  const select = (id) => {
    selected = id;
    update();
  };
  const options = { selected, select, controls, seek: state.lesson ? undefined : seek };
  return h("div.ct-panel", {}, clientTimelines(loaded.view, options));
}

export function syncClients() {
  if (state.inspector !== "clients") {
    loaded = null;
    return;
  }
  const { run, frame } = activePane().shown;
  const request = { run: run.id, at_us: frame.at_us, span_us: span_us || undefined };
  poller.poll([request, run.event_count, loaded === null], async () => {
    loaded = { run: run.id, view: await call("clients", request) };
  });
}
