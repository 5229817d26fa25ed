//! Describes per-listener overrides (`listener.name.<listener>.<key>`).
//!
//! An override takes its type and sensitivity from the base key, whose values follow its own in the
//! synonym list. As in Kafka 4.4.0, it is reported as read-only although it can be updated
//! dynamically.

use controller::config::{ConfigCatalogue, ConfigDef, ConfigSource};
use protocol::messages::describe_configs_response::{
    DescribeConfigsResourceResult, DescribeConfigsSynonym,
};

use super::{Describer, documentation, layers};

/// The definition of the key without its listener prefix.
pub(super) fn definition(key: &str) -> Option<&'static ConfigDef> {
    let (_, key) = key.strip_prefix("listener.name.")?.split_once('.')?;
    ConfigCatalogue::broker().get(key)
}

impl Describer<'_> {
    /// `set` holds the key's sources and values, highest precedence first.
    pub(super) fn listener_entry(
        &self,
        key: &str,
        def: &ConfigDef,
        set: &[(ConfigSource, &str)],
    ) -> DescribeConfigsResourceResult {
        let shown = |value: Option<String>| value.filter(|_| !def.sensitive);
        let synonym = |name: &str, value: Option<String>, source: ConfigSource| {
            let (name, value, source) = (name.to_owned(), shown(value), source.code());
            DescribeConfigsSynonym { name, value, source, ..DescribeConfigsSynonym::default() }
        };
        let mut synonyms = Vec::new();
        if self.with_synonyms {
            let base = layers(self.metadata, self.node, self.static_configs).broker_config(def);
            let own = set.iter().map(|(source, value)| (key, Some((*value).to_owned()), *source));
            let base = base.synonyms.into_iter();
            let base = base.map(|base| (base.name, base.value, base.source));
            synonyms.extend(own.chain(base).map(|(name, value, at)| synonym(name, value, at)));
        }
        DescribeConfigsResourceResult {
            name: key.to_owned(),
            value: shown(set.first().map(|(_, value)| (*value).to_owned())),
            read_only: true,
            config_source: set.first().map_or(-1, |(source, _)| source.code()),
            is_sensitive: def.sensitive,
            synonyms,
            config_type: def.kind.code(),
            documentation: self.with_documentation.then(|| documentation(def)),
            ..DescribeConfigsResourceResult::default()
        }
    }
}

#[cfg(test)]
mod tests {
    use protocol::messages::DescribeConfigsRequest;
    use protocol::messages::describe_configs_request::DescribeConfigsResource;

    use crate::handlers::testing::TestBroker;

    /// Measured on Kafka 4.4.0.
    #[test]
    fn listener_override_inherits_sensitivity_and_synonyms() {
        let broker = TestBroker::new();
        for (key, value) in [
            ("listener.name.tls.ssl.keystore.location", "/etc/node.pem"),
            ("listener.name.tls.ssl.keystore.password", "hush-hush"),
            ("listener.name.tls.ssl.client.auth", "required"),
            ("listener.name.tls.no.such.key", "hush-hush"),
        ] {
            broker.set_config(4, "1", key, value);
        }
        let resource = DescribeConfigsResource {
            resource_type: 4,
            resource_name: "1".into(),
            ..DescribeConfigsResource::default()
        };
        let request = DescribeConfigsRequest {
            resources: vec![resource],
            include_synonyms: true,
            ..DescribeConfigsRequest::default()
        };
        let response = broker.call(4, request);
        assert!(!format!("{response:?}").contains("hush-hush"));
        let describe = |key: &str| {
            let configs = &response.results[0].configs;
            let name = format!("listener.name.tls.{key}");
            let config = configs.iter().find(|config| config.name == name).expect("listed");
            let base = config.synonyms[1..].iter();
            let base: Vec<_> =
                base.map(|one| (one.name.as_str(), one.value.as_deref(), one.source)).collect();
            assert_eq!((config.synonyms[0].name.as_str(), config.synonyms[0].source), (&*name, 2));
            assert_eq!((config.config_source, config.read_only), (2, true), "{key}");
            (config.value.as_deref(), config.is_sensitive, config.config_type, base)
        };
        let location = Some("/etc/node.pem");
        assert_eq!(describe("ssl.keystore.location"), (location, false, 2, vec![]));
        assert_eq!(describe("ssl.keystore.password"), (None, true, 9, vec![]));
        let auth = vec![("ssl.client.auth", Some("none"), 5)];
        assert_eq!(describe("ssl.client.auth"), (Some("required"), false, 2, auth));
        assert_eq!(describe("no.such.key"), (None, true, 0, vec![]));
    }
}
