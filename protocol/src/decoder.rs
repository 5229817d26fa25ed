//! Decodes primitive types from an untrusted frame (see [`crate::codec`]).

use bytes::Bytes;

use crate::budget::Budget;
use crate::codec::{MAX_STRING_BYTES, Message, UnknownTaggedField};
use crate::error::DecodeError;
use crate::parts::Records;
use crate::types::Uuid;

/// Reads values from a frame. Byte and record values share the frame's memory.
#[derive(Clone, Debug)]
pub struct Decoder {
    frame: Bytes,
    at: usize,
    end: usize,
    pub(crate) budget: Budget,
}

// Generated code calls the primitives at thousands of sites, so they are not inlined.
impl Decoder {
    /// A reader at the start of `frame`.
    pub fn new(frame: Bytes) -> Decoder {
        let end = frame.len();
        Decoder { frame, at: 0, end, budget: Budget::default() }
    }

    /// Limits the estimated cost of what is read from here on; see [`crate::budget`]. A length over
    /// the limit is a [`DecodeError::InvalidLength`]. Byte values other than records are copied, so
    /// that storing one does not keep the whole frame alive.
    #[must_use]
    pub fn with_budget(self, budget_bytes: usize) -> Decoder {
        Decoder { budget: Budget::of(budget_bytes), ..self }
    }

    /// Charges the budget for a value of this length that starts at `at`.
    fn charge(
        &mut self,
        charge: fn(&mut Budget, usize) -> bool,
        at: usize,
        length: usize,
    ) -> Result<(), DecodeError> {
        if charge(&mut self.budget, length) {
            return Ok(());
        }
        Err(DecodeError::InvalidLength { at, length: length as i64, left: self.remaining() })
    }

    /// How many bytes are left to read.
    pub fn remaining(&self) -> usize {
        self.end - self.at
    }

    /// The position in the frame, in bytes.
    pub fn position(&self) -> usize {
        self.at
    }

    /// An error when bytes are left over (rule P02: trailing garbage).
    pub fn finish(&self) -> Result<(), DecodeError> {
        match self.remaining() {
            0 => Ok(()),
            left => Err(DecodeError::TrailingBytes { left }),
        }
    }

    /// Consumes and returns the remaining bytes without copying them.
    pub fn take_rest(&mut self) -> Bytes {
        let rest = self.frame.slice(self.at..self.end);
        self.at = self.end;
        rest
    }

    fn advance(&mut self, wanted: usize) -> Result<usize, DecodeError> {
        let left = self.remaining();
        if wanted > left {
            return Err(DecodeError::Truncated { at: self.at, wanted, left });
        }
        let start = self.at;
        self.at += wanted;
        Ok(start)
    }

    fn get_array_of<const N: usize>(&mut self) -> Result<[u8; N], DecodeError> {
        let start = self.advance(N)?;
        let mut bytes = [0; N];
        bytes.copy_from_slice(&self.frame[start..start + N]);
        Ok(bytes)
    }

    /// Reads one byte; any nonzero value is true.
    #[inline(never)]
    pub fn get_bool(&mut self) -> Result<bool, DecodeError> {
        Ok(self.get_i8()? != 0)
    }

    /// A signed byte.
    #[inline(never)]
    pub fn get_i8(&mut self) -> Result<i8, DecodeError> {
        Ok(i8::from_be_bytes(self.get_array_of()?))
    }

    /// Two bytes, big-endian, signed.
    #[inline(never)]
    pub fn get_i16(&mut self) -> Result<i16, DecodeError> {
        Ok(i16::from_be_bytes(self.get_array_of()?))
    }

    /// Two bytes, big-endian, unsigned.
    pub fn get_u16(&mut self) -> Result<u16, DecodeError> {
        Ok(u16::from_be_bytes(self.get_array_of()?))
    }

    /// Four bytes, big-endian, signed.
    #[inline(never)]
    pub fn get_i32(&mut self) -> Result<i32, DecodeError> {
        Ok(i32::from_be_bytes(self.get_array_of()?))
    }

    /// Eight bytes, big-endian, signed.
    #[inline(never)]
    pub fn get_i64(&mut self) -> Result<i64, DecodeError> {
        Ok(i64::from_be_bytes(self.get_array_of()?))
    }

    /// Eight bytes, an IEEE 754 double.
    pub fn get_f64(&mut self) -> Result<f64, DecodeError> {
        Ok(f64::from_be_bytes(self.get_array_of()?))
    }

    /// Sixteen bytes.
    #[inline(never)]
    pub fn get_uuid(&mut self) -> Result<Uuid, DecodeError> {
        Ok(Uuid(self.get_array_of()?))
    }

