//! Compares what a program wrote with what it writes without faults. Everything here is pure.
//!
//! [`derive()`] turns fault-free runs into an [`Expectation`], which the `expect-output` step of a
//! scenario file stores. [`Expectation::compare`] then gives the verdict on a run with faults.
//!
//! ```
//! use scenarios::output::{Expectation, Observation, Record, ViolationKind};
//!
//! let expectation: Expectation =
//!     serde_json::from_str(r#"{"records": {"invoices": [{"ids": ["a", "b"]}]}}"#)?;
//! let mut record = Record::default();
//! (record.topic, record.value) = ("invoices".into(), Some(b"a".to_vec()));
//! let mut observation = Observation::default();
//! observation.records.push(record);
//!
//! let comparison = expectation.compare(&observation, &[])?;
//! assert_eq!(comparison.violations[0].kind, ViolationKind::Lost);
//! assert_eq!(comparison.violations[0].to_string(), "1 record lost from invoices (b)");
//! # Ok::<(), anyhow::Error>(())
//! ```

pub(crate) mod baseline;
mod comparison;
mod expectation;
pub(crate) mod fields;
pub(crate) mod identity;
mod letters;
pub(crate) mod observation;
mod order;
#[cfg(test)]
mod tests;
mod text;
mod violation;

pub use baseline::{Baseline, derive};
pub use comparison::Comparison;
pub use expectation::{Expectation, Guarantee, KeyRecords, RecordId, Records};
pub use identity::Identity;
pub use observation::{
    CheckResult, End, MAX_READ_RECORDS, Observation, Record, input_records, is_fatal_produce_error,
    skipped_share_input, written_topics,
};
#[doc(hidden)]
pub use text::{count, listed};
pub use violation::{Difference, Violation, ViolationKind};

/// Why output cannot be compared. The message names the cause and the remedy.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("{0}")]
pub struct OutputError(String);
