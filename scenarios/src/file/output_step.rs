//! The arguments of the `expect-output` step.

use std::collections::BTreeMap;

use serde::Deserialize;
use utoipa::ToSchema;

use crate::output::{Guarantee, Identity, KeyRecords};

/// Supervises the command until it has finished, and then checks its `read_committed` output.
#[derive(Clone, PartialEq, Debug, Default, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct ExpectOutput {
    /// `at-least-once` (the default) or `exactly-once`.
    #[serde(default)]
    pub guarantee: Guarantee,
    /// What identifies a record: `value` (the default), `key`, `header:NAME` or a JSON pointer.
    #[serde(default)]
    pub id: Identity,
    /// Whether the command consumes, and is therefore restarted after a failure.
    #[serde(default)]
    pub restart: bool,
    /// Whether the run needs `--check COMMAND`.
    #[serde(default)]
    pub check: bool,
    /// The longest time without progress. The default is 35 seconds.
    #[serde(default)]
    pub timeout_ms: Option<u64>,
    /// The expected records of each topic, grouped by key. Without them, any output passes.
    #[serde(default)]
    pub records: BTreeMap<String, Vec<KeyRecords>>,
}

impl ExpectOutput {
    pub(super) const NAME: &str = "expect-output";

    /// What the output is compared with.
    pub fn expectation(&self) -> crate::output::Expectation {
        let (id, records) = (self.id.clone(), self.records.clone());
        crate::output::Expectation { guarantee: self.guarantee, id, records }
    }

    #[cfg(feature = "host")]
    pub(super) fn timeout(&self) -> Option<std::time::Duration> {
        self.timeout_ms.map(std::time::Duration::from_millis)
    }
}
