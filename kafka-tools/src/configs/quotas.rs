//! The quotas of users, clients and IP addresses.

use std::io::Write;

use anyhow::{Context, Result, ensure};
use protocol::messages::alter_client_quotas_request::{EntityData, EntryData, OpData};
use protocol::messages::describe_client_quotas_request::ComponentData;
use protocol::messages::describe_client_quotas_response::EntryData as Quota;
use protocol::messages::{AlterClientQuotasRequest, DescribeClientQuotasRequest};

use super::{Changes, Entity, Kind};
use crate::cluster::{Cluster, Target, only};
use crate::error::check_with;
use crate::table::{join, printable};

/// Entity types on the wire, with their names in the output, in output order.
const LABELS: [(&str, &str); 3] =
    [("user", "user-principal"), ("client-id", "client-id"), ("ip", "ip")];

fn entity_type(kind: Kind) -> String {
    match kind {
        Kind::Users => "user",
        Kind::Clients => "client-id",
        _ => "ip",
    }
    .to_owned()
}

fn quotas(cluster: &mut Cluster, entities: &[Entity]) -> Result<Vec<Quota>> {
    let components = entities.iter().map(|(kind, name)| ComponentData {
        entity_type: entity_type(*kind),
        match_type: match name.as_deref() {
            Some("") => 1,
            Some(_) => 0,
            None => 2,
        },
        r#match: name.clone().filter(|name| !name.is_empty()),
        ..Default::default()
    });
    let components = components.collect();
    let request = DescribeClientQuotasRequest { components, strict: true, ..Default::default() };
    cluster.retry(|cluster| {
        let response = cluster.send(Target::Any, request.clone())?;
        check_with(response.error_code, &response.error_message)?;
        Ok(response.entries.unwrap_or_default())
    })
}

pub(super) fn describe(
    cluster: &mut Cluster,
    entities: &[Entity],
    out: &mut dyn Write,
) -> Result<()> {
    let mut lines = Vec::new();
    for mut quota in quotas(cluster, entities)? {
        let parts = LABELS.iter().filter_map(|(entity_type, label)| {
            let part = quota.entity.iter().find(|part| part.entity_type == *entity_type)?;
            Some(match &part.entity_name {
                Some(name) => format!("{label} '{}'", printable(name)),
                None => format!("the default {label}"),
            })
        });
        let entity = join(parts, ", ");
        quota.values.sort_by(|one, other| one.key.cmp(&other.key));
        let values =
            quota.values.iter().map(|one| format!("{}={}", one.key, java_double(one.value)));
        lines.push(format!("Quota configs for {entity} are {}", join(values, ", ")));
    }
    lines.sort();
    Ok(lines.iter().try_for_each(|line| writeln!(out, "{line}"))?)
}

pub(super) fn alter(cluster: &mut Cluster, entities: &[Entity], changes: &Changes) -> Result<()> {
    let mut ops = Vec::new();
    for (key, text) in changes {
        let value = text.as_deref().map_or(Ok(0.0), |text| text.trim().parse::<f64>());
        // The value is not quoted: after a misspelt SCRAM mechanism it is a password.
        let value = value.ok().with_context(|| format!("the quota {key} needs a number"))?;
        ops.push(OpData { key: key.clone(), value, remove: text.is_none(), ..Default::default() });
    }
    if ops.iter().any(|op| op.remove) {
        let current = quotas(cluster, entities)?;
        let is_set =
            |key: &str| current.iter().flat_map(|one| &one.values).any(|one| one.key == key);
        let unset = ops.iter().filter(|op| op.remove && !is_set(&op.key)).map(|op| &op.key);
        let unset = join(unset, ",");
        ensure!(unset.is_empty(), "Invalid config(s): {unset}");
    }
    let entity = entities.iter().map(|(kind, name)| EntityData {
        entity_type: entity_type(*kind),
        entity_name: name.clone().filter(|name| !name.is_empty()),
        ..Default::default()
    });
    let entry = EntryData { entity: entity.collect(), ops, ..Default::default() };
    let request = AlterClientQuotasRequest { entries: vec![entry], ..Default::default() };
    cluster.retry(|cluster| {
        let result = only(cluster.send(Target::Any, request.clone())?.entries)?;
        Ok(check_with(result.error_code, &result.error_message)?)
    })
}

/// Formats a positive number as Java does: with a fraction, and with an exponent from 10^7.
fn java_double(value: f64) -> String {
    if (1e-3..1e7).contains(&value) {
        return format!("{value:?}");
    }
    let text = format!("{value:E}");
    if text.contains('.') { text } else { text.replace('E', ".0E") }
}

#[cfg(test)]
mod tests {
    #[test]
    fn numbers_are_formatted_as_in_java() {
        let texts = [1024.0, 1.5, 9_999_999.0, 1e7, 10_485_760.0].map(super::java_double);
        assert_eq!(texts, ["1024.0", "1.5", "9999999.0", "1.0E7", "1.048576E7"]);
    }
}
