//! Combines the brokers' authorizer settings, so that the stand-in allows nothing that one of them
//! would deny.

use std::collections::BTreeSet;

use crate::image::ConfigMap;

const CLASS: &str = "authorizer.class.name";
const SUPER_USERS: &str = "super.users";
const ALLOW_EVERYONE: &str = "allow.everyone.if.no.acl.found";
pub(super) const KEYS: [&str; 3] = [CLASS, SUPER_USERS, ALLOW_EVERYONE];

/// The settings of a broker or a stand-in that has an authorizer.
pub(super) struct AccessSettings<'a> {
    class: &'a str,
    pub(super) super_users: BTreeSet<&'a str>,
    allows_everyone: bool,
}

impl<'a> AccessSettings<'a> {
    /// Returns `None` if `settings` have no authorizer.
    pub(super) fn of(settings: &'a ConfigMap) -> Option<Self> {
        let value = |key: &str| settings.get(key).map_or("", |value| value.trim());
        let users = value(SUPER_USERS).split(';').map(str::trim);
        Some(AccessSettings {
            class: Some(value(CLASS)).filter(|class| !class.is_empty())?,
            super_users: users.filter(|user| !user.is_empty()).collect(),
            allows_everyone: value(ALLOW_EVERYONE).eq_ignore_ascii_case("true"),
        })
    }
}

/// The values of [`KEYS`] that allow only what every broker with an authorizer allows.
pub(super) fn strictest<'a>(brokers: impl Iterator<Item = &'a ConfigMap>) -> ConfigMap {
    let common = brokers.filter_map(AccessSettings::of).reduce(|mut common, other| {
        common.super_users.retain(|user| other.super_users.contains(user));
        common.allows_everyone &= other.allows_everyone;
        common
    });
    let Some(common) = common else { return ConfigMap::new() };
    let entries = [
        (CLASS, common.class.to_owned()),
        (SUPER_USERS, Vec::from_iter(common.super_users).join(";")),
        (ALLOW_EVERYONE, common.allows_everyone.to_string()),
    ];
    entries.into_iter().map(|(key, value)| (key.to_owned(), value)).collect()
}

/// A warning for each way in which `cause`, such as "broker 1", makes the stand-in allow more.
pub(super) fn weakenings(cause: &str, before: &ConfigMap, after: &ConfigMap) -> Vec<String> {
    let Some(before) = AccessSettings::of(before) else { return Vec::new() };
    let Some(after) = AccessSettings::of(after) else {
        return vec![format!(
            "{cause} turns the authorizer off, because no broker sets {CLASS} any more; \
             ACLs are not enforced"
        )];
    };
    let added = after.super_users.difference(&before.super_users);
    let mut warnings: Vec<String> =
        added.map(|user| format!("{cause} adds {user} to {SUPER_USERS}")).collect();
    if after.allows_everyone && !before.allows_everyone {
        warnings.push(format!("{cause} turns {ALLOW_EVERYONE} on"));
    }
    warnings
}
