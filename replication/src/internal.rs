//! Items that only Highwater's other crates use. They carry no compatibility promise.

use crate::fetch_session::{FetchContext, FetchSessionCache, PartitionResult, SessionReply};

pub use crate::alter_partition::{
    alter_partition_entry, alter_partition_result, proposed_deletion,
};
pub use crate::follower_report::{FollowerReport, LocalLogStart};
pub use crate::log_copy::{
    CompactionReport, CopyProgress, CopySource, Reusable, must_report_at_removal_offset,
    requires_new_copies, unseen_replica,
};
pub use crate::partition::follower::follows;
pub use crate::partition::metadata::{apply_metadata, reconsider_high_watermark};
pub use crate::partition::stepping::{
    LeaderParts, StateParts, expire_follower, forget_partition_epoch, state_parts,
};
pub use crate::rules::{DIFFERENCES, RulesCause, rules_cause};

/// Makes a partition follow `rules` instead of Highwater's.
pub fn set_rules(state: &mut crate::PartitionState, rules: crate::Rules) {
    state.rules = rules;
}

/// [`FetchContext::finish`] under `rules`.
pub fn finish_fetch<R: PartitionResult>(
    context: &mut FetchContext,
    rules: crate::Rules,
    cache: &FetchSessionCache,
    results: &mut Vec<R>,
    now: crate::time::Instant,
) -> SessionReply {
    context.finish_under(rules, cache, results, now)
}
