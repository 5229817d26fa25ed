// The sequence tab of the inspector.

export const sequenceView = () => null;
export const syncSequence = () => {};
