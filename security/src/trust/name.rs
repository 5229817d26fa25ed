//! Distinguished names, which are compared as Java's `X500Principal` compares them.

use unicode_normalization::UnicodeNormalization;
use x509_cert::der::oid::ObjectIdentifier as Oid;

use super::asn1::{Item, OBJECT_IDENTIFIER, Result, SEQUENCE, SET};

const UTF8_STRING: u8 = 0x0c;
const PRINTABLE_STRING: u8 = 0x13;
const BMP_STRING: u8 = 0x1e;

/// The relative names in encoding order. Each is a sorted set of attributes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Name(Vec<Vec<Attribute>>);

#[derive(Clone, Debug)]
struct Attribute {
    id: Vec<u8>,
    text: String,
    /// The tag and the value, in the form in which they are compared.
    canonical: (u8, Vec<u8>),
}

impl PartialEq for Attribute {
    fn eq(&self, other: &Self) -> bool {
        self.id == other.id && self.canonical == other.canonical
    }
}

impl Eq for Attribute {}

impl Name {
    pub(super) fn parse(name: Item<'_>) -> Result<Name> {
        let mut parts = Vec::new();
        for part in name.children(SEQUENCE)? {
            let attributes = part.children(SET)?.into_iter().map(Attribute::parse);
            let mut attributes = attributes.collect::<Result<Vec<_>>>()?;
            attributes.sort_by(|a, b| (&a.id, &a.canonical).cmp(&(&b.id, &b.canonical)));
            parts.push(attributes);
        }
        Ok(Name(parts))
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn is_within(&self, subtree: &Name) -> bool {
        self.0.starts_with(&subtree.0)
    }

    /// The values of an attribute. The last is the most specific.
    pub(super) fn values(&self, id: Oid) -> impl Iterator<Item = &str> {
        let attributes = self.0.iter().flatten().filter(move |own| own.id == id.as_bytes());
        attributes.map(|attribute| attribute.text.as_str())
    }
}

impl Attribute {
    fn parse(attribute: Item<'_>) -> Result<Attribute> {
        let [id, value] = attribute.fields()?;
        let text = match value.tag {
            BMP_STRING => {
                let units = value.value.as_chunks::<2>().0.iter().copied().map(u16::from_be_bytes);
                String::from_utf16_lossy(&units.collect::<Vec<_>>())
            }
            _ => String::from_utf8_lossy(value.value).into_owned(),
        };
        let canonical = match value.tag {
            UTF8_STRING | PRINTABLE_STRING => {
                let words: Vec<_> = text.split(' ').filter(|word| !word.is_empty()).collect();
                let folded = words.join(" ").to_uppercase().to_lowercase();
                (UTF8_STRING, folded.nfkd().collect::<String>().into_bytes())
            }
            tag => (tag, value.value.to_vec()),
        };
        Ok(Attribute { id: id.expect(OBJECT_IDENTIFIER)?.to_vec(), text, canonical })
    }
}
