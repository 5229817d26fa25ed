// The bar that produces, consumes and configures the topic.

/** @import { Acks, Action, NodeId, PartitionView } from "../api.js" */
import { h, valueOf } from "./dom.js";
import { isAllowed } from "./elements.js";
import { openMenu } from "./overlays.js";
import { act } from "./session.js";
import { activePane, can, state, update } from "./state.js";
import { button, segmented } from "./widgets.js";

/** @type {[Acks, string][]} */
const ACKS = [
  ["0", "0"],
  ["1", "1"],
  ["all", "all"],
];

/** The number in the next generated value, which keeps values distinct while writes are pending. */
let generated = { run: -1, next: 0 };

/** @param {PartitionView} partition */
function nextIndex(partition) {
  return Math.max(
    generated.run === activePane().shown.run.id ? generated.next : 0,
    partition.window.last,
  );
}

/**
 * Takes the value from the field, or generates one.
 * @param {PartitionView} partition
 * @param {NodeId} [node]
 * @returns {Action}
 */
export function produceAction(partition, node) {
  const index = nextIndex(partition);
  const values = [state.value || `m${index}`];
  generated = { run: activePane().shown.run.id, next: index + 1 };
  update({ value: "" });
  return {
    produce: { topic: partition.topic, partition: partition.index, acks: state.acks, values, node },
  };
}

export function produce() {
  const { partition } = activePane().shown.frame;
  if (partition) act([produceAction(partition)]);
}

export function consume() {
  const { partition } = activePane().shown.frame;
  if (partition) act([{ consume: { topic: partition.topic, partition: partition.index } }]);
}

/** Whether the user is in charge of the cluster: in free play, or in a challenge. */
export function showsControls() {
  const { lesson } = activePane().shown;
  return can("act") && (!lesson || Boolean(lesson.challenge));
}

export function controlsView() {
  const { partition } = activePane().shown.frame;
  if (!partition) return null;
  /** @param {Record<string, string>} config */
  const configure = (config) => act([{ "set-config": { topic: partition.topic, config } }]);
  const minIsr = partition.replicas.map((_, index) => ({
    label: String(index + 1),
    checked: index + 1 === partition.min_isr,
    choose: () => configure({ "min.insync.replicas": String(index + 1) }),
  }));
  /** @param {SubmitEvent} event */
  const submit = (event) => {
    event.preventDefault();
    produce();
  };
  return h(
    "div.controls",
    { role: "group", "aria-label": "Actions" },
    isAllowed("produce") &&
      h(
        "form.control-group",
        { on: { submit } },
        h("input.field.record-value", {
          "aria-label": "Record value",
          placeholder: `m${nextIndex(partition)}`,
          value: state.value,
          maxlength: 1000,
          autocomplete: "off",
          on: { input: (event) => update({ value: valueOf(event) }) },
        }),
        h("span.control-name", { "aria-hidden": true }, "acks"),
        segmented("acks", ACKS, state.acks, (acks) => update({ acks })),
        button("Produce", produce, { icon: "producer", title: "Produce one record (P)" }),
      ),
    isAllowed("consume") &&
      button("Consume", consume, { icon: "consumer", title: "Read the committed records (C)" }),
    activePane().shown.lesson &&
      isAllowed("heal") &&
      button("Heal", () => act(["heal"]), { icon: "ok", title: "Repair the network" }),
    isAllowed("set-config") &&
      h(
        "div.control-group",
        {},
        button(
          `Min ISR ${partition.min_isr ?? ""}`,
          (event) => openMenu(event, "min.insync.replicas", minIsr),
          { kind: "quiet", menu: true },
        ),
        h(
          "button.button.quiet",
          {
            type: "button",
            role: "switch",
            title: "unclean.leader.election.enable",
            "aria-checked": partition.unclean_election,
            on: {
              click: () =>
                configure({
                  "unclean.leader.election.enable": String(!partition.unclean_election),
                }),
            },
          },
          h("span.switch"),
          "Unclean election",
        ),
      ),
    state.panes.length > 1
      ? targets()
      : !activePane().shown.lesson &&
          h("p.control-hint", {}, "Click a broker or a link to break it"),
  );
}

function targets() {
  /** @param {number} target */
  const choose = (target) =>
    update(target < 0 ? { linked: true } : { linked: false, active: target });
  return h(
    "div.control-group.targets",
    {},
    h("span.control-name", { "aria-hidden": true }, "Act on"),
    segmented(
      "Act on",
      [
        [0, "A"],
        [1, "B"],
        [-1, "Both"],
      ],
      state.linked ? -1 : state.active,
      choose,
    ),
  );
}
