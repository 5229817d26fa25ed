//! AlterClientQuotas (KIP-546): sets and removes quotas for users, client ids and IP addresses.
//!
//! Each entity's change is atomic and independent, and the response lists each entity once, in
//! order of first appearance. Duplicates behave as in Kafka:
//! - For a repeated entity, the first change applies but the response reports an error.
//! - A repeated key within one change returns the same error and nothing applies.
//! - For a repeated entity type, the last name wins.
//!
//! Removing a quota that does not exist succeeds.

use std::collections::BTreeMap;

use protocol::ErrorCode;
use protocol::messages::alter_client_quotas_request::{EntryData, OpData};
use protocol::messages::alter_client_quotas_response as response;
use protocol::messages::{AlterClientQuotasRequest, AlterClientQuotasResponse};

use super::duplicates::duplicates;
use super::{ApiError, ControllerState, code_and_message};
use crate::collections::insert_all;
use crate::image::quota::{QuotaEntity, QuotaName, parse_address};

/// The numeric type of a quota value.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Number {
    Long,
    Int,
    Double,
}

const CLIENT_QUOTAS: [(&str, Number); 4] = [
    ("producer_byte_rate", Number::Long),
    ("consumer_byte_rate", Number::Long),
    ("request_percentage", Number::Double),
    ("controller_mutation_rate", Number::Double),
];
const IP_QUOTAS: [(&str, Number); 1] = [("connection_creation_rate", Number::Int)];
/// The largest fractional part still accepted as an integer.
const INTEGER_TOLERANCE: f64 = 1e-6;

/// A requested entity, as a map from entity type to name. The last duplicate wins.
type EntityNames = BTreeMap<String, Option<String>>;

impl ControllerState {
    pub(super) fn on_alter_client_quotas(
        &mut self,
        request: &AlterClientQuotasRequest,
    ) -> AlterClientQuotasResponse {
        self.apply_or_validate(request.validate_only, |state| {
            let mut results: Vec<(EntityNames, Result<(), ApiError>)> = Vec::new();
            let mut positions: BTreeMap<EntityNames, usize> = BTreeMap::new();
            for entry in &request.entries {
                let entity_names = entity_names(entry);
                if let Some(position) = positions.get(&entity_names) {
                    results[*position].1 = Err(duplicate(&entity_names));
                    continue;
                }
                let outcome = state.alter_quotas_of(&entity_names, &entry.ops);
                positions.insert(entity_names.clone(), results.len());
                results.push((entity_names, outcome));
            }
            let entries = results.into_iter().map(|(entity_names, outcome)| {
                let (error_code, error_message) = code_and_message(outcome);
                let entity = response_entity(entity_names);
                response::EntryData { error_code, error_message, entity, ..Default::default() }
            });
            AlterClientQuotasResponse { entries: entries.collect(), ..Default::default() }
        })
    }

    fn alter_quotas_of(
        &mut self,
        entity_names: &EntityNames,
        ops: &[OpData],
    ) -> Result<(), ApiError> {
        if !duplicates(ops.iter().map(|op| op.key.as_str())).is_empty() {
            return Err(duplicate(entity_names));
        }
        let entity = entity(entity_names)?;
        let known: &[(&str, Number)] =
            if entity.ip.is_some() { &IP_QUOTAS } else { &CLIENT_QUOTAS };
        for op in ops.iter().filter(|op| !op.remove) {
            check_value(known, &op.key, op.value)?;
        }
        for op in ops {
            let current = self.image.quotas.get(&entity).and_then(|quotas| quotas.get(&op.key));
            let requested = (!op.remove).then_some(op.value);
            if current.copied() != requested {
                self.emit(entity.record(&op.key, requested));
            }
        }
        Ok(())
    }
}

fn entity_names(entry: &EntryData) -> EntityNames {
    let parts = entry.entity.iter();
    insert_all(parts.map(|part| (part.entity_type.clone(), part.entity_name.clone())))
}

/// Orders components as Kafka's response does: client id, user, IP, then unknown types.
fn response_entity(mut entity_names: EntityNames) -> Vec<response::EntityData> {
    let known = [QuotaEntity::CLIENT_ID, QuotaEntity::USER, QuotaEntity::IP]
        .map(|kind| entity_names.remove_entry(kind));
    let parts = known.into_iter().flatten().chain(entity_names);
    parts
        .map(|(entity_type, entity_name)| response::EntityData {
            entity_type,
            entity_name,
            ..Default::default()
        })
        .collect()
}

fn invalid(message: impl Into<String>) -> ApiError {
    ApiError::new(ErrorCode::InvalidRequest, message)
}

fn duplicate(entity_names: &EntityNames) -> ApiError {
    let parts: Vec<String> = entity_names
        .iter()
        .map(|(kind, name)| format!("{kind} {}", name.as_deref().unwrap_or("<default>")))
        .collect();
    invalid(format!("duplicate quota change for entity [{}]", parts.join(", ")))
}

fn entity(entity_names: &EntityNames) -> Result<QuotaEntity, ApiError> {
    let mut entity = QuotaEntity::default();
    for (kind, name) in entity_names {
        let part = match kind.as_str() {
            QuotaEntity::CLIENT_ID => &mut entity.client_id,
            QuotaEntity::USER => &mut entity.user,
            QuotaEntity::IP => &mut entity.ip,
            _ => return Err(invalid(format!("unknown quota entity type {kind:?}"))),
        };
        if name.as_deref() == Some("") {
            return Err(invalid(format!("the {kind} name must not be empty")));
        }
        *part = Some(QuotaName::of(name.as_deref()));
    }
    if entity_names.is_empty() {
        return Err(invalid("a quota entity must specify a user, a client id or an IP address"));
    }
    let Some(ip) = &entity.ip else { return Ok(entity) };
    if entity.user.is_some() || entity.client_id.is_some() {
        return Err(invalid("an IP quota cannot be combined with a user or client id"));
    }
    match ip.name() {
        Some(name) if parse_address(name).is_none() => {
            Err(invalid(format!("{name} is not a valid IP address")))
        }
        _ => Ok(entity),
    }
}

fn check_value(known: &[(&str, Number)], key: &str, value: f64) -> Result<(), ApiError> {
    let Some((_, number)) = known.iter().find(|(known, _)| *known == key) else {
        return Err(invalid(format!("{key:?} is not a valid quota for this entity type")));
    };
    if !value.is_finite() {
        return Err(invalid(format!("{key} must be a finite number")));
    }
    if value <= 0.0 {
        return Err(invalid(format!("{key} must be greater than 0")));
    }
    let largest = match number {
        Number::Long => i64::MAX as f64,
        Number::Int => f64::from(i32::MAX),
        Number::Double => return Ok(()),
    };
    if value > largest {
        return Err(invalid(format!("{key} must not exceed {largest}")));
    }
    if (value % 1.0).abs() > INTEGER_TOLERANCE {
        return Err(invalid(format!("{key} must be an integer")));
    }
    Ok(())
}
