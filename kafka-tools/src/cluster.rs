//! Connections to a cluster: routing, version negotiation and retries.

use std::collections::BTreeMap;
use std::io;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, anyhow, bail, ensure};
use protocol::messages::{
    ApiVersionsRequest, ApiVersionsResponse, MetadataRequest, MetadataResponse,
};
use protocol::{ApiKey, Request, RequestBody, ResponseBody};
use testkit_client::{
    Client, ClientSecurity, CoordinatorType, describe_quorum_request, find_coordinator_request,
    metadata_request,
};

use crate::error::{check, check_with, is_retriable, transient};
use crate::invocation::Context;
use crate::settings::{Properties, bootstrap_addresses};

/// The brokers of `highwater up`.
const LOCAL_CLUSTER: &str = "127.0.0.1:9092,127.0.0.1:9094,127.0.0.1:9096";
/// A local cluster that is starting is ready well within this time.
const LOCAL_TIMEOUT_MS: u64 = 5000;
/// How long a tool retries before it reports what it is waiting for.
const REPORT_AFTER: Duration = Duration::from_secs(2);
const MAX_BACKOFF: Duration = Duration::from_millis(250);
/// The longest wait for the brokers to apply a change.
const PROPAGATION_TIMEOUT: Duration = Duration::from_secs(2);
/// JoinGroup and SyncGroup wait for the slowest member, by default for up to five minutes.
const REBALANCE_TIMEOUT: Duration = Duration::from_secs(305);

/// Where a request goes.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Target<'a> {
    /// Any reachable broker, bootstrap servers first.
    Any,
    Broker(i32),
    /// The coordinator of this group.
    Coordinator(&'a str),
}

struct Connection {
    client: Client,
    versions: ApiVersionsResponse,
}

/// A client of one cluster. It connects on first use.
pub(crate) struct Cluster {
    /// The bootstrap servers, followed by the brokers seen since.
    bootstrap: Vec<String>,
    is_local_default: bool,
    security: ClientSecurity,
    client_id: String,
    /// `request.timeout.ms`: the limit of one attempt.
    pub(crate) request_timeout: Duration,
    /// `default.api.timeout.ms`: the limit of all attempts at one operation.
    pub(crate) timeout: Duration,
    /// Whether a caller is retrying already.
    is_in_attempt: bool,
    /// Whether any broker has responded so far.
    pub(crate) has_connected: bool,
    stop: &'static AtomicBool,
    /// By address, and by whether the connection has the timeout of a rebalance.
    connections: BTreeMap<(String, bool), Connection>,
    /// The address that last served [`Target::Any`].
    preferred: Option<String>,
    brokers: BTreeMap<i32, String>,
    coordinators: BTreeMap<String, (i32, String)>,
}

impl Cluster {
    pub(crate) fn new(properties: &Properties, context: &Context<'_>) -> Result<Cluster> {
        let servers = properties.text("bootstrap.servers");
        ensure!(servers.is_some() || context.defaults_to_local, "--bootstrap-server is required");
        let default_ms = if servers.is_some() { 60_000 } else { LOCAL_TIMEOUT_MS };
        Ok(Cluster {
            bootstrap: bootstrap_addresses(servers.unwrap_or(LOCAL_CLUSTER))?,
            is_local_default: servers.is_none(),
            security: ClientSecurity::from_properties(&properties.0)?,
            client_id: properties.text("client.id").unwrap_or("adminclient-1").to_owned(),
            request_timeout: properties.millis("request.timeout.ms", 30_000)?,
            timeout: properties.millis("default.api.timeout.ms", default_ms)?,
            is_in_attempt: false,
            has_connected: false,
            stop: context.stop,
            connections: BTreeMap::new(),
            preferred: None,
            brokers: BTreeMap::new(),
            coordinators: BTreeMap::new(),
        })
    }

    pub(crate) fn is_stopping(&self) -> bool {
        self.stop.load(Ordering::Relaxed)
    }

    /// The `timeout_ms` field of requests.
    pub(crate) fn timeout_ms(&self) -> i32 {
        self.request_timeout.as_millis() as i32
    }

    /// Repeats `attempt` until it succeeds, fails with an error that is not retriable, or times
    /// out. A nested call makes one attempt and leaves the retries to the outer one.
    pub(crate) fn retry<T>(
        &mut self,
        mut attempt: impl FnMut(&mut Cluster) -> Result<T>,
    ) -> Result<T> {
        let mut value = None;
        self.repeat(&mut |cluster| attempt(cluster).map(|result| value = Some(result)))?;
        value.context("no attempt was made")
    }

