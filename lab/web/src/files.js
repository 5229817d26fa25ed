// Gets runs into and out of the page: links, scenario files and lessons.

/** @import { Open } from "../api.js" */
import { fragment, readAddress, readPosition, writeAddress } from "./address.js";
import { find, h } from "./dom.js";
import { closeDialog, showError } from "./overlays.js";
import { compare, cursorOf, enqueue, open, selectPartition, showAsFork } from "./session.js";
import { activePane, can, notify, state, update } from "./state.js";
import { call } from "./transport.js";
import { isCustom } from "./welcome.js";
import { button, grouped } from "./widgets.js";

/**
 * Opens what a URL's fragment names. If that fails, the default cluster runs instead.
 * @param {string} hash
 */
export async function openLocation(hash) {
  const parameters = readAddress(hash);
  update({ presenting: parameters.has("present") });
  parameters.delete("present");
  if (parameters.size === 0 && can("simulate") && !state.hello?.opens_file)
    return update({ welcome: true, playing: false, dialog: null, menu: null });
  try {
    await openParameters(parameters);
  } catch (error) {
    showError("This link cannot be opened", /** @type {Error} */ (error));
  }
  if (state.panes.length === 0) await open({});
}

/** @param {URLSearchParams} parameters */
async function openParameters(parameters) {
  const [links, lesson, comparison] = [
    parameters.getAll("run"),
    parameters.get("lesson"),
    parameters.get("compare"),
  ];
  if (!can("simulate")) {
    if (links.length > 0 || lesson || comparison)
      throw new Error(
        "This page shows a real cluster or a recording. Open the link in `highwater lab`.",
      );
  } else if (links.length > 0) {
    await open(...links.slice(0, 2).map((link) => ({ link, ...readPosition(parameters) })));
    if (parameters.has("fork") && state.panes.length === 2) showAsFork();
    const partition = parameters.get("partition");
    if (partition !== null) selectPartition(partition);
  } else if (lesson !== null) await open({ lesson, ...readPosition(parameters) });
  else if (comparison !== null) await compare(comparison);
  else if (parameters.has("page") && state.hello?.opens_file) await open(readPosition(parameters));
  else if (parameters.has("play")) await open({});
  else if (parameters.size > 0)
    throw new Error(
      "The link names no run, lesson or comparison. Check that it was copied completely.",
    );
}

/** Replaces a fragment that no longer describes the page with that of free play. */
export function clearLocation() {
  writeAddress({ play: "" });
}

/**
 * Opens what the user chose. From there, the browser's Back button returns to the first screen.
 * @param {Open} request
 */
async function start(request) {
  const { welcome } = state;
  const address = location.href;
  await open(request);
  if (welcome) {
    const opened = location.href;
    history.replaceState(null, "", address);
    history.pushState(null, "", opened);
  }
  if (!state.lesson) clearLocation();
}

/** @param {string} id */
export function openLesson(id) {
  closeDialog();
  enqueue(
    () => start({ lesson: id }),
    (error) => showError("This lesson cannot be opened", error),
  );
}

export function newCluster() {
  return enqueue(
    () => start({}),
    (error) => showError("The cluster cannot be started", error),
  );
}

export function share() {
  enqueue(
    async () => {
      const parameters = new URLSearchParams();
      const { lesson } = activePane().shown;
      const id = lesson && state.lesson?.source.lesson;
      if (id && !isCustom(id) && !lesson.challenge) parameters.set("lesson", id);
      else {
        for (const pane of lesson ? [activePane()] : state.panes)
          parameters.append("run", (await call("share", cursorOf(pane))).link);
      }
      if (lesson) parameters.set("page", String(lesson.page.number));
      if (!lesson && state.panes[1]?.label === "Fork") parameters.set("fork", "1");
      if (!lesson && state.partition) parameters.set("partition", state.partition);
      const opens = lesson?.challenge
        ? "This link opens the challenge and replays your actions, so that the lab checks them again."
        : lesson
          ? "This link opens the lesson at this page, without your predictions."
          : "This link replays the run exactly, up to this moment.";
      const contains = `The whole ${lesson ? "file" : "run"} is in the link, and nothing is uploaded.`;
      const url = new URL(fragment(parameters), location.href).href;
      showLink(url, parameters.has("run") ? `${opens} ${contains}` : opens);
    },
    (error) => showError("This run cannot be shared", error),
  );
}

/**
 * @param {string} url
 * @param {string} description
 */
function showLink(url, description) {
  let label = "Copy";
  const select = () => /** @type {HTMLInputElement} */ (find(".share input")).select();
  const copy = async () => {
    select();
    try {
      await navigator.clipboard.writeText(url);
      label = "Copied";
    } catch {
      // A page that is served over plain HTTP to another computer has no clipboard API.
      label = document.execCommand("copy") ? "Copied" : "Press Ctrl+C";
    }
    update();
  };
  const isLocal = ["127.0.0.1", "localhost", "[::1]"].includes(location.hostname);
  const body = () => [
    h("p", {}, description),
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
      await start({ text: decode(new Uint8Array(await file.arrayBuffer())), name: file.name });
      closeDialog();
      await keepInAddress();
    },
    (error) => showError(`${file.name} cannot be opened`, error),
  );
}

/** Replaces an opened lesson file with its link, which the address can hold across a reload. */
async function keepInAddress() {
  if (!state.lesson) return;
  try {
    const { link } = await call("share", cursorOf(activePane()));
    Object.assign(state.lesson, { source: { link }, entered: undefined });
  } catch (error) {
    notify(`A reload will close this lesson. ${/** @type {Error} */ (error).message}`);
  }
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
