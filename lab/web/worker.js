// Runs the simulator of the static site in a Web Worker, so that the page stays responsive. It
// receives {id, request} and replies with {id, response} or {id, failure}, all JSON as text.

/**
 * The exports of lab/wasm.
 * @typedef {object} Simulator
 * @property {WebAssembly.Memory} memory
 * @property {(length: number) => void} reserve
 * @property {() => number} buffer_address
 * @property {() => number} buffer_length
 * @property {() => void} load_course
 * @property {() => void} handle
 */

/**
 * @param {string} name
 * @returns {Promise<Response>}
 */
async function download(name) {
  // A teacher may have published the site again since the last visit.
  const response = await fetch(new URL(name, import.meta.url), { cache: "no-cache" });
  if (!response.ok) throw new Error(`${name}: HTTP status ${response.status}`);
  return response;
}

/** @returns {Promise<Simulator>} */
async function instantiate() {
  const [module, course] = await downloaded;
  const { exports } = await WebAssembly.instantiate(module);
  const simulator = /** @type {Simulator} */ (/** @type {unknown} */ (exports));
  const error = exchange(simulator, "load_course", course);
  if (error) throw new Error(error);
  return simulator;
}

/**
 * Calls an export that replaces the text in the buffer.
 * @param {Simulator} simulator
 * @param {"load_course" | "handle"} name
 * @param {string} text
 * @returns {string}
 */
function exchange(simulator, name, text) {
  const bytes = new TextEncoder().encode(text);
  simulator.reserve(bytes.length);
  buffer(simulator).set(bytes);
  simulator[name]();
  return new TextDecoder().decode(buffer(simulator));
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

const downloaded = Promise.all([
  // Streaming compilation would need the server to send the WebAssembly content type.
  download("lab.wasm").then(async (response) => WebAssembly.compile(await response.arrayBuffer())),
  download("course.json").then((response) => response.text()),
]);
let instance = instantiate();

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
    return { failure: `The simulator could not be loaded (${error}). Reload the page.` };
  }
  try {
    return { response: exchange(simulator, "handle", request) };
  } catch (error) {
    // A trap leaves the module's state inconsistent, so later requests get a new instance.
    instance = instantiate();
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
