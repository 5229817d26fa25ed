//! A loopback listener for the supervisor of a cluster whose clients need TLS or SASL.
//!
//! The supervisor has none of the user's credentials, so the readiness probe, the actions and the
//! online checker connect here. So do the other brokers, unless the user has configured their link.
//!
//! The listener has one user, with a random password. With an authorizer, that is a super user.

use std::fmt;

use anyhow::{Result, ensure};
use broker::config::{HostAndPort, SecurityProtocol};
use testkit_client::{ClientSecurity, Login, Mechanism};

use crate::mesh::{MAP, append};
use crate::plan::{NodeLayout, Plan};
use crate::spec::Settings;

const LISTENER: &str = "SUPERVISOR";
const USER: &str = "highwater-supervisor";
const INTER_BROKER_LISTENER: &str = "inter.broker.listener.name";
const INTER_BROKER_MECHANISM: &str = "sasl.mechanism.inter.broker.protocol";
const INTER_BROKER_KEYS: [&str; 3] =
    [INTER_BROKER_LISTENER, INTER_BROKER_MECHANISM, "security.inter.broker.protocol"];

/// The supervisor's listener on every broker.
pub(crate) struct SupervisorListener {
    password: String,
    has_authorizer: bool,
}

impl fmt::Debug for SupervisorListener {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SupervisorListener").finish_non_exhaustive()
    }
}

impl SupervisorListener {
    /// Adds the listener to a node's configuration, which already has the user's settings.
    pub(crate) fn configure(&self, node: &NodeLayout, settings: &mut Settings) {
        if self.has_authorizer {
            let users = settings.entry("super.users".into()).or_default();
            *users = format!("User:{USER};{users}");
        }
        if !node.is_broker {
            return;
        }
        let endpoint = format!("{LISTENER}://{}", node.address(node.supervisor_port));
        append(settings, "listeners", &endpoint);
        append(settings, "advertised.listeners", &endpoint);
        append(settings, MAP, &format!("{LISTENER}:SASL_PLAINTEXT"));
        if !INTER_BROKER_KEYS.iter().any(|key| settings.contains_key(*key)) {
            settings.insert(INTER_BROKER_LISTENER.into(), LISTENER.into());
            settings.insert(INTER_BROKER_MECHANISM.into(), "PLAIN".into());
        }
        let password = &self.password;
        let jaas = format!(
            r#"PlainLoginModule required username="{USER}" password="{password}" "user_{USER}"="{password}";"#
        );
        for (key, value) in [
            ("sasl.enabled.mechanisms", "PLAIN"),
            ("plain.sasl.jaas.config", jaas.as_str()),
            ("connections.max.reauth.ms", "0"),
        ] {
            settings
                .insert(format!("listener.name.{}.{key}", LISTENER.to_lowercase()), value.into());
        }
    }
}

impl Plan {
    /// Adds the listener if the supervisor could not use the brokers' client listeners.
    pub(crate) fn add_supervisor_listener(&mut self) -> Result<()> {
        let has_authorizer = self.nodes.iter().any(|node| {
            self.settings(node).get("authorizer.class.name").is_some_and(|it| !it.trim().is_empty())
        });
        let is_needed = self.brokers().any(|node| {
            self.is_secured(node, node.client_port)
                || has_authorizer && self.needs_credentials(node)
        });
        if is_needed {
            ensure!(
                self.brokers().all(|node| node.supervisor_port != 0),
                "the supervisor's listeners need ports above 65535; choose a lower first port"
            );
            let password = format!("{:032x}", rand::random::<u128>());
            self.supervisor_listener = Some(SupervisorListener { password, has_authorizer });
        }
        Ok(())
    }

    /// Whether the user's clients of a broker need TLS or SASL.
    pub(crate) fn needs_credentials(&self, node: &NodeLayout) -> bool {
        let external = node.external.as_ref().map(|external| external.bound.port());
        self.is_secured(node, external.unwrap_or(node.client_port))
    }

