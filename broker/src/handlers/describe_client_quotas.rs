//! DescribeClientQuotas (KIP-546): the quotas of the entities that a filter matches, from this broker's metadata.
//!
//! Each component of the filter names a part of entities (user, client id, address) and asks for one name (0), for the
//! default (1) or for any of the two (2). An entity matches that has all these parts; with `strict` it has no
//! others. Versions: 1 is flexible and changes nothing else.

use std::collections::BTreeMap;

use controller::image::quota::{QuotaEntity, QuotaName};
use protocol::ErrorCode;
use protocol::messages::describe_client_quotas_request::ComponentData;
use protocol::messages::describe_client_quotas_response::{EntityData, EntryData, ValueData};
use protocol::messages::{DescribeClientQuotasRequest, DescribeClientQuotasResponse};

use crate::core::Broker;

const EXACT: i8 = 0;
const DEFAULT: i8 = 1;
const ANY: i8 = 2;

/// What is asked of a part: this name, or any (`None`).
type Wanted = Option<QuotaName>;

pub(super) fn handle(
    core: &Broker,
    request: &DescribeClientQuotasRequest,
) -> DescribeClientQuotasResponse {
    let wanted = match wanted(&request.components) {
        Ok(wanted) => wanted,
        Err((code, message)) => {
            return DescribeClientQuotasResponse {
                error_code: code.code(),
                error_message: Some(message),
                entries: None,
                ..Default::default()
            };
        }
    };
    let metadata = core.metadata();
    let matching = metadata.image.quotas().iter().filter(|(entity, _)| {
        let has = |(kind, name): (&&str, &Wanted)| match (entity.part(kind), name) {
            (Some(own), Some(name)) => own == name,
            (own, None) => own.is_some(),
            (None, Some(_)) => false,
        };
        wanted.iter().all(has) && (!request.strict || entity.parts().count() == wanted.len())
    });
    let entries = matching.map(|(entity, quotas)| EntryData {
        entity: entity.parts().map(told).collect(),
        values: quotas
            .iter()
            .map(|(key, value)| ValueData { key: key.clone(), value: *value, ..Default::default() })
            .collect(),
        ..Default::default()
    });
    DescribeClientQuotasResponse {
        error_message: Some(String::new()),
        entries: Some(entries.collect()),
        ..Default::default()
    }
}

