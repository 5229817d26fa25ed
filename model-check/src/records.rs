//! Sets of records. A record is known by its offset and leader epoch, so values need no names.

use std::ops::{BitOr, Sub};

use protocol::{LeaderEpoch, Offset};

pub(crate) const MAX_RECORDS: u8 = 4;
pub(crate) const MAX_EPOCH: u8 = 15;
const BITS_PER_OFFSET: i64 = MAX_EPOCH as i64 + 1;

#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
pub(crate) struct Records(u64);

impl Records {
    pub(crate) fn one(offset: Offset, epoch: LeaderEpoch) -> Self {
        Self(1 << (offset.get() * BITS_PER_OFFSET + i64::from(epoch.get())))
    }

    pub(crate) fn is_empty(self) -> bool {
        self.0 == 0
    }

    pub(crate) fn below(self, offset: Offset) -> Self {
        let excluded = u64::MAX.checked_shl((offset.get() * BITS_PER_OFFSET) as u32);
        Self(self.0 & !excluded.unwrap_or(0))
    }

    /// The offset of the first record, or one above all others.
    pub(crate) fn start(self) -> Offset {
        Offset(i64::from(self.0.trailing_zeros()) / BITS_PER_OFFSET)
    }

    /// The offset after the last record.
    pub(crate) fn end(self) -> Offset {
        Offset(self.0.checked_ilog2().map_or(0, |bit| i64::from(bit) / BITS_PER_OFFSET + 1))
    }

    /// The records, in the order of their offsets.
    pub(crate) fn iter(self) -> impl Iterator<Item = (Offset, LeaderEpoch)> {
        let rests = std::iter::successors(Some(self.0), |rest| Some(rest & rest.wrapping_sub(1)));
        let bits = rests.take_while(|rest| *rest != 0).map(|rest| i64::from(rest.trailing_zeros()));
        bits.map(|bit| (Offset(bit / BITS_PER_OFFSET), LeaderEpoch((bit % BITS_PER_OFFSET) as i32)))
    }
}

impl FromIterator<(Offset, LeaderEpoch)> for Records {
    fn from_iter<T: IntoIterator<Item = (Offset, LeaderEpoch)>>(records: T) -> Self {
        records.into_iter().fold(Self(0), |all, (offset, epoch)| all | Self::one(offset, epoch))
    }
}

impl BitOr for Records {
    type Output = Self;
    fn bitor(self, other: Self) -> Self {
        Self(self.0 | other.0)
    }
}

impl Sub for Records {
    type Output = Self;
    fn sub(self, other: Self) -> Self {
        Self(self.0 & !other.0)
    }
}
