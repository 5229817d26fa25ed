//! Random histories with failed appends, failovers that lose uncommitted records, and calls to the
//! share coordinator that are lost, late or repeated.

use std::collections::BTreeSet;

use proptest::prelude::*;

use super::*;
use crate::consumer::tests::cases;

const MEMBERS: [&str; 3] = ["a", "b", "c"];
const SUBSCRIPTIONS: [&[&str]; 3] = [&["t"], &["u"], &["t", "u"]];

/// The start offset of a partition that members have consumed.
const CONSUMED: i64 = 1000;

#[derive(Clone, Debug)]
enum Event {
    Heartbeat(usize, usize),
    EveryoneLeaves,
    Alter(i32),
    DeleteOffsets,
    DeleteGroup,
    Grow,
    Advance(u64),
    FailNextWrite,
    /// Commits the log, and the members consume what they are assigned.
    Commit,
    /// Sends the operation. Its calls are applied or not, and time out or not.
    Perform {
        is_applied: bool,
        times_out: bool,
    },
    /// Applies a call that was sent at any earlier time.
    Redeliver(prop::sample::Index),
    Failover {
        is_compacted: bool,
    },
}

fn event() -> impl Strategy<Value = Event> {
    prop_oneof![
        8 => (0..3_usize, 0..3_usize).prop_map(|(member, topics)| Event::Heartbeat(member, topics)),
        3 => Just(Event::EveryoneLeaves),
        1 => (0..2).prop_map(Event::Alter),
        1 => Just(Event::DeleteOffsets),
        2 => Just(Event::DeleteGroup),
        1 => Just(Event::Grow),
        1 => (0..60_000_u64).prop_map(Event::Advance),
        1 => Just(Event::FailNextWrite),
        4 => Just(Event::Commit),
        8 => (any::<bool>(), prop::bool::weighted(0.3))
            .prop_map(|(is_applied, times_out)| Event::Perform { is_applied, times_out }),
        6 => any::<prop::sample::Index>().prop_map(Event::Redeliver),
        2 => any::<bool>().prop_map(|is_compacted| Event::Failover { is_compacted }),
    ]
}

struct World {
    host: Host,
    committed: usize,
    /// Every call that was sent, with its state epoch.
    calls: Vec<(i32, StateChange)>,
    /// The partitions that members have consumed since an operator last changed them.
    in_use: BTreeSet<(Uuid, i32)>,
    requests: Vec<Token>,
}

/// Whether an operator's request made the call. Those alter offsets to 5.
fn is_requested(change: &StateChange) -> bool {
    change.start_offset.is_none_or(|start| start == Offset(5))
}

impl World {
    fn commit(&mut self) {
        self.committed = self.host.log.len();
        let Some(group) = self.host.group().cloned() else { return };
        for (topic, partitions) in group.members.values().flat_map(|member| &member.assigned) {
            for key in partitions.iter().map(|partition| (*topic, *partition)) {
                let (_, start) = self.host.store.0.get_mut(&key).expect("assigned without state");
                *start = CONSUMED;
                self.in_use.insert(key);
            }
        }
    }

    /// An alteration that timed out may still move the start offset, once. Nothing else that is
    /// late may change a partition in use.
    fn deliver(&mut self, epoch: i32, change: StateChange) -> Result<(), ErrorCode> {
        let key = (change.topic_id, change.partition);
        let is_newer = self.host.store.0.get(&key).is_some_and(|(stored, _)| epoch > *stored);
        if is_newer && change.start_offset == Some(Offset(5)) && !self.is_superseded(epoch, key) {
            self.in_use.remove(&key);
        }
        self.host.store.apply(epoch, change)
    }

    /// Whether the partition was deleted after the first call with this epoch was sent.
    fn is_superseded(&self, epoch: i32, key: (Uuid, i32)) -> bool {
        let later = self.calls.iter().skip_while(|(sent, _)| *sent != epoch);
        later
            .map(|(_, it)| it)
            .any(|it| it.start_offset.is_none() && (it.topic_id, it.partition) == key)
    }