fn told((kind, name): (&'static str, &QuotaName)) -> EntityData {
    EntityData {
        entity_type: kind.to_owned(),
        entity_name: name.name().map(str::to_owned),
        ..Default::default()
    }
}

fn wanted(components: &[ComponentData]) -> Result<BTreeMap<&str, Wanted>, (ErrorCode, String)> {
    let invalid = |message: String| Err((ErrorCode::InvalidRequest, message));
    let mut wanted = BTreeMap::new();
    for component in components {
        let kind = component.entity_type.as_str();
        if kind.is_empty() {
            return invalid("a component without a type".into());
        }
        if wanted.contains_key(kind) {
            return invalid(format!("{kind} is asked for more than once"));
        }
        if ![QuotaEntity::CLIENT_ID, QuotaEntity::USER, QuotaEntity::IP].contains(&kind) {
            let message = format!("{kind:?} is not something that quotas are for");
            return Err((ErrorCode::UnsupportedVersion, message));
        }
        let name = match (component.match_type, &component.r#match) {
            (EXACT, Some(name)) => Some(QuotaName::of(Some(name))),
            (DEFAULT, None) => Some(QuotaName::Default),
            (ANY, None) => None,
            (EXACT, None) => return invalid(format!("no name of a {kind} to match")),
            (DEFAULT | ANY, Some(_)) => {
                return invalid(format!("a name of a {kind} that is not to be matched"));
            }
            (other, _) => return invalid(format!("there is no match of type {other}")),
        };
        wanted.insert(kind, name);
    }
    if wanted.contains_key(QuotaEntity::IP) && wanted.len() > 1 {
        return invalid("a quota of an address has no user and no client id".into());
    }
    Ok(wanted)
}

#[cfg(test)]
mod tests {
    use controller::MetadataRecord;
    use controller::records::{ClientQuota, QuotaName as RawName};

    use super::*;
    use crate::handlers::testing::TestBroker;

    type Part<'a> = (&'a str, i8, Option<&'a str>);

    fn broker() -> TestBroker {
        let raw = |name: Option<Option<&str>>| {
            name.map(|name: Option<&str>| RawName { name: name.map(str::to_owned) })
        };
        let quota = |client: Option<Option<&str>>, user, ip, value| -> MetadataRecord {
            let key = "k".to_owned();
            let (client_id, user, ip) = (raw(client), raw(user), raw(ip));
            ClientQuota { client_id, user, ip, key, value: Some(value) }.into()
        };
        let broker = TestBroker::new();
        broker.apply(&[
            quota(None, Some(Some("u")), None, 1.0),
            quota(Some(Some("c")), Some(Some("u")), None, 2.0),
            quota(Some(None), Some(Some("u")), None, 3.0),
            quota(None, Some(None), None, 4.0),
            quota(Some(None), None, None, 5.0),
            quota(None, None, Some(Some("1.2.3.4")), 6.0),
            quota(None, None, Some(None), 7.0),
        ]);
        broker
    }

    fn ask(broker: &TestBroker, parts: &[Part<'_>], strict: bool) -> DescribeClientQuotasResponse {
        let components = parts.iter().map(|(kind, match_type, name)| ComponentData {
            entity_type: (*kind).to_owned(),
            match_type: *match_type,
            r#match: name.map(str::to_owned),
            ..Default::default()
        });
        let components = components.collect();
        broker.ask(1, DescribeClientQuotasRequest { components, strict, ..Default::default() })
    }

    /// As Kafka 4.4.0 matches, measured.
    #[test]
    fn a_filter_matches_by_name_by_default_or_by_part_and_strictly_without_other_parts() {
        let broker = broker();
        let values = |parts: &[Part<'_>], strict| -> Vec<i32> {
            let entries = ask(&broker, parts, strict).entries.expect("no error");
            let mut values: Vec<i32> =
                entries.iter().map(|entry| entry.values[0].value as i32).collect();
            values.sort_unstable();
            values
        };
        let u = ("user", 0, Some("u"));
        assert_eq!(values(&[], false), [1, 2, 3, 4, 5, 6, 7]);
        assert_eq!(values(&[], true), [0; 0]);
        assert_eq!((values(&[u], false), values(&[u], true)), (vec![1, 2, 3], vec![1]));
        assert_eq!(values(&[("user", 1, None)], false), [4]);
        assert_eq!(values(&[("user", 2, None)], true), [1, 4]);
        assert_eq!(values(&[("client-id", 2, None)], false), [2, 3, 5]);
        assert_eq!(values(&[u, ("client-id", 1, None)], true), [3]);
        assert_eq!(values(&[("ip", 2, None)], true), [6, 7]);
        assert_eq!(values(&[("user", 0, Some(""))], false), [0; 0]);
    }

    #[test]
    fn a_filter_that_makes_no_sense_is_an_error_without_entries() {
        let broker = broker();
        let refused: [(&[Part<'_>], i16); 9] = [
            (&[("", 0, Some("x"))], 42),
            (&[("x", 0, Some("x"))], 35),
            (&[("user", 0, None)], 42),
            (&[("user", 1, Some("x"))], 42),
            (&[("user", 2, Some("x"))], 42),
            (&[("user", 3, Some("x"))], 42),
            (&[("user", 0, Some("a")), ("user", 2, None)], 42),
            (&[("ip", 2, None), ("user", 2, None)], 42),
            (&[("x", 9, Some("x")), ("", 0, Some(""))], 35),
        ];
        for (parts, code) in refused {
            let response = ask(&broker, parts, false);
            assert_eq!((response.error_code, response.entries), (code, None), "{parts:?}");
        }
    }
}
