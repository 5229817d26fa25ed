//! Name constraints (RFC 5280, section 4.2.1.10).

use x509_cert::der::oid::db::{rfc3280, rfc5280};

use super::alt_names::{self, GeneralName};
use super::asn1::{Result, SEQUENCE};
use super::certificate::Certificate;

const PERMITTED_TAG: u8 = 0xa0;
const EXCLUDED_TAG: u8 = 0xa1;
/// Bounds the work for one certificate below one CA.
const MAX_COMPARISONS: usize = 250_000;

/// Checks the subject of `certificate`, its alternative names and `implied` against the name
/// constraints of `ca`.
pub(super) fn check(
    ca: &Certificate<'_>,
    certificate: &Certificate<'_>,
    implied: &[GeneralName],
) -> Result<()> {
    let (permitted, excluded) = (subtrees(ca, PERMITTED_TAG)?, subtrees(ca, EXCLUDED_TAG)?);
    let mut names = alt_names::of(certificate)?;
    if !certificate.subject.is_empty() {
        names.push(GeneralName::Directory(certificate.subject.clone()));
    }
    let names: Vec<_> = names.iter().chain(implied).collect();
    if names.len() * permitted.iter().chain(&excluded).count() > MAX_COMPARISONS {
        return Err(certificate.refusal("has too many names to check against name constraints"));
    }
    let is_allowed = |name: &GeneralName| {
        let permitted: Vec<_> = permitted.iter().filter_map(|own| relation(name, own)).collect();
        let mut excluded = excluded.iter().filter_map(|own| relation(name, own));
        (permitted.is_empty() || permitted.contains(&Relation::Inside))
            && excluded.all(|relation| relation == Relation::Outside)
    };
    match names.into_iter().all(is_allowed) {
        true => Ok(()),
        false => Err(certificate.refusal("has a name outside the name constraints of its CA")),
    }
}

/// The names that Java takes from the subject if no alternative name replaces them: email
/// addresses, and a common name that has the form of an address or a host name.
pub(super) fn implied_names(certificate: &Certificate<'_>) -> Result<Vec<GeneralName>> {
    let (explicit, mut implied) = (alt_names::of(certificate)?, Vec::new());
    if explicit.is_empty() {
        let addresses = certificate.subject.values(rfc3280::EMAIL_ADDRESS);
        implied.extend(addresses.map(|address| GeneralName::Email(address.to_ascii_lowercase())));
    }
    let is_label = |label: &str| {
        label.starts_with(|char: char| char.is_ascii_alphanumeric())
            && label.chars().all(|char| char.is_ascii_alphanumeric() || char == '-')
    };
    let common = alt_names::common_name(certificate).and_then(|name| match name.parse() {
        Ok(address) => Some(GeneralName::Ip(alt_names::octets(address))),
        Err(_) => name.split('.').all(is_label).then_some(GeneralName::Dns(name)),
    });
    let form = std::mem::discriminant;
    implied.extend(common.filter(|common| explicit.iter().all(|own| form(own) != form(common))));
    Ok(implied)
}

fn subtrees(ca: &Certificate<'_>, tag: u8) -> Result<Vec<GeneralName>> {
    let Some(list) = ca.field(rfc5280::ID_CE_NAME_CONSTRAINTS, tag)? else { return Ok(Vec::new()) };
    let mut names = Vec::new();
    for subtree in list.children(tag)? {
        let [base] = subtree.children(SEQUENCE)?[..] else {
            return Err(ca.refusal("has name constraints with a minimum or maximum distance"));
        };
        names.push(GeneralName::parse(base)?);
    }
    Ok(names)
}

#[derive(PartialEq, Eq)]
enum Relation {
    Inside,
    Outside,
    /// The two cannot be compared, so the name is neither permitted nor safe from exclusion.
    Unknown,
}

/// Returns `None` if the subtree is about another form of name.
fn relation(name: &GeneralName, subtree: &GeneralName) -> Option<Relation> {
    use GeneralName::{Directory, Dns, Email, Ip, Other, Uri};
    let is_inside = match (name, subtree) {
        (Dns(_), Dns(base)) if base.is_empty() => None,
        (Dns(name), Dns(base)) => Some(is_host(name, base) || name.ends_with(&format!(".{base}"))),
        (Email(name), Email(base)) if base.contains('@') => Some(name == base),
        (Email(name), Email(base)) => {
            Some(name.rsplit('@').next().is_some_and(|host| is_host(host, base)))
        }
        (Uri(name), Uri(base)) => uri_host(name).map(|host| is_host(host, base)),
        (Directory(name), Directory(base)) => Some(name.is_within(base)),
        (Ip(address), Ip(range)) => {
            let (network, mask) = range.split_at(range.len() / 2);
            let masked = address.iter().zip(mask).map(|(byte, mask)| byte & mask);
            Some(address.len() == mask.len() && masked.eq(network.iter().copied()))
        }
        (Other(tag), Other(own)) if tag == own => None,
        _ => return None,
    };
    Some(match is_inside {
        Some(true) => Relation::Inside,
        Some(false) => Relation::Outside,
        None => Relation::Unknown,
    })
}

/// A base with a leading dot stands for the hosts in that domain, and any other for one host.
fn is_host(host: &str, base: &str) -> bool {
    if base.starts_with('.') { host.ends_with(base) } else { host == base }
}

fn uri_host(uri: &str) -> Option<&str> {
    let authority = uri.split_once(':')?.1.strip_prefix("//")?.split(['/', '?', '#']).next()?;
    authority.rsplit('@').next()?.split(':').next()
}
