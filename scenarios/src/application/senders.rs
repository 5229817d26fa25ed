//! Decides which command a connection belongs to, also if it closes before the system can be asked.
//!
//! A broker's id for a connection includes its ports, which lead to the process group behind it.
//! Each journal entry can therefore name its service, or else the workload or the check.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Weak;

use testkit::model::internal::MAIN_SERVICE;
use testkit::model::journal::Sender;

use super::command::UserCommand;
use super::sockets::{Holder, Ports, holders, likely_holders};

/// The commands of one run, and what their connections have shown.
#[derive(Debug, Default)]
pub(super) struct Senders {
    /// The process group of each running command. An entry expires when its group is killed.
    pub(super) groups: Vec<(Weak<u32>, Sender)>,
    /// The client ids of the connections that were open in a process outside those groups.
    pub(super) outsiders: BTreeSet<String>,
    /// The program's service, if it has only one.
    only_service: Option<String>,
    is_application: bool,
    /// For a request that a broker handles after its connection has closed.
    by_ports: BTreeMap<Ports, Sender>,
    /// The last sender with each client id, or `None` if several commands use it.
    by_client_id: BTreeMap<String, Option<Sender>>,
}

impl Senders {
    pub(super) fn new(command: &UserCommand) -> Self {
        let services = Vec::from_iter(command.service_names());
        let only_service = (services.len() == 1).then(|| services[0].to_owned());
        Self { only_service, is_application: command.is_application(), ..Self::default() }
    }

    pub(super) fn identify(&mut self, ports: Ports, client_id: &str) -> Sender {
        let running = self.groups.iter().filter_map(|(id, sender)| Some((*id.upgrade()?, sender)));
        let running = BTreeMap::from_iter(running);
        let ids = Vec::from_iter(running.keys().copied());
        // Asking the system takes milliseconds, and would not find a client in a container.
        let holder = match ids[..] {
            [only] if self.only_service.is_some() || running[&only].helper.is_some() => {
                Holder::Member(only)
            }
            _ if self.outsiders.contains(client_id) => likely_holders(&[ports], &ids)[0],
            _ => holders(&[ports], &ids)[0],
        };
        match holder {
            Holder::Member(id) | Holder::Descendant(id) => {
                let sender = running[&id].clone();
                self.remember(ports, client_id, &sender);
                sender
            }
            Holder::Unknown => self.infer(ports, client_id),
            Holder::Other | Holder::Unavailable => {
                self.outsiders.insert(client_id.to_owned());
                of_service((!self.is_application).then(|| MAIN_SERVICE.to_owned()))
            }
        }
    }

    fn remember(&mut self, ports: Ports, client_id: &str, sender: &Sender) {
        self.by_ports.insert(ports, sender.clone());
        let last = self.by_client_id.entry(client_id.to_owned()).or_insert(Some(sender.clone()));
        let is_same =
            |last: &Sender| (&last.service, &last.helper) == (&sender.service, &sender.helper);
        *last = last.as_ref().is_some_and(is_same).then(|| sender.clone());
    }

    /// The sender of a connection that has closed.
    fn infer(&self, ports: Ports, client_id: &str) -> Sender {
        let known =
            self.by_ports.get(&ports).or(self.by_client_id.get(client_id).and_then(Option::as_ref));
        known.cloned().unwrap_or_else(|| of_service(self.only_service.clone()))
    }
}

fn of_service(service: Option<String>) -> Sender {
    let mut sender = Sender::default();
    sender.service = service;
    sender
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_closed_connection_belongs_to_the_only_service_with_its_ports_or_its_client_id() {
        let mut senders = Senders::default();
        let [pay, ship] = ["pay", "ship"].map(|name| of_service(Some(name.to_owned())));
        senders.remember((1, 10), "payments", &pay);
        senders.remember((1, 11), "rdkafka", &pay);
        senders.remember((1, 12), "rdkafka", &ship);
        assert_eq!(senders.identify((1, 13), "payments"), pay);
        assert_eq!(senders.identify((1, 12), "rdkafka"), ship);
        assert_eq!(senders.identify((1, 13), "rdkafka"), Sender::default());
        assert!(senders.outsiders.is_empty());
    }
}
