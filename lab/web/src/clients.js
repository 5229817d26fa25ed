// The clients tab of the inspector.

export const clientsView = () => null;
export const syncClients = () => {};
