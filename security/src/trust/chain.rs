//! Finds a path from a peer's certificate to the trust store, and validates it (RFC 5280).

use std::cell::Cell;

use rustls::CertificateError::{BadSignature, UnknownIssuer};
use rustls::pki_types::{CertificateDer, UnixTime};
use x509_cert::der::oid::db::rfc5280;

use super::alt_names::GeneralName;
use super::asn1::{INTEGER, Result};
use super::certificate::{Certificate, Role};
use super::name::Name;
use super::{Trust, constraints, policy};

/// Java's limit on the certificates that a peer presents.
const MAX_CERTIFICATES: usize = 10;
/// Java's limit on the intermediates of a path that was not presented in order.
const MAX_UNORDERED_INTERMEDIATES: usize = 5;
/// Bounds the work that a peer can cause with certificates that all issued each other.
const MAX_SIGNATURE_CHECKS: usize = 32;

/// The validation of one peer. A path starts with the leaf, and excludes the trust anchor.
pub(super) struct Validation<'a> {
    trust: &'a Trust,
    now: UnixTime,
    /// The DNS name that the leaf must cover, if any.
    host: Option<String>,
    signature_checks: Cell<usize>,
}

impl<'a> Validation<'a> {
    pub(super) fn new(trust: &'a Trust, now: UnixTime, host: Option<String>) -> Self {
        Validation { trust, now, host, signature_checks: Cell::new(0) }
    }

    /// Checks that `leaf` is itself trusted, or that a trusted CA issued it for `role`.
    pub(super) fn run(
        &self,
        leaf: &Certificate<'_>,
        others: &[CertificateDer<'_>],
        role: Role,
    ) -> Result<()> {
        if others.len() >= MAX_CERTIFICATES {
            return Err(leaf.refusal(&format!("has a chain of more than {MAX_CERTIFICATES}")));
        }
        let others: Vec<_> =
            others.iter().map(|der| Certificate::parse(der)).collect::<Result<_>>()?;
        if self.anchors(&leaf.subject).any(|anchor| anchor.der == leaf.der) {
            return leaf.check_dates(self.now);
        }
        if let Some(path) = self.ordered_path(leaf, &others) {
            self.validate(&path)?;
            for pair in path.windows(2).rev() {
                self.check_signature(pair[0], pair[1])?;
            }
        } else {
            self.search(&[leaf], &others)?;
        }
        leaf.check_role(role)
    }

    fn anchors(&self, subject: &Name) -> impl Iterator<Item = Certificate<'a>> {
        let named = self.trust.anchors.iter().filter(move |anchor| anchor.subject == *subject);
        named.filter_map(|anchor| Certificate::parse(&anchor.der).ok())
    }

