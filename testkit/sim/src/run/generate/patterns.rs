//! Fault patterns: groups of related faults with random timing, each aimed at a known race.

use std::time::Duration;

use testkit_model::action::Plane;

use super::super::event::{Action, MessageFilter, Target};
use super::{ALTER, ALTERED, FETCHED, FETCHES, Generator, of};
use crate::network::MessageKind;

/// A group of related faults aimed at one replication race.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum FaultPattern {
    /// A follower's fetch arrives after the follower lost power and restarted. Targets the broker
    /// epoch check (H11).
    LateFetch,
    /// A leader does not learn the result of an ISR change. Targets the maximal ISR rule (H03).
    DeafLeader,
    /// A lagging follower returns during a leader change and gets delayed responses. Targets the
    /// ISR join condition (H05).
    LateJoiner,
    /// A leader is partitioned from all followers. Targets the high watermark after an ISR shrink
    /// (H04, H06).
    Lonely,
    /// A node restarts during an ISR change. Targets AlterPartition validation (H13).
    RestartInChange,
    /// Two reassignments around an election. Targets epoch bumps (T07) and reassignment completion
    /// (C07).
    Moves,
    /// A node misses metadata for a long time and then catches up, possibly from a snapshot.
    BehindInMetadata,
    /// Successive leaders crash.
    Dominoes,
    /// A node loses its disk or one log, alone or during an outage of the whole cluster (C09).
    WipedDisk,
    /// Like [`FaultPattern::WipedDisk`], but the disk is replaced by an older copy.
    RestoredDisk,
}

impl FaultPattern {
    /// The patterns that destroy a node's data. `highwater sim` selects them with `--faults`.
    pub const DISK_LOSSES: [FaultPattern; 2] =
        [FaultPattern::WipedDisk, FaultPattern::RestoredDisk];

    /// Every kind except [`FaultPattern::DISK_LOSSES`].
    pub const ALL: [FaultPattern; 8] = [
        FaultPattern::LateFetch,
        FaultPattern::DeafLeader,
        FaultPattern::LateJoiner,
        FaultPattern::Lonely,
        FaultPattern::RestartInChange,
        FaultPattern::Moves,
        FaultPattern::BehindInMetadata,
        FaultPattern::Dominoes,
    ];
}

fn when(messages: MessageFilter, then: Action) -> Action {
    Action::When { messages, then: Box::new(then) }
}

