//! A listener's own value of a broker key (`listener.name.<listener>.<key>`) is told as one of that key: its
//! type, whether it is a secret, and behind the values that are set for the listener what it stands before.
//! It is called read-only, though it can change at run time, as Kafka 4.4.0 calls it.

use controller::config::{ConfigCatalogue, ConfigDef, ConfigSource};
use protocol::messages::describe_configs_response::{
    DescribeConfigsResourceResult, DescribeConfigsSynonym,
};

use super::{Describer, documentation, layers};

/// What the key is without its listener.
pub(super) fn definition(key: &str) -> Option<&'static ConfigDef> {
    let (_, key) = key.strip_prefix("listener.name.")?.split_once('.')?;
    ConfigCatalogue::broker().get(key)
}

impl Describer<'_> {
    /// `set` are the layers that have the key with its values, the strongest first.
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
            let behind = layers(self.metadata, self.node, self.static_configs).broker_config(def);
            let own = set.iter().map(|(source, value)| (key, Some((*value).to_owned()), *source));
            let behind = behind.synonyms.into_iter();
            let behind = behind.map(|behind| (behind.name, behind.value, behind.source));
            synonyms.extend(own.chain(behind).map(|(name, value, at)| synonym(name, value, at)));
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
    fn a_listeners_key_is_as_secret_as_the_key_and_stands_before_its_values() {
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
        let response = broker.ask(4, request);
        assert!(!format!("{response:?}").contains("hush-hush"));
        let told = |key: &str| {
            let configs = &response.results[0].configs;
            let name = format!("listener.name.tls.{key}");
            let config = configs.iter().find(|config| config.name == name).expect("told");
            let behind = config.synonyms[1..].iter();
            let behind: Vec<_> =
                behind.map(|one| (one.name.as_str(), one.value.as_deref(), one.source)).collect();
            assert_eq!((config.synonyms[0].name.as_str(), config.synonyms[0].source), (&*name, 2));
            assert_eq!((config.config_source, config.read_only), (2, true), "{key}");
            (config.value.as_deref(), config.is_sensitive, config.config_type, behind)
        };
        let location = Some("/etc/node.pem");
        assert_eq!(told("ssl.keystore.location"), (location, false, 2, vec![]));
        assert_eq!(told("ssl.keystore.password"), (None, true, 9, vec![]));
        let auth = vec![("ssl.client.auth", Some("none"), 5)];
        assert_eq!(told("ssl.client.auth"), (Some("required"), false, 2, auth));
        assert_eq!(told("no.such.key"), (None, true, 0, vec![]));
    }
}