    /// The presented chain up to the trust store, if it is in order. Java then tries no other path.
    fn ordered_path<'c>(
        &self,
        leaf: &'c Certificate<'c>,
        others: &'c [Certificate<'c>],
    ) -> Option<Vec<&'c Certificate<'c>>> {
        let (mut path, mut issuer) = (vec![leaf], &leaf.issuer);
        for next in others {
            if next.subject != *issuer {
                return None;
            }
            if self.anchors(issuer).any(|anchor| anchor.public_key.der == next.public_key.der) {
                break;
            }
            path.push(next);
            issuer = &next.issuer;
        }
        self.anchors(issuer).next().map(|_| path)
    }

    /// Extends `path` with `others` until it is valid. The error is the last that has a cause.
    fn search<'c>(
        &self,
        path: &[&'c Certificate<'c>],
        others: &'c [Certificate<'c>],
    ) -> Result<()> {
        let Err(mut error) = self.validate(path) else { return Ok(()) };
        let Some(top) = path.last().filter(|_| path.len() <= MAX_UNORDERED_INTERMEDIATES) else {
            return Err(error);
        };
        for next in others {
            if next.subject != top.issuer || path.iter().any(|used| used.der == next.der) {
                continue;
            }
            let result = next
                .check_may_issue()
                .and_then(|()| self.check_signature(top, next))
                .and_then(|()| self.search(&[path, &[next]].concat(), others));
            match result {
                Ok(()) => return Ok(()),
                Err(UnknownIssuer) => {}
                Err(cause) => error = cause,
            }
        }
        Err(error)
    }

    /// Validates `path` below any anchor. The caller checks the signatures within the path.
    fn validate(&self, path: &[&Certificate<'_>]) -> Result<()> {
        let top = path.last().ok_or(UnknownIssuer)?;
        let mut result = Err(UnknownIssuer);
        for anchor in self.anchors(&top.issuer) {
            result = result.or_else(|_| {
                self.check_signature(top, &anchor)?;
                self.validate_below(&anchor, top, path)
            });
        }
        result
    }

    fn validate_below(
        &self,
        anchor: &Certificate<'_>,
        top: &Certificate<'_>,
        path: &[&Certificate<'_>],
    ) -> Result<()> {
        // Older versions have no CA flag, so a root is recognized by being its own issuer.
        if anchor.is_version_3 || !anchor.is_self_issued() {
            anchor.check_may_issue()?;
        }
        if !top.identifies(anchor)? {
            return Err(top.refusal("has the authority key identifier of another CA certificate"));
        }
        let (leaf, intermediates) = path.split_first().ok_or(UnknownIssuer)?;
        let intermediates: Vec<_> = intermediates.iter().rev().copied().collect();
        for certificate in path {
            certificate.check_dates(self.now)?;
            certificate.check_critical_extensions()?;
        }
        check_issuers(&intermediates)?;
        for (depth, ca) in intermediates.iter().enumerate() {
            if !ca.is_self_issued() {
                check_names(anchor, &intermediates[..depth], ca, None)?;
            }
        }
        check_names(anchor, &intermediates, leaf, self.host.as_deref())?;
        policy::check(&intermediates, leaf)
    }

    fn check_signature(&self, subject: &Certificate<'_>, issuer: &Certificate<'_>) -> Result<()> {
        self.signature_checks.set(self.signature_checks.get() + 1);
        if self.signature_checks.get() > MAX_SIGNATURE_CHECKS {
            return Err(
                subject.refusal("has too many possible issuers; present its chain in order")
            );
        }
        let all = self.trust.algorithms().all.iter();
        let mut algorithms = all
            .filter(|own| own.signature_alg_id().as_ref() == subject.signature_algorithm)
            .peekable();
        if algorithms.peek().is_none() {
            return Err(subject.refusal(
                "has an unsupported signature algorithm, such as one with SHA-1; reissue it with SHA-256",
            ));
        }
        match algorithms.any(|own| issuer.has_signed(*own, subject.signed, subject.signature)) {
            true => Ok(()),
            false => Err(BadSignature),
        }
    }
}

/// Checks that each intermediate, from the top, is a CA that allows as many others below it.
fn check_issuers(intermediates: &[&Certificate<'_>]) -> Result<()> {
    for (depth, ca) in intermediates.iter().enumerate() {
        ca.check_may_issue()?;
        let below = intermediates[depth + 1..].iter().filter(|own| !own.is_self_issued()).count();
        let limit = ca.field(rfc5280::ID_CE_BASIC_CONSTRAINTS, INTEGER)?;
        if limit.is_some_and(|limit| below > limit.count()) {
            return Err(ca.refusal("has more CAs below it than its path length allows"));
        }
    }
    Ok(())
}

/// Checks the names of `certificate` against the constraints of the CAs above it.
///
/// Java ignores those of the anchor. They apply here, but not to a common name that is only a user's
/// name. `host` counts as a name, because a wildcard would otherwise evade the constraints.
fn check_names(
    anchor: &Certificate<'_>,
    intermediates: &[&Certificate<'_>],
    certificate: &Certificate<'_>,
    host: Option<&str>,
) -> Result<()> {
    let mut implied: Vec<_> =
        host.map(|host| GeneralName::Dns(host.to_owned())).into_iter().collect();
    constraints::check(anchor, certificate, &implied)?;
    implied.extend(constraints::implied_names(certificate)?);
    intermediates.iter().try_for_each(|ca| constraints::check(ca, certificate, &implied))
}
