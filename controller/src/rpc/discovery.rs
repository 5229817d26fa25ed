//! Lets a node with empty directories learn the cluster id from the controllers.
//!
//! The request is a DescribeCluster call without a cluster id. A voter that is itself still asking
//! responds with an empty id, so that the voters of a new cluster find out that none has one.
//! The lowest of them then chooses the id, and the others learn it from that voter. A silent voter may
//! have an id, so the search waits for it however long that takes.

use std::collections::{BTreeMap, BTreeSet};
use std::pin::Pin;
use std::time::Duration;

use protocol::ApiKey;
use protocol::messages::ResponseBody;
use protocol::types::NodeId;
use tokio::net::TcpListener;
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use super::proto::CallRequest;
use super::{ControlSecurity, ControllerHandle, WaitLog, peers, server};
use crate::handshake::Connector;
use crate::tasks::TaskGroup;

const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(2);
const INITIAL_BACKOFF: Duration = Duration::from_millis(2);
const MAX_BACKOFF: Duration = Duration::from_millis(200);
/// How long peers get to close their connections before the controller takes over the port.
const CLOSE_TIMEOUT: Duration = Duration::from_millis(200);

/// A search for the cluster id.
#[derive(Debug)]
pub struct Discovery {
    node: NodeId,
    controllers: BTreeSet<String>,
    security: ControlSecurity,
    /// On an initial voter, its controller listener.
    listener: Option<TcpListener>,
    /// Whether this node chooses the id of a new cluster.
    is_lowest_voter: bool,
}

impl Discovery {
    /// Prepares to query the `controllers`, given as `host:port`, until one of them has an id.
    pub fn new(node: NodeId, controllers: BTreeSet<String>, security: ControlSecurity) -> Self {
        Self { node, controllers, security, listener: None, is_lowest_voter: false }
    }

    /// Makes this node an initial voter, and the controllers its fellow voters, to which it responds
    /// on `listener`. Only the lowest voter gives up once none has an id: voters that spell the
    /// quorum's addresses differently would derive different ones.
    pub fn for_voter(self, listener: TcpListener, is_lowest_voter: bool) -> Self {
        Self { listener: Some(listener), is_lowest_voter, ..self }
    }

    /// Returns the cluster's id, or `None` if the cluster is new. The listener is closed by then.
    #[inline(never)]
    pub fn run(mut self) -> Pin<Box<dyn Future<Output = Option<String>> + Send>> {
        Box::pin(async move {
            let Some(listener) = self.listener.take() else {
                return self.query_all().await;
            };
            let (stop, stopped) = oneshot::channel();
            let (handle, tls) = (ControllerHandle::unformatted(), self.security.server.clone());
            let mut service = server::spawn(&TaskGroup::current(), handle, listener, tls, stopped);
            let cluster_id = self.query_all().await;
            let _ = stop.send(());
            if timeout(CLOSE_TIMEOUT, &mut service).await.is_err() {
                service.abort();
                let _ = service.await;
            }
            cluster_id
        })
    }

    async fn query_all(&self) -> Option<String> {
        let (sender, mut responses) = mpsc::channel(1);
        let mut tasks = JoinSet::new();
        // The controllers that have not responded, with the last error.
        let mut silent = BTreeMap::new();
        for address in &self.controllers {
            tasks.spawn(query_repeatedly(
                address.clone(),
                self.security.client.clone(),
                sender.clone(),
            ));
            silent.insert(address.clone(), "no response".to_owned());
        }
        let mut log = WaitLog::new(self.node, "node");
        loop {
            if self.is_lowest_voter && silent.is_empty() {
                return None;
            }
            log.observe(Some(describe_wait(&silent)));
            match timeout(MAX_BACKOFF, responses.recv()).await {
                Ok(Some((_, Ok(cluster_id)))) if !cluster_id.is_empty() => return Some(cluster_id),
                Ok(Some((address, Ok(_)))) => {
                    silent.remove(&address);
                }
                Ok(Some((address, Err(error)))) => {
                    silent.entry(address).and_modify(|last| *last = error);
                }
                Ok(None) | Err(_) => {}
            }
        }
    }
}