    /// An unsigned varint of at most 32 bits.
    pub fn get_unsigned_varint(&mut self) -> Result<u32, DecodeError> {
        let at = self.at;
        let mut value = 0u32;
        for shift in [0, 7, 14, 21, 28] {
            let [byte] = self.get_array_of()?;
            if shift == 28 && byte > 0x0f {
                break;
            }
            value |= u32::from(byte & 0x7f) << shift;
            if byte & 0x80 == 0 {
                return Ok(value);
            }
        }
        Err(DecodeError::InvalidVarint { at })
    }

    /// A length, `None` for null: a varint when `flexible`, else what `fixed` reads.
    fn get_length(
        &mut self,
        flexible: bool,
        fixed: fn(&mut Decoder) -> Result<i32, DecodeError>,
    ) -> Result<Option<usize>, DecodeError> {
        let at = self.at;
        let length = if flexible {
            i64::from(self.get_unsigned_varint()?) - 1
        } else {
            i64::from(fixed(self)?)
        };
        if length > i64::from(i32::MAX) {
            return Err(DecodeError::InvalidLength { at, length, left: self.remaining() });
        }
        Ok(usize::try_from(length).ok())
    }

    /// Rejects a null value.
    fn required<T>(&self, value: Option<T>) -> Result<T, DecodeError> {
        value.ok_or(DecodeError::UnexpectedNull { at: self.at })
    }

    /// Passes `value` on, unless it is null and `nullable` is false.
    pub fn check_null<T>(
        &self,
        nullable: bool,
        value: Option<T>,
    ) -> Result<Option<T>, DecodeError> {
        if value.is_none() && !nullable {
            return Err(DecodeError::UnexpectedNull { at: self.at });
        }
        Ok(value)
    }

    /// A nullable string. As in Kafka, invalid UTF-8 is replaced by U+FFFD, because some clients
    /// send their id in another encoding.
    pub fn get_nullable_string(&mut self, flexible: bool) -> Result<Option<String>, DecodeError> {
        let at = self.at;
        let Some(length) = self.get_length(flexible, |d| d.get_i16().map(i32::from))? else {
            return Ok(None);
        };
        if length > MAX_STRING_BYTES {
            let left = self.remaining();
            return Err(DecodeError::InvalidLength { at, length: length as i64, left });
        }
        let start = self.advance(length)?;
        let text = String::from_utf8_lossy(&self.frame[start..self.at]);
        if text.len() > MAX_STRING_BYTES {
            return Err(DecodeError::InvalidUtf8 { at: start });
        }
        let text = text.into_owned();
        self.charge(Budget::charge_string, at, text.len())?;
        Ok(Some(text))
    }

    /// A string.
    #[inline(never)]
    pub fn get_string(&mut self, flexible: bool) -> Result<String, DecodeError> {
        let value = self.get_nullable_string(flexible)?;
        self.required(value)
    }

    /// One closure type for all string arrays, so that their decoding is compiled once.
    pub(crate) fn string_reader(
        flexible: bool,
    ) -> impl Fn(&mut Decoder) -> Result<String, DecodeError> {
        move |decoder| decoder.get_string(flexible)
    }

    /// Bytes that may be null.
    pub fn get_nullable_bytes(&mut self, flexible: bool) -> Result<Option<Bytes>, DecodeError> {
        let at = self.at;
        match self.get_nullable_slice(flexible)? {
            Some(bytes) if self.budget.is_limited() => {
                self.charge(Budget::charge_bytes, at, bytes.len())?;
                Ok(Some(Bytes::copy_from_slice(&bytes)))
            }
            shared => Ok(shared),
        }
    }

    fn get_nullable_slice(&mut self, flexible: bool) -> Result<Option<Bytes>, DecodeError> {
        let Some(length) = self.get_length(flexible, Decoder::get_i32)? else {
            return Ok(None);
        };
        let start = self.advance(length)?;
        Ok(Some(self.frame.slice(start..self.at)))
    }

    /// Bytes.
    #[inline(never)]
    pub fn get_bytes(&mut self, flexible: bool) -> Result<Bytes, DecodeError> {
        let value = self.get_nullable_bytes(flexible)?;
        self.required(value)
    }

    /// Record batches that may be null; not checked here.
    pub fn get_nullable_records(&mut self, flexible: bool) -> Result<Option<Records>, DecodeError> {
        Ok(self.get_nullable_slice(flexible)?.map(Records::Bytes))
    }

    /// Record batches; not checked here.
    pub fn get_records(&mut self, flexible: bool) -> Result<Records, DecodeError> {
        let value = self.get_nullable_records(flexible)?;
        self.required(value)
    }

