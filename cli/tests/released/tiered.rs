//! Opens logs whose older records are only in the remote tier, and continues to tier them.
//! `tools/released-data/tiered.py` wrote them.
//!
//! | topic | its remote segments |
//! |---|---|
//! | `orders` | have three records and up to two epochs each; the log starts inside one; broker 3 started from them |
//! | `transfers` | have aborted transactions whose markers are in a later segment, and in the local log |
//! | `diverged` | overlap, because an unclean election abandoned the end of one |
//!
//! The checks go through clients and search files only for values, so they allow any new layout.

use std::ops::Range;
use std::path::Path;
use std::time::{SystemTime, UNIX_EPOCH};

use anyhow::ensure;
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::{RELEASES_WITH_TIER, Upgraded, assert_includes, in_parallel, retry, unpack};

const TOPICS: [&str; 3] = ["orders", "transfers", "diverged"];
const TIER: &str = "remote-storage";
const DAY_MS: i64 = 86_400_000;
/// The log start offset of `orders`.
const FIRST_ORDER: i64 = 4;
/// The records of `diverged`. The first shares its segment with the abandoned ones.
const SURVIVORS: [&str; 3] = ["shared", "kept-1", "kept-2"];

pub(crate) fn start(data: TempDir) -> Upgraded {
    let settings = [
        "remote.log.storage.system.enable=true",
        "remote.log.manager.task.interval.ms=100",
        "remote.fetch.max.wait.ms=30000",
    ];
    Upgraded::open(data, true, &settings)
}

/// Whether a file below `path` contains `value`. One that is deleted meanwhile does not.
fn stores(path: &Path, value: &str) -> bool {
    match std::fs::read_dir(path) {
        Ok(entries) => entries.flatten().any(|entry| stores(&entry.path(), value)),
        Err(_) => std::fs::read(path)
            .is_ok_and(|bytes| bytes.windows(value.len()).any(|window| window == value.as_bytes())),
    }
}

fn timestamp_of_order(offset: i64) -> i64 {
    1_700_000_000_000 + offset * DAY_MS
}

impl Upgraded {
    fn consume(&self, topic: &str, offset: i64) -> Value {
        self.perform("consume", json!({ "topic": topic, "offset": offset }))["records"].take()
    }

    /// Epochs 0, 1 and 2 begin at offsets 0, 5 and 10. The test does not depend on later ones.
    fn assert_tiered_orders(&self, offsets: Range<i64>) {
        let order = |offset: i64| {
            let mut record = json!({
                "offset": offset,
                "key": format!("key-{offset}"),
                "value": format!("order-{offset}"),
                "headers": [{ "key": "n", "value": offset.to_string() }],
            });
            if offset < 14 {
                record["leader_epoch"] = (offset / 5).into();
            }
            record
        };
        let list_offsets = |at: &str, offset: i64| {
            self.perform("list-offsets", json!({ "topic": "orders", "at": at, "offset": offset }))
        };
        list_offsets("earliest", offsets.start);
        for first in offsets.clone() {
            let expected = Value::from_iter((first..offsets.end).map(order));
            assert_includes(&self.consume("orders", first), &expected, "orders");
            list_offsets(&timestamp_of_order(first).to_string(), first);
        }
        let found = json!({ "epoch": 1, "end_offset": 10 });
        self.perform("epoch-end", json!({ "topic": "orders", "epoch": 1, "found": found }));
        let deleted = json!({ "topic": "orders", "offset": offsets.start - 1, "error": "OFFSET_OUT_OF_RANGE" });
        self.perform("consume", deleted);
    }

    /// `later` are the values after the last committed transaction, none of which is committed.
    fn assert_tiered_transfers(&self, later: &[&str]) {
        let values = [&["aborted-0", "committed-1", "straddling-4", "local-6"], later].concat();
        self.perform("consume", json!({ "topic": "transfers", "values": values }));
        for (offset, values) in [(0, &["committed-1", "local-6"][..]), (4, &["local-6"])] {
            let committed = json!({
                "topic": "transfers", "offset": offset, "read_committed": true, "values": values,
            });
            self.perform("consume", committed);
        }
    }

    /// Adds broker 3 where it has no replica, which has to start from the released segments.
    fn replicate_everywhere(&self) {
        for topic in TOPICS {
            self.perform("wait", json!({ "topic": topic, "leader": "any" }));
            self.perform("reassign", json!({ "topic": topic, "replicas": [1, 2, 3] }));
        }
        for topic in TOPICS {
            self.perform("wait", json!({ "topic": topic, "isr": [1, 2, 3], "leader": "any" }));
        }
    }

    /// Makes `broker` the leader, and reads every record from it.
    fn assert_served_by(&self, broker: i32, orders_end: i64, later_transfers: &[&str]) {
        for topic in TOPICS {
            self.perform("move-leader", json!({ "topic": topic, "to": broker }));
        }
        let transfers_end = 8 + later_transfers.len() as i64;
        for (topic, end) in TOPICS.into_iter().zip([orders_end, transfers_end, 3]) {
            self.perform("wait", json!({ "topic": topic, "min_high_watermark": end }));
        }
        self.assert_tiered_orders(FIRST_ORDER..orders_end);
        self.assert_tiered_transfers(later_transfers);
        self.perform("consume", json!({ "topic": "diverged", "values": SURVIVORS }));
    }

