//! The arguments of the `stream-input` and `expect-output` steps.

use std::collections::{BTreeMap, BTreeSet};

use serde::de::Error as _;
use serde::{Deserialize, Deserializer};
use utoipa::ToSchema;

use crate::output::fields::check_pointer;
use crate::output::{Guarantee, Identity, KeyRecords};

/// Produces an entry of the data file's input gradually. The later steps do not wait for it.
#[derive(Clone, PartialEq, Debug, Default, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct StreamInput {
    /// The entry's index.
    pub entry: usize,
    /// The time over which its batches are spread. By default, they are sent at once.
    #[serde(default)]
    pub duration_ms: u64,
    /// The number of batches that are sent together. The default is 1.
    #[schema(minimum = 1)]
    pub burst: Option<usize>,
}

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
    /// What identifies a record in these topics instead.
    #[serde(default)]
    pub id_by_topic: BTreeMap<String, Identity>,
    /// The JSON pointers of the fields that are left out where whole values are compared.
    #[serde(default, deserialize_with = "pointers")]
    pub ignore: Vec<String>,
    /// Whether the command is restarted after a failure, as one that consumes should be.
    #[serde(default)]
    pub restart: bool,
    /// Whether a broker that is down stays down, provided that every partition can be written without it.
    #[serde(default)]
    pub leave_down: bool,
    /// Whether the run needs `--check COMMAND`.
    #[serde(default)]
    pub check: bool,
    /// Whether `--check` alone decides. The records are then not compared.
    #[serde(default)]
    pub check_only: bool,
    /// Whether the run needs `--workload COMMAND`.
    #[serde(default)]
    pub workload: bool,
    /// Whether the workload may fail, as in an outage that it need not outlast. `--check` may then fail too.
    #[serde(default)]
    pub workload_may_fail: bool,
    /// Whether only acknowledged records are expected if a step has sent SIGTERM to the command.
    #[serde(default)]
    pub may_be_terminated: bool,
    /// Whether exactly the ids that the workload acknowledges are expected, even if there are none.
    #[serde(default)]
    pub acked: bool,
    /// The output topics. Writes to other topics are not checked, and are no progress.
    #[serde(default)]
    pub topics: Vec<String>,
    /// The topics in which a record is not lost.
    #[serde(default)]
    pub dead_letters: Vec<String>,
    /// The number of dead letters that a run without faults writes, and that `records` lacks.
    #[serde(default)]
    pub unlisted_letters: usize,
    /// Whether `records` are in the data file.
    #[serde(default)]
    pub stored: bool,
    /// The failed requests that runs without faults have too. No explanation blames them.
    #[serde(default)]
    pub usual_errors: BTreeSet<String>,
    /// For each service, the checks behind warnings that runs without faults fail too.
    #[serde(default)]
    pub usual_warnings: BTreeMap<String, BTreeSet<String>>,
    /// The topics with records that runs without faults do not read. No run waits for them.
    #[serde(default)]
    pub unread_topics: BTreeSet<String>,
    /// The longest time without progress. The default is 35 seconds.
    #[serde(default)]
    pub timeout_ms: Option<u64>,
    /// The expected records of each topic, grouped by key. Without them, any output passes.
    #[serde(default)]
    pub records: BTreeMap<String, Vec<KeyRecords>>,
}

fn pointers<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<String>, D::Error> {
    let pointers = Vec::<String>::deserialize(deserializer)?;
    pointers.iter().try_for_each(|pointer| check_pointer(pointer)).map_err(D::Error::custom)?;
    Ok(pointers)
}

impl ExpectOutput {
    pub(super) const NAME: &str = "expect-output";

    /// What the output is compared with.
    pub fn expectation(&self) -> crate::output::Expectation {
        let Self { guarantee, id, topics, dead_letters, acked, check_only, .. } = self.clone();
        let compared = (!check_only).then(|| (self.records.clone(), self.unlisted_letters));
        let (records, unlisted_letters) = compared.unwrap_or_default();
        crate::output::Expectation {
            guarantee,
            id,
            id_by_topic: self.id_by_topic.clone(),
            ignore: self.ignore.clone(),
            records,
            topics,
            dead_letters,
            unlisted_letters,
            acked,
            check_only,
            usual_errors: self.usual_errors.clone(),
            usual_warnings: self.usual_warnings.clone(),
            unread_topics: self.unread_topics.clone(),
        }
    }

    #[cfg(feature = "host")]
    pub(crate) fn timeout(&self) -> Option<std::time::Duration> {
        self.timeout_ms.map(std::time::Duration::from_millis)
    }
}
