//! Chooses the controller to contact: the configured ones at first, then the voters listed in the
//! metadata (KIP-853). If all voters fail, their addresses may be stale, so the configured
//! controllers are tried again.

use protocol::types::NodeId;
use tonic::transport::Channel;

use crate::handshake::Connector;
use crate::rpc::{peers, tls};
use crate::voters::VoterSet;

/// Failed attempts per voter before falling back to the configured controllers.
const ATTEMPTS_PER_VOTER: usize = 2;

/// A controller and its channel.
#[derive(Clone, Debug)]
pub(super) struct Target {
    /// The node id, or a unique negative placeholder until it is known.
    pub(super) id: NodeId,
    pub(super) address: String,
    pub(super) channel: Channel,
}

/// Known controllers and the choice of the next target.
#[derive(Debug, Default)]
pub(super) struct Router {
    /// Never empty. The voters come first, once they are known.
    targets: Vec<Target>,
    /// The number of leading `targets` that are voters from the metadata.
    voters: usize,
    /// The configured controllers, each with a unique negative id.
    configured: Vec<Target>,
    /// Consecutive failed attempts.
    failures: usize,
    /// The last known leader and its epoch.
    pub(super) leader: Option<(NodeId, i32)>,
    /// Round-robin position, used while no leader is known.
    next: usize,
}

fn target(
    id: NodeId,
    address: &str,
    tls: Option<&Connector>,
) -> Result<Target, tonic::transport::Error> {
    let channel = tls::connect_lazy(peers::endpoint(address)?, tls);
    Ok(Target { id, address: address.to_owned(), channel })
}

impl Router {
    /// Creates lazy channels without connecting.
    pub(super) fn new(
        controllers: &[(NodeId, String)],
        tls: Option<&Connector>,
    ) -> Result<Self, String> {
        let targets = controllers.iter().map(|(id, address)| {
            target(*id, address, tls).map_err(|error| format!("{address}: {error}"))
        });
        let targets: Vec<_> = targets.collect::<Result<_, _>>()?;
        let placeholder =
            |(id, target): (i32, &Target)| Target { id: NodeId(id), ..target.clone() };
        let configured = (i32::MIN..).zip(&targets).map(placeholder).collect();
        Ok(Self { targets, configured, ..Self::default() })
    }

    /// The leader, or the next one to try.
    pub(super) fn target(&self) -> Target {
        // The leader's address in the metadata may be stale.
        let leader = self.leader.filter(|_| self.voters == 0 || !self.voters_exhausted());
        let leader = leader.and_then(|(id, _)| self.get(id));
        leader.unwrap_or(&self.targets[self.next % self.candidate_count()]).clone()
    }

    /// The number of targets in the round-robin.
    fn candidate_count(&self) -> usize {
        if self.voters_exhausted() { self.targets.len() } else { self.voters }
    }

    fn voters_exhausted(&self) -> bool {
        self.failures >= ATTEMPTS_PER_VOTER * self.voters
    }

    pub(super) fn get(&self, id: NodeId) -> Option<&Target> {
        self.targets.iter().find(|target| target.id == id)
    }

    /// Records the leader, unless its epoch is stale.
    pub(super) fn update_leader(&mut self, leader: i32, epoch: i32) {
        if leader >= 0 && self.leader.is_none_or(|(_, known)| epoch >= known) {
            self.leader = Some((NodeId(leader), epoch));
        }
    }

    /// Records that `id` served a request and is therefore the leader.
    pub(super) fn record_success(&mut self, id: NodeId, epoch: i32) {
        if id.get() >= 0 {
            self.failures = 0;
            self.update_leader(id.get(), epoch);
        }
    }

    /// Records a failure of `id` and advances to the next target.
    pub(super) fn try_next(&mut self, id: NodeId) {
        if self.leader.is_some_and(|(leader, _)| leader == id) {
            self.leader = None;
        }
        let at = self.targets.iter().position(|target| target.id == id).unwrap_or(self.next);
        self.failures += 1;
        self.next = (at + 1) % self.candidate_count();
    }