    /// An array that may be null, of elements that take at least `min_element_size` bytes each.
    pub fn get_nullable_array<T>(
        &mut self,
        flexible: bool,
        min_element_size: usize,
        mut read: impl FnMut(&mut Decoder) -> Result<T, DecodeError>,
    ) -> Result<Option<Vec<T>>, DecodeError> {
        let Some(length) = self.get_array_length(flexible, min_element_size)? else {
            return Ok(None);
        };
        // Elements can be far larger in memory than on the wire, so the remaining input bounds
        // the first allocation. The vector grows as elements are actually decoded.
        let affordable = 4 * self.remaining() / size_of::<T>().max(1);
        let mut elements = Vec::with_capacity(length.min(affordable));
        let enclosing_bytes = self.budget.enclosing_bytes;
        for _ in 0..length {
            elements.push(read(self)?);
            self.budget.enclosing_bytes = enclosing_bytes;
        }
        Ok(Some(elements))
    }

    /// Reads an element count and checks it against the remaining input and the budget.
    #[inline(never)]
    fn get_array_length(
        &mut self,
        flexible: bool,
        min_element_size: usize,
    ) -> Result<Option<usize>, DecodeError> {
        let at = self.at;
        let length = self.get_length(flexible, Decoder::get_i32)?;
        let left = self.remaining();
        match length {
            Some(length) if length > left / min_element_size.max(1) => {
                Err(DecodeError::InvalidLength { at, length: length as i64, left })
            }
            Some(count) => self.charge(Budget::charge_elements, at, count).map(|()| length),
            None => Ok(None),
        }
    }

    /// An array of elements that take at least `min_element_size` bytes each.
    pub fn get_array<T>(
        &mut self,
        flexible: bool,
        min_element_size: usize,
        read: impl FnMut(&mut Decoder) -> Result<T, DecodeError>,
    ) -> Result<Vec<T>, DecodeError> {
        let value = self.get_nullable_array(flexible, min_element_size, read)?;
        self.required(value)
    }

    /// An array of structs that may be null.
    pub fn get_nullable_structs<T: Message>(
        &mut self,
        flexible: bool,
        version: i16,
    ) -> Result<Option<Vec<T>>, DecodeError> {
        self.get_nullable_array(flexible, T::MIN_SIZE, |decoder| T::decode(decoder, version))
    }

    /// An array of structs.
    pub fn get_structs<T: Message>(
        &mut self,
        flexible: bool,
        version: i16,
    ) -> Result<Vec<T>, DecodeError> {
        let value = self.get_nullable_structs(flexible, version)?;
        self.required(value)
    }

    /// A nullable struct, preceded by a presence byte.
    pub fn get_nullable_struct<T: Message>(
        &mut self,
        version: i16,
    ) -> Result<Option<T>, DecodeError> {
        match self.get_i8()? {
            present if present < 0 => Ok(None),
            _ => T::decode(self, version).map(Some),
        }
    }

    /// A nullable struct in a tagged field. Its presence byte is 0 for null, where an untagged
    /// field uses -1.
    pub fn get_nullable_tagged_struct<T: Message>(
        &mut self,
        version: i16,
    ) -> Result<Option<T>, DecodeError> {
        match self.get_i8()? {
            0 => Ok(None),
            _ => T::decode(self, version).map(Some),
        }
    }

    /// Reads the tagged fields of a struct whose schema defines none.
    pub(crate) fn get_unknown_tagged_fields(
        &mut self,
    ) -> Result<Vec<UnknownTaggedField>, DecodeError> {
        self.get_tagged_fields(&mut |_, _| Ok(false))
    }

    /// Reads the tagged fields of a flexible struct. `read` decodes known tags and returns false
    /// for the others, which are returned sorted by tag. As in Kafka, the last duplicate wins.
    pub fn get_tagged_fields(
        &mut self,
        read: &mut dyn FnMut(&mut Decoder, u32) -> Result<bool, DecodeError>,
    ) -> Result<Vec<UnknownTaggedField>, DecodeError> {
        // `count` is untrusted, so nothing is preallocated for it.
        let count = self.get_unsigned_varint()?;
        let mut unknown: Vec<UnknownTaggedField> = Vec::new();
        for _ in 0..count {
            let tag = self.get_unsigned_varint()?;
            let size = self.get_unsigned_varint()? as usize;
            let start = self.advance(size)?;
            let outer_end = std::mem::replace(&mut self.end, start + size);
            self.at = start;
            if read(self, tag)? {
                let left = self.remaining();
                if left > 0 {
                    return Err(DecodeError::TaggedFieldSize { tag, left });
                }
            } else {
                self.charge(Budget::charge_elements, start, 1)?;
                unknown.push(UnknownTaggedField { tag, data: self.take_rest() });
            }
            self.end = outer_end;
        }
        if !unknown.is_sorted_by(|a, b| a.tag < b.tag) {
            // Stable sort of the reversed list: the last of equal tags comes first and stays.
            unknown.reverse();
            unknown.sort_by_key(|field| field.tag);
            unknown.dedup_by_key(|field| field.tag);
        }
        Ok(unknown)
    }
}
