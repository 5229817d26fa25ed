//! DescribeClientQuotas (KIP-546): returns the matching quotas from this broker's metadata.
//!
//! Each filter component selects an entity type (user, client id or IP) and matches an exact name
//! (0), the default (1) or either (2). An entity must match every component and, with `strict`,
//! have no other parts. v1 only adds flexible encoding.

use std::collections::BTreeMap;

use controller::image::quota::{QuotaEntity, QuotaName, QuotaValues};
use protocol::ErrorCode;
use protocol::messages::describe_client_quotas_request::ComponentData;
use protocol::messages::describe_client_quotas_response::{EntityData, EntryData, ValueData};
use protocol::messages::{DescribeClientQuotasRequest, DescribeClientQuotasResponse};

use crate::core::Broker;

const EXACT: i8 = 0;
const DEFAULT: i8 = 1;
const ANY: i8 = 2;

/// The name to match, or `None` to match any.
type NameFilter = Option<QuotaName>;

pub(super) fn handle(
    core: &Broker,
    request: &DescribeClientQuotasRequest,
) -> DescribeClientQuotasResponse {
    let filters = match filters(&request.components) {
        Ok(filters) => filters,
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
    let matching = metadata.image.client_quotas().filter(|(entity, _)| {
        let has = |(kind, name): (&&str, &NameFilter)| match (entity.part(kind), name) {
            (Some(own), Some(name)) => own == name,
            (own, None) => own.is_some(),
            (None, Some(_)) => false,
        };
        filters.iter().all(has) && (!request.strict || entity.parts().count() == filters.len())
    });
    let entries = matching.map(|(entity, quotas)| EntryData {
        entity: entity.parts().map(entity_data).collect(),
        values: values(quotas),
        ..Default::default()
    });
    DescribeClientQuotasResponse {
        error_message: Some(String::new()),
        entries: Some(entries.collect()),
        ..Default::default()
    }
}

/// An entity's quotas in the order of Kafka's `HashMap`, if one request has set them all. The
/// fourth key doubles that table, which moves the producer's rate to the front.
fn values(quotas: &QuotaValues) -> Vec<ValueData> {
    let value_data = |(key, value): (&String, &f64)| ValueData {
        key: key.clone(),
        value: *value,
        ..Default::default()
    };
    let mut values: Vec<ValueData> = quotas.iter().map(value_data).collect();
    // The other keys stay in alphabetical order.
    let comes_first = values.len() > 3;
    values.sort_by_key(|quota| (quota.key == "producer_byte_rate") != comes_first);
    values
}

fn entity_data((kind, name): (&'static str, &QuotaName)) -> EntityData {
    EntityData {
        entity_type: kind.to_owned(),
        entity_name: name.name().map(str::to_owned),
        ..Default::default()
    }
}

fn filters(
    components: &[ComponentData],
) -> Result<BTreeMap<&str, NameFilter>, (ErrorCode, String)> {
    let invalid = |message: String| Err((ErrorCode::InvalidRequest, message));
    let mut filters = BTreeMap::new();
    for component in components {
        let kind = component.entity_type.as_str();
        if kind.is_empty() {
            return invalid("filter component has an empty entity type".into());
        }
        if filters.contains_key(kind) {
            return invalid(format!("duplicate filter component for entity type {kind}"));
        }
        if ![QuotaEntity::CLIENT_ID, QuotaEntity::USER, QuotaEntity::IP].contains(&kind) {
            let message = format!("unsupported quota entity type {kind:?}");
            return Err((ErrorCode::UnsupportedVersion, message));
        }
        let name = match (component.match_type, &component.r#match) {
            (EXACT, Some(name)) => Some(QuotaName::of(Some(name))),
            (DEFAULT, None) => Some(QuotaName::Default),
            (ANY, None) => None,
            (EXACT, None) => return invalid(format!("an exact match on {kind} requires a name")),
            (DEFAULT | ANY, Some(_)) => {
                return invalid(format!("only an exact match on {kind} may specify a name"));
            }
            (other, _) => return invalid(format!("unknown match type {other}")),
        };
        filters.insert(kind, name);
    }
    if filters.contains_key(QuotaEntity::IP) && filters.len() > 1 {
        return invalid("an IP filter cannot be combined with a user or client id filter".into());
    }
    Ok(filters)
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

    fn call(broker: &TestBroker, parts: &[Part<'_>], strict: bool) -> DescribeClientQuotasResponse {
        let components = parts.iter().map(|(kind, match_type, name)| ComponentData {
            entity_type: (*kind).to_owned(),
            match_type: *match_type,
            r#match: name.map(str::to_owned),
            ..Default::default()
        });
        let components = components.collect();
        broker.call(1, DescribeClientQuotasRequest { components, strict, ..Default::default() })
    }

    /// Measured on Kafka 4.4.0.
    #[test]
    fn exact_default_any_and_strict_matching() {
        let broker = broker();
        let values = |parts: &[Part<'_>], strict| -> Vec<i32> {
            let entries = call(&broker, parts, strict).entries.expect("no error");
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
    fn quotas_are_in_kafkas_order() {
        let (consumer, producer) = ("consumer_byte_rate", "producer_byte_rate");
        let (request, mutation) = ("request_percentage", "controller_mutation_rate");
        for expected in [
            &[consumer, request, producer][..],
            &[request, producer],
            &[consumer, mutation, producer],
            &[consumer, mutation, request],
            &[producer, consumer, mutation, request],
        ] {
            let broker = TestBroker::new();
            for key in expected.iter().rev() {
                let (user, key) = (Some(RawName { name: None }), (*key).to_owned());
                let quota = ClientQuota { client_id: None, user, ip: None, key, value: Some(1.0) };
                broker.apply(&[quota.into()]);
            }
            let entries = call(&broker, &[], false).entries.expect("no error");
            let keys: Vec<&str> = entries[0].values.iter().map(|one| one.key.as_str()).collect();
            assert_eq!(keys, expected);
        }
    }

    #[test]
    fn invalid_filter_returns_error_without_entries() {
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
            let response = call(&broker, parts, false);
            assert_eq!((response.error_code, response.entries), (code, None), "{parts:?}");
        }
    }
}