impl Generator<'_> {
    /// Adds a pattern's events starting at `at`. Returns the delay before the next fault may start.
    pub(super) fn add_pattern(&mut self, pattern: FaultPattern, at: Duration) -> Duration {
        let partition = self.partition();
        let leader = Target::Leader(partition);
        let follower = Target::Follower(partition, self.random.below(2) as usize);
        match pattern {
            FaultPattern::LateFetch => self.late_fetch(at, leader, follower),
            FaultPattern::DeafLeader => self.lost_isr_update(at, leader, follower),
            FaultPattern::LateJoiner => self.late_joiner(at, leader, follower),
            FaultPattern::Lonely => {
                let lasts = self.millis(3000, 6000);
                let plane = Some(Plane::Data);
                self.add(at, Action::Isolate { target: leader, plane, lasts });
                lasts / 2
            }
            FaultPattern::RestartInChange => {
                let target = if self.random.one_in(2) { leader } else { follower };
                let (lasts, down) = (self.millis(3100, 4000), self.down());
                if self.random.one_in(2) {
                    let block = Action::BlockLink {
                        from: leader,
                        to: follower,
                        both_ways: true,
                        plane: Some(Plane::Data),
                        lasts,
                    };
                    self.add(at, block);
                } else {
                    let down = self.millis(1900, 3500);
                    self.add(at, Action::Crash { target: follower, down });
                }
                let kind = if self.random.one_in(2) { ALTER } else { ALTERED };
                self.add(at, when(of(kind, None, None), Action::Crash { target, down }));
                lasts
            }
            FaultPattern::Moves => {
                let (there, back) = (self.reassign(), self.reassign());
                let pause = self.millis(50, 1500);
                self.add(at, there);
                self.add(at + pause, Action::Elect { partition });
                self.add(at + pause * 2, back);
                pause * 2
            }
            FaultPattern::BehindInMetadata => {
                let target = self.target();
                let lasts = self.millis(1500, 5000);
                let messages = of(MessageKind::MetadataResponse, None, Some(target));
                let arrives = self.random.one_in(3);
                self.add(at, Action::Hold { messages, limit: usize::MAX, arrives, lasts });
                if self.random.one_in(2) {
                    let messages = of(MessageKind::Raft, None, Some(target));
                    self.add(
                        at,
                        Action::Hold { messages, limit: usize::MAX, arrives: false, lasts },
                    );
                }
                lasts / 4
            }
            FaultPattern::Dominoes => {
                let mut when = at;
                for _ in 0..self.random.between(2, 4) {
                    let down = self.millis(1900, 4000);
                    self.add(when, Action::Crash { target: leader, down });
                    when += self.millis(1900, 3500);
                }
                when - at
            }
            // These have their own generator.
            FaultPattern::WipedDisk | FaultPattern::RestoredDisk => Duration::ZERO,
        }
    }

    fn late_fetch(&mut self, at: Duration, leader: Target, follower: Target) -> Duration {
        let fetches = of(FETCHES, Some(follower), Some(leader));
        let (down, lasts) = (self.millis(0, 200), self.millis(300, 2500));
        self.add(at, Action::Hold { messages: fetches, limit: 1, arrives: true, lasts });
        // Keep the restarted follower from catching up until the stale fetch has arrived.
        let longer = lasts + self.millis(0, 1500);
        let messages =
            if self.random.one_in(2) { fetches } else { of(FETCHED, Some(leader), Some(follower)) };
        let hold = Action::Hold { messages, limit: usize::MAX, arrives: true, lasts: longer };
        self.add(at, when(fetches, hold));
        self.add(at, when(fetches, Action::PowerLoss { target: follower, down }));
        longer
    }

    fn lost_isr_update(&mut self, at: Duration, leader: Target, follower: Target) -> Duration {
        let away = if self.random.one_in(2) {
            let down = self.millis(1900, 4000);
            self.add(at, Action::Crash { target: follower, down });
            down
        } else {
            // Long enough for the leader to exceed the lag limit and request an ISR shrink.
            let (from, to, plane) = (leader, follower, Some(Plane::Data));
            let lasts = self.millis(4500, 6000);
            self.add(at, Action::BlockLink { from, to, both_ways: true, plane, lasts });
            lasts
        };
        // Start either when the leader sends AlterPartition, or at about that time.
        let from = at + away - self.millis(0, 300);
        let is_timed = self.random.one_in(3);
        // The high watermark waits for a caught-up replica until the lag limit expires (H03), so
        // the hold must be able to outlast that.
        let lasts = self.millis(1500, 7000);
        for kind in [ALTERED, MessageKind::MetadataResponse] {
            let messages = of(kind, None, Some(leader));
            let arrives = self.random.one_in(2);
            let hold = Action::Hold { messages, limit: usize::MAX, arrives, lasts };
            self.add(from, if is_timed { hold } else { when(of(ALTER, Some(leader), None), hold) });
        }
        let messages = if self.random.one_in(2) {
            of(FETCHES, Some(follower), Some(leader))
        } else {
            of(FETCHED, Some(leader), Some(follower))
        };
        let lasts = self.millis(1500, 7000);
        let late = if !self.random.one_in(4) {
            let hold = Action::Hold { messages, limit: usize::MAX, arrives: true, lasts };
            when(of(ALTER, Some(leader), None), hold)
        } else {
            Action::Slow { messages, by: self.millis(10, 300), lasts }
        };
        self.add(from, late);
        away + lasts
    }

    fn late_joiner(&mut self, at: Duration, leader: Target, follower: Target) -> Duration {
        let away = self.millis(1900, 4000);
        self.add(at, Action::Crash { target: follower, down: away });
        let goes = at + away - self.millis(0, 400);
        let down = self.millis(2000, 5000);
        self.add(goes, Action::Crash { target: leader, down });
        let lasts = self.millis(1500, 4000);
        let messages = of(FETCHED, None, Some(follower));
        let action = if self.random.one_in(2) {
            Action::Hold { messages, limit: usize::MAX, arrives: true, lasts }
        } else {
            Action::Slow { messages, by: self.millis(20, 1000), lasts }
        };
        self.add(goes, action);
        away + lasts / 2
    }
}
