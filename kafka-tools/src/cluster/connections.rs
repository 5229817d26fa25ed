//! Connections to brokers by address, with version negotiation.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, anyhow};
use protocol::messages::ApiVersionsResponse;
use protocol::{ApiKey, RequestBody, ResponseBody};
use testkit_client::{BrokerStatus, Client, ClientSecurity};

use super::api_versions_request;
use crate::error::{check, transient};
use crate::settings::Properties;

/// JoinGroup and SyncGroup wait for the slowest member, by default for up to five minutes.
const REBALANCE_TIMEOUT: Duration = Duration::from_secs(305);

struct Connection {
    client: Client,
    versions: ApiVersionsResponse,
}

impl Connection {
    /// The newest version of `key` that both sides support.
    fn version(&self, key: ApiKey) -> Option<i16> {
        let served = self.versions.api_keys.iter().find(|api| api.api_key == key.to_i16())?;
        Some(served.max_version.min(newest_version(key)))
    }
}

pub(super) struct Connections {
    security: ClientSecurity,
    client_id: String,
    /// The limit of one request.
    pub(super) timeout: Duration,
    /// The limit of each step of connecting. As in Kafka, it doubles whenever it expires.
    setup_timeout: Duration,
    /// `socket.connection.setup.timeout.max.ms`.
    pub(super) max_setup_timeout: Duration,
    open: BTreeMap<String, Connection>,
    /// The addresses at which a broker has responded.
    pub(super) reached: BTreeSet<String>,
    /// Since when connecting has failed, for addresses that were never reached.
    pub(super) unreachable_since: BTreeMap<String, Instant>,
    /// The bootstrap servers that have not turned out to be controllers.
    possible_brokers: BTreeSet<String>,
}

impl Connections {
    pub(super) fn new(properties: &Properties, bootstrap: &[String]) -> Result<Connections> {
        Ok(Connections {
            security: ClientSecurity::from_properties(&properties.0)?,
            client_id: properties.text("client.id").unwrap_or("adminclient-1").to_owned(),
            timeout: Duration::ZERO,
            setup_timeout: properties.millis("socket.connection.setup.timeout.ms", 5000)?,
            max_setup_timeout: properties
                .millis("socket.connection.setup.timeout.max.ms", 20_000)?,
            open: BTreeMap::new(),
            reached: BTreeSet::new(),
            unreachable_since: BTreeMap::new(),
            possible_brokers: bootstrap.iter().cloned().collect(),
        })
    }

    /// Sends a request and, if `has_response`, waits for the response.
    pub(super) fn exchange(
        &mut self,
        address: &str,
        request: RequestBody,
        has_response: bool,
    ) -> Result<Option<ResponseBody>> {
        let key = request.api_key();
        let is_rebalance = matches!(key, ApiKey::JoinGroup | ApiKey::SyncGroup);
        let timeout = if is_rebalance { REBALANCE_TIMEOUT } else { self.timeout };
        self.with_connection(address, key, timeout, |connection| {
            let version = connection.version(key).context("the broker does not support it")?;
            let client = &mut connection.client;
            let correlation_id = client.send(version, request)?;
            has_response.then(|| client.receive_body(key, version, correlation_id)).transpose()
        })
    }

    pub(super) fn status(&mut self, address: &str) -> Result<BrokerStatus> {
        let timeout = self.setup_timeout();
        self.with_connection(address, ApiKey::Metadata, timeout, |connection| {
            match connection.version(ApiKey::DescribeCluster) {
                Some(_) => connection.client.status(),
                None => Ok(BrokerStatus::default()),
            }
        })
    }

    /// Runs `action`, which sends `key`. A failed connection is dropped.
    fn with_connection<T>(
        &mut self,
        address: &str,
        key: ApiKey,
        timeout: Duration,
        action: impl FnOnce(&mut Connection) -> Result<T>,
    ) -> Result<T> {
        let mut connection = match self.open.remove(address) {
            Some(connection) => connection,
            None => self.connect(address).map_err(classify)?,
        };
        let client = &mut connection.client;
        let ready = client.set_timeout(timeout).and_then(|()| client.renew_session());
        let result = ready.and_then(|()| action(&mut connection));
        let value =
            result.with_context(|| format!("{} to {address}", key.name())).map_err(classify)?;
        self.open.insert(address.to_owned(), connection);
        Ok(value)
    }

    fn connect(&mut self, address: &str) -> Result<Connection> {
        let (started, timeout) = (Instant::now(), self.setup_timeout());
        let connected = Client::connect_with(address, timeout, &self.security);
        if connected.is_err() && !self.reached.contains(address) {
            self.unreachable_since.entry(address.to_owned()).or_insert(started);
        } else {
            self.unreachable_since.remove(address);
        }
        let connection = connected.and_then(|client| {
            let mut client = client.with_client_id(&self.client_id);
            let versions = client.call(3, api_versions_request()).with_context(|| {
                format!("{address} is starting, or security.protocol does not match its listener")
            })?;
            check(versions.error_code)?;
            let connection = Connection { client, versions };
            if connection.version(ApiKey::Metadata).is_none() {
                self.possible_brokers.remove(address);
                let error = anyhow!("{address} is a controller listener; use a broker's address");
                return Err(if self.possible_brokers.is_empty() {
                    error
                } else {
                    transient(error)
                });
            }
            Ok(connection)
        });
        if connection.is_ok() {
            self.reached.insert(address.to_owned());
        } else if started.elapsed() >= timeout {
            self.setup_timeout = self.max_setup_timeout.min(timeout * 2);
        }
        connection
    }

    fn setup_timeout(&self) -> Duration {
        self.setup_timeout.min(self.timeout).max(Duration::from_millis(1))
    }
}

/// The newest version whose fields the tools fill in. Later ones identify topics by id.
fn newest_version(key: ApiKey) -> i16 {
    match key {
        ApiKey::Produce | ApiKey::Fetch | ApiKey::Metadata => 12,
        ApiKey::OffsetCommit | ApiKey::OffsetFetch => 9,
        ApiKey::DeleteTopics => 5,
        ApiKey::ApiVersions => 3,
        key => *key.served_versions().end(),
    }
}

/// Network errors are transient. Rejected credentials and certificates are not.
fn classify(error: anyhow::Error) -> anyhow::Error {
    let io = error.chain().find_map(|cause| cause.downcast_ref::<io::Error>());
    if io.is_some_and(|io| io.kind() != io::ErrorKind::InvalidData) {
        transient(error)
    } else {
        error
    }
}