    fn repeat(&mut self, attempt: &mut dyn FnMut(&mut Cluster) -> Result<()>) -> Result<()> {
        if self.is_in_attempt {
            return attempt(self);
        }
        let (started, mut backoff, mut reported) = (Instant::now(), MAX_BACKOFF / 16, false);
        loop {
            self.begin_attempt();
            let result = attempt(self);
            self.end_attempt(result.is_err());
            let error = match result {
                Err(error) if is_retriable(&error) => error,
                result => return result,
            };
            ensure!(!self.is_stopping(), "interrupted: {error:#}");
            if started.elapsed() >= self.timeout {
                let hint = match self.is_local_default && !self.has_connected {
                    true => "; start a cluster with `highwater up`, or pass --bootstrap-server",
                    false => "",
                };
                bail!("timed out after {} ms: {error:#}{hint}", self.timeout.as_millis());
            }
            if !reported && started.elapsed() >= REPORT_AFTER {
                eprintln!("WARN retrying: {error:#}");
                reported = true;
            }
            std::thread::sleep(backoff);
            backoff = MAX_BACKOFF.min(backoff * 2);
        }
    }

    /// Until [`Cluster::end_attempt`], [`Cluster::retry`] makes only one attempt.
    pub(crate) fn begin_attempt(&mut self) {
        self.is_in_attempt = true;
    }

    /// After a failure, coordinators and broker addresses are looked up again.
    pub(crate) fn end_attempt(&mut self, has_failed: bool) {
        self.is_in_attempt = false;
        if has_failed {
            self.coordinators.clear();
            self.brokers.clear();
        }
    }

    /// Sends a request once and waits for the response.
    pub(crate) fn send<R: Request>(&mut self, to: Target<'_>, request: R) -> Result<R::Response> {
        Ok(self.exchange(to, request.into())?.try_into()?)
    }

    /// Sends a request that has no response: Produce with acks=0.
    pub(crate) fn send_only(&mut self, broker: i32, request: RequestBody) -> Result<()> {
        let address = self.address_of(broker)?;
        self.with_connection(&address, request.api_key(), &mut |client, version| {
            client.send(version, request.clone()).map(drop)
        })
    }

    fn exchange(&mut self, to: Target<'_>, request: RequestBody) -> Result<ResponseBody> {
        let address = match to {
            Target::Any => return self.exchange_with_any(&request),
            Target::Broker(id) => self.address_of(id)?,
            Target::Coordinator(group) => self.coordinator(group)?.1,
        };
        self.exchange_with(&address, &request)
    }

    fn exchange_with_any(&mut self, request: &RequestBody) -> Result<ResponseBody> {
        let mut candidates: Vec<String> = self.preferred.take().into_iter().collect();
        for address in &self.bootstrap {
            if !candidates.contains(address) {
                candidates.push(address.clone());
            }
        }
        let mut first_error = None;
        for address in candidates {
            match self.exchange_with(&address, request) {
                Ok(response) => {
                    if let ResponseBody::Metadata(metadata) = &response {
                        self.learn_brokers(metadata);
                    }
                    self.preferred = Some(address);
                    return Ok(response);
                }
                Err(error) if is_retriable(&error) => first_error = first_error.or(Some(error)),
                Err(error) => return Err(error),
            }
        }
        Err(first_error.context("there is no bootstrap server")?)
    }

    fn learn_brokers(&mut self, metadata: &MetadataResponse) {
        let brokers = metadata.brokers.iter();
        self.brokers = brokers.map(|one| (one.node_id, address(&one.host, one.port))).collect();
        for address in self.brokers.values() {
            if !self.bootstrap.contains(address) {
                self.bootstrap.push(address.clone());
            }
        }
    }

    fn exchange_with(&mut self, address: &str, request: &RequestBody) -> Result<ResponseBody> {
        let (key, mut response) = (request.api_key(), None);
        self.with_connection(address, key, &mut |client, version| {
            let correlation_id = client.send(version, request.clone())?;
            response = Some(client.receive_body(key, version, correlation_id)?);
            Ok(())
        })?;
        response.context("no response")
    }

    /// Runs `action` with a connection and the version of `key`. A failed connection is dropped.
    fn with_connection(
        &mut self,
        address: &str,
        key: ApiKey,
        action: &mut dyn FnMut(&mut Client, i16) -> Result<()>,
    ) -> Result<()> {
        let is_rebalance = matches!(key, ApiKey::JoinGroup | ApiKey::SyncGroup);
        let slot = (address.to_owned(), is_rebalance);
        let mut connection = match self.connections.remove(&slot) {
            Some(connection) => connection,
            None => self.connect(address, is_rebalance).map_err(classify)?,
        };
        self.has_connected = true;
        let served = connection.versions.api_keys.iter().find(|api| api.api_key == key.to_i16());
        let served =
            served.with_context(|| format!("{address} does not support {}", key.name()))?;
        let version = served.max_version.min(newest_version(key));
        let client = &mut connection.client;
        let result = client.renew_session().and_then(|()| action(client, version));
        result.with_context(|| format!("{} to {address}", key.name())).map_err(classify)?;
        self.connections.insert(slot, connection);
        Ok(())
    }

