//! Describes a part of a state so that symmetric states look the same.
//!
//! The rules only compare leader epochs, partition epochs and broker epochs, and draw new ones above
//! all others. Two states thus behave alike if they differ only in these numbers, and not in their
//! order. A shape keeps them apart from the other values, as *names*.
//!
//! One rule needs more than the order: a leader checks whether it has skipped an epoch (T07). A leader
//! applies every batch here, so the description of each batch says whether it skips one.

use std::hash::{BuildHasher, Hash, Hasher};

use protocol::{BrokerEpoch, LeaderEpoch, NodeId, PartitionEpoch};
use siphasher::sip128::{Hasher128, SipHasher13};

use crate::records::{MAX_EPOCH, Records};
use crate::settings::{MAX_FAULTS, MAX_REPLICAS};

const FIRST_INCARNATION: usize = MAX_EPOCH as usize + 1;
const INCARNATIONS: usize = MAX_FAULTS as usize + 2;
const FIRST_PARTITION_EPOCH: usize = FIRST_INCARNATION + MAX_REPLICAS * INCARNATIONS;
const NAMES: usize = u128::BITS as usize;
pub(crate) const MAX_PARTITION_EPOCH: i32 = (NAMES - FIRST_PARTITION_EPOCH - 1) as i32;

/// A part of a state. Its description must include all that any later step can depend on.
pub(crate) trait Describe {
    fn describe(&self, shape: &mut ShapeBuilder);
}

#[derive(Default)]
pub(crate) struct ShapeBuilder {
    values: SipHasher13,
    names: Vec<u8>,
}

impl Hasher for ShapeBuilder {
    fn write(&mut self, bytes: &[u8]) {
        self.values.write(bytes);
    }

    fn finish(&self) -> u64 {
        self.values.finish()
    }
}

impl ShapeBuilder {
    pub(crate) fn value(&mut self, value: impl Hash) {
        value.hash(self);
    }

    /// A negative number stands for none, and is not renamed.
    fn name(&mut self, first: usize, number: i64) {
        self.value(number >= 0);
        self.names.extend((number >= 0).then(|| (first + number as usize) as u8));
    }

    pub(crate) fn leader_epoch(&mut self, epoch: LeaderEpoch) {
        self.name(0, epoch.get().into());
    }

    pub(crate) fn partition_epoch(&mut self, epoch: PartitionEpoch) {
        self.name(FIRST_PARTITION_EPOCH, epoch.get().into());
    }

    pub(crate) fn broker_epoch(&mut self, broker: NodeId, epoch: BrokerEpoch) {
        self.value(broker);
        self.name(FIRST_INCARNATION + (broker.get() as usize - 1) * INCARNATIONS, epoch.get());
    }

    /// Describes a list of offsets, each with a leader epoch.
    pub(crate) fn epochs(
        &mut self,
        entries: impl IntoIterator<Item = (protocol::Offset, LeaderEpoch)>,
    ) {
        for (offset, epoch) in entries {
            self.value(offset);
            self.leader_epoch(epoch);
        }
        self.value(i64::MIN);
    }

    pub(crate) fn optional(&mut self, part: Option<&impl Describe>) {
        self.value(part.is_some());
        part.into_iter().for_each(|part| part.describe(self));
    }
}

#[derive(Clone, PartialEq, Eq, Hash)]
pub(crate) struct Shape {
    values: u128,
    names: Box<[u8]>,
    /// The names that occur, one bit each.
    used: u128,
}

impl Shape {
    pub(crate) fn of(describe: impl FnOnce(&mut ShapeBuilder)) -> Self {
        let mut builder = ShapeBuilder::default();
        describe(&mut builder);
        let used = builder.names.iter().fold(0, |used, name| used | 1 << name);
        Self { values: builder.values.finish128().as_u128(), names: builder.names.into(), used }
    }
}

/// Combines the shapes of a state's parts into one number.
#[derive(Default)]
pub(crate) struct Fingerprint {
    values: Vec<u8>,
    names: Vec<u8>,
    used: u128,
}

impl Fingerprint {
    #[inline]
    pub(crate) fn add(&mut self, shape: Option<&Shape>) {
        let Some(shape) = shape else { return self.values.push(0) };
        self.values.extend((shape.values as u64 | 1).to_le_bytes());
        self.names.extend(&shape.names);
        self.used |= shape.used;
    }

    pub(crate) fn add_records(&mut self, records: Records) {
        for (offset, epoch) in records.iter() {
            self.values.push(offset.get() as u8);
            self.names.push(epoch.get() as u8);
            self.used |= 1 << epoch.get();
        }
        self.values.push(u8::MAX);
    }

    /// Returns the hash with each name replaced by its rank, and starts afresh.
    pub(crate) fn finish(&mut self) -> u64 {
        let (mut ranks, mut rank) = ([0; NAMES], 0);
        while self.used != 0 {
            ranks[self.used.trailing_zeros() as usize] = rank;
            (self.used, rank) = (self.used & (self.used - 1), rank + 1);
        }
        self.values.extend(self.names.drain(..).map(|name| ranks[usize::from(name)]));
        let hash = foldhash::quality::FixedState::default().hash_one(&self.values);
        self.values.clear();
        hash
    }
}
