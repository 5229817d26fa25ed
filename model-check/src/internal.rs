//! The interface of the command line. It carries no compatibility promise.

pub use crate::properties::Property;
pub use crate::report::{Counterexample, Report, Verdict, check};
pub use crate::search::{Counts, Limit, Limits};
pub use crate::settings::Settings;
