//! A reference model that checks client-visible offsets, generations and assignments.

use std::collections::BTreeMap;

/// The client-visible outcome of a commit or deletion.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Outcome {
    /// The change must never be lost.
    Acknowledged,
    /// The change must never be visible.
    Rejected,
    /// No response, or the coordinator failed. The change may or may not be visible.
    Unknown,
}

/// A requested change to a group's offsets.
#[derive(Clone, Debug)]
enum Change {
    Commit { partition: i32, offset: i64 },
    DeleteAll,
}

/// A group as observed by its clients.
#[derive(Default, Debug)]
pub(crate) struct GroupModel {
    changes: Vec<(u64, Change, Outcome)>,
    /// The leader request that produced each generation's assignment.
    assignments: BTreeMap<i32, String>,
    /// The member or instance that owns each part of a generation's assignment.
    owners: BTreeMap<(i32, String), String>,
    last_generation: i32,
    /// Incremented per deletion, so that responses for an earlier incarnation can be ignored.
    pub(crate) incarnation: u32,
}

impl GroupModel {
    pub(crate) fn record_commit(&mut self, token: u64, partition: i32, offset: i64) {
        self.changes.push((token, Change::Commit { partition, offset }, Outcome::Unknown));
    }

    pub(crate) fn record_delete(&mut self, token: u64) {
        self.changes.push((token, Change::DeleteAll, Outcome::Unknown));
        // A recreated group restarts its generations.
        self.assignments.clear();
        self.owners.clear();
        self.last_generation = 0;
        self.incarnation += 1;
    }

    pub(crate) fn record_outcome(&mut self, token: u64, outcome: Outcome) {
        for (own, _, known) in &mut self.changes {
            if *own == token {
                *known = outcome;
            }
        }
    }

    /// Asserts that a fetched offset is the last acknowledged one or a later unresolved one.
    pub(crate) fn check_read(&self, partition: i32, offset: i64) {
        let mut allowed = Vec::new();
        for (_, change, outcome) in self.changes.iter().rev() {
            let value = match change {
                Change::Commit { partition: own, offset } if *own == partition => *offset,
                Change::Commit { .. } => continue,
                Change::DeleteAll => -1,
            };
            match outcome {
                Outcome::Rejected => continue,
                Outcome::Unknown => allowed.push(value),
                Outcome::Acknowledged => {
                    allowed.push(value);
                    assert!(allowed.contains(&offset), "read {offset}, not one of {allowed:?}");
                    return;
                }
            }
        }
        allowed.push(-1);
        assert!(allowed.contains(&offset), "read {offset}, not one of {allowed:?}");
    }

    /// Asserts that a joined generation is not older than the last assigned one.
    pub(crate) fn check_generation(&self, generation: i32) {
        let last = self.last_generation;
        assert!(generation >= last, "generation {generation} after {last} had an assignment");
    }

    /// Records an assignment of the form `round:part`, where `round` identifies the leader's
    /// request.
    pub(crate) fn record_assignment(&mut self, generation: i32, owner: &str, assignment: &str) {
        let last = self.last_generation;
        assert!(generation >= last, "an assignment of {generation} after one of {last}");
        self.last_generation = generation;
        let Some((round, part)) = assignment.split_once(':') else { return };
        let known = self.assignments.entry(generation).or_insert_with(|| round.to_owned());
        assert_eq!(known, round, "two assignments in generation {generation}");
        let key = (generation, part.to_owned());
        let known = self.owners.entry(key).or_insert_with(|| owner.to_owned());
        assert_eq!(known, owner, "{part} has two owners in generation {generation}");
    }
}
