// Sends requests to the page's source: an embedded archive, a Web Worker or the HTTP server.

/** @import { Failure, Op, Operations, Request, Result } from "../api.js" */
import { archiveSource } from "./archive.js";
import { find } from "./dom.js";

/** @typedef {(request: Request) => Promise<object>} Source */

/** A request that failed. The kind `unreachable` means that the source did not respond. */
export class SourceError extends Error {
  /**
   * @param {Failure["error"]["kind"] | "unreachable"} kind
   * @param {string} message
   */
  constructor(kind, message) {
    super(message);
    this.kind = kind;
  }
}

/** @type {Source | undefined} */
let source;

/**
 * @template {Op} O
 * @param {O} op
 * @param {Operations[O]["request"]} request
 * @returns {Promise<Result<O>>}
 */
export async function call(op, request) {
  source ??= connect();
  const response = await source(/** @type {Request} */ ({ op, ...request }));
  if ("error" in response) {
    const { kind, message } = /** @type {Failure} */ (response).error;
    throw new SourceError(kind, message);
  }
  return /** @type {Result<O>} */ (response);
}

/** @returns {Source} */
function connect() {
  const recording = find("#lab-recording")?.textContent;
  if (recording) return archiveSource(JSON.parse(recording));
  const worker = find("meta[name=lab-worker]")?.getAttribute("content");
  return worker ? workerSource(worker) : post;
}

/** @type {Source} */
async function post(request) {
  let response, text;
  try {
    // `highwater up --lab` prints a URL with the token that it has generated.
    const token = new URLSearchParams(location.search).get("token");
    const headers = new Headers({ "Content-Type": "application/json" });
    if (token) headers.set("Authorization", `Bearer ${token}`);
    response = await fetch("api", { method: "POST", headers, body: JSON.stringify(request) });
    text = await response.text();
  } catch {
    throw new SourceError(
      "unreachable",
      "The lab server does not respond. Check that highwater is still running.",
    );
  }
  try {
    const body = JSON.parse(text);
    if (response.ok || body.error.message) return body;
    text = body.error;
  } catch {
    // A body that is not JSON is reported as it is.
  }
  throw new SourceError(
    "failed",
    `The lab server responded with status ${response.status}. ${text.slice(0, 300)}`,
  );
}

/**
 * @param {string} url
 * @returns {Source}
 */
function workerSource(url) {
  if (location.protocol === "file:") {
    throw new SourceError(
      "failed",
      "Browsers do not start the simulator from a file. Serve this directory over HTTP, for example with: python3 -m http.server",
    );
  }
  const worker = new Worker(url, { type: "module" });
  /** @type {Map<number, {resolve: (response: object) => void, reject: (error: Error) => void}>} */
  const pending = new Map();
  /** @type {SourceError | undefined} */
  let broken;
  let nextId = 0;
  worker.addEventListener("message", ({ data }) => {
    const request = pending.get(data.id);
    pending.delete(data.id);
    if (data.failure === undefined) request?.resolve(JSON.parse(data.response));
    else request?.reject(new SourceError("failed", data.failure));
  });
  worker.addEventListener("error", () => {
    broken = new SourceError(
      "failed",
      `The simulator (${url}) could not be loaded. Reload the page.`,
    );
    for (const request of pending.values()) request.reject(broken);
    pending.clear();
  });
  return (request) =>
    new Promise((resolve, reject) => {
      if (broken) throw broken;
      pending.set(++nextId, { resolve, reject });
      worker.postMessage({ id: nextId, request: JSON.stringify(request) });
    });
}