    /// Resolves a placeholder id. Its address overrides the one in the metadata.
    pub(super) fn resolve_id(&mut self, placeholder: NodeId, id: NodeId) {
        if placeholder.get() >= 0 || id.get() < 0 || self.get(placeholder).is_none() {
            return;
        }
        for target in &mut self.targets {
            if target.id == placeholder {
                target.id = id;
            } else if target.id == id {
                target.id = placeholder;
            }
        }
    }

    /// Replaces the targets with `voters`, if there are any. The configured controllers remain as
    /// fallbacks.
    pub(super) fn update_voters(&mut self, voters: &VoterSet, tls: Option<&Connector>) {
        let mut targets = Vec::new();
        for voter in voters.voters() {
            let Some(address) = voter.endpoints.first().map(|endpoint| endpoint.address()) else {
                continue;
            };
            let known = self.get(voter.node_id).filter(|known| known.address == address);
            let known = known.cloned().map_or_else(|| target(voter.node_id, &address, tls), Ok);
            match known {
                Ok(target) => targets.push(target),
                Err(error) => tracing::warn!(%address, %error, "invalid controller address"),
            }
        }
        if targets.is_empty() {
            return;
        }
        self.voters = targets.len();
        let is_another = |old: &&Target| targets.iter().all(|new| new.address != old.address);
        let others: Vec<_> = self.configured.iter().filter(is_another).cloned().collect();
        targets.extend(others);
        self.targets = targets;
    }
}

#[cfg(test)]
mod tests {
    use protocol::types::Uuid;

    use super::*;
    use crate::voters::{Voter, VoterEndpoint};

    fn voters(ids: &[i32]) -> VoterSet {
        VoterSet::new(ids.iter().map(|id| Voter {
            node_id: NodeId(*id),
            directory_id: Uuid([*id as u8; 16]),
            endpoints: vec![VoterEndpoint {
                listener: "CONTROLLER".into(),
                host: "localhost".into(),
                port: 9000 + *id as u16,
            }],
            is_observer: false,
        }))
    }

    #[tokio::test]
    async fn voters_from_metadata_replace_bootstrap_controllers() {
        let mut router =
            Router::new(&[(NodeId(-2), "localhost:9001".into())], None).expect("valid");
        router.resolve_id(NodeId(-2), NodeId(1));
        assert_eq!(router.target().id, NodeId(1));
        router.update_voters(&VoterSet::default(), None);
        assert_eq!(router.target().id, NodeId(1), "a static quorum records no voters");
        router.update_voters(&voters(&[2, 4]), None);
        router.update_leader(4, 7);
        assert_eq!(router.target().id, NodeId(4));
        router.try_next(NodeId(4));
        assert_eq!(router.target().id, NodeId(2), "node 1 is no longer tried");
    }

    #[tokio::test]
    async fn falls_back_to_bootstrap_controllers_when_all_voters_fail() {
        let mut router = Router::new(&[(NodeId(1), "localhost:9001".into())], None).expect("valid");
        router.update_voters(&voters(&[2, 4]), None);
        let mut tried = Vec::new();
        for _ in 0..7 {
            let target = router.target();
            router.try_next(target.id);
            tried.push(target.address);
        }
        let ports: Vec<_> = tried.iter().map(|address| &address["localhost:900".len()..]).collect();
        assert_eq!(ports, ["2", "4", "2", "4", "1", "2", "4"]);
        router.update_leader(4, 7);
        assert_eq!(router.target().address, "localhost:9001", "the leader's address is stale");
        router.resolve_id(router.target().id, NodeId(4));
        router.record_success(NodeId(4), 7);
        assert_eq!(router.target().address, "localhost:9001", "the leader's new address is kept");
    }
}
