//! Runs `cases.txt`, which describes its own format.

use protocol::types::{LeaderEpoch, Offset, TopicId};
use replication::epoch_cache::EpochEntry;

use super::*;
use crate::log_reports::PartitionKey;

const FLAGS: [&str; 4] = ["elr", "leader", "lost", "down"];

struct Replica<'a> {
    id: NodeId,
    log: LogReport,
    flags: Vec<&'a str>,
}

impl<'a> Replica<'a> {
    fn parse(line: &'a str) -> Self {
        let mut words = line.split_whitespace();
        let id = NodeId(words.next().unwrap().parse().unwrap());
        let (mut epochs, mut flags) = (Vec::new(), Vec::new());
        let (mut end, mut high_watermark, mut deleted, mut gap) = (0, 0, None, None);
        for word in words {
            match word.split_once(['=', '@']) {
                Some(("end", value)) => end = value.parse().unwrap(),
                Some(("hw", value)) => high_watermark = value.parse().unwrap(),
                Some(("deleted", value)) => deleted = Some(LeaderEpoch(value.parse().unwrap())),
                Some(("gap", value)) => gap = Some(value.parse().unwrap()),
                Some((epoch, start)) => epochs.push(EpochEntry {
                    epoch: LeaderEpoch(epoch.parse().unwrap()),
                    start_offset: Offset(start.parse().unwrap()),
                }),
                None if FLAGS.contains(&word) => flags.push(word),
                None => panic!("unknown word {word}"),
            }
        }
        let key = PartitionKey::new(TopicId::ZERO, 0);
        let log = LogReport::new(key, LeaderEpoch(9), &epochs, Offset(high_watermark), Offset(end));
        let mut log = log.with_last_deleted_epoch(deleted);
        log.gap = gap;
        Replica { id, log, flags }
    }

    fn has(&self, flag: &str) -> bool {
        self.flags.contains(&flag)
    }

    fn candidate(&self, position: usize) -> Candidate<'_> {
        let preference = Preference {
            is_available: !self.has("down"),
            is_intact: !self.has("lost"),
            is_listed: self.has("leader"),
            position: Reverse(position),
        };
        let was_complete = self.has("elr") || self.has("leader");
        Candidate { id: self.id, log: &self.log, was_complete, preference }
    }
}

/// The winner for each order of up to three replicas.
fn winners(lines: &[&str]) -> Vec<Option<NodeId>> {
    assert!((2..=3).contains(&lines.len()), "{lines:?}");
    let replicas = Vec::from_iter(lines.iter().map(|line| Replica::parse(line)));
    let last_leader = replicas.iter().find(|replica| replica.has("leader"));
    let mut candidates =
        Vec::from_iter(replicas.iter().enumerate().map(|(at, replica)| replica.candidate(at)));
    let mut winners = Vec::new();
    for _ in 0..2 {
        for _ in 0..lines.len() {
            winners.push(best(&candidates, last_leader.map(|replica| &replica.log)));
            candidates.rotate_left(1);
        }
        candidates.reverse();
    }
    winners
}

#[test]
fn c09_each_case_has_its_winner_in_every_order() {
    for case in include_str!("cases.txt").split("\n\n").skip(1) {
        let mut lines = Vec::from_iter(case.lines().filter(|line| !line.starts_with('#')));
        let expected = lines.pop().unwrap().strip_prefix("-> ").unwrap().parse().unwrap();
        for winner in winners(&lines) {
            assert_eq!(winner, Some(NodeId(expected)), "\n{case}");
        }
    }
}

#[test]
fn c09_no_winner_among_three_small_logs_depends_on_their_order() {
    let mut logs = Vec::new();
    for epochs in ["", "deleted=2", "1@0", "1@0 2@1"] {
        for rest in ["end=2", "end=3", "end=4 hw=3"] {
            logs.extend(["", "elr"].map(|flag| format!("{epochs} {rest} {flag}")));
        }
    }
    for first in &logs {
        for second in &logs {
            for third in &logs {
                let lines = [format!("1 {first}"), format!("2 {second}"), format!("3 {third}")];
                let winners = winners(&lines.each_ref().map(String::as_str));
                assert!(winners[0].is_some(), "{lines:?}");
                assert!(winners.iter().all(|winner| *winner == winners[0]), "{lines:?}");
            }
        }
    }
}
