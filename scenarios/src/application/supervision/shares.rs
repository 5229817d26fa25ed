//! What the journal shows about the program's share groups. They have no position and no committed
//! offset, so the input is finished once each record is accepted, rejected or archived.

use std::collections::{BTreeMap, BTreeSet};

use testkit::model::internal::{ClientHistory, PartitionId};
use testkit::model::journal::{ShareConfig, ShareRecord};

/// The topics that the share groups read, or else those that the other groups were assigned.
pub(super) fn subscribed(history: &ClientHistory, is_share: bool) -> BTreeSet<String> {
    let groups = history.groups().values().filter(|it| it.is_share == is_share);
    groups.flat_map(|it| it.topics.iter().cloned()).collect()
}

/// The settings of the share groups that have fetched.
pub(super) fn configs(history: &ClientHistory) -> impl Iterator<Item = ShareConfig> {
    history.groups().values().filter_map(|it| it.share_config)
}

/// For each share group that reads this partition: the offset from which it has delivered no record,
/// and whether it may deliver one again. The offset is `None` if the group starts at the latest one,
/// and has not shown where that was.
pub(super) fn progress(history: &ClientHistory, id: &PartitionId) -> Vec<(Option<i64>, bool)> {
    let groups = history.groups().iter().filter(|(_, it)| it.is_share && it.topics.contains(&id.0));
    let progress = groups.map(|(name, group)| {
        let records = history.shares().partitions().get(&(name.clone(), id.0.clone(), id.1));
        let end = records.and_then(|it| it.keys().next_back()).map(|last| last + 1);
        let is_latest = group.share_config.is_some_and(|it| it.starts_at_latest);
        let mut records = records.into_iter().flat_map(BTreeMap::values);
        (end.or((!is_latest).then_some(0)), records.any(ShareRecord::is_in_flight))
    });
    progress.collect()
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn fetch(shares: &mut ClientHistory, is_latest: bool, mut at: Value) -> (Option<i64>, bool) {
        at["topic"] = json!("t");
        let entry = json!({"event": "request", "api": "ShareFetch", "group": "g", "applied": "yes",
            "session_epoch": 1, "share_config": {"starts_at_latest": is_latest,
            "delivery_count_limit": 5}, "partitions": [at]});
        shares.add(0, &serde_json::from_value(entry).expect("a valid entry"));
        progress(shares, &("t".to_owned(), 0))[0]
    }

    #[test]
    fn input_is_finished_once_it_is_accepted() {
        assert_eq!(fetch(&mut ClientHistory::default(), true, json!({})), (None, false));
        let shares = &mut ClientHistory::default();
        assert_eq!(fetch(shares, false, json!({})), (Some(0), false));
        let acquired = json!({"acquired": [{"last_offset": 3, "delivery_count": 1}]});
        assert_eq!(fetch(shares, false, acquired), (Some(4), true));
        for (kind, is_in_flight) in [("renew", true), ("release", true), ("accept", false)] {
            let ranges = json!([{"last_offset": 3, "type": kind}]);
            let acknowledged = json!({"acknowledgements": ranges, "applied": true});
            assert_eq!(fetch(shares, false, acknowledged), (Some(4), is_in_flight));
        }
    }
}
