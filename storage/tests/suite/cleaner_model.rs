//! Property test that checks compaction against a reference model, with crashes at arbitrary
//! points.

use std::path::Path;

use proptest::prelude::*;
use protocol::Offset;
use protocol::records::Compression;
use storage::cleaner::OffsetMap;
use storage::memory::Crash;
use storage::{Disk, LogConfig};

use crate::cleaner_harness::{Harness, Write};
use crate::common::{DIR, now, small};

#[derive(Clone, Debug)]
enum Action {
    Write(Write),
    EndTransaction(i64, bool),
    Commit,
    Wait(i64),
    Roll,
    /// Clean with an offset map sized for this many keys.
    Clean(usize),
    /// Clean, writing between the steps.
    CleanInterleaved(usize, Vec<Write>, bool),
    /// Clean until the disk fails after this many mutations, then crash.
    CrashInCleaning(u64, Crash),
    /// Crash during cleaning, then again after this many mutations during recovery.
    CrashTwice(u64, Crash, u64, Crash),
    Crash(Crash),
    Flush,
    Truncate(i64),
    MoveStart(i64),
}

fn write() -> impl Strategy<Value = Write> {
    let record = (prop_oneof![9 => 0_u8..6, 1 => Just(255)], prop::bool::weighted(0.75));
    let compression = prop_oneof![
        4 => Just(Compression::None),
        1 => Just(Compression::Gzip),
        1 => Just(Compression::Snappy),
        1 => Just(Compression::Lz4),
        1 => Just(Compression::Zstd),
    ];
    (prop::collection::vec(record, 1..5), compression, 0_i64..4, any::<bool>()).prop_map(
        |(records, compression, producer, transactional)| Write {
            records,
            compression,
            producer,
            transactional,
        },
    )
}

fn crash() -> impl Strategy<Value = Crash> {
    prop_oneof![
        1 => Just(Crash::KeepAll),
        1 => Just(Crash::LoseUnsynced),
        4 => any::<u64>().prop_map(Crash::Torn),
    ]
}

fn actions() -> impl Strategy<Value = Vec<Action>> {
    let action = prop_oneof![
        16 => write().prop_map(Action::Write),
        4 => (1_i64..4, any::<bool>()).prop_map(|(id, commit)| Action::EndTransaction(id, commit)),
        4 => Just(Action::Commit),
        2 => (0_i64..400).prop_map(Action::Wait),
        2 => Just(Action::Roll),
        4 => (2_usize..12).prop_map(Action::Clean),
        2 => (2_usize..12, prop::collection::vec(write(), 1..6), any::<bool>())
            .prop_map(|(keys, writes, truncate)| Action::CleanInterleaved(keys, writes, truncate)),
        3 => (0_u64..60, crash()).prop_map(|(at, crash)| Action::CrashInCleaning(at, crash)),
        1 => (0_u64..60, crash(), 0_u64..12, crash())
            .prop_map(|(at, crash, again, second)| Action::CrashTwice(at, crash, again, second)),
        1 => crash().prop_map(Action::Crash),
        1 => Just(Action::Flush),
        1 => (0_i64..20).prop_map(Action::Truncate),
        1 => (0_i64..10).prop_map(Action::MoveStart),
    ];
    prop::collection::vec(action, 1..60)
}

fn config() -> LogConfig {
    LogConfig {
        segment_bytes: 700,
        index_interval_bytes: 100,
        compact: true,
        delete: false,
        delete_retention_ms: 200,
        ..small()
    }
}

fn clean_interleaved(harness: &mut Harness, keys: usize, writes: &[Write], truncate: bool) {
    let mut map = OffsetMap::new(keys * 24, 0.9, [3, 4]);
    let Some(mut cleaning) = harness.begin().expect("begins") else { return };
    let mut writes = writes.iter();
    while harness.step(&mut cleaning, &mut map).expect("works") {
        match writes.next() {
            Some(write) => harness.write(write),
            None if truncate => {
                harness.truncate(harness.model.end - 3);
                break;
            }
            None => {}
        }
        harness.check();
    }
    cleaning.abandon().expect("removed");
}

fn crash_in_cleaning(harness: &mut Harness, at: u64, crash: Crash) {
    harness.disk.fail_after(at);
    let _ = harness.clean(8);
    harness.crash(crash);
}

fn apply(harness: &mut Harness, action: &Action) {
    match action {
        Action::Write(write) => harness.write(write),
        Action::EndTransaction(producer, commit) => harness.end_transaction(*producer, *commit),
        Action::Commit => harness.commit_to(i64::MAX),
        Action::Wait(ms) => harness.clock_ms += ms,
        Action::Roll => {
            harness.log.roll(now(harness.clock_ms)).expect("rolls");
        }
        Action::Clean(keys) => harness.clean(*keys).expect("cleans"),
        Action::CleanInterleaved(keys, writes, truncate) => {
            clean_interleaved(harness, *keys, writes, *truncate);
        }
        Action::CrashInCleaning(at, crash) => crash_in_cleaning(harness, *at, *crash),
        Action::CrashTwice(at, crash, again, second) => {
            harness.disk.fail_after(*at);
            let _ = harness.clean(8);
            let disk = harness.disk.after_crash(*crash);
            disk.fail_after(*again);
            let _ = harness.try_reopen(&disk);
            harness.disk = disk;
            // All data survives only if both crashes keep unsynced writes.
            let kept = *crash == Crash::KeepAll && *second == Crash::KeepAll;
            harness.disk = harness.disk.after_crash(*second);
            harness.log = harness.try_reopen(&harness.disk).expect("the log opens");
            harness.after_reopening(if kept { Crash::KeepAll } else { Crash::LoseUnsynced });
        }
        Action::Crash(crash) => harness.crash(*crash),
        Action::Flush => {
            harness.log.flush().expect("flushed");
            harness.flushed = harness.log.recovery_point().0;
        }
        Action::Truncate(back) => harness.truncate(harness.model.end - back),
        Action::MoveStart(by) => {
            harness.log.flush().expect("flushed");
            harness.flushed = harness.log.recovery_point().0;
            let start = (harness.model.start + by).min(harness.high_watermark);
            harness.log.increment_log_start(Offset(start)).expect("moves");
            let high_watermark = Offset(harness.high_watermark);
            harness
                .log
                .delete_old_segments(high_watermark, now(harness.clock_ms))
                .expect("deletes");
            harness.model.start = harness.log.log_start_offset().0;
            // Partially lost segment deletions are outside this test's scope.
            harness.disk.sync_dir(Path::new(DIR)).expect("synced");
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 250, failure_persistence: None, ..Default::default() })]

    #[test]
    fn cleaning_keeps_the_last_value_of_every_key_wherever_it_crashes(actions in actions()) {
        let mut harness = Harness::new(config());
        for action in &actions {
            apply(&mut harness, action);
            harness.check();
        }
    }
}
