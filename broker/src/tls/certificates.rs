//! Checks the validity periods and identities of certificates.

use std::time::{Duration, SystemTime};

use security::mtls::PrincipalMapper;
use security::stores::pem;
use x509_cert::Certificate;
use x509_cert::der::Decode;
use x509_cert::ext::pkix::SubjectAltName;
use x509_cert::ext::pkix::name::GeneralName;
use x509_cert::time::Time;

use super::error::TlsError;
use super::settings::TlsSettings;

/// Certificates that expire within this period cause a warning.
const EXPIRY_WARNING_PERIOD: Duration = Duration::from_secs(30 * 24 * 3600);

/// Returns a warning for each certificate in the key or trust store that is invalid at `now` or
/// expires within 30 days. Each names the file, the subject and the date.
pub fn date_warnings(settings: &TlsSettings, now: SystemTime) -> Vec<String> {
    let key_store = settings.key_store.as_ref().map(|store| store.chain.as_str());
    let stores = [
        (key_store, &settings.key_source, pem::KEY_STORE),
        (settings.trusted.as_deref(), &settings.trust_source, pem::TRUST_STORE),
    ];
    let mut warnings = Vec::new();
    for (text, source, store) in stores {
        for certificate in text.map(parsed).into_iter().flatten() {
            if let Some(what) = date_warning(&certificate, now) {
                let subject = &certificate.tbs_certificate.subject;
                warnings
                    .push(format!("the certificate of {subject} in the {store} {source} {what}"));
            }
        }
    }
    warnings
}

fn date_warning(certificate: &Certificate, now: SystemTime) -> Option<String> {
    let validity = &certificate.tbs_certificate.validity;
    let (begin, end) = (&validity.not_before, &validity.not_after);
    let date = |time: &Time| time.to_date_time().to_string();
    if now < begin.to_system_time() {
        Some(format!("is not valid before {}; check the system clock", date(begin)))
    } else if now > end.to_system_time() {
        Some(format!("has expired at {}; peers will reject it", date(end)))
    } else if now + EXPIRY_WARNING_PERIOD > end.to_system_time() {
        Some(format!("expires at {}", date(end)))
    } else {
        None
    }
}

/// Parses the certificates in `text`. Invalid ones are skipped; building the configuration reports
/// them.
fn parsed(text: &str) -> Vec<Certificate> {
    let found = pem::certificates(text, "").unwrap_or_default();
    found.iter().filter_map(|der| Certificate::from_der(der).ok()).collect()
}

/// The subject of a DER certificate, in the form that is a client's principal by default.
pub fn subject_of(certificate: &[u8]) -> Option<String> {
    let principal = PrincipalMapper::default().principal(Some(certificate));
    principal.ok().map(|principal| principal.name().to_owned())
}

/// The subject of the certificate that a node with these settings presents, if it has one.
pub fn own_subject(settings: &TlsSettings) -> Option<String> {
    let chain = pem::certificates(&settings.key_store.as_ref()?.chain, pem::KEY_STORE).ok()?;
    subject_of(chain.first()?)
}

/// Checks that a reloaded certificate keeps its distinguished name and all its subject alternative
/// names, unless `ssl.allow.dn.changes` or `ssl.allow.san.changes` is set (KIP-978).
///
/// # Errors
/// [`TlsError::Names`], describing the change.
pub fn check_names_kept(old: &TlsSettings, new: &TlsSettings) -> Result<(), TlsError> {
    let first = |settings: &TlsSettings| {
        let store = settings.key_store.as_ref()?;
        parsed(&store.chain).into_iter().next()
    };
    let (Some(old), Some(changed)) = (first(old), first(new)) else { return Ok(()) };
    let (was, is) = (&old.tbs_certificate.subject, &changed.tbs_certificate.subject);
    if was != is && !new.may_change_dn {
        return Err(TlsError::Names(format!(
            "the certificate subject changed from {was} to {is}; set ssl.allow.dn.changes=true to allow this"
        )));
    }
    let kept = alternative_names(&changed);
    if !new.may_change_san && !alternative_names(&old).iter().all(|name| kept.contains(name)) {
        return Err(TlsError::Names(
            "the new certificate drops a subjectAltName of the current one; set ssl.allow.san.changes=true to allow this"
                .to_owned(),
        ));
    }
    Ok(())
}

