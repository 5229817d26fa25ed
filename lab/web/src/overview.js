// The overview tab of the inspector.

export const overviewView = () => null;
export const syncOverview = () => {};