    fn produce_order(&self, offset: i64) {
        let order = json!({
            "topic": "orders", "key": format!("key-{offset}"), "values": [format!("order-{offset}")],
            "headers": { "n": offset }, "timestamp": timestamp_of_order(offset), "offset": offset,
        });
        self.perform("produce", order);
    }

    fn move_to_tier(&self, topic: &str, end: i64) {
        let config = json!({ "local.retention.ms": 1 });
        self.perform("set-config", json!({ "topic": topic, "config": config }));
        for node in 1..=3 {
            self.perform("wait", json!({ "topic": topic, "node": node, "local_log_start": end }));
        }
    }

    fn await_removal_from_tier(&self, values: &[&str]) {
        retry(|| {
            let is_kept = |value: &&&str| stores(&self.data.path().join(TIER), value);
            let kept = Vec::from_iter(values.iter().filter(is_kept));
            ensure!(kept.is_empty(), "the tier still has {kept:?}");
            Ok(())
        });
    }

    /// Retention deletes the released segments up to offset 9, and topic deletion all the others.
    fn assert_tier_is_cleaned(&self, orders_end: i64) {
        let now_ms = SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_millis() as i64;
        let config = json!({ "retention.ms": now_ms - timestamp_of_order(9) });
        self.perform("set-config", json!({ "topic": "orders", "config": config }));
        self.perform("wait", json!({ "topic": "orders", "log_start": 9 }));
        self.await_removal_from_tier(&["order-4", "order-8"]);
        self.assert_tiered_orders(9..orders_end);

        for topic in TOPICS {
            self.perform("delete-topic", json!({ "topic": topic }));
        }
        self.await_removal_from_tier(&["order-", "aborted-0", "abandoned-", "kept-"]);
    }
}

/// Without this, the other tests could pass by reading local segments.
#[test]
fn older_records_of_the_fixtures_are_only_in_the_tier() {
    let archives = ["tiered-clean-stop.tar.gz", "tiered-crash.tar.gz"];
    for (release, archive) in
        RELEASES_WITH_TIER.iter().flat_map(|release| archives.map(|archive| (release, archive)))
    {
        let data = unpack(release, archive);
        let directories = [TIER, "node1", "node2", "node3"];
        let stored = |value| directories.map(|name| stores(&data.path().join(name), value));
        for value in ["order-4", "order-11", "aborted-0", "straddling-4", "abandoned-1", "kept-2"] {
            assert_eq!(
                stored(value),
                [true, false, false, false],
                "{value} in {release}/{archive}"
            );
        }
        assert_eq!(stored("local-6"), [false, true, true, false], "{release}/{archive}");
    }
}

#[test]
fn tiered_logs_from_a_clean_stop_open_whole_and_go_on() {
    in_parallel(RELEASES_WITH_TIER, assert_goes_on_after_clean_stop);
}

fn assert_goes_on_after_clean_stop(release: &str) {
    let cluster = start(unpack(release, "tiered-clean-stop.tar.gz"));
    cluster.replicate_everywhere();
    for broker in 1..=3 {
        cluster.assert_served_by(broker, 14, &[]);
    }

    cluster.produce_order(14);
    cluster.move_to_tier("orders", 15);
    cluster.move_to_tier("transfers", 8);
    cluster.assert_served_by(1, 15, &[]);
    // The tier has an abandoned record at this offset, which is no copy of the new one.
    cluster.perform("produce", json!({ "topic": "diverged", "values": ["kept-3"], "offset": 3 }));
    cluster.move_to_tier("diverged", 4);
    let values = [&SURVIVORS[..], &["kept-3"]].concat();
    cluster.perform("consume", json!({ "topic": "diverged", "values": values }));
    cluster.assert_tier_is_cleaned(15);
}

/// The crash left an open transaction, and interrupted the copy of the orders from 12 to 14.
#[test]
fn tiered_logs_from_a_crash_open_whole_and_go_on() {
    in_parallel(RELEASES_WITH_TIER, assert_goes_on_after_crash);
}

fn assert_goes_on_after_crash(release: &str) {
    let cluster = start(unpack(release, "tiered-crash.tar.gz"));
    cluster.replicate_everywhere();
    for broker in 1..=3 {
        cluster.assert_served_by(broker, 16, &["open-8"]);
    }

    cluster.perform("expect", json!({ "topic": "transfers", "last_stable_offset": 8 }));
    cluster.perform("expire-transaction", json!({ "transaction": "open" }));
    cluster.produce_order(16);
    cluster.move_to_tier("orders", 17);
    cluster.move_to_tier("transfers", 10);
    cluster.assert_served_by(1, 17, &["open-8"]);
    cluster.assert_tier_is_cleaned(17);
}
