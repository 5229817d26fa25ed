// Gets runs into and out of the page: links, scenario files and lessons.

import { find, h } from "./dom.js";
import { closeDialog, showError } from "./overlays.js";
import { compare, cursorOf, enqueue, open, selectPartition, showAsFork } from "./session.js";
import { activePane, can, notify, state, update } from "./state.js";
import { call } from "./transport.js";
import { button, grouped } from "./widgets.js";

/** Opens what the URL's fragment names. If that fails, the default cluster runs instead. */
export async function openLocation() {
  const parameters = new URLSearchParams(location.hash.slice(1));
  const [links, lesson, comparison] = [
    parameters.getAll("run"),
    parameters.get("lesson"),
    parameters.get("compare"),
  ];
  try {
    if (parameters.size > 0 && !can("simulate")) {
      if (links.length > 0 || lesson || comparison)
        throw new Error(
          "This page shows a real cluster or a recording. Open the link in `highwater lab`.",
        );
    } else if (links.length > 0) {
      await open(...links.slice(0, 2).map((link) => ({ link })));
      if (parameters.has("fork") && state.panes.length === 2) showAsFork();
      const partition = parameters.get("partition");
      if (partition !== null) selectPartition(partition);
    } else if (lesson !== null) await open({ lesson });
    else if (comparison !== null) await compare(comparison);
    else if (parameters.size > 0)
      throw new Error(
        "The link names no run, lesson or comparison. Check that it was copied completely.",
      );
  } catch (error) {
    showError("This link cannot be opened", /** @type {Error} */ (error));
  }
  if (state.panes.length === 0) await open({});
}

/** Removes a fragment that no longer describes the page. */
export function clearLocation() {
  history.replaceState(null, "", location.pathname + location.search);
}

/** @param {string} id */
export function openLesson(id) {
  closeDialog();
  enqueue(async () => {
    await open({ lesson: id });
    history.replaceState(null, "", `#${new URLSearchParams({ lesson: id })}`);
  });
}

export function newCluster() {
  clearLocation();
  return enqueue(() => open({}));
}

export function share() {
  enqueue(
    async () => {
      const parameters = new URLSearchParams();
      const id = activePane().shown.lesson && state.lesson?.id;
      if (id) parameters.set("lesson", id);
      for (const pane of id ? [] : state.panes)
        parameters.append("run", (await call("share", cursorOf(pane))).link);
      if (!id && state.panes[1]?.label === "Fork") parameters.set("fork", "1");
      if (!id && state.partition) parameters.set("partition", state.partition);
      showLink(new URL(`#${parameters}`, location.href).href, Boolean(id));
    },
    (error) => showError("This run cannot be shared", error),
  );
}

/**
 * @param {string} url
 * @param {boolean} isLesson
 */
function showLink(url, isLesson) {
  let label = "Copy";
  const select = () => /** @type {HTMLInputElement} */ (find(".share input")).select();
  const copy = async () => {
    select();
    try {
      await navigator.clipboard.writeText(url);
      label = "Copied";
    } catch {
      label = "Press Ctrl+C";
    }
    update();
  };
  const isLocal = ["127.0.0.1", "localhost", "[::1]"].includes(location.hostname);
  const body = () => [
    h(
      "p",
      {},
      isLesson
        ? "This link opens the lesson at its start."
        : "This link replays the run exactly, up to this moment. The whole run is in the link, and nothing is uploaded.",
    ),
    h(
      "div.share",
      {},
      h("input.field", {
        readonly: true,
        autofocus: true,
        value: url,
        "aria-label": "Link",
        on: { focus: select },
      }),
      button(label, copy, { kind: "primary" }),
    ),
    isLocal &&
      h(
        "p.muted",
        {},
        "On another computer, add the part from # onwards to the address of any Highwater lab.",
      ),
  ];
  update({ dialog: { title: "Share", body } });
}

export function exportScenario() {
  enqueue(
    async () => {
      const { file_name, text } = await call("export", cursorOf(activePane()));
      const link = document.createElement("a");
      link.href = URL.createObjectURL(new Blob([text], { type: "application/yaml" }));
      link.download = file_name;
      link.click();
      setTimeout(() => URL.revokeObjectURL(link.href), 60_000);
      notify(`Exported. To run it: highwater scenario run ${file_name}`, "ok");
    },
    (error) => showError("This run cannot be exported", error),
  );
}

export function chooseFile() {
  closeDialog();
  queueMicrotask(() => find("#file")?.click());
}

export function fileInput() {
  /** @param {Event} event */
  const change = (event) => {
    const input = /** @type {HTMLInputElement} */ (event.target);
    const file = input.files?.[0];
    if (file) openFile(file);
    input.value = "";
  };
  return h("input", {
    id: "file",
    type: "file",
    accept: ".yaml,.yml,.json",
    hidden: true,
    on: { change },
  });
}

/** @param {File} file */
export function openFile(file) {
  enqueue(
    async () => {
      const limit = state.hello?.limits.file_bytes ?? 0;
      if (file.size > limit)
        throw new Error(
          `The file has ${grouped(file.size)} bytes. A scenario file can have at most ${grouped(limit)}.`,
        );
      await open({ text: decode(new Uint8Array(await file.arrayBuffer())), name: file.name });
      closeDialog();
      clearLocation();
    },
    (error) => showError(`${file.name} cannot be opened`, error),
  );
}

/**
 * Decodes UTF-8 or UTF-16, with or without a byte order mark, as `highwater scenario run` does.
 * @param {Uint8Array} bytes
 */
function decode(bytes) {
  const [first, second] = bytes;
  const little = (first === 0xff && second === 0xfe) || (first !== 0 && second === 0);
  const big = (first === 0xfe && second === 0xff) || (first === 0 && second !== 0);
  try {
    return new TextDecoder(little ? "utf-16le" : big ? "utf-16be" : "utf-8", {
      fatal: true,
    }).decode(bytes);
  } catch {
    throw new Error("The file is not UTF-8 or UTF-16 text. Choose a scenario file in YAML.");
  }
}
