//! Finds where the batches of a segment or a fetch response stop being intact.

use std::fmt;

use protocol::records::{BatchView, BatchViews, first_batch};

/// The first batch that cannot be read.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Damage {
    /// Its base offset or, if its header is unreadable, the offset that should come next.
    pub offset: i64,
    /// Its position in the bytes.
    pub position: usize,
    /// What is wrong with it.
    pub cause: String,
    /// Whether the bytes end within it, as a fetch response may.
    pub is_incomplete: bool,
}

impl Damage {
    /// Whether an interrupted write could have left this damage in `bytes`: the batch is incomplete
    /// or ends in zeros, and no intact batch follows it.
    pub fn is_torn_write(&self, bytes: &[u8]) -> bool {
        let is_later_batch = |at: usize| {
            let batch = first_batch(&bytes[at..]).ok().flatten();
            batch.is_some_and(|it| it.base_offset().get() > self.offset && it.check_crc().is_ok())
        };
        // An intact batch usually ends in one zero, the header count of its last record.
        (self.is_incomplete || bytes.ends_with(&[0, 0]))
            && !(self.position + 1..bytes.len()).any(is_later_batch)
    }
}

impl fmt::Display for Damage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "the batch at offset {} is damaged: {}", self.offset, self.cause)
    }
}

impl std::error::Error for Damage {}

/// Returns the intact batches at the start of `bytes`, and the damage that ends them, if any.
/// `first_offset` is the offset that the bytes were read from.
pub fn intact_batches(bytes: &[u8], first_offset: i64) -> (Vec<BatchView<'_>>, Option<Damage>) {
    let (mut views, mut intact) = (BatchViews::new(bytes), Vec::new());
    let mut next = first_offset;
    loop {
        let position = views.valid_bytes();
        let (offset, cause, is_incomplete) = match views.next() {
            None if position == bytes.len() => return (intact, None),
            None => (next, "it is longer than the remaining bytes".to_owned(), true),
            Some(Err(error)) => (next, error.to_string(), false),
            Some(Ok(batch)) => match (batch.base_offset().get(), batch.check_crc()) {
                (base, Err(error)) => (base.max(next), error.to_string(), false),
                // The checksum does not cover the base offset.
                (base, Ok(())) if base < next && !intact.is_empty() => {
                    (next, format!("its base offset {base} overlaps the previous batch"), false)
                }
                _ => {
                    next = batch.next_offset().get();
                    intact.push(batch);
                    continue;
                }
            },
        };
        return (intact, Some(Damage { offset, position, cause, is_incomplete }));
    }
}

#[cfg(test)]
mod tests {
    use protocol::Offset;
    use protocol::records::BatchBuilder;

    use super::*;

    /// Equally long batches at `offsets`.
    fn segment(offsets: &[i64]) -> Vec<u8> {
        let batch = |offset: &i64| {
            let mut builder = BatchBuilder::new(Offset(*offset));
            builder.append(0, None, Some(b"value"), []).unwrap();
            builder.build().unwrap().to_vec()
        };
        offsets.iter().flat_map(batch).collect()
    }

    #[test]
    fn damage_to_any_checked_byte_names_its_batch() {
        let bytes = segment(&[5, 6, 7]);
        let size = bytes.len() / 3;
        assert_eq!(intact_batches(&bytes, 5).1, None);
        // The length, and everything from the magic byte on.
        for at in (8..12).chain(16..size) {
            let mut bytes = bytes.clone();
            bytes[size + at] ^= 0x10;
            let (intact, damage) = intact_batches(&bytes, 5);
            let damage = damage.unwrap();
            assert_eq!((intact.len(), damage.offset, damage.position), (1, 6, size), "byte {at}");
            assert!(!damage.is_torn_write(&bytes), "byte {at}");
        }
    }

    #[test]
    fn offsets_may_have_gaps_but_not_go_back() {
        let mut bytes = segment(&[0, 9]);
        let value = bytes.len() - 2;
        bytes[value] ^= 1;
        let damage = intact_batches(&bytes, 0).1.unwrap();
        assert_eq!((damage.offset, damage.is_torn_write(&bytes)), (9, false));
        assert_eq!(intact_batches(&segment(&[4, 2]), 4).1.unwrap().offset, 5);
    }

    #[test]
    fn a_short_or_zeroed_tail_is_a_torn_write() {
        let bytes = segment(&[0, 1]);
        for kept in bytes.len() / 2 + 1..bytes.len() - 1 {
            for length in [kept, bytes.len()] {
                let mut torn = bytes[..kept].to_vec();
                torn.resize(length, 0);
                let damage = intact_batches(&torn, 0).1.unwrap();
                assert_eq!((damage.offset, damage.is_torn_write(&torn)), (1, true), "{kept}");
            }
        }
    }
}
