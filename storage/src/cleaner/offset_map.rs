//! Maps each key in the dirty section to its latest offset, in bounded memory.
//!
//! As in Kafka, keys are stored as 16-byte hashes, so every entry takes 24 bytes. The hash is
//! 128-bit SipHash-2-4 with a caller-supplied seed: producers cannot craft collisions, and
//! accidental ones would need far more keys than any map holds.
//!
//! The table grows on demand up to its limit. Large maps are sharded by hash so that resizing never
//! holds two copies of the whole map.

use protocol::Offset;

/// Bytes of one entry.
const ENTRY_BYTES: usize = 24;
/// Initial slot count of a shard.
const INITIAL_SLOTS: usize = 64;
/// Maps with at least this many slots are sharded.
const SHARDED_FROM: usize = 1 << 14;
const SHARDS: usize = 16;

type Hash = [u64; 2];

#[derive(Clone, Copy, Debug)]
struct Slot {
    hash: Hash,
    /// Negative when the slot is free.
    offset: i64,
}

const FREE: Slot = Slot { hash: [0; 2], offset: -1 };

#[derive(Clone, Debug, Default)]
struct Shard {
    slots: Vec<Slot>,
    len: usize,
}

/// A bounded map from record key to latest offset.
#[derive(Clone, Debug)]
pub struct OffsetMap {
    shards: Vec<Shard>,
    shard_slots: usize,
    load_factor: f64,
    latest_offset: Offset,
    seed: Hash,
}

impl OffsetMap {
    /// Creates a map limited to `memory_bytes` (`log.cleaner.dedupe.buffer.size` divided by
    /// `log.cleaner.threads`) and filled up to `load_factor` (`log.cleaner.io.buffer.load.factor`).
    /// At least one key always fits.
    pub fn new(memory_bytes: usize, load_factor: f64, seed: [u64; 2]) -> Self {
        let slots = (memory_bytes / ENTRY_BYTES).max(2);
        let shards = if slots >= SHARDED_FROM { SHARDS } else { 1 };
        Self {
            shards: vec![Shard::default(); shards],
            shard_slots: slots / shards,
            load_factor: load_factor.clamp(0.01, 0.99),
            latest_offset: Offset(-1),
            seed,
        }
    }

    /// Removes all entries and frees their memory.
    pub fn clear(&mut self) {
        self.shards.fill(Shard::default());
        self.latest_offset = Offset(-1);
    }

    /// The number of keys.
    pub fn len(&self) -> usize {
        self.shards.iter().map(|shard| shard.len).sum()
    }

    /// Whether the map has no keys.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Bytes currently allocated.
    pub fn memory_bytes(&self) -> usize {
        self.shards.iter().map(|shard| shard.slots.len() * ENTRY_BYTES).sum()
    }

    /// The last offset that the map covers, or -1 if it covers none.
    pub fn latest_offset(&self) -> Offset {
        self.latest_offset
    }

    /// Extends the covered range to `offset`.
    pub fn advance(&mut self, offset: Offset) {
        self.latest_offset = self.latest_offset.max(offset);
    }

    /// Records `key` at `offset`. Returns false and changes nothing if a new key does not fit.
    #[must_use]
    pub fn put(&mut self, key: &[u8], offset: Offset) -> bool {
        let hash = self.hash(key);
        let (limit, max_slots) = (self.limit(self.shard_slots), self.shard_slots);
        let load_factor = self.load_factor;
        let shard = self.shard_mut(hash);
        if let Some(at) = shard.find(hash) {
            shard.slots[at].offset = shard.slots[at].offset.max(offset.0);
            self.advance(offset);
            return true;
        }
        if shard.len >= limit {
            return false;
        }
        if shard.len + 1 > limit_of(shard.slots.len(), load_factor) {
            shard.grow(max_slots);
        }
        shard.insert(Slot { hash, offset: offset.0 });
        shard.len += 1;
        self.advance(offset);
        true
    }

    /// The last offset at which `key` was written in the section.
    pub fn get(&self, key: &[u8]) -> Option<Offset> {
        let hash = self.hash(key);
        let shard = &self.shards[self.shard_of(hash)];
        shard.find(hash).map(|at| Offset(shard.slots[at].offset))
    }

    fn shard_of(&self, hash: Hash) -> usize {
        (hash[1] % self.shards.len() as u64) as usize
    }

    fn shard_mut(&mut self, hash: Hash) -> &mut Shard {
        let at = self.shard_of(hash);
        &mut self.shards[at]
    }

    fn limit(&self, slots: usize) -> usize {
        limit_of(slots, self.load_factor).max(1)
    }

    fn hash(&self, key: &[u8]) -> Hash {
        siphash_128(self.seed, key)
    }
}

/// The key capacity of `slots`. One slot always stays free so that probing terminates.
fn limit_of(slots: usize, load_factor: f64) -> usize {
    ((slots as f64 * load_factor) as usize).min(slots.saturating_sub(1))
}

