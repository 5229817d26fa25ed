//! Subject alternative names, and whether a certificate covers a host (RFC 2818).

use std::net::IpAddr;

use rustls::CertificateError;
use rustls::pki_types::ServerName;
use x509_cert::der::oid::db::{rfc4519, rfc5280};

use super::asn1::{Item, Result};
use super::certificate::Certificate;
use super::name::Name;

/// A `GeneralName`. Text is in lower case.
pub(super) enum GeneralName {
    Email(String),
    Dns(String),
    Directory(Name),
    Uri(String),
    /// An address, which in a name constraint is followed by its mask.
    Ip(Vec<u8>),
    /// Any other form, by its tag.
    Other(u8),
}

impl GeneralName {
    pub(super) fn parse(name: Item<'_>) -> Result<GeneralName> {
        let text = || String::from_utf8_lossy(name.value).to_ascii_lowercase();
        Ok(match name.tag {
            0x81 => GeneralName::Email(text()),
            0x82 => GeneralName::Dns(text()),
            0xa4 => GeneralName::Directory(Name::parse(Item::parse(name.value)?)?),
            0x86 => GeneralName::Uri(text()),
            0x87 => GeneralName::Ip(name.value.to_vec()),
            tag => GeneralName::Other(tag),
        })
    }
}

pub(super) fn of(certificate: &Certificate<'_>) -> Result<Vec<GeneralName>> {
    let names = certificate.entries(rfc5280::ID_CE_SUBJECT_ALT_NAME)?;
    names.into_iter().map(GeneralName::parse).collect()
}

/// The most specific common name, in lower case.
pub(super) fn common_name(certificate: &Certificate<'_>) -> Option<String> {
    certificate.subject.values(rfc4519::CN).last().map(str::to_ascii_lowercase)
}

pub(super) fn octets(address: IpAddr) -> Vec<u8> {
    match address {
        IpAddr::V4(address) => address.octets().to_vec(),
        IpAddr::V6(address) => address.octets().to_vec(),
    }
}

/// A DNS name in lower case and without a final dot, or `None` for an address.
pub(super) fn dns_name(host: &ServerName<'_>) -> Option<String> {
    let ServerName::DnsName(name) = host else { return None };
    Some(name.as_ref().trim_end_matches('.').to_ascii_lowercase())
}

/// Checks that `certificate` covers `host`. The common name counts only without DNS names.
pub(super) fn check_host(certificate: &Certificate<'_>, host: &ServerName<'_>) -> Result<()> {
    let (mut patterns, mut addresses) = (Vec::new(), Vec::new());
    for name in of(certificate)? {
        match name {
            GeneralName::Dns(pattern) => patterns.push(pattern),
            GeneralName::Ip(address) => addresses.push(address),
            _ => {}
        }
    }
    if patterns.is_empty() {
        patterns.extend(common_name(certificate));
    }
    let is_covered = match host {
        ServerName::IpAddress(address) => addresses.contains(&octets((*address).into())),
        _ => dns_name(host).is_some_and(|host| patterns.iter().any(|own| matches(own, &host))),
    };
    if is_covered {
        return Ok(());
    }
    let addresses = addresses.into_iter().filter_map(|bytes| {
        let v4 = <[u8; 4]>::try_from(&bytes[..]).map(IpAddr::from);
        v4.or_else(|_| <[u8; 16]>::try_from(&bytes[..]).map(IpAddr::from)).ok()
    });
    let patterns = patterns.iter().map(|pattern| format!("{pattern:?}"));
    let presented = patterns.chain(addresses.map(|address| address.to_string())).collect();
    Err(CertificateError::NotValidForNameContext { expected: host.to_owned(), presented })
}

/// Wildcards stand for any part of the first label, unless that is also the last.
fn matches(pattern: &str, host: &str) -> bool {
    let Some(((first, domain), (label, own_domain))) =
        pattern.split_once('.').zip(host.split_once('.'))
    else {
        return pattern == host;
    };
    let Some((prefix, wildcards)) = first.split_once('*') else { return pattern == host };
    let (middle, suffix) = wildcards.rsplit_once('*').unwrap_or(("", wildcards));
    let rest = label.strip_prefix(prefix).and_then(|rest| rest.strip_suffix(suffix));
    let find_all =
        |rest| middle.split('*').try_fold(rest, |rest: &str, part| Some(rest.split_once(part)?.1));
    domain == own_domain && rest.and_then(find_all).is_some()
}
