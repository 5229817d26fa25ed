//! Chooses the broker that a client reads metadata from.
//!
//! A broker that is partitioned from the quorum keeps serving its last metadata, in which it may
//! still be a leader and coordinator. A client that always returned to it would never recover.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use anyhow::{Error, Result, anyhow, ensure};
use broker::host::HEALTH_TAG;
use protocol::messages::DescribeClusterRequest;
use protocol::{ErrorCode, UnknownTaggedField};

use crate::{Client, INTERNAL_CLIENT_ID, metadata_request};

/// A broker that failed is tried last for this many times as long as the failure took. That bounds
/// the share of time spent on addresses that drop packets.
const DEFERRAL_FACTOR: u32 = 4;

/// What a broker reports about itself and its cluster.
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct BrokerStatus {
    /// The advertised addresses of the live brokers.
    pub brokers: Vec<String>,
    /// See [`Client::quorum_wait`]. If it is set, the broker's metadata may be stale.
    pub quorum_wait: Option<String>,
}

/// The bootstrap servers and the brokers learned from them, in the order in which they are tried.
#[derive(Debug)]
pub struct Bootstrap {
    addresses: Vec<String>,
    deferred_until: BTreeMap<String, Instant>,
}

/// Formats `HOST:PORT`, with brackets around an IPv6 address.
pub fn address_of(host: &str, port: i32) -> String {
    if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") }
}

impl Client {
    /// What the node is waiting for, if it is not following the metadata quorum. Only Highwater
    /// reports this.
    pub fn quorum_wait(&mut self) -> Result<Option<String>> {
        let field = UnknownTaggedField { tag: HEALTH_TAG, data: Default::default() };
        let request =
            DescribeClusterRequest { unknown_tagged_fields: vec![field], ..Default::default() };
        let response = self.call(0, request)?;
        ensure!(
            response.error_code != ErrorCode::UnsupportedEndpointType.code(),
            "it is a controller listener; use a broker's address"
        );
        let fields = response.unknown_tagged_fields;
        let wait = fields.iter().find(|field| field.tag == HEALTH_TAG && !field.data.is_empty());
        Ok(wait.map(|wait| String::from_utf8_lossy(&wait.data).escape_debug().to_string()))
    }

    /// Reads the broker's status with internal requests, which use up no client fault.
    #[doc(hidden)]
    pub fn status(&mut self) -> Result<BrokerStatus> {
        let client_id = std::mem::replace(&mut self.client_id, INTERNAL_CLIENT_ID.to_owned());
        let status = self.call(11, metadata_request(Some(&[]))).and_then(|metadata| {
            let brokers = metadata.brokers.iter().map(|one| address_of(&one.host, one.port));
            Ok(BrokerStatus { brokers: brokers.collect(), quorum_wait: self.quorum_wait()? })
        });
        self.client_id = client_id;
        status
    }
}

impl Bootstrap {
    /// Starts with the bootstrap servers, of which the first is preferred.
    pub fn new(addresses: Vec<String>) -> Bootstrap {
        Bootstrap { addresses, deferred_until: BTreeMap::new() }
    }

    /// Makes the preferred broker the last choice. A client calls this after any failure, because
    /// not every broker knows or reports that its metadata is stale.
    pub fn rotate(&mut self) {
        if !self.addresses.is_empty() {
            self.addresses.rotate_left(1);
        }
    }

    /// Returns the first broker that follows the quorum, or else the first that responds, and
    /// prefers it from now on. An error of `status_of` that is not retriable ends the search.
    pub fn select(
        &mut self,
        status_of: &mut dyn FnMut(&str) -> Result<BrokerStatus>,
        is_retriable: fn(&Error) -> bool,
    ) -> Result<(String, BrokerStatus)> {
        let (mut tried, mut selected, mut first_error) = (Vec::new(), None, None);
        while let Some(address) = self.next_candidate(&tried, selected.is_none()) {
            tried.push(address.clone());
            let started = Instant::now();
            match status_of(&address) {
                Ok(status) => {
                    self.learn(&status.brokers);
                    if status.quorum_wait.is_none() {
                        selected = Some((address, status));
                        break;
                    }
                    selected.get_or_insert((address, status));
                }
                Err(error) if is_retriable(&error) => {
                    let until = Instant::now() + started.elapsed() * DEFERRAL_FACTOR;
                    self.deferred_until.insert(address, until);
                    first_error.get_or_insert(error);
                }
                Err(error) => return Err(error),
            }
        }
        let Some((address, status)) = selected else {
            return Err(first_error.unwrap_or_else(|| anyhow!("there is no bootstrap server")));
        };
        let position = self.addresses.iter().position(|known| *known == address);
        self.addresses.rotate_left(position.unwrap_or(0));
        Ok((address, status))
    }