    fn perform(&mut self, is_applied: bool, times_out: bool) {
        let Some(operation) = self.host.operations.pop_front() else { return };
        self.commit();
        let mut failures = StateFailures::new();
        for change in &operation.changes {
            let key = (change.topic_id, change.partition);
            self.calls.push((operation.state_epoch, *change));
            if is_requested(change) {
                self.in_use.remove(&key);
            }
            if is_applied || !times_out {
                assert_eq!(self.deliver(operation.state_epoch, *change), Ok(()));
            }
            if times_out {
                failures.insert(key, ErrorCode::CoordinatorNotAvailable.into());
            }
        }
        self.host.report(&operation, &failures);
    }

    fn step(&mut self, event: &Event) {
        let host = &mut self.host;
        match *event {
            Event::Heartbeat(member, topics) => {
                host.heartbeat(MEMBERS[member], 0, SUBSCRIPTIONS[topics]);
            }
            Event::EveryoneLeaves => {
                for member in MEMBERS {
                    host.heartbeat(member, -1, &[]);
                }
            }
            Event::Alter(partition) => {
                self.requests.push(host.send(0, alter("t", &[(partition, 5)])))
            }
            Event::DeleteOffsets => self.requests.push(host.send(0, delete_offsets(&["t"]))),
            Event::DeleteGroup => self.requests.push(host.send(2, delete_group())),
            Event::Grow => host.cluster.put("t", host.cluster.topics["t"].1 + 1),
            Event::Advance(ms) => host.advance(Duration::from_millis(ms)),
            Event::FailNextWrite => host.fail_next = true,
            Event::Commit => self.commit(),
            Event::Perform { is_applied, times_out } => self.perform(is_applied, times_out),
            Event::Redeliver(at) if !self.calls.is_empty() => {
                let (epoch, change) = *at.get(&self.calls);
                let _ = self.deliver(epoch, change);
            }
            Event::Redeliver(_) => {}
            Event::Failover { is_compacted } => {
                host.log.truncate(self.committed);
                host.reload(is_compacted);
            }
        }
        // Once a deletion is ordered, the group no longer owns that state.
        let state = self.host.group().map(|group| group.state.clone()).unwrap_or_default();
        self.in_use.retain(|(topic, _)| !state.deleting.contains(topic));
        for key in &self.in_use {
            assert_eq!(
                self.host.store.0.get(key).map(|it| it.1),
                Some(CONSUMED),
                "{key:?} was reset"
            );
        }
        assert!(self.host.operations.len() <= 1);
    }

    fn assert_replay_equals_live(&self) {
        let persisted = |shard: &Shard| {
            let group = shard.groups().get(GROUP).and_then(|group| group.as_share());
            group.map(|group| ShareGroup { checked: None, ..group.clone() })
        };
        for is_compacted in [false, true] {
            assert_eq!(persisted(&self.host.loaded(is_compacted)), persisted(&self.host.shard));
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(cases(200)))]

    #[test]
    fn no_history_resets_a_partition_in_use(events in prop::collection::vec(event(), 1..120)) {
        let mut world = World {
            host: Host::new(),
            committed: 0,
            calls: Vec::new(),
            in_use: BTreeSet::new(),
            requests: Vec::new(),
        };
        for event in &events {
            world.step(event);
        }
        world.assert_replay_equals_live();

        // Without further faults, every request ends and a sole member gets every partition.
        world.host.fail_next = false;
        while !world.host.operations.is_empty() {
            world.perform(true, false);
        }
        prop_assert!(world.requests.iter().all(|token| world.host.responses.contains_key(token)));
        world.step(&Event::EveryoneLeaves);
        let joined = world.host.join("a", &["t", "u"]);
        let assigned = world.host.assigned(&joined).unwrap().split(' ').count();
        prop_assert_eq!(assigned, world.host.starts("t").len() + 1);
        prop_assert_eq!(assigned as i32, world.host.cluster.topics["t"].1 + 1);
        world.step(&Event::Commit);
        world.assert_replay_equals_live();
    }
}
