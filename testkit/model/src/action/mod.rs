//! The actions, and their serialized form.
//!
//! An action is written as its name (`heal`), or as a map from its name to its arguments
//! (`{"kill": 1}`). `table.rs` defines every action, and [`ActionSpec`] describes its rows to the
//! front ends. To add an action, add a row there and an arm to the engine.

mod build;
mod clients;
mod coordinators;
mod display;
mod faults;
mod json;
mod macros;
mod records;
#[cfg(test)]
mod reference;
mod requests;
mod share;
mod spec;
mod stepping;
mod table;
mod topics;
mod validate;

pub use clients::*;
pub use coordinators::{ExpireMember, ExpireOffsets, MoveCoordinator, SetGroupConfig};
pub use faults::*;
pub(crate) use macros::arguments;
pub use records::{Header, NewRecord, Payload};
pub use requests::*;
pub use share::{AcknowledgeType, ShareAcknowledge, ShareFetch};
pub use spec::{ActionSpec, Argument, Shape, Switch};
pub use stepping::{Deliver, RunTask, Task};
pub use table::Action;
pub use topics::*;
pub use validate::{MAX_PARTITIONS, MAX_VALUE_BYTES, MAX_VALUES, MAX_WAIT_MS};
pub(crate) use validate::{error_code, is_same_name, target as validate_target};
