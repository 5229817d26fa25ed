//! DescribeConfigs: returns config values and their sources.
//!
//! | resource | result |
//! |---|---|
//! | topic | every topic key, resolved through topic, broker and default values |
//! | broker by id | every broker key; static values are local, so another id gets `INVALID_REQUEST` |
//! | cluster default (empty name) | the dynamic defaults that are set |
//! | group, client metrics | every key; group keys fall back to this broker's configs |
//! | broker logger | see [`super::loggers`] |
//!
//! Internal keys are listed only when set. Values of passwords and unknown keys are always
//! redacted. A null or empty key list selects all keys. v1 adds sources and synonyms; v3 adds types
//! and, on request, Highwater's own documentation strings.

mod listener_keys;
mod response_budget;

use std::collections::{BTreeMap, BTreeSet};

use controller::config::{
    ConfigCatalogue, ConfigDef, ConfigLayers, ConfigResource, ConfigResourceType, ConfigScope,
    ConfigSource, ConfigSynonym, ConfigType, EffectiveConfig, QUOTAS,
};
use protocol::ErrorCode;
use protocol::messages::describe_configs_request::DescribeConfigsResource;
use protocol::messages::describe_configs_response::{
    DescribeConfigsResourceResult, DescribeConfigsResult, DescribeConfigsSynonym,
};
use protocol::messages::{DescribeConfigsRequest, DescribeConfigsResponse};

use crate::core::metadata_cache::MetadataCache;
use crate::core::settings::StaticConfigs;
use crate::core::topic_creation::is_valid_name;
use crate::core::{Broker, CallContext};
use response_budget::ResponseBudget;

/// The config type reported for an unknown key.
const UNKNOWN_TYPE: i8 = 0;

/// The error code and message for a rejected resource.
type Rejection = (ErrorCode, Option<String>);

pub(super) fn handle(
    core: &Broker,
    context: &CallContext,
    request: &DescribeConfigsRequest,
) -> DescribeConfigsResponse {
    let metadata = core.metadata();
    let describer = Describer {
        node: core.node.get(),
        metadata: &metadata,
        static_configs: core.replicas.static_configs(),
        with_synonyms: request.include_synonyms,
        supports_documentation: context.api_version >= 3,
        with_documentation: context.api_version >= 3 && request.include_documentation,
    };
    // Drop identical resources to limit amplification: a result is a thousand times larger than its
    // request entry, and a request can repeat an entry a million times.
    let mut described = BTreeSet::new();
    let mut resources: Vec<&DescribeConfigsResource> = request.resources.iter().collect();
    resources.retain(|resource| {
        let name = resource.resource_name.as_str();
        described.insert((resource.resource_type, name, &resource.configuration_keys))
    });
    let mut budget = ResponseBudget::default();
    let results = resources.into_iter().map(|resource| {
        let (rejection, configs) = match budget.select(resource, || describer.describe(resource)) {
            Ok(configs) => ((ErrorCode::None, Some(String::new())), configs),
            Err(rejection) => (rejection, Vec::new()),
        };
        DescribeConfigsResult {
            error_code: rejection.0.code(),
            error_message: rejection.1,
            resource_type: resource.resource_type,
            resource_name: resource.resource_name.clone(),
            configs,
            ..DescribeConfigsResult::default()
        }
    });
    DescribeConfigsResponse { results: results.collect(), ..DescribeConfigsResponse::default() }
}

fn layers<'a>(
    metadata: &'a MetadataCache,
    node: i32,
    static_configs: &'a StaticConfigs,
) -> ConfigLayers<'a> {
    ConfigLayers {
        dynamic_broker: metadata.image.configs(&ConfigResource::broker(node.into())),
        dynamic_default: metadata.image.configs(&ConfigResource::default_broker()),
        static_broker: Some(static_configs),
    }
}

struct Describer<'a> {
    node: i32,
    metadata: &'a MetadataCache,
    static_configs: &'a StaticConfigs,
    with_synonyms: bool,
    /// Whether the response version has a documentation field. It is empty for loggers.
    supports_documentation: bool,
    with_documentation: bool,
}

