//! How nodes learn each other's [`Rules`], so that those with different ones form no cluster.
//!
//! A node with Highwater's rules sends nothing, as earlier releases do.

use std::collections::BTreeMap;

use protocol::UnknownTaggedField;
use replication::Rules;

use crate::state::settings::RULES_KEY;

/// The tagged field of registrations and heartbeats. It is far above those that Kafka assigns.
const TAG: u32 = 0x4852;

/// The rules of a node whose settings have been validated.
pub fn rules_of(properties: &BTreeMap<String, String>) -> Rules {
    properties.get(RULES_KEY).and_then(|text| text.parse().ok()).unwrap_or_default()
}

/// The field with which a broker reports its rules.
pub fn rules_field(rules: Rules) -> Option<UnknownTaggedField> {
    let field = || UnknownTaggedField { tag: TAG, data: rules.to_string().into() };
    (rules != Rules::HIGHWATER).then(field)
}

/// Whether a request with these fields is from a broker that follows `rules`.
pub(crate) fn follows(fields: &[UnknownTaggedField], rules: Rules) -> bool {
    fields.iter().find(|field| field.tag == TAG) == rules_field(rules).as_ref()
}
