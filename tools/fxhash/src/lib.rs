//! The hasher of the `raft` crate's maps, with the same results on every target.
//!
//! `raft` sends its messages in the iteration order of those maps. The published `fxhash` hashes
//! machine words, so that order, and with it a simulated run, would differ in 32-bit WebAssembly.
//! For node ids, this hasher returns what the published one returns on a 64-bit target.

use std::hash::Hasher;

const MULTIPLIER: u64 = 0x517c_c1b7_2722_0a95;

/// The Fx hash function over 64-bit words.
#[derive(Clone, Debug, Default)]
pub struct FxHasher(u64);

impl Hasher for FxHasher {
    fn write(&mut self, bytes: &[u8]) {
        bytes.iter().for_each(|byte| self.write_u64(u64::from(*byte)));
    }

    fn write_u64(&mut self, word: u64) {
        self.0 = (self.0.rotate_left(5) ^ word).wrapping_mul(MULTIPLIER);
    }

    fn write_usize(&mut self, word: usize) {
        self.write_u64(word as u64);
    }

    fn finish(&self) -> u64 {
        self.0
    }
}
