//! Items that only Highwater's other crates use. They carry no compatibility promise.

pub use crate::frame::topic::{MAX_PARTITIONS, MAX_RECORDS};
#[cfg(feature = "host")]
pub use crate::host::simulator::course_site;
pub use crate::sim::inspect::coordinators;
pub use crate::sim::link::scenario_link;
