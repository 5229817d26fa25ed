// Keeps the URL's fragment in step with the page, so that a reload shows the same thing.

import { state, update } from "./state.js";

/** @param {string} [hash] */
export function readAddress(hash = location.hash) {
  return new URLSearchParams(hash.slice(1));
}

/**
 * Returns a fragment. A parameter without a value is written as its name.
 * @param {URLSearchParams} parameters
 */
export function fragment(parameters) {
  const text = String(parameters)
    .replaceAll("%2C", ",")
    .replace(/=(?=&|$)/g, "");
  return text && `#${text}`;
}

/** @param {URLSearchParams | Record<string, string>} described What the page now shows. */
export function writeAddress(described) {
  const parameters = new URLSearchParams(described);
  parameters.delete("present");
  if (state.presenting) parameters.set("present", "");
  history.replaceState(null, "", location.pathname + location.search + fragment(parameters));
}

export function togglePresenter() {
  update({ presenting: !state.presenting });
  writeAddress(readAddress());
}

/**
 * Reads a lesson's page and the predictions so far.
 * @param {URLSearchParams} parameters
 */
export function readPosition(parameters) {
  const [page, choices] = [parameters.get("page"), parameters.get("choices")];
  if (page !== null && !/^[1-9]\d{0,5}$/.test(page))
    throw new Error("The link's page is not a number from 1 up. Check that it was copied exactly.");
  if (choices !== null && !/^\d?(,\d?)*$/.test(choices))
    throw new Error("The link's choices are not a list of numbers. Remove them from the link.");
  return {
    page: page === null ? undefined : Number(page),
    choices: choices?.split(",").map((choice) => (choice === "" ? null : Number(choice))),
  };
}