impl Describer<'_> {
    fn describe(
        &self,
        resource: &DescribeConfigsResource,
    ) -> Result<Vec<DescribeConfigsResourceResult>, Rejection> {
        let name = resource.resource_name.as_str();
        match ConfigResourceType::from_code(resource.resource_type) {
            Some(ConfigResourceType::Topic) => self.topic(name),
            Some(ConfigResourceType::Broker) if name.is_empty() => Ok(self.cluster_defaults()),
            Some(ConfigResourceType::Broker) => self.broker(name),
            Some(ConfigResourceType::BrokerLogger) => {
                super::loggers::describe(self.node, name, self.supports_documentation)
                    .map_err(|(code, message)| (code, Some(message)))
            }
            Some(ConfigResourceType::Group) if name.is_empty() => {
                Err(invalid("Group name must not be empty".to_owned()))
            }
            Some(ConfigResourceType::ClientMetrics) if name.is_empty() => {
                Err(invalid("Client metrics subscription name must not be empty".to_owned()))
            }
            Some(kind @ (ConfigResourceType::ClientMetrics | ConfigResourceType::Group)) => {
                Ok(self.group_or_metrics(kind, name))
            }
            None => Err(invalid(format!("unsupported resource type {}", resource.resource_type))),
        }
    }

    fn topic(&self, name: &str) -> Result<Vec<DescribeConfigsResourceResult>, Rejection> {
        if !is_valid_name(name) {
            let message = format!("invalid topic name '{name}'");
            return Err((ErrorCode::InvalidTopicException, Some(message)));
        }
        if self.metadata.image.topic_by_name(name).is_none() {
            return Err((ErrorCode::UnknownTopicOrPartition, Some(String::new())));
        }
        let own = self.metadata.image.configs(&ConfigResource::topic(name));
        let layers = layers(self.metadata, self.node, self.static_configs);
        let is_set = |def: &ConfigDef| own.is_some_and(|own| own.contains_key(def.name));
        let shown = ConfigCatalogue::topic().iter().filter(|def| !def.internal || is_set(def));
        let described = shown.map(|def| {
            let mut effective = layers.topic_config(def, own);
            if let Some(first) = def.fallbacks.first() {
                drop_indirect(&mut effective, first.key, is_set(def));
            }
            self.entry(def, effective, false)
        });
        Ok(described.collect())
    }

    fn broker(&self, name: &str) -> Result<Vec<DescribeConfigsResourceResult>, Rejection> {
        let id: i32 = name
            .parse()
            .map_err(|_| invalid(format!("broker id must be an integer, got '{name}'")))?;
        if id != self.node {
            return Err(invalid(format!(
                "broker {} cannot describe broker {id}; send the request to that broker",
                self.node
            )));
        }
        let layers = layers(self.metadata, self.node, self.static_configs);
        let is_set = |def: &ConfigDef| self.static_configs.contains_key(def.name);
        let catalogue = ConfigCatalogue::broker();
        let known = catalogue.iter().filter(|def| !def.internal || is_set(def));
        let known = known.map(|def| {
            let effective = broker_config(&layers, def);
            self.entry(def, effective, !def.is_dynamic())
        });
        let unknown = unknown_keys(&layers);
        let unknown = unknown.into_iter().map(|(key, set)| self.unknown_entry(key, &set));
        Ok(known.chain(unknown).collect())
    }

    /// The cluster-wide dynamic defaults that are explicitly set.
    fn cluster_defaults(&self) -> Vec<DescribeConfigsResourceResult> {
        let layers = ConfigLayers {
            dynamic_default: self.metadata.image.configs(&ConfigResource::default_broker()),
            ..ConfigLayers::default()
        };
        let set = layers.dynamic_default.into_iter().flatten();
        set.map(|(key, value)| match ConfigCatalogue::broker().get(key) {
            Some(def) => {
                let mut effective = layers.broker_config(def);
                effective
                    .synonyms
                    .retain(|synonym| synonym.source == ConfigSource::DynamicDefaultBroker);
                self.entry(def, effective, !def.is_dynamic())
            }
            None => self.unknown_entry(key, &[(ConfigSource::DynamicDefaultBroker, value)]),
        })
        .collect()
    }

    fn group_or_metrics(
        &self,
        kind: ConfigResourceType,
        name: &str,
    ) -> Vec<DescribeConfigsResourceResult> {
        let resource = ConfigResource { kind, name: name.into() };
        let own = self.metadata.image.configs(&resource);
        let layers = layers(self.metadata, self.node, self.static_configs);
        let (catalogue, is_group) = match kind {
            ConfigResourceType::Group => (ConfigCatalogue::group(), true),
            _ => (ConfigCatalogue::client_metrics(), false),
        };
        let is_set = |def: &ConfigDef| own.is_some_and(|own| own.contains_key(def.name));
        let shown = catalogue.iter().filter(|def| !def.internal || is_set(def));
        let described = shown.map(|def| {
            let effective = if is_group {
                layers.group_config(def, own)
            } else {
                layers.client_metrics_config(def, own)
            };
            self.entry(def, effective, false)
        });
        described.collect()
    }

    fn entry(
        &self,
        def: &ConfigDef,
        effective: EffectiveConfig,
        read_only: bool,
    ) -> DescribeConfigsResourceResult {
        let shown = |value: Option<String>| value.filter(|_| !def.sensitive);
        let synonyms = if self.with_synonyms { effective.synonyms } else { Vec::new() };
        let synonyms = synonyms.into_iter().map(|synonym: ConfigSynonym| DescribeConfigsSynonym {
            name: synonym.name.to_owned(),
            value: shown(synonym.value),
            source: synonym.source.code(),
            ..DescribeConfigsSynonym::default()
        });
        DescribeConfigsResourceResult {
            name: def.name.to_owned(),
            value: shown(effective.value),
            read_only,
            config_source: effective.source.code(),
            is_sensitive: def.sensitive,
            synonyms: synonyms.collect(),
            config_type: def.kind.code(),
            documentation: self.with_documentation.then(|| documentation(def)),
            ..DescribeConfigsResourceResult::default()
        }
    }

    /// Describes a key outside the catalogue. Unless it is a listener override or a quota, it is
    /// treated as sensitive. `set` holds its sources and values, highest precedence first.
    fn unknown_entry(
        &self,
        key: &str,
        set: &[(ConfigSource, &str)],
    ) -> DescribeConfigsResourceResult {
        if let Some(def) = listener_keys::definition(key) {
            return self.listener_entry(key, def, set);
        }
        let is_quota = QUOTAS.contains(&key);
        let shown = |value: &str| is_quota.then(|| value.to_owned());
        let synonyms = set.iter().map(|(source, value)| DescribeConfigsSynonym {
            name: key.to_owned(),
            value: shown(value),
            source: source.code(),
            ..DescribeConfigsSynonym::default()
        });
        DescribeConfigsResourceResult {
            name: key.to_owned(),
            value: set.first().and_then(|(_, value)| shown(value)),
            read_only: !is_quota,
            config_source: set.first().map_or(-1, |(source, _)| source.code()),
            is_sensitive: !is_quota,
            synonyms: if self.with_synonyms { synonyms.collect() } else { Vec::new() },
            config_type: if is_quota { ConfigType::Long.code() } else { UNKNOWN_TYPE },
            documentation: None,
            ..DescribeConfigsResourceResult::default()
        }
    }
}