    fn next_candidate(&self, tried: &[String], includes_deferred: bool) -> Option<String> {
        let now = Instant::now();
        let mut untried = self.addresses.iter().filter(|address| !tried.contains(address));
        let is_due =
            |address: &&String| self.deferred_until.get(*address).is_none_or(|at| *at <= now);
        let due = untried.clone().find(is_due);
        due.or_else(|| untried.next().filter(|_| includes_deferred)).cloned()
    }

    fn learn(&mut self, brokers: &[String]) {
        for address in brokers {
            if !self.addresses.contains(address) {
                self.addresses.push(address.clone());
            }
        }
    }

    /// Runs `query` on a plaintext connection to the selected broker. If that fails, it moves on to
    /// the next, up to once for each known address.
    pub(crate) fn query<T>(
        &mut self,
        timeout: Duration,
        query: impl Fn(&mut Client) -> Result<T>,
    ) -> Result<T> {
        let mut failures = 0;
        loop {
            let mut clients = BTreeMap::new();
            let mut status_of = |address: &str| {
                let client = Client::connect(address, timeout)?;
                clients.entry(address.to_owned()).or_insert(client).status()
            };
            let (address, _) = self.select(&mut status_of, |_| true)?;
            let client = clients.get_mut(&address).ok_or_else(|| anyhow!("not connected"))?;
            let result = query(client);
            failures += 1;
            if result.is_ok() || failures >= self.addresses.len() {
                return result;
            }
            self.rotate();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Selects among brokers a, b and c, of which some are stale and some are down.
    fn select(bootstrap: &mut Bootstrap, stale: &str, down: &str) -> Result<String> {
        let mut status_of = |address: &str| {
            anyhow::ensure!(!down.contains(address), "{address} is down");
            Ok(BrokerStatus {
                brokers: ["a", "b", "c"].map(str::to_owned).to_vec(),
                quorum_wait: stale.contains(address).then(|| "waiting".to_owned()),
            })
        };
        Ok(bootstrap.select(&mut status_of, |_| true)?.0)
    }

    #[test]
    fn a_stale_broker_is_selected_only_if_no_other_follows_the_quorum() {
        let selected = |stale, down| select(&mut Bootstrap::new(vec!["a".into()]), stale, down);
        assert_eq!(selected("", "").unwrap(), "a");
        assert_eq!(selected("a", "").unwrap(), "b");
        assert_eq!(selected("a", "b").unwrap(), "c");
        assert_eq!(selected("ac", "b").unwrap(), "a");
        assert_eq!(selected("", "a").unwrap_err().to_string(), "a is down");
    }

    #[test]
    fn failures_lead_through_all_brokers() {
        let mut bootstrap = Bootstrap::new(vec!["b".into()]);
        for expected in ["b", "a", "c", "b"] {
            for _ in 0..2 {
                assert_eq!(select(&mut bootstrap, "", "").unwrap(), expected);
            }
            bootstrap.rotate();
        }
    }

    #[test]
    fn a_deferred_broker_is_tried_only_if_no_other_responds() {
        let mut bootstrap = Bootstrap::new(vec!["a".into(), "b".into()]);
        bootstrap.deferred_until.insert("a".into(), Instant::now() + Duration::from_secs(3600));
        assert_eq!(select(&mut bootstrap, "bc", "").unwrap(), "b");
        assert_eq!(select(&mut bootstrap, "", "bc").unwrap(), "a");
    }
}