fn describe_wait(silent: &BTreeMap<String, String>) -> String {
    let mut text = "waiting for a controller to provide the cluster id".to_owned();
    for (address, error) in silent {
        text += &format!("; {address}: {error}");
    }
    if !silent.is_empty() {
        text += ". A new cluster forms only once all its voters are running";
    }
    text
}

type Response = (String, Result<String, String>);

async fn query_repeatedly(
    address: String,
    tls: Option<Connector>,
    responses: mpsc::Sender<Response>,
) {
    let mut backoff = INITIAL_BACKOFF;
    loop {
        let response = timeout(ATTEMPT_TIMEOUT, query(&address, tls.as_ref())).await;
        let response = response.unwrap_or_else(|_| Err("timed out".to_owned()));
        if responses.send((address.clone(), response)).await.is_err() {
            return;
        }
        sleep(backoff).await;
        backoff = (backoff + backoff / 4).min(MAX_BACKOFF);
    }
}

async fn query(address: &str, tls: Option<&Connector>) -> Result<String, String> {
    let mut client = peers::connect(address, tls).await.map_err(|error| root_cause(&error))?;
    let request = CallRequest { api_key: ApiKey::DescribeCluster as i32, ..Default::default() };
    let body = match client.call(request).await {
        Ok(response) => response.into_inner().body,
        Err(status) => return id_in_rejection(status.message()).ok_or(status.message().to_owned()),
    };
    match ResponseBody::from_bytes(ApiKey::DescribeCluster, 0, body) {
        Ok(ResponseBody::DescribeCluster(response)) => Ok(response.cluster_id),
        _ => Err("invalid response".to_owned()),
    }
}

/// An older controller rejects the request, but names its cluster in one of two wordings.
fn id_in_rejection(message: &str) -> Option<String> {
    let text = message.strip_prefix("INCONSISTENT_CLUSTER_ID: ")?;
    let id = match text.strip_prefix("this is cluster ") {
        Some(rest) => rest.rsplit_once(", not")?.0,
        None => text.split_once("this cluster's id ")?.1,
    };
    Some(id.to_owned())
}

fn root_cause(mut error: &(dyn std::error::Error + 'static)) -> String {
    while let Some(source) = error.source() {
        error = source;
    }
    error.to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn id_is_read_from_the_rejection_of_a_released_controller() {
        let message = "INCONSISTENT_CLUSTER_ID: this is cluster jAJBXY5Awe63HdLMD0QInA, not ";
        assert_eq!(id_in_rejection(message).as_deref(), Some("jAJBXY5Awe63HdLMD0QInA"));
        let message = "INCONSISTENT_CLUSTER_ID: cluster id  does not match this cluster's id a";
        assert_eq!(id_in_rejection(message).as_deref(), Some("a"));
        assert_eq!(id_in_rejection("the controller stopped"), None);
    }

    #[tokio::test]
    async fn the_lowest_of_unformatted_voters_finds_that_the_cluster_is_new() {
        let mut listeners = Vec::new();
        for _ in 0..3 {
            listeners.push(TcpListener::bind("127.0.0.1:0").await.unwrap());
        }
        let address = |listener: &TcpListener| listener.local_addr().unwrap().to_string();
        let all: BTreeSet<_> = listeners.iter().map(address).collect();
        let mut searches = JoinSet::new();
        for (id, listener) in (1..).zip(listeners) {
            let own = address(&listener);
            let others = all.iter().filter(|other| **other != own).cloned().collect();
            let discovery = Discovery::new(NodeId(id), others, ControlSecurity::default());
            let search = discovery.for_voter(listener, id == 1).run();
            searches.spawn(async move { (id, search.await) });
        }
        // The others only finish once the lowest has a controller that responds.
        let first = timeout(Duration::from_secs(60), searches.join_next()).await;
        assert_eq!(first.unwrap().unwrap().unwrap(), (1, None));
    }
}
