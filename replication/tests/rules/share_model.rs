//! Compares a share partition with a model that keeps one entry per offset, under random
//! acknowledgements, expiries, failed writes, compaction, retention and reloads.

use std::time::Duration;

use proptest::prelude::*;
use protocol::Offset;
use replication::Instant;
use replication::share_partition::{
    AcquireMode, AcquireRequest, RecordState, ShareLimits, SharePartition, StateChange,
};

use crate::share_partition::{ACCEPT, Leader, RELEASE, RENEW, acknowledgement, stored};
use RecordState::{Acknowledged, Acquired, Archived, Available};

const MEMBERS: [&str; 3] = ["a", "b", "c"];
const DELIVERY_LIMIT: i16 = 4;
const MAX_LOCKS: usize = 12;
const MAX_BATCH: usize = 5;
const LOCK: Duration = Duration::from_secs(30);

#[derive(Clone, Debug)]
enum Step {
    Fetch {
        member: usize,
        is_exact: bool,
        max_records: i32,
        batch_size: i32,
        batches: usize,
    },
    /// Starts at the member's `nth` record, if it holds any.
    Acknowledge {
        member: usize,
        nth: usize,
        len: usize,
        types: Vec<i8>,
    },
    Wait(u64),
    Close(usize),
    BeginWrite,
    EndWrite(bool),
    Compact(usize),
    Delete(i64),
    Reload,
}

fn step() -> impl Strategy<Value = Step> {
    let fetch = (0..3usize, any::<bool>(), 1..9, 1..6, 1..5usize).prop_map(
        |(member, is_exact, max_records, batch_size, batches)| Step::Fetch {
            member,
            is_exact,
            max_records,
            batch_size,
            batches,
        },
    );
    let acknowledge = (0..3usize, 0..9usize, 1..5usize, prop::collection::vec(0..5i8, 1..4))
        .prop_map(|(member, nth, len, types)| Step::Acknowledge { member, nth, len, types });
    prop_oneof![
        12 => fetch,
        14 => acknowledge,
        4 => (1..25u64).prop_map(Step::Wait),
        2 => (0..3usize).prop_map(Step::Close),
        10 => Just(Step::BeginWrite),
        10 => prop::bool::weighted(0.8).prop_map(Step::EndWrite),
        1 => (0..20usize).prop_map(Step::Compact),
        1 => (1..5i64).prop_map(Step::Delete),
        1 => Just(Step::Reload),
    ]
}

/// A holder and its deadline.
type Lock = (usize, Instant);

#[derive(Clone, Copy, PartialEq, Debug)]
struct Record {
    state: RecordState,
    count: i16,
    /// Stays set during an acknowledgement's write, for the rollback.
    lock: Option<Lock>,
    /// Whether the pending change has been sent; `None` if there is none.
    is_sent: Option<bool>,
    is_skipped: bool,
}

impl Record {
    fn new(state: RecordState, count: i16) -> Self {
        Self { state, count, lock: None, is_sent: None, is_skipped: false }
    }

    fn change(&mut self, state: RecordState) {
        (self.state, self.is_sent) = (state, Some(false));
    }

    fn fail(&mut self) {
        self.change(if self.count < DELIVERY_LIMIT { Available } else { Archived });
    }

    fn holder(&self) -> Option<usize> {
        self.lock.filter(|_| self.state == Acquired).map(|(member, _)| member)
    }

    fn is_acquirable(&self) -> bool {
        self.state == Available && self.is_sent.is_none()
    }

    fn is_finished(&self) -> bool {
        matches!(self.state, Acknowledged | Archived)
    }
}

struct Model {
    leader: Leader,
    records: Vec<Record>,
    /// What the share coordinator has.
    stored: Vec<Record>,
    stored_start: usize,
    write: Option<StateChange>,
}

fn limits() -> ShareLimits {
    let mut limits = ShareLimits::default();
    limits.lock_duration = LOCK;
    limits.delivery_count_limit = DELIVERY_LIMIT;
    limits.max_record_locks = MAX_LOCKS;
    limits
}

impl Model {
    /// Each batch has the gap before it, its length, and whether it is deliverable.
    fn new(batches: &[(bool, usize, bool)]) -> Self {
        let mut end = 0;
        let to_offsets = |&(has_gap, len, _): &(bool, usize, bool)| {
            let first = end + 2 * i64::from(has_gap);
            end = first + len as i64;
            (first, end - 1)
        };
        let mut leader = Leader::new(&batches.iter().map(to_offsets).collect::<Vec<_>>());
        for (batch, (_, _, is_deliverable)) in leader.log.iter_mut().zip(batches) {
            batch.is_deliverable = *is_deliverable;
        }
        leader.partition.set_limits(limits());
        let records = vec![Record::new(Available, 0); end as usize];
        Self { leader, stored: records.clone(), records, stored_start: 0, write: None }
    }

