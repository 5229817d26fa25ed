//! Member id generation, seeded by the host so that simulations are reproducible.

use protocol::Uuid;
use rand_xoshiro::SplitMix64;
use rand_xoshiro::rand_core::{Rng, SeedableRng};

/// A deterministic UUID generator. Not cryptographically secure.
#[derive(Clone, Debug)]
pub(crate) struct Random(SplitMix64);

impl Random {
    /// Equal seeds produce equal sequences.
    pub(crate) fn new(seed: u64) -> Random {
        Random(SplitMix64::seed_from_u64(seed))
    }

    /// Generates a version 4 UUID.
    pub(crate) fn uuid(&mut self) -> Uuid {
        let bits = u128::from(self.0.next_u64()) << 64 | u128::from(self.0.next_u64());
        let mut bytes = bits.to_be_bytes();
        bytes[6] = bytes[6] & 0x0f | 0x40;
        bytes[8] = bytes[8] & 0x3f | 0x80;
        Uuid(bytes)
    }

    /// Generates a UUID in the 36-character hyphenated format of classic member ids.
    pub(crate) fn dashed_uuid(&mut self) -> String {
        let text = hex::encode(self.uuid().0);
        [&text[..8], &text[8..12], &text[12..16], &text[16..20], &text[20..]].join("-")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ids_are_v4_uuids_determined_by_the_seed() {
        let (mut one, mut other) = (Random::new(7), Random::new(7));
        let id = one.dashed_uuid();
        assert_eq!(id, "63cbe1e4-5932-4dd7-844c-3cd7f43c661c");
        assert_eq!(id, other.dashed_uuid());
        assert_ne!(id, one.dashed_uuid());
        assert_eq!(id.len(), 36);
        assert_eq!(id.as_bytes()[14], b'4');
        assert_eq!(id.bytes().filter(|byte| *byte == b'-').count(), 4);
    }
}