impl Shard {
    /// The slot that holds `hash`.
    fn find(&self, hash: Hash) -> Option<usize> {
        if self.slots.is_empty() {
            return None;
        }
        let at = self.probe(hash);
        (self.slots[at].offset >= 0).then_some(at)
    }

    /// The slot that holds `hash`, or the free one where it belongs.
    fn probe(&self, hash: Hash) -> usize {
        let mut at = (hash[0] % self.slots.len() as u64) as usize;
        while self.slots[at].offset >= 0 && self.slots[at].hash != hash {
            at = if at + 1 == self.slots.len() { 0 } else { at + 1 };
        }
        at
    }

    fn insert(&mut self, slot: Slot) {
        let at = self.probe(slot.hash);
        self.slots[at] = slot;
    }

    fn grow(&mut self, max_slots: usize) {
        let capacity = (self.slots.len() * 2).max(INITIAL_SLOTS).min(max_slots);
        let old = std::mem::replace(&mut self.slots, vec![FREE; capacity]);
        for slot in old.into_iter().filter(|slot| slot.offset >= 0) {
            self.insert(slot);
        }
    }
}

fn siphash_128(seed: Hash, bytes: &[u8]) -> Hash {
    let mut state = [
        seed[0] ^ 0x736f_6d65_7073_6575,
        seed[1] ^ 0x646f_7261_6e64_6f6d ^ 0xee,
        seed[0] ^ 0x6c79_6765_6e65_7261,
        seed[1] ^ 0x7465_6462_7974_6573,
    ];
    let (words, rest) = bytes.as_chunks();
    for word in words {
        absorb(&mut state, u64::from_le_bytes(*word));
    }
    let mut last = [0; 8];
    last[..rest.len()].copy_from_slice(rest);
    last[7] = bytes.len() as u8;
    absorb(&mut state, u64::from_le_bytes(last));
    state[2] ^= 0xee;
    let first = squeeze(&mut state);
    state[1] ^= 0xdd;
    [first, squeeze(&mut state)]
}

fn absorb(state: &mut [u64; 4], word: u64) {
    state[3] ^= word;
    round(state);
    round(state);
    state[0] ^= word;
}

fn squeeze(state: &mut [u64; 4]) -> u64 {
    for _ in 0..4 {
        round(state);
    }
    state[0] ^ state[1] ^ state[2] ^ state[3]
}

fn round(state: &mut [u64; 4]) {
    let [mut a, mut b, mut c, mut d] = *state;
    a = a.wrapping_add(b);
    c = c.wrapping_add(d);
    b = b.rotate_left(13) ^ a;
    d = d.rotate_left(16) ^ c;
    a = a.rotate_left(32);
    c = c.wrapping_add(b);
    a = a.wrapping_add(d);
    b = b.rotate_left(17) ^ c;
    d = d.rotate_left(21) ^ a;
    c = c.rotate_left(32);
    *state = [a, b, c, d];
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_hash_is_siphash_with_128_bits() {
        let seed = [0x0706_0504_0302_0100, 0x0f0e_0d0c_0b0a_0908];
        let bytes = |hash: Hash| -> Vec<u8> { hash.iter().flat_map(|h| h.to_le_bytes()).collect() };
        let hex = |hash| hex::encode(bytes(hash));
        assert_eq!(hex(siphash_128(seed, b"")), "a3817f04ba25a8e66df67214c7550293");
        assert_eq!(hex(siphash_128(seed, &[0])), "da87c1d86b99af44347659119b22fc45");
    }

    #[test]
    fn tracks_latest_offsets_until_full() {
        for memory in [0, 24 * 100, 24 * 50_000] {
            let mut map = OffsetMap::new(memory, 0.9, [1, 2]);
            let mut count = 0;
            while map.put(format!("key {count}").as_bytes(), Offset(count)) {
                count += 1;
                assert!(count < 60_000, "the map grew past its limit");
            }
            let capacity = (memory / 24) as f64 * 0.9;
            assert!(count >= 1 && count as f64 >= capacity * 0.95 - 1.0, "{count} of {capacity}");
            assert!(count as f64 <= capacity.max(1.0), "{count} of {capacity}");
            assert!(map.memory_bytes() <= memory.max(48));
            assert_eq!(map.len(), count as usize);
            assert_eq!(map.latest_offset(), Offset(count - 1));
            assert!(map.put(b"key 0", Offset(count)), "updating a key needs no free slot");
            assert_eq!(map.get(b"key 0"), Some(Offset(count)));
            for at in 1..count {
                assert_eq!(map.get(format!("key {at}").as_bytes()), Some(Offset(at)));
            }
            assert_eq!(map.get(b"another"), None);
            map.clear();
            assert!(map.is_empty() && map.memory_bytes() == 0);
        }
    }
}
