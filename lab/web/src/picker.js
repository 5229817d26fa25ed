// The dialog that chooses one partition among many.

/** @import { PartitionSummary } from "../api.js" */
import { find, h, valueOf } from "./dom.js";
import { closeDialog } from "./overlays.js";
import { selectPartition } from "./session.js";
import { activePane, update } from "./state.js";
import { call } from "./transport.js";
import { VirtualList } from "./virtual-list.js";
import { badge, grouped } from "./widgets.js";

export function pickPartition() {
  let query = "";
  /** @param {PartitionSummary} partition */
  const choose = ({ name }) => {
    closeDialog();
    selectPartition(name);
  };
  const list = new VirtualList({ id: "partitions", label: "Partitions", rowHeight: 38, choose });
  list.cursor = 0;
  /** @param {Event} event */
  const input = (event) => {
    query = valueOf(event);
    list.cursor = 0;
    find("#partitions")?.scrollTo(0, 0);
    update();
  };
  const body = () => [
    h("input.field", {
      type: "search",
      autofocus: true,
      placeholder: "Filter by name",
      "aria-label": "Filter partitions",
      on: { input, keydown: (event) => list.key(event) },
    }),
    list.view((partition) => ({
      content: [
        h("b", {}, partition.name),
        h(
          "span.muted",
          {},
          `leader ${partition.leader ?? "none"} · ${partition.isr.length} of ${partition.replicas.length} in sync`,
        ),
        badge(partition.health, partition.tone, partition.tone),
      ],
    })),
    h(
      "p.muted",
      { role: "status" },
      `${grouped(list.total)} ${list.total === 1 ? "partition" : "partitions"}`,
    ),
  ];
  const sync = () => {
    const { run, frame } = activePane().shown;
    list.sync([query, Math.floor(frame.at_us / 1e6)], async (from, count) => {
      const page = await call("partitions", {
        run: run.id,
        at_us: frame.at_us,
        query,
        from,
        count,
      });
      return { total: page.total, from: page.from, items: page.partitions };
    });
  };
  update({ dialog: { title: "Partitions", kind: "picker", body, sync } });
}