    fn start(&self) -> usize {
        self.records.iter().take_while(|it| it.is_finished() && it.is_sent.is_none()).count()
    }

    fn is_deliverable(&self, offset: usize) -> bool {
        let offset = Offset(offset as i64);
        let mut batches = self.leader.log.iter().filter(|batch| batch.is_deliverable);
        offset.get() >= self.leader.log_start
            && batches.any(|batch| (batch.first_offset..=batch.last_offset).contains(&offset))
    }

    /// Archives what the last fetch has skipped.
    fn skip(&mut self) {
        let skipped = |count| Record {
            is_sent: Some(false),
            is_skipped: true,
            ..Record::new(Archived, count)
        };
        let is_done = |it: &&Record| it.is_skipped || (it.is_finished() && it.is_sent.is_none());
        let done = self.records.iter().take_while(is_done).count();
        self.records[done..done.max(self.leader.log_start as usize)].fill(skipped(0));
        // How far ahead it archives undeliverable offsets is the implementation's choice.
        for range in self.leader.partition.in_flight().filter(|it| it.state == Archived) {
            for offset in range.first_offset.get() as usize..=range.last_offset.get() as usize {
                if self.records[offset].is_acquirable() {
                    assert!(!self.is_deliverable(offset), "skipped {offset}");
                    self.records[offset] = skipped(self.records[offset].count);
                }
            }
        }
    }

    fn fetch(&mut self, member: usize, request: &AcquireRequest, batches: usize) {
        let can_fetch = self.leader.partition.next_fetch_offset().is_some();
        let before = self.records.clone();
        let acquired = self.leader.acquire(request, batches);
        if can_fetch {
            self.skip();
        }
        let offsets = acquired.iter().flat_map(|&(first, last, count)| {
            (first as usize..=last as usize).map(move |offset| (offset, count))
        });
        let offsets: Vec<_> = offsets.collect();
        for &(offset, count) in &offsets {
            let lowest = self.records.iter().position(Record::is_acquirable);
            assert!(lowest == Some(offset) && self.is_deliverable(offset), "acquired {offset}");
            let record = &mut self.records[offset];
            (record.state, record.lock) = (Acquired, Some((member, self.leader.now + LOCK)));
            record.count += 1;
            assert_eq!(record.count, count);
            assert!(count < DELIVERY_LIMIT || offsets.len() == 1, "the last attempt is alone");
        }
        if request.mode == AcquireMode::RecordLimit {
            assert!(offsets.len() <= request.max_records as usize);
        }
        let lowest = before.iter().position(Record::is_acquirable);
        if lowest.is_some_and(|offset| offset < self.start() + MAX_LOCKS) {
            assert_ne!(before, self.records, "the fetch made no progress");
        }
        let held = self.records.iter().filter(|it| it.state == Acquired).count();
        assert!(held < MAX_LOCKS + MAX_BATCH);
    }

    fn acknowledge(&mut self, member: usize, nth: usize, len: usize, types: &[i8]) {
        let held = (0..self.records.len()).filter(|at| self.records[*at].holder() == Some(member));
        let first = held.cycle().nth(nth).unwrap_or(nth);
        let last = first + if types.len() > 1 { types.len() } else { len } - 1;
        let offsets = first.max(self.start())..=last;
        let is_valid = offsets.clone().all(|offset| {
            self.records.get(offset).is_some_and(|it| it.is_skipped || it.holder() == Some(member))
        });
        let (batch, now) = (acknowledgement(first as i64, last as i64, types), self.leader.now);
        let result = self.leader.partition.acknowledge(MEMBERS[member], &[batch], now);
        assert_eq!(result.is_ok(), is_valid, "{first}-{last}: {result:?}");
        for offset in offsets.filter(|_| is_valid) {
            let record = &mut self.records[offset];
            match types[(offset - first) % types.len()] {
                _ if record.is_skipped => record.is_sent = record.is_sent.and(Some(false)),
                RENEW => record.lock = Some((member, now + LOCK)),
                ACCEPT => record.change(Acknowledged),
                RELEASE => record.fail(),
                _ => record.change(Archived),
            }
        }
    }

    fn begin_write(&mut self) {
        let change = self.leader.partition.begin_write();
        let has_changes = self.records.iter().any(|it| it.is_sent.is_some());
        assert_eq!(change.is_some(), has_changes && self.write.is_none());
        let Some(change) = change else { return };
        self.records.iter_mut().for_each(|it| it.is_sent = it.is_sent.and(Some(true)));
        let finished = self.records.iter().filter(|it| it.is_finished()).count() as i64;
        assert_eq!(change.start_offset.get() + i64::from(change.delivery_complete_count), finished);
        self.write = Some(change);
    }

