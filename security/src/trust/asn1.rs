//! Splits DER into its items without interpreting them.
//!
//! The typed decoders of `x509-cert` reject certificates that are in use and that Java accepts,
//! such as those with a UUID as object identifier, a long serial number or keytool's path length.

use rustls::CertificateError::{self, BadEncoding};
use x509_cert::der::{Decode, Length, Reader, SliceReader};

pub(super) const BOOLEAN: u8 = 0x01;
pub(super) const INTEGER: u8 = 0x02;
pub(super) const BIT_STRING: u8 = 0x03;
pub(super) const OCTET_STRING: u8 = 0x04;
pub(super) const OBJECT_IDENTIFIER: u8 = 0x06;
pub(super) const SEQUENCE: u8 = 0x30;
pub(super) const SET: u8 = 0x31;

pub(super) type Result<T> = std::result::Result<T, CertificateError>;

/// A tag, a length and a value.
#[derive(Clone, Copy)]
pub(super) struct Item<'a> {
    pub(super) tag: u8,
    pub(super) value: &'a [u8],
    /// The whole encoding.
    pub(super) der: &'a [u8],
}

impl<'a> Item<'a> {
    /// Parses exactly one item.
    pub(super) fn parse(der: &'a [u8]) -> Result<Self> {
        Item::first(der).filter(|item| item.der.len() == der.len()).ok_or(BadEncoding)
    }

    fn first(bytes: &'a [u8]) -> Option<Self> {
        let mut reader = SliceReader::new(bytes).ok()?;
        let tag = reader.read_byte().ok()?;
        let length = Length::decode(&mut reader).ok()?;
        let value = reader.read_slice(length).ok()?;
        Some(Item { tag, value, der: &bytes[..reader.position().try_into().ok()?] })
    }

    /// The value, which must have the given tag.
    pub(super) fn expect(self, tag: u8) -> Result<&'a [u8]> {
        if self.tag == tag { Ok(self.value) } else { Err(BadEncoding) }
    }

    /// The items within this one, which must have the given tag.
    pub(super) fn children(self, tag: u8) -> Result<Vec<Item<'a>>> {
        let (mut rest, mut children) = (self.expect(tag)?, Vec::new());
        while !rest.is_empty() {
            let child = Item::first(rest).ok_or(BadEncoding)?;
            rest = &rest[child.der.len()..];
            children.push(child);
        }
        Ok(children)
    }

    /// The fields of a sequence that has exactly `N`.
    pub(super) fn fields<const N: usize>(self) -> Result<[Item<'a>; N]> {
        self.children(SEQUENCE)?.try_into().map_err(|_| BadEncoding)
    }

    /// The optional field of a sequence that has the given tag.
    pub(super) fn field(self, tag: u8) -> Result<Option<Item<'a>>> {
        Ok(self.children(SEQUENCE)?.into_iter().find(|field| field.tag == tag))
    }

    /// A bit string without its count of unused bits.
    pub(super) fn bits(self) -> Result<&'a [u8]> {
        self.expect(BIT_STRING)?.get(1..).ok_or(BadEncoding)
    }

    /// A bit string of whole bytes.
    pub(super) fn bytes(self) -> Result<&'a [u8]> {
        self.expect(BIT_STRING)?.strip_prefix(&[0]).ok_or(BadEncoding)
    }

    /// An integer that counts certificates. It saturates.
    pub(super) fn count(self) -> usize {
        let append = |sum: usize, byte: &u8| sum.saturating_mul(256).saturating_add((*byte).into());
        self.value.iter().fold(0, append)
    }

    pub(super) fn is_true(self) -> bool {
        self.value.iter().any(|byte| *byte != 0)
    }
}
