// Runs the simulator of the static site in a Web Worker, so that the page stays responsive. It
// receives {id, request} and replies with {id, response} or {id, failure}, all JSON as text.

/**
 * The exports of lab/wasm.
 * @typedef {object} Simulator
 * @property {WebAssembly.Memory} memory
 * @property {(length: number) => void} reserve
 * @property {() => number} buffer_address
 * @property {() => number} buffer_length
 * @property {() => void} handle
 */

const url = new URL("lab.wasm", import.meta.url);

/**
 * Streaming compilation would need the server to send the WebAssembly content type.
 * @returns {Promise<WebAssembly.Module>}
 */
async function download() {
  const response = await fetch(url);
  if (!response.ok) throw new Error(`HTTP status ${response.status}`);
  return WebAssembly.compile(await response.arrayBuffer());
}

/**
 * @param {WebAssembly.Module} module
 * @returns {Promise<Simulator>}
 */
async function instantiate(module) {
  const { exports } = await WebAssembly.instantiate(module);
  return /** @type {Simulator} */ (/** @type {unknown} */ (exports));
}

/**
 * A view is valid only until the next call, because the memory may grow.
 * @param {Simulator} simulator
 * @returns {Uint8Array}
 */
function buffer(simulator) {
  // WebAssembly returns an address above 2 GiB as a negative number.
  const address = simulator.buffer_address() >>> 0;
  return new Uint8Array(simulator.memory.buffer, address, simulator.buffer_length());
}

const compiled = download();
let instance = compiled.then(instantiate);

/**
 * @param {string} request
 * @returns {Promise<{response: string} | {failure: string}>}
 */
async function call(request) {
  /** @type {Simulator} */
  let simulator;
  try {
    simulator = await instance;
  } catch (error) {
    return {
      failure: `The simulator could not be loaded from ${url} (${error}). Reload the page.`,
    };
  }
  try {
    const bytes = new TextEncoder().encode(request);
    simulator.reserve(bytes.length);
    buffer(simulator).set(bytes);
    simulator.handle();
    return { response: new TextDecoder().decode(buffer(simulator)) };
  } catch (error) {
    // A trap leaves the module's state inconsistent, so later requests get a new instance.
    instance = compiled.then(instantiate);
    const cause = new TextDecoder().decode(buffer(simulator)) || String(error);
    return { failure: `The simulator crashed and its runs are gone. Reload the page. (${cause})` };
  }
}

/** Requests are handled in order, also across a new instance. */
let queue = Promise.resolve();

addEventListener(
  "message",
  (/** @type {MessageEvent<{id: number, request: string}>} */ { data }) => {
    queue = queue.then(async () => postMessage({ id: data.id, ...(await call(data.request)) }));
  },
);
