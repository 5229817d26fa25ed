//! What the journal shows about the program's share groups. They have no position and no committed
//! offset, so the input is finished once each record is accepted, rejected or archived.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use testkit::model::journal::{Entry, ShareConfig, ShareRecord, ShareRecords};

use super::activity::PartitionId;

/// How far one share group is through one partition.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Progress {
    /// The offset from which no record has been delivered. It is `None` if the group starts at the
    /// latest offset, and has not shown where that was.
    pub(super) undelivered: Option<i64>,
    /// Whether a delivered record may be delivered again.
    pub(super) has_records_in_flight: bool,
}

#[derive(Debug, Default)]
pub(super) struct Shares {
    records: ShareRecords,
    /// The groups and topics that members were assigned or have fetched.
    subscriptions: BTreeSet<(String, String)>,
    configs: BTreeMap<String, ShareConfig>,
}

impl Shares {
    /// Returns whether the entry delivered a new record, or finished one.
    pub(super) fn observe(&mut self, entry: &Entry) -> bool {
        let request = entry.request().filter(|it| is_for_share_group(&it.api));
        if let Some((request, group)) = request.and_then(|it| Some((it, it.group.as_ref()?))) {
            let assigned = request.assignment.iter().flatten().map(|it| &it.topic);
            let topics = assigned.chain(request.partitions.iter().map(|it| &it.topic));
            self.subscriptions.extend(topics.map(|topic| (group.clone(), topic.clone())));
            self.configs.extend(request.share_config.map(|config| (group.clone(), config)));
        }
        self.records.add(entry.index as usize, entry)
    }

    pub(super) fn topics(&self) -> BTreeSet<String> {
        self.subscriptions.iter().map(|(_, topic)| topic.clone()).collect()
    }

    /// Whether a group has fetched that may rightly deliver nothing.
    pub(super) fn skips_input(&self) -> bool {
        self.configs.values().any(|config| config.starts_at_latest)
    }

    /// The progress of each group that reads this partition.
    pub(super) fn progress(&self, (topic, index): &PartitionId) -> Vec<Progress> {
        let groups = self.subscriptions.iter().filter(|it| it.1 == *topic);
        let progress = groups.map(|(group, _)| {
            let records = self.records.partitions().get(&(group.clone(), topic.clone(), *index));
            let end = records.and_then(|it| it.keys().next_back()).map(|last| last + 1);
            let is_latest = self.configs.get(group).is_some_and(|it| it.starts_at_latest);
            let mut records = records.into_iter().flat_map(BTreeMap::values);
            Progress {
                undelivered: end.or((!is_latest).then_some(0)),
                has_records_in_flight: records.any(ShareRecord::is_in_flight),
            }
        });
        progress.collect()
    }

    /// The longest time for which a lock can keep a record from the program.
    pub(super) fn lock_duration(&self) -> Duration {
        let durations = self.configs.values().map(|config| config.record_lock_duration_ms);
        Duration::from_millis(durations.max().unwrap_or(0))
    }
}

pub(super) fn is_for_share_group(api: &str) -> bool {
    matches!(api, "ShareGroupHeartbeat" | "ShareFetch" | "ShareAcknowledge")
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn fetch(shares: &mut Shares, starts_at_latest: bool, mut partition: Value) -> Progress {
        partition["topic"] = json!("t");
        let entry = json!({"event": "request", "api": "ShareFetch", "group": "g", "applied": "yes",
            "session_epoch": 1, "share_config": {"starts_at_latest": starts_at_latest,
            "delivery_count_limit": 5}, "partitions": [partition]});
        shares.observe(&serde_json::from_value(entry).expect("a valid entry"));
        shares.progress(&("t".to_owned(), 0))[0]
    }

    #[test]
    fn input_is_finished_once_it_is_accepted() {
        let progress =
            |undelivered, has_records_in_flight| Progress { undelivered, has_records_in_flight };
        assert_eq!(fetch(&mut Shares::default(), true, json!({})), progress(None, false));
        let shares = &mut Shares::default();
        assert_eq!(fetch(shares, false, json!({})), progress(Some(0), false));
        let acquired = json!({"acquired": [{"last_offset": 3, "delivery_count": 1}]});
        assert_eq!(fetch(shares, false, acquired), progress(Some(4), true));
        for (kind, is_in_flight) in [("renew", true), ("release", true), ("accept", false)] {
            let ranges = json!([{"last_offset": 3, "type": kind}]);
            let acknowledged = json!({"acknowledgements": ranges, "applied": true});
            assert_eq!(fetch(shares, false, acknowledged), progress(Some(4), is_in_flight));
        }
    }
}