/// Resolves a broker key. The first fallback of a topic key (`log.retention.ms`) keeps its own
/// value but lists the later fallbacks (`log.retention.hours`) as synonyms.
fn broker_config(layers: &ConfigLayers<'_>, def: &ConfigDef) -> EffectiveConfig {
    let mut effective = layers.broker_config(def);
    let leads = |topic: &&ConfigDef| {
        topic.fallbacks.len() > 1 && topic.fallbacks.first().is_some_and(|own| own.key == def.name)
    };
    if let Some(topic) = ConfigCatalogue::topic().iter().find(leads) {
        effective.synonyms = layers.topic_config(topic, None).synonyms;
        drop_indirect(&mut effective, def.name, false);
    }
    effective
}

/// Drops fallback synonyms that precede any value of `first`, as Kafka does. A topic whose
/// retention comes only from `log.retention.hours` has no synonyms and reports the default source.
fn drop_indirect(effective: &mut EffectiveConfig, first: &str, keep_own: bool) {
    let own = usize::from(keep_own);
    let fallbacks = effective.synonyms.iter().skip(own);
    let indirect = fallbacks.take_while(|synonym| synonym.name != first).count();
    effective.synonyms.drain(own..own + indirect);
    effective.source =
        effective.synonyms.first().map_or(ConfigSource::Default, |synonym| synonym.source);
}

