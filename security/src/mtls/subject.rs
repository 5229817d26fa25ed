//! Formats a certificate's subject as Java does (RFC 2253), because ACLs name it as text.

use x509_cert::attr::AttributeTypeAndValue;
use x509_cert::der::asn1::AnyRef;
use x509_cert::der::{Decode, Encode, Tag, Tagged};
use x509_cert::name::Name;

/// Other attributes, including the email address, are written as an OID and hexadecimal DER.
const KEYWORDS: [(&str, &str); 9] = [
    ("2.5.4.3", "CN"),
    ("2.5.4.6", "C"),
    ("2.5.4.7", "L"),
    ("2.5.4.8", "ST"),
    ("2.5.4.9", "STREET"),
    ("2.5.4.10", "O"),
    ("2.5.4.11", "OU"),
    ("0.9.2342.19200300.100.1.1", "UID"),
    ("0.9.2342.19200300.100.1.25", "DC"),
];

/// The subject of a DER certificate. Other fields are not parsed.
pub(crate) fn of(certificate: &[u8]) -> Option<String> {
    let signed = Vec::<AnyRef<'_>>::from_der(certificate).ok()?.first()?.to_der().ok()?;
    let fields = Vec::<AnyRef<'_>>::from_der(&signed).ok()?;
    // The optional version and the serial number precede the algorithm, issuer, validity and subject.
    let subject = fields.iter().filter(|field| field.tag() == Tag::Sequence).nth(3)?;
    format_name(&Name::from_der(&subject.to_der().ok()?).ok()?)
}

fn format_name(name: &Name) -> Option<String> {
    let mut parts = Vec::new();
    for part in name.0.iter().rev() {
        let attributes: Option<Vec<String>> = part.0.iter().map(format_attribute).collect();
        parts.push(attributes?.join("+"));
    }
    Some(parts.join(","))
}

fn format_attribute(attribute: &AttributeTypeAndValue) -> Option<String> {
    let oid = attribute.oid.to_string();
    let keyword = KEYWORDS.iter().find(|(known, _)| *known == oid).map(|(_, keyword)| *keyword);
    let bytes = attribute.value.value();
    let text = match attribute.value.tag() {
        Tag::Utf8String | Tag::PrintableString | Tag::Ia5String => {
            String::from_utf8(bytes.to_vec()).ok()
        }
        Tag::TeletexString => Some(bytes.iter().copied().map(char::from).collect()),
        Tag::BmpString => {
            let units = bytes.as_chunks::<2>().0.iter().copied().map(u16::from_be_bytes);
            String::from_utf16(&units.collect::<Vec<_>>()).ok()
        }
        _ => None,
    };
    if let (Some(keyword), Some(text)) = (keyword, text) {
        return Some(format!("{keyword}={}", escape(&text)));
    }
    let der = attribute.value.to_der().ok()?;
    let hex: Vec<String> = der.iter().map(|byte| format!("{byte:02x}")).collect();
    Some(format!("{}=#{}", keyword.unwrap_or(&oid), hex.concat()))
}

fn escape(text: &str) -> String {
    const BLANKS: [char; 2] = [' ', '\r'];
    let inner =
        text.len() - text.trim_start_matches(BLANKS).len()..text.trim_end_matches(BLANKS).len();
    let mut escaped = String::new();
    for (at, char) in text.char_indices() {
        match char {
            '\0' => escaped.push_str("\\00"),
            _ if ",=+<>#;\"\\".contains(char) || !inner.contains(&at) => {
                escaped.extend(['\\', char])
            }
            _ => escaped.push(char),
        }
    }
    escaped
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_formatted_like_java() {
        for (name, expected) in [
            ("CN=alice,OU=ops,O=Acme,ST=Bern,C=CH", "CN=alice,OU=ops,O=Acme,ST=Bern,C=CH"),
            (r"CN=a\,OU\=b \ ,DC=org", r"CN=a\,OU\=b\ \ ,DC=org"),
            ("1.2.840.113549.1.9.1=#1603614062,CN=é", "1.2.840.113549.1.9.1=#1603614062,CN=é"),
            ("2.5.4.3=#1e0400610062", "CN=ab"),
        ] {
            assert_eq!(format_name(&name.parse().unwrap()).as_deref(), Some(expected));
        }
        assert_eq!(of(b"not a certificate"), None);
    }
}