    fn connect(&self, address: &str, is_rebalance: bool) -> Result<Connection> {
        // A broker that does not respond must leave time to try the others.
        let usual = self.request_timeout.min(self.timeout / 2).max(Duration::from_secs(1));
        let timeout = if is_rebalance { REBALANCE_TIMEOUT } else { usual };
        let mut client =
            Client::connect_with(address, timeout, &self.security)?.with_client_id(&self.client_id);
        let versions = client.call(3, api_versions_request()).with_context(|| {
            format!("{address} is starting, or security.protocol does not match its listener")
        })?;
        check(versions.error_code)?;
        Ok(Connection { client, versions })
    }

    fn address_of(&mut self, broker: i32) -> Result<String> {
        if !self.brokers.contains_key(&broker) {
            self.exchange_with_any(&metadata_request(Some(&[])).into())?;
        }
        let found = self.brokers.get(&broker).cloned();
        found.ok_or_else(|| transient(anyhow!("broker {broker} is not available")))
    }

    /// The id and address of a group's coordinator.
    pub(crate) fn coordinator(&mut self, group: &str) -> Result<(i32, String)> {
        if let Some(known) = self.coordinators.get(group) {
            return Ok(known.clone());
        }
        let request = find_coordinator_request(CoordinatorType::Group, group);
        let found = only(self.send(Target::Any, request)?.coordinators)?;
        check_with(found.error_code, &found.error_message)?;
        let coordinator = (found.node_id, address(&found.host, found.port));
        self.coordinators.insert(group.to_owned(), coordinator.clone());
        Ok(coordinator)
    }

    /// The live brokers and the given topics, or all topics.
    pub(crate) fn metadata(&mut self, topics: Option<&[&str]>) -> Result<MetadataResponse> {
        self.metadata_for(&metadata_request(topics))
    }

    pub(crate) fn metadata_for(&mut self, request: &MetadataRequest) -> Result<MetadataResponse> {
        self.retry(|cluster| {
            let mut metadata = cluster.send(Target::Any, request.clone())?;
            if metadata.brokers.is_empty() {
                return Err(transient(anyhow!("the cluster has no live broker")));
            }
            metadata.brokers.sort_by_key(|broker| broker.node_id);
            metadata.topics.sort_by(|one, other| one.name.cmp(&other.name));
            for topic in &mut metadata.topics {
                topic.partitions.sort_by_key(|partition| partition.partition_index);
            }
            Ok(metadata)
        })
    }

    /// Waits briefly until the brokers have applied the metadata that is committed now. These tools
    /// start in milliseconds, so a script's next command would otherwise overtake a change.
    pub(crate) fn await_propagation(&mut self) {
        self.timeout = PROPAGATION_TIMEOUT;
        if self.poll_brokers().is_err() {
            // The principal may not describe the quorum, or an advertised address is unreachable.
            std::thread::sleep(MAX_BACKOFF);
        }
    }

    fn poll_brokers(&mut self) -> Result<()> {
        let deadline = Instant::now() + PROPAGATION_TIMEOUT;
        let quorum = self.send(Target::Any, describe_quorum_request())?;
        let last_offset = only(only(quorum.topics)?.partitions)?.high_watermark - 1;
        let brokers = self.send(Target::Any, metadata_request(Some(&[])))?.brokers;
        let targets = brokers.iter().map(|broker| Target::Broker(broker.node_id));
        for target in [Target::Any].into_iter().chain(targets) {
            // A broker reports the offset of its metadata as the epoch of its features.
            while self.send(target, api_versions_request())?.finalized_features_epoch < last_offset
            {
                ensure!(Instant::now() < deadline, "a broker is lagging");
                std::thread::sleep(Duration::from_millis(5));
            }
        }
        Ok(())
    }
}

/// The only element of a response to a request with one element.
pub(crate) fn only<T>(elements: Vec<T>) -> Result<T> {
    elements.into_iter().next().context("the response is empty")
}

pub(crate) fn api_versions_request() -> ApiVersionsRequest {
    ApiVersionsRequest {
        client_software_name: "highwater".into(),
        client_software_version: env!("CARGO_PKG_VERSION").into(),
        ..Default::default()
    }
}

fn address(host: &str, port: i32) -> String {
    if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") }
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