    fn end_write(&mut self, is_committed: bool) {
        let Some(change) = self.write.take() else { return };
        self.leader.partition.end_write(is_committed);
        if is_committed {
            assert!(change.start_offset.get() as usize >= self.stored_start);
            self.stored_start = change.start_offset.get() as usize;
            for range in change.ranges {
                let offsets = range.first_offset.get() as usize..=range.last_offset.get() as usize;
                self.stored[offsets].fill(Record::new(range.state, range.delivery_count));
            }
        }
        for (offset, record) in self.records.iter_mut().enumerate() {
            match (record.is_sent, is_committed) {
                (Some(true), true) => {
                    (record.is_sent, record.lock) = (None, None);
                    let stored = self.stored[offset];
                    assert!(offset < self.stored_start || stored.state == record.state);
                }
                (Some(true), false) if record.lock.is_some() => {
                    (record.state, record.is_sent) = (Acquired, None);
                }
                (Some(true), false) => record.is_sent = Some(false),
                _ => {}
            }
        }
    }

    fn reload(&mut self) {
        self.write = None;
        self.stored[..self.stored_start].fill(Record::new(Archived, 0));
        self.records = self.stored.clone();
        let written = (0..).zip(&self.stored).filter(|(_, it)| **it != Record::new(Available, 0));
        let ranges: Vec<_> = written.map(|(at, it)| stored(at, at, it.state, it.count)).collect();
        let start = Offset(self.stored_start as i64);
        self.leader.partition = SharePartition::new(start, &ranges, limits());
    }

    fn apply(&mut self, step: &Step) {
        match *step {
            Step::Fetch { member, is_exact, max_records, batch_size, batches } => {
                let mode =
                    if is_exact { AcquireMode::RecordLimit } else { AcquireMode::BatchOptimized };
                let request = AcquireRequest {
                    member: MEMBERS[member].into(),
                    mode,
                    max_records,
                    batch_size,
                };
                self.fetch(member, &request, batches);
            }
            Step::Acknowledge { member, nth, len, ref types } => {
                self.acknowledge(member, nth, len, types);
            }
            Step::Wait(seconds) => {
                self.leader.now = self.leader.now + Duration::from_secs(seconds);
                let now = self.leader.now;
                self.leader.partition.expire_locks(now);
                for record in self.records.iter_mut().filter(|it| it.state == Acquired) {
                    if record.lock.take_if(|(_, deadline)| *deadline <= now).is_some() {
                        record.fail();
                    }
                }
            }
            Step::Close(member) => {
                self.leader.partition.release_member(MEMBERS[member]);
                for record in self.records.iter_mut().filter(|it| it.holder() == Some(member)) {
                    record.lock = None;
                    record.fail();
                }
            }
            Step::BeginWrite => self.begin_write(),
            Step::EndWrite(is_committed) => self.end_write(is_committed),
            Step::Compact(at) if at < self.leader.log.len() => drop(self.leader.log.remove(at)),
            Step::Compact(_) => {}
            Step::Delete(records) => {
                self.leader.log_start = (self.leader.log_start + records).min(self.leader.log_end);
            }
            Step::Reload => self.reload(),
        }
        self.compare();
    }

    fn compare(&self) {
        let partition = &self.leader.partition;
        let start = self.start();
        assert_eq!(partition.start_offset().get(), start as i64);
        let mut actual = vec![(Available, 0, None, false); self.records.len()];
        for range in partition.in_flight() {
            let holder = MEMBERS.iter().position(|it| Some(*it) == range.holder.as_deref());
            let offsets = range.first_offset.get() as usize..=range.last_offset.get() as usize;
            actual[offsets].fill((range.state, range.delivery_count, holder, range.is_pending));
        }
        let expected = self.records.iter();
        let expected = expected.map(|it| (it.state, it.count, it.holder(), it.is_sent.is_some()));
        assert_eq!(actual[start..], expected.skip(start).collect::<Vec<_>>());
        let deadlines = self.records.iter().filter(|it| it.state == Acquired);
        assert_eq!(partition.next_expiry(), deadlines.filter_map(|it| Some(it.lock?.1)).min());
    }
}

proptest! {
    #[test]
    fn w01_a_share_partition_matches_a_per_offset_model_and_finishes(
        batches in prop::collection::vec(
            (prop::bool::weighted(0.15), 1..=MAX_BATCH, prop::bool::weighted(0.85)),
            1..16,
        ),
        steps in prop::collection::vec(step(), 0..150),
    ) {
        let mut model = Model::new(&batches);
        steps.iter().for_each(|step| model.apply(step));
        // Without any acknowledgement, the delivery limit must finish every record.
        let fetch = Step::Fetch { member: 0, is_exact: false, max_records: 9, batch_size: 9, batches: 9 };
        let round = [Step::EndWrite(true), fetch, Step::Wait(30), Step::BeginWrite];
        for _ in 0..model.records.len() * DELIVERY_LIMIT as usize + 3 {
            if model.start() < model.records.len() {
                round.iter().for_each(|step| model.apply(step));
            }
        }
        prop_assert_eq!(model.start(), model.records.len());
    }
}