    /// Whether a node's listener on `port` uses TLS or SASL. The configuration cannot be parsed as a
    /// whole yet, because it may lack a valid listener between brokers.
    fn is_secured(&self, node: &NodeLayout, port: u16) -> bool {
        let settings = self.settings(node);
        let pairs = |key: &str, separator: &'static str| {
            settings[key].split(',').filter_map(move |entry| entry.split_once(separator))
        };
        let is_on_port =
            |address: &str| HostAndPort::parse(address.trim()).is_some_and(|it| it.port == port);
        pairs("listeners", "://").filter(|(_, address)| is_on_port(address)).any(|(listener, _)| {
            let own = pairs(MAP, ":")
                .filter(|(name, _)| name.trim().eq_ignore_ascii_case(listener.trim()));
            own.filter_map(|(_, protocol)| SecurityProtocol::from_name(protocol.trim()))
                .any(|protocol| protocol != SecurityProtocol::Plaintext)
        })
    }

    /// The address at which the supervisor reaches a broker.
    pub(crate) fn supervisor_address(&self, node: &NodeLayout) -> String {
        match self.supervisor_listener {
            Some(_) => node.address(node.supervisor_port),
            None => node.client_address(),
        }
    }

    /// The credentials for [`Plan::supervisor_address`].
    pub(crate) fn supervisor_security(&self) -> ClientSecurity {
        let password = self.supervisor_listener.as_ref().map(|it| &it.password);
        let mut security = ClientSecurity::default();
        security.login = password.map(|password| Login::new(Mechanism::Plain, USER, password));
        security
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ClusterSpec;

    const AUTHORIZER: (&str, &str) = ("authorizer.class.name", "StandardAuthorizer");

    fn plan(bind: &str, sets: &[(&str, &str)]) -> Plan {
        let settings = sets.iter().map(|(key, value)| ((*key).into(), (*value).into())).collect();
        let (bind, first_port) = (bind.parse().unwrap(), Some(9092));
        let spec = ClusterSpec { brokers: 1, first_port, bind, settings, ..Default::default() };
        let mut plan = Plan::new(&spec).unwrap();
        plan.add_supervisor_listener().unwrap();
        plan
    }

    #[test]
    fn it_exists_only_where_the_client_listeners_would_reject_the_supervisor() {
        let external = (MAP, "PLAINTEXT:PLAINTEXT,EXTERNAL:SSL,CONTROLLER:PLAINTEXT");
        let own = ("listeners", "in://:9092,CONTROLLER://:9093");
        for (bind, sets, is_expected) in [
            ("127.0.0.1", &[AUTHORIZER][..], false),
            ("127.0.0.1", &[(MAP, "plaintext : SSL,CONTROLLER:PLAINTEXT")], true),
            ("127.0.0.1", &[own, (MAP, "IN:SASL_SSL,CONTROLLER:PLAINTEXT")], true),
            ("0.0.0.0", &[external], false),
            ("0.0.0.0", &[external, AUTHORIZER], true),
        ] {
            assert_eq!(plan(bind, sets).supervisor_listener.is_some(), is_expected, "{sets:?}");
        }
    }

    #[test]
    fn it_stays_on_loopback_and_keeps_the_users_settings() {
        let map = (MAP, "PLAINTEXT:SSL,EXTERNAL:SSL,CONTROLLER:PLAINTEXT");
        let link = (INTER_BROKER_LISTENER, "PLAINTEXT");
        let plan = plan("0.0.0.0", &[map, link, AUTHORIZER, ("super.users", "User:admin")]);
        let settings = plan.settings(&plan.nodes[0]);
        assert!(settings["listeners"].ends_with(",SUPERVISOR://127.0.0.1:9098"));
        assert_eq!(settings[INTER_BROKER_LISTENER], "PLAINTEXT");
        assert_eq!(settings["super.users"], "User:highwater-supervisor;User:admin");
        let password = &plan.supervisor_listener.as_ref().unwrap().password;
        assert!(!format!("{plan:?} {:?}", plan.supervisor_security()).contains(password));
    }
}
