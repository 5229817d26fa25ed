// The Overview tab: loads all partitions and groups at the cursor.

/** @import { Overview } from "../api.js" */
import { h } from "./dom.js";
import { newSelection, overviewContent } from "./overview-view.js";
import { Poller } from "./poller.js";
import { selectPartition } from "./session.js";
import { activePane, state, update } from "./state.js";
import { call } from "./transport.js";

const poller = new Poller(300);
const selection = newSelection();

/** @type {{run: number, overview: Overview} | null} */
let loaded = null;

/** Changes while the tab is closed, so that opening it loads again. */
let visit = 0;

export function overviewView() {
  const { run, frame } = activePane().shown;
  return h(
    "div.overview-panel",
    { tabindex: 0, role: "group", "aria-label": "Partitions and groups" },
    loaded?.run === run.id &&
      overviewContent(loaded.overview, selection, {
        redraw: () => update(),
        show: selectPartition,
        shown: frame.partition?.name,
      }),
  );
}

export function syncOverview() {
  if (state.inspector !== "overview") {
    // What was loaded before the tab closed belongs to another moment.
    loaded = null;
    visit++;
    return;
  }
  const { run, frame } = activePane().shown;
  poller.poll([visit, run.id, frame.at_us, run.event_count], async () => {
    loaded = { run: run.id, overview: await call("overview", { run: run.id, at_us: frame.at_us }) };
  });
}