/// The configured broker keys that are not in the catalogue, with their sources and values.
fn unknown_keys<'a>(layers: &ConfigLayers<'a>) -> BTreeMap<&'a str, Vec<(ConfigSource, &'a str)>> {
    let mut found: BTreeMap<&str, Vec<(ConfigSource, &str)>> = BTreeMap::new();
    for (layer, source) in [
        (layers.dynamic_broker, ConfigSource::DynamicBroker),
        (layers.dynamic_default, ConfigSource::DynamicDefaultBroker),
        (layers.static_broker, ConfigSource::StaticBroker),
    ] {
        for (key, value) in layer.into_iter().flatten() {
            if ConfigCatalogue::broker().get(key).is_none() {
                found.entry(key).or_default().push((source, value));
            }
        }
    }
    found
}

fn invalid(message: String) -> Rejection {
    (ErrorCode::InvalidRequest, Some(message))
}

/// Generates a key's documentation string.
fn documentation(def: &ConfigDef) -> String {
    let change = match def.scope {
        ConfigScope::Static => "Changing it requires a restart.",
        ConfigScope::Cluster => "Dynamically updatable per broker or cluster-wide.",
        ConfigScope::Broker => "Dynamically updatable per broker.",
        ConfigScope::Topic => "Dynamically updatable per topic.",
        ConfigScope::Group => "Dynamically updatable per group.",
        ConfigScope::Subscription => "Dynamically updatable per subscription.",
    };
    let effect = if def.honoured {
        "Supported by Highwater."
    } else {
        "Accepted and reported by Highwater, but has no effect."
    };
    format!("Type {:?}. {change} {effect}", def.kind)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::handlers::testing::TestBroker;

    const TOPIC: i8 = 2;
    const BROKER: i8 = 4;
    const CLIENT_METRICS: i8 = 16;
    const GROUP: i8 = 32;

    fn call(
        broker: &TestBroker,
        kind: i8,
        name: &str,
        keys: Option<&[&str]>,
    ) -> DescribeConfigsResult {
        let mut response = broker.call(
            4,
            DescribeConfigsRequest {
                resources: vec![DescribeConfigsResource {
                    resource_type: kind,
                    resource_name: name.to_owned(),
                    configuration_keys: keys
                        .map(|keys| keys.iter().map(|key| (*key).to_owned()).collect()),
                    ..DescribeConfigsResource::default()
                }],
                include_synonyms: true,
                ..DescribeConfigsRequest::default()
            },
        );
        response.results.remove(0)
    }

    /// One key as `value source [name=value source, ..]`.
    fn described(broker: &TestBroker, kind: i8, name: &str, key: &str) -> String {
        let result = call(broker, kind, name, Some(&[key]));
        assert_eq!(result.error_code, 0, "{:?}", result.error_message);
        assert_eq!(result.configs.len(), 1, "{key}");
        let config = &result.configs[0];
        let shown = |value: &Option<String>| value.clone().unwrap_or_else(|| "null".to_owned());
        let synonyms: Vec<String> = config
            .synonyms
            .iter()
            .map(|s| format!("{}={} {}", s.name, shown(&s.value), s.source))
            .collect();
        format!("{} {} [{}]", shown(&config.value), config.config_source, synonyms.join(", "))
    }

    /// The number of broker keys that Kafka lacks. All other expected values in these tests were
    /// measured on Kafka 4.4.0.
    const HIGHWATER_ONLY_KEYS: usize = 10;

    #[test]
    fn source_and_synonyms_follow_config_precedence() {
        let broker = TestBroker::new();
        broker.add_topic("t", 1, &[(1, &[1])]);
        let topic = |key: &str| described(&broker, TOPIC, "t", key);
        let own = |key: &str| described(&broker, BROKER, "1", key);
        assert_eq!(topic("retention.bytes"), "-1 5 [log.retention.bytes=-1 5]");
        // Only the last of three fallbacks has a value, so it is not listed as a synonym.
        assert_eq!(topic("retention.ms"), "604800000 5 []");
        assert_eq!(own("log.retention.ms"), "null 5 []");
        assert_eq!(own("log.retention.hours"), "168 5 [log.retention.hours=168 5]");

        broker.set_config(4, "", "log.retention.ms", "7777");
        broker.set_config(4, "1", "log.retention.ms", "8888");
        let layers =
            "[log.retention.ms=8888 2, log.retention.ms=7777 3, log.retention.hours=168 5]";
        assert_eq!(own("log.retention.ms"), format!("8888 2 {layers}"));
        assert_eq!(topic("retention.ms"), format!("8888 2 {layers}"));
        assert_eq!(
            described(&broker, BROKER, "", "log.retention.ms"),
            "7777 3 [log.retention.ms=7777 3]"
        );

        broker.set_config(2, "t", "retention.ms", "1000");
        let layers = layers.replacen('[', "[retention.ms=1000 1, ", 1);
        assert_eq!(topic("retention.ms"), format!("1000 1 {layers}"));
    }

    /// Measured on Kafka 4.4.0.
    #[test]
    fn groups_and_client_metrics_have_keys_whether_or_not_anything_is_set() {
        let broker = TestBroker::new();
        assert_eq!(call(&broker, GROUP, "g", None).configs.len(), 21);
        assert_eq!(call(&broker, CLIENT_METRICS, "m", None).configs.len(), 3);
        let session = || described(&broker, GROUP, "g", "consumer.session.timeout.ms");
        let fallback = "group.consumer.session.timeout.ms=45000 5";
        assert_eq!(session(), format!("45000 5 [{fallback}]"));
        broker.set_config(32, "g", "consumer.session.timeout.ms", "50000");
        let own = "consumer.session.timeout.ms=50000 8";
        assert_eq!(session(), format!("50000 8 [{own}, {fallback}]"));
        assert_eq!(
            described(&broker, GROUP, "g", "share.isolation.level"),
            "read_uncommitted 5 [share.isolation.level=read_uncommitted 5]"
        );
        let interval = || described(&broker, CLIENT_METRICS, "m", "interval.ms");
        assert_eq!(interval(), "300000 5 []");
        broker.set_config(16, "m", "interval.ms", "5000");
        assert_eq!(interval(), "5000 7 [interval.ms=5000 7]");
        for kind in [GROUP, CLIENT_METRICS] {
            assert_eq!(call(&broker, kind, "", None).error_code, 42);
        }
    }

    /// Measured on Kafka 4.4.0.
    #[test]
    fn group_lists_set_internal_keys_and_normalizes_values() {
        let broker = TestBroker::new();
        assert!(
            call(&broker, GROUP, "g", Some(&["streams.num.warmup.replicas"])).configs.is_empty()
        );
        for (key, value, shown) in [
            ("streams.num.warmup.replicas", "5", "5"),
            ("consumer.session.timeout.ms", " 50000 ", "50000"),
            ("streams.rack.aware.assignment.tags", "a , b", "a,b"),
        ] {
            broker.set_config(i32::from(GROUP), "g", key, value);
            let described = described(&broker, GROUP, "g", key);
            assert!(
                described.starts_with(&format!("{shown} 8 [{key}={shown} 8, group.{key}=")),
                "{described}"
            );
        }
        assert_eq!(call(&broker, GROUP, "g", None).configs.len(), 22);
        assert_eq!(call(&broker, GROUP, "no such group", None).configs.len(), 21);
    }

    #[test]
    fn topic_override_is_its_own_synonym() {
        let broker = TestBroker::new();
        broker.add_topic("t", 1, &[(1, &[1])]);
        broker.set_config(2, "t", "retention.ms", "1000");
        assert_eq!(described(&broker, TOPIC, "t", "retention.ms"), "1000 1 [retention.ms=1000 1]");
    }

    #[test]
    fn empty_or_null_key_list_selects_all_public_keys() {
        let broker = TestBroker::new();
        broker.add_topic("t", 1, &[(1, &[1])]);
        // Kafka 4.4.0's counts, measured.
        assert_eq!(call(&broker, TOPIC, "t", None).configs.len(), 37);
        assert_eq!(call(&broker, TOPIC, "t", Some(&[])).configs.len(), 37);
        assert_eq!(call(&broker, BROKER, "1", None).configs.len(), 350 + HIGHWATER_ONLY_KEYS);
        assert!(call(&broker, TOPIC, "t", Some(&["no.such.key"])).configs.is_empty());
        assert!(call(&broker, BROKER, "", None).configs.is_empty());
    }

    #[test]
    fn redacts_passwords_and_unknown_keys() {
        let broker = TestBroker::with_configs(&[
            ("ssl.keystore.password", "hush-hush"),
            ("plugin.key", "hush-hush"),
            ("node.id", "1"),
        ]);
        broker.set_config(4, "", "plugin.key", "hush-hush");
        let result = call(&broker, BROKER, "1", None);
        let config = |key: &str| result.configs.iter().find(|config| config.name == key).unwrap();
        assert!(!format!("{result:?}").contains("hush-hush"));
        let password = config("ssl.keystore.password");
        assert_eq!(
            (password.is_sensitive, password.config_source, password.config_type),
            (true, 4, 9)
        );
        let unknown = config("plugin.key");
        assert_eq!(
            (unknown.is_sensitive, unknown.config_source, unknown.config_type),
            (true, 3, 0)
        );
        assert_eq!(unknown.synonyms.len(), 2);
        assert!(unknown.read_only);
        let node = config("node.id");
        assert_eq!(
            (node.value.as_deref(), node.config_source, node.read_only),
            (Some("1"), 4, true)
        );
        assert!(!config("num.io.threads").read_only);
    }

    #[test]
    fn documentation_is_optional_from_v3() {
        let broker = TestBroker::new();
        broker.add_topic("t", 1, &[(1, &[1])]);
        let mut request = DescribeConfigsRequest {
            resources: vec![DescribeConfigsResource {
                resource_type: TOPIC,
                resource_name: "t".into(),
                ..DescribeConfigsResource::default()
            }],
            include_documentation: true,
            ..DescribeConfigsRequest::default()
        };
        let response = broker.call(4, request.clone());
        let configs = &response.results[0].configs;
        assert!(configs.iter().all(|config| config.documentation.is_some()));
        // Synonyms were not requested.
        assert!(configs.iter().all(|config| config.synonyms.is_empty()));
        request.include_documentation = false;
        let response = broker.call(1, request);
        assert!(response.results[0].configs.iter().all(|config| config.documentation.is_none()));
    }

    #[test]
    fn rejects_unknown_and_invalid_resources() {
        let broker = TestBroker::new();
        for (kind, name, error) in [
            (TOPIC, "nowhere", ErrorCode::UnknownTopicOrPartition),
            (TOPIC, "no name", ErrorCode::InvalidTopicException),
            (BROKER, "2", ErrorCode::InvalidRequest),
            (BROKER, "x", ErrorCode::InvalidRequest),
            (8, "1", ErrorCode::InvalidRequest),
            (16, "", ErrorCode::InvalidRequest),
            (3, "x", ErrorCode::InvalidRequest),
        ] {
            let result = call(&broker, kind, name, None);
            assert_eq!(result.error_code, error.code(), "{kind} {name}");
            assert!(result.configs.is_empty());
        }
    }

    #[test]
    fn deduplicates_identical_resources() {
        let broker = TestBroker::new();
        broker.add_topic("t", 1, &[(1, &[1])]);
        let resource = |kind: i8, name: &str, keys: Option<&str>| DescribeConfigsResource {
            resource_type: kind,
            resource_name: name.to_owned(),
            configuration_keys: keys.map(|key| vec![key.to_owned()]),
            ..DescribeConfigsResource::default()
        };
        let mut resources = vec![resource(TOPIC, "t", None); 1000];
        resources.push(resource(TOPIC, "t", Some("retention.ms")));
        resources.push(resource(BROKER, "1", None));
        resources.push(resource(TOPIC, "t", None));
        let request = DescribeConfigsRequest { resources, ..DescribeConfigsRequest::default() };
        let response = broker.call(4, request);
        let described: Vec<(&str, usize)> = response
            .results
            .iter()
            .map(|result| (result.resource_name.as_str(), result.configs.len()))
            .collect();
        assert_eq!(described, [("t", 37), ("t", 1), ("1", 350 + HIGHWATER_ONLY_KEYS)]);
    }
}
