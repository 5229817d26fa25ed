// Responds to the page's requests from the recording in an offline file.

/** @import { Archive, ArchivedEvent, ArchivedRow, Chunk, Frame, Level, PartitionView, Request, Shown, View } from "../api.js" */
import { clamp } from "./widgets.js";

/** The number of decompressed chunks to keep. */
const CACHED_CHUNKS = 12;

/** The shortest real time for which playback shows a frame, so that a 1 ms exchange is visible. */
const FRAME_MS = 160;

/**
 * @param {Archive} archive
 * @returns {(request: Request) => Promise<object>}
 */
export function archiveSource(archive) {
  const reader = new Reader(archive);
  return (request) => reader.respond(request);
}

class Reader {
  /** @type {Map<Chunk, Promise<unknown[]>>} */
  #chunks = new Map();
  /** The ids of the events that pass the last filter. */
  #filtered = { filter: "", ids: /** @type {number[]} */ ([]) };
  /** @type {Promise<unknown[]> | undefined} */
  #rows;
  /** The real time since playback reached the current frame. */
  #shownMs = 0;

  /** @param {Archive} archive */
  constructor(archive) {
    this.archive = archive;
  }

  /**
   * @param {Request} request
   * @returns {Promise<object>}
   */
  async respond(request) {
    const { archive } = this;
    switch (request.op) {
      case "hello":
        return archive.hello;
      case "open":
        return this.#show(archive.run.end_us, request.view);
      case "frame":
        return this.#show(request.at_us ?? archive.run.end_us, request.view);
      case "play":
        return this.#play(request.at_us, request.elapsed_ms * (request.speed ?? 1), request.view);
      case "step":
        return this.#step(request.at_us, request.direction, request.view);
      case "events":
        return this.#events(request);
      case "event": {
        const event = await this.#event(request.id);
        const caused_by = event.caused_by === null ? null : await this.#event(event.caused_by);
        return { event, caused_by, rule: archive.rules[event.rule ?? ""] ?? null };
      }
      case "marks":
        return { marks: archive.partitions[this.#partition(request.view)].marks };
      case "partitions": {
        const { query = "", from = 0, count = 200 } = request;
        const found = archive.partitions
          .map(({ summary }) => summary)
          .filter(({ name }) => name.includes(query));
        return { total: found.length, from, partitions: found.slice(from, from + count) };
      }
      case "clients": {
        const { at_us: times, views } = archive.clients;
        const reached = countUpTo(times.length, (i) => times[i], request.at_us ?? Infinity);
        return /** @type {object} */ (await this.#item(views, Math.max(0, reached - 1)));
      }
      case "overview":
        return this.#overview(request.at_us ?? Infinity);
      case "record":
        return { contents: null, unavailable: "A trace has no record contents.", excerpt: null };
      case "rule":
        return (
          archive.rules[request.id] ??
          unsupported(`This file does not include the rule ${request.id}.`)
        );
      default:
        return unsupported("This file is a recording. To change a run, start `highwater lab`.");
    }
  }

  /** @param {View} [view] */
  #partition(view) {
    return Math.max(
      0,
      this.archive.partitions.findIndex(({ summary }) => summary.name === view?.partition),
    );
  }

  /**
   * @param {number} time
   * @param {View} [view]
   * @param {string | null} [notice]
   * @returns {Promise<Shown>}
   */
  async #show(time, view, notice = null) {
    const { run } = this.archive;
    const at_us = clamp(Math.round(time), run.start_us, run.end_us);
    const { frames, at_us: times } = this.archive.partitions[this.#partition(view)];
    const index = Math.max(0, countUpTo(times.length, (i) => times[i], at_us) - 1);
    const frame = /** @type {Frame} */ (await this.#item(frames, index));
    const partition = frame.partition && crop(frame.partition, view);
    return { run, frame: { ...frame, at_us, partition }, busy: null, notice, lesson: null };
  }

  /**
   * @param {number} at_us
   * @param {number} elapsedMs
   * @param {View} [view]
   */
  #play(at_us, elapsedMs, view) {
    const ids = this.#ids(view, "major");
    const times = this.archive.events.at_us;
    const next = times[ids[countUpTo(ids.length, (i) => times[ids[i]], at_us)]] ?? Infinity;
    const target = at_us + elapsedMs * 1000;
    this.#shownMs += elapsedMs;
    if (target < next) return this.#show(target, view);
    if (this.#shownMs < FRAME_MS) return this.#show(at_us, view);
    this.#shownMs = 0;
    return this.#show(next, view);
  }

  /**
   * @param {number} at_us
   * @param {1 | -1} direction
   * @param {View} [view]
   */
  #step(at_us, direction, view) {
    const ids = this.#ids(view, "major");
    const { run, events } = this.archive;
    /** @param {number} index */
    const time = (index) => events.at_us[ids[index]];
    const index =
      direction > 0
        ? countUpTo(ids.length, time, at_us)
        : countUpTo(ids.length, time, at_us - 1) - 1;
    if (index >= ids.length) return this.#show(run.end_us, view, "This is the end of the trace.");
    return this.#show(index < 0 ? run.start_us : time(index), view);
  }

  /** @param {number} at_us */
  async #overview(at_us) {
    const { rows, notes } = this.archive.overview;
    const all = /** @type {ArchivedRow[][]} */ (await (this.#rows ??= inflate(rows)));
    const partitions = all.flatMap(
      (rows) => rows[countUpTo(rows.length, (index) => rows[index][0], at_us) - 1]?.[1] ?? [],
    );
    return { partitions, groups: null, notes };
  }

  /** @param {Request<"events">} request */
  async #events({ view, level = "major", from, at_us = Infinity, count = 100 }) {
    const ids = this.#ids(view, level);
    const reached = countUpTo(ids.length, (index) => this.archive.events.at_us[ids[index]], at_us);
    const first = from ?? Math.max(0, reached - count);
    const page = ids.slice(first, from === undefined ? reached : first + count);
    const events = await Promise.all(page.map((id) => this.#event(id)));
    return { total: ids.length, from: first, reached, events };
  }

  /**
   * @param {View | undefined} view
   * @param {Level} level
   */
  #ids(view, level) {
    const index = this.#partition(view);
    const filter = `${index} ${level}`;
    if (this.#filtered.filter !== filter) {
      const { partition } = this.archive.events;
      const listed = level === "all" ? null : this.archive.events[level];
      const ids = [...partition.keys()].filter(
        (id) => (partition[id] === index || partition[id] < 0) && (!listed || listed[id]),
      );
      this.#filtered = { filter, ids };
    }
    return this.#filtered.ids;
  }

  /** @param {number} id */
  async #event(id) {
    return /** @type {ArchivedEvent} */ (await this.#item(this.archive.events.chunks, id));
  }

  /**
   * @param {Chunk[]} chunks
   * @param {number} index
   */
  async #item(chunks, index) {
    const size = this.archive.chunk_size;
    const chunk = chunks[Math.floor(index / size)];
    const items = this.#chunks.get(chunk) ?? inflate(chunk);
    this.#chunks.delete(chunk);
    this.#chunks.set(chunk, items);
    const [oldest] = this.#chunks.keys();
    if (this.#chunks.size > CACHED_CHUNKS) this.#chunks.delete(oldest);
    return (await items)[index % size];
  }
}

/**
 * Narrows a recorded window to the columns that fit. Offsets outside it were not recorded.
 * @param {PartitionView} partition
 * @param {View} [view]
 * @returns {PartitionView}
 */
function crop(partition, { columns = 16, from_offset } = {}) {
  const first = partition.window.from;
  const last = Math.min(partition.window.last, partition.window.to);
  const from = clamp(from_offset ?? Infinity, first, Math.max(first, last + 1 - columns));
  return { ...partition, window: { from, to: from + columns, first, last } };
}

/**
 * Counts the items of an ascending sequence that are at most `limit`.
 * @param {number} length
 * @param {(index: number) => number} item
 * @param {number} limit
 */
function countUpTo(length, item, limit) {
  let [low, high] = [0, length];
  while (low < high) {
    const middle = (low + high) >>> 1;
    if (item(middle) <= limit) low = middle + 1;
    else high = middle;
  }
  return low;
}

/**
 * @param {Chunk} chunk
 * @returns {Promise<unknown[]>}
 */
function inflate(chunk) {
  const bytes = Uint8Array.from(atob(chunk), (character) => character.charCodeAt(0));
  return new Response(
    new Blob([bytes]).stream().pipeThrough(new DecompressionStream("gzip")),
  ).json();
}

/** @param {string} message */
function unsupported(message) {
  return { error: { kind: "unsupported", message } };
}
