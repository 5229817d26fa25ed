//! Selects the historical bugs ([`replication::bugs`]) that simulated nodes have.
//!
//! [`SimConfig`] and [`Script`] are exhaustive and cannot gain a field, so they keep the names of
//! their bugs in a property that the nodes never see.

use replication::bugs::HistoricalBug;
pub use replication::bugs::enable;

#[doc(hidden)]
pub use crate::compat::bugs::*;
use crate::{Script, SimConfig};

const PROPERTY: &str = "highwater.simulator.bugs";

fn names(bugs: &[HistoricalBug]) -> String {
    bugs.iter().map(|bug| bug.name()).collect::<Vec<_>>().join(",")
}

impl SimConfig {
    /// Gives the nodes these bugs. Real nodes are not affected.
    #[must_use]
    pub fn with_bugs(self, bugs: &[HistoricalBug]) -> Self {
        self.set(PROPERTY, names(bugs))
    }

    /// Enables exactly the configured bugs on this thread.
    pub(crate) fn enable_bugs(&mut self) {
        let names = self.settings.properties.remove(PROPERTY).unwrap_or_default();
        let named = names.split(',').filter_map(HistoricalBug::named);
        enable(&named.chain(self.bugs.iter().map(|bug| (*bug).into())).collect::<Vec<_>>());
    }
}

impl Script {
    /// Gives the nodes these bugs.
    #[must_use]
    pub fn with_bugs(mut self, bugs: &[HistoricalBug]) -> Self {
        self.properties.push((PROPERTY.into(), names(bugs)));
        self
    }
}