fn alternative_names(certificate: &Certificate) -> Vec<GeneralName> {
    let found = certificate.tbs_certificate.get::<SubjectAltName>();
    found.ok().flatten().map(|(_, names)| names.0).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::super::settings::KeyStore;
    use super::*;
    use rcgen::{CertificateParams, DnType, KeyPair, date_time_ymd};

    const DAY: Duration = Duration::from_secs(24 * 3600);

    /// Settings with a certificate valid from 2030-01-01 to 2030-12-31.
    fn settings(name: &str, hosts: &[&str]) -> TlsSettings {
        let hosts: Vec<String> = hosts.iter().map(|host| (*host).to_owned()).collect();
        let mut params = CertificateParams::new(hosts).expect("names");
        params.distinguished_name.push(DnType::CommonName, name);
        params.not_before = date_time_ymd(2030, 1, 1);
        params.not_after = date_time_ymd(2030, 12, 31);
        let key = KeyPair::generate().expect("a key");
        let chain = params.self_signed(&key).expect("signed").pem();
        TlsSettings {
            key_store: Some(KeyStore { key: key.serialize_pem(), chain, password: None }),
            key_source: "/node.pem".into(),
            ..TlsSettings::default()
        }
    }

    #[test]
    fn warns_when_not_yet_valid_expiring_or_expired() {
        let node = settings("node", &["localhost"]);
        let begin = SystemTime::from(date_time_ymd(2030, 1, 1));
        let end = SystemTime::from(date_time_ymd(2030, 12, 31));
        let second = Duration::from_secs(1);
        let cases = [
            (begin - second, "is not valid before 2030-01-01T00:00:00Z"),
            (begin, ""),
            (end - 30 * DAY, ""),
            (end - 30 * DAY + second, "expires at 2030-12-31T00:00:00Z"),
            (end, "expires at 2030-12-31"),
            (end + second, "has expired at 2030-12-31T00:00:00Z"),
        ];
        for (now, words) in cases {
            let reported = date_warnings(&node, now);
            assert_eq!(reported.len(), usize::from(!words.is_empty()), "{reported:?}");
            for line in reported {
                assert!(line.contains(words) && line.contains("/node.pem"), "{line}");
                assert!(line.contains("node in the key store"), "{line}");
            }
        }
    }

    #[test]
    fn checks_every_certificate_in_both_stores() {
        let mut node = settings("node", &["localhost"]);
        let chain = node.key_store.as_ref().expect("a key").chain.clone();
        node.trusted = Some(format!("{chain}{chain}"));
        node.trust_source = "/trusted.pem".into();
        let reported = date_warnings(&node, SystemTime::UNIX_EPOCH);
        assert_eq!(
            reported.iter().filter(|line| line.contains("trust store /trusted.pem")).count(),
            2
        );
        assert_eq!(reported.len(), 3);
    }

    /// KIP-978.
    #[test]
    fn name_changes_are_rejected_unless_allowed() {
        let old = settings("node", &["a", "b"]);
        let kept = |name: &str, hosts: &[&str], may: [bool; 2]| {
            let [may_change_dn, may_change_san] = may;
            let new = TlsSettings { may_change_dn, may_change_san, ..settings(name, hosts) };
            check_names_kept(&old, &new).map_err(|error| error.to_string())
        };
        assert_eq!(kept("node", &["c", "b", "a"], [false; 2]), Ok(()));
        assert!(kept("other", &["a", "b"], [false, true]).unwrap_err().contains("dn.changes"));
        assert_eq!(kept("other", &["a", "b"], [true, false]), Ok(()));
        assert!(kept("node", &["a"], [true, false]).unwrap_err().contains("san.changes"));
        assert_eq!(kept("node", &["a"], [false, true]), Ok(()));
        let none = TlsSettings::default();
        assert!(check_names_kept(&none, &old).is_ok() && check_names_kept(&old, &none).is_ok());
    }
}
