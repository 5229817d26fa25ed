//! A loopback listener and a login for a supervised cluster that has TLS, SASL or an authorizer.
//!
//! The supervisor has none of the user's credentials, so if clients need any, the readiness probe,
//! the actions and the online checker connect here. The nodes use the same login on the controller
//! listener and between brokers, unless the user has secured or configured that link.
//!
//! The login has a random password. With an authorizer, it is a super user.

use anyhow::{Result, ensure};
use broker::config::{GeneratedLogin, HostAndPort, SecurityProtocol};
use testkit_client::{ClientSecurity, Login, Mechanism};

use crate::mesh::{MAP, append};
use crate::plan::{NodeLayout, Plan};
use crate::spec::Settings;

pub(crate) const LISTENER: &str = "SUPERVISOR";
const USER: &str = "highwater-supervisor";
const INTER_BROKER_LISTENER: &str = "inter.broker.listener.name";
const INTER_BROKER_MECHANISM: &str = "sasl.mechanism.inter.broker.protocol";
const INTER_BROKER_KEYS: [&str; 3] =
    [INTER_BROKER_LISTENER, INTER_BROKER_MECHANISM, "security.inter.broker.protocol"];

/// The supervisor's listener on every broker.
#[derive(Debug)]
pub(crate) struct SupervisorListener {
    login: GeneratedLogin,
    /// Whether the supervisor connects here too. Otherwise it is a client like any other.
    serves_supervisor: bool,
}

impl SupervisorListener {
    /// Adds the listener to a node's configuration, which already has the user's settings.
    pub(crate) fn configure(&self, node: &NodeLayout, settings: &mut Settings) {
        self.login.authenticate_node(settings);
        if !node.is_broker {
            return;
        }
        let endpoint = format!("{LISTENER}://{}", node.address(node.supervisor_port));
        append(settings, "listeners", &endpoint);
        append(settings, "advertised.listeners", &endpoint);
        self.login.require_on(LISTENER, settings);
        if !INTER_BROKER_KEYS.iter().any(|key| settings.contains_key(*key)) {
            settings.insert(INTER_BROKER_LISTENER.into(), LISTENER.into());
            settings.insert(INTER_BROKER_MECHANISM.into(), "PLAIN".into());
        }
    }
}

impl Plan {
    /// Adds the listener if the nodes need a login, or the supervisor could not use the brokers'
    /// client listeners.
    pub(crate) fn add_supervisor_listener(&mut self) -> Result<()> {
        let has_authorizer = self.nodes.iter().any(|node| {
            self.settings(node).get("authorizer.class.name").is_some_and(|it| !it.trim().is_empty())
        });
        let serves_supervisor = self.brokers().any(|node| {
            self.is_secured(node, node.client_port)
                || has_authorizer && self.needs_credentials(node)
        });
        if serves_supervisor || has_authorizer {
            ensure!(
                self.brokers().all(|node| node.supervisor_port != 0),
                "the supervisor's listeners need ports above 65535; choose a lower first port"
            );
            let login = GeneratedLogin::new(USER);
            self.supervisor_listener = Some(SupervisorListener { login, serves_supervisor });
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

    /// The supervisor's own login, if it needs one.
    fn supervisor_login(&self) -> Option<&GeneratedLogin> {
        let listener = self.supervisor_listener.as_ref()?;
        listener.serves_supervisor.then_some(&listener.login)
    }

    /// The address at which the supervisor reaches a broker.
    pub(crate) fn supervisor_address(&self, node: &NodeLayout) -> String {
        match self.supervisor_login() {
            Some(_) => node.address(node.supervisor_port),
            None => node.client_address(),
        }
    }

    /// A broker's address and the credentials with which no ACL restricts the supervisor.
    pub(crate) fn super_user_access(&self, node: &NodeLayout) -> (String, ClientSecurity) {
        let mut security = ClientSecurity::default();
        let Some(listener) = &self.supervisor_listener else {
            return (node.client_address(), security);
        };
        security.login = Some(Login::new(Mechanism::Plain, USER, listener.login.password()));
        (node.address(node.supervisor_port), security)
    }

    /// The credentials for [`Plan::supervisor_address`].
    pub(crate) fn supervisor_security(&self) -> ClientSecurity {
        let password = self.supervisor_login().map(GeneratedLogin::password);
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
    fn the_supervisor_uses_it_only_where_the_client_listeners_would_reject_it() {
        let external = (MAP, "PLAINTEXT:PLAINTEXT,EXTERNAL:SSL,CONTROLLER:PLAINTEXT");
        let own = ("listeners", "in://:9092,CONTROLLER://:9093");
        for (bind, sets, is_expected) in [
            ("127.0.0.1", &[AUTHORIZER][..], false),
            ("127.0.0.1", &[(MAP, "plaintext : SSL,CONTROLLER:PLAINTEXT")], true),
            ("127.0.0.1", &[own, (MAP, "IN:SASL_SSL,CONTROLLER:PLAINTEXT")], true),
            ("0.0.0.0", &[external], false),
            ("0.0.0.0", &[external, AUTHORIZER], true),
        ] {
            assert_eq!(plan(bind, sets).supervisor_login().is_some(), is_expected, "{sets:?}");
        }
    }

    #[test]
    fn nodes_log_in_to_the_controller_unless_the_cluster_is_open_or_the_user_has_secured_it() {
        let map = |protocols| (MAP, protocols);
        for (sets, expected) in [
            (&[][..], "CONTROLLER:PLAINTEXT"),
            (&[AUTHORIZER], "CONTROLLER:SASL_PLAINTEXT"),
            (&[map("PLAINTEXT:SASL_SSL,controller : PLAINTEXT")], "CONTROLLER:SASL_PLAINTEXT"),
            (&[AUTHORIZER, map("PLAINTEXT:PLAINTEXT,CONTROLLER:SSL")], "CONTROLLER:SSL"),
        ] {
            let plan = plan("127.0.0.1", sets);
            let protocols = plan.settings(&plan.nodes[0])[MAP].to_uppercase();
            let own = protocols.split(',').filter(|entry| entry.starts_with("CONTROLLER"));
            assert_eq!(Vec::from_iter(own), [expected], "{sets:?}");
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
        let password = plan.supervisor_login().unwrap().password();
        assert!(!format!("{plan:?} {:?}", plan.supervisor_security()).contains(password));
    }
}
