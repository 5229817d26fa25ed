//! Certificate policies (RFC 5280, section 6.1).
//!
//! Any policy is acceptable, so the only question is whether one is valid for the whole path where
//! a CA requires that. The deepest level of the RFC's policy tree answers it, and unlike the tree
//! it cannot grow exponentially.

use std::collections::BTreeSet;

use rustls::CertificateError::BadEncoding;
use x509_cert::der::oid::db::rfc5280;

use super::asn1::{Item, OBJECT_IDENTIFIER, Result, SEQUENCE};
use super::certificate::Certificate;

/// The encoding of 2.5.29.32.0.
const ANY_POLICY: &[u8] = &[0x55, 0x1d, 0x20, 0x00];
const REQUIRE_EXPLICIT_TAG: u8 = 0x80;
const INHIBIT_MAPPING_TAG: u8 = 0x81;

type Policies<'a> = BTreeSet<&'a [u8]>;

/// Checks the intermediates, from the top, and the leaf below them.
pub(super) fn check(intermediates: &[&Certificate<'_>], leaf: &Certificate<'_>) -> Result<()> {
    let mut valid = Policies::from([ANY_POLICY]);
    // How many more certificates may go without a policy, map policies, and use anyPolicy.
    let (mut implicit, mut mapping, mut any) = (usize::MAX, usize::MAX, usize::MAX);
    for ca in intermediates {
        valid = narrow(valid, ca, any > 0 || ca.is_self_issued())?;
        valid = map(valid, ca, mapping > 0)?;
        let count_down = |left: usize, limit: Option<Item<'_>>| {
            let left = left.saturating_sub(usize::from(!ca.is_self_issued()));
            limit.map_or(left, |limit| left.min(limit.count()))
        };
        let constraint = |tag| ca.field(rfc5280::ID_CE_POLICY_CONSTRAINTS, tag);
        implicit = count_down(implicit, constraint(REQUIRE_EXPLICIT_TAG)?);
        mapping = count_down(mapping, constraint(INHIBIT_MAPPING_TAG)?);
        any = count_down(any, ca.extension(rfc5280::ID_CE_INHIBIT_ANY_POLICY)?);
    }
    let own = leaf.field(rfc5280::ID_CE_POLICY_CONSTRAINTS, REQUIRE_EXPLICIT_TAG)?;
    let is_required = implicit <= usize::from(!leaf.is_self_issued())
        || own.is_some_and(|limit| limit.count() == 0);
    if narrow(valid, leaf, any > 0)?.is_empty() && is_required {
        return Err(leaf.refusal("lacks the explicit policy that its chain requires"));
    }
    Ok(())
}

/// The policies that remain valid with `certificate`.
fn narrow<'a>(
    above: Policies<'a>,
    certificate: &Certificate<'a>,
    allows_any: bool,
) -> Result<Policies<'a>> {
    let mut valid = Policies::new();
    if above.is_empty() {
        return Ok(valid);
    }
    let mut has_any = false;
    for entry in certificate.entries(rfc5280::ID_CE_CERTIFICATE_POLICIES)? {
        let fields = entry.children(SEQUENCE)?;
        let (id, qualifiers) = fields.split_first().ok_or(BadEncoding)?;
        let id = id.expect(OBJECT_IDENTIFIER)?;
        if id == ANY_POLICY {
            has_any = true;
        } else if !qualifiers.is_empty()
            && certificate.is_critical(rfc5280::ID_CE_CERTIFICATE_POLICIES)
        {
            return Err(certificate.refusal("has policy qualifiers in a critical extension"));
        } else if above.contains(id) || above.contains(ANY_POLICY) {
            valid.insert(id);
        }
    }
    if has_any && allows_any {
        valid.extend(above);
    }
    Ok(valid)
}

/// Replaces the policies that `ca` maps, or drops them if mapping is inhibited.
fn map<'a>(valid: Policies<'a>, ca: &Certificate<'a>, is_allowed: bool) -> Result<Policies<'a>> {
    if valid.is_empty() {
        return Ok(valid);
    }
    let (mut kept, mut mapped) = (valid.clone(), Policies::new());
    for entry in ca.entries(rfc5280::ID_CE_POLICY_MAPPINGS)? {
        let [from, to] = entry.fields()?.map(|id| id.value);
        if from == ANY_POLICY || to == ANY_POLICY {
            return Err(ca.refusal("maps anyPolicy, which is not allowed"));
        }
        kept.remove(from);
        if is_allowed && (valid.contains(from) || valid.contains(ANY_POLICY)) {
            mapped.insert(to);
        }
    }
    Ok(&kept | &mapped)
}
