// The dialog that shows one record.

/** @type {(pane: unknown, node: number, offset: number) => void} */
export const showRecord = () => {};
