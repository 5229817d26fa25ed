//! The voter set of the metadata quorum (KIP-853), stored in the metadata log itself.
//!
//! Without a voter set in the log, the quorum is static and every node uses the same
//! `controller.quorum.voters`. Once written, the set changes one node at a time: a new member
//! replicates as a learner (an observer, in Kafka's terms) and votes after catching up (Q06). A
//! voter is identified by node id and directory id, so a node with a replaced disk is a different
//! voter.

use std::collections::BTreeMap;

use protocol::ErrorCode;
use protocol::types::{NodeId, Uuid};

use crate::collections::insert_all;
use crate::records::{self, Endpoint, MetadataRecord, uuid_of};

/// A controller's endpoint for one listener.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct VoterEndpoint {
    /// The listener's name (`controller.listener.names`).
    pub listener: String,
    /// A host name or address.
    pub host: String,
    /// The port of its gRPC service.
    pub port: u16,
}

impl VoterEndpoint {
    /// Formats as `host:port`, with IPv6 addresses in brackets.
    pub fn address(&self) -> String {
        if self.host.contains(':') {
            format!("[{}]:{}", self.host, self.port)
        } else {
            format!("{}:{}", self.host, self.port)
        }
    }
}

/// One member of the quorum.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Voter {
    /// Its node id.
    pub node_id: NodeId,
    /// The metadata log's `directory.id` from `meta.properties`, or zero if not tracked.
    pub directory_id: Uuid,
    /// Its listener endpoints.
    pub endpoints: Vec<VoterEndpoint>,
    /// Whether it is a non-voting learner.
    pub is_observer: bool,
}

/// Quorum members by id. Empty for a static quorum.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct VoterSet {
    members: BTreeMap<NodeId, Voter>,
}

impl VoterSet {
    /// Creates a set from `members`.
    pub fn new(members: impl IntoIterator<Item = Voter>) -> Self {
        Self { members: insert_all(members.into_iter().map(|voter| (voter.node_id, voter))) }
    }

    /// True for a static quorum, and for a dynamic one before its initial set is written.
    pub fn is_empty(&self) -> bool {
        self.members.is_empty()
    }

    /// All members, including learners, ordered by id.
    pub fn members(&self) -> impl Iterator<Item = &Voter> {
        self.members.values()
    }

    /// Voting members, ordered by id.
    pub fn voters(&self) -> impl Iterator<Item = &Voter> {
        self.members().filter(|member| !member.is_observer)
    }

    /// The non-voting member that is catching up, if any.
    pub fn learner(&self) -> Option<&Voter> {
        self.members().find(|member| member.is_observer)
    }

    /// Looks up a member.
    pub fn get(&self, id: NodeId) -> Option<&Voter> {
        self.members.get(&id)
    }

    /// Whether `directory_id` is consistent with the entry for `id`. Zero matches any directory,
    /// and unknown ids always match.
    pub fn admits(&self, id: NodeId, directory_id: Uuid) -> bool {
        self.get(id).is_none_or(|known| {
            known.directory_id == Uuid::ZERO
                || directory_id == Uuid::ZERO
                || known.directory_id == directory_id
        })
    }

    /// Returns the set with `learner` added as a non-voting member.
    ///
    /// # Errors
    /// `DUPLICATE_VOTER` if its node id is present, with any directory.
    pub fn with_learner(&self, learner: Voter) -> Result<Self, ErrorCode> {
        if self.members.contains_key(&learner.node_id) {
            return Err(ErrorCode::DuplicateVoter);
        }
        let mut set = self.clone();
        set.members.insert(learner.node_id, Voter { is_observer: true, ..learner });
        Ok(set)
    }

    /// Returns the set with the learner promoted to voter.
    pub fn with_learner_promoted(&self) -> Self {
        let voting = |member: &Voter| Voter { is_observer: false, ..member.clone() };
        Self::new(self.members().map(voting))
    }

    /// Returns the set without the given member.
    ///
    /// # Errors
    /// `VOTER_NOT_FOUND` if no member matches both ids, or it is the last voter.
    pub fn without(&self, id: NodeId, directory_id: Uuid) -> Result<Self, ErrorCode> {
        let directory_matches =
            self.get(id).is_some_and(|known| known.directory_id == directory_id);
        let mut set = self.clone();
        set.members.remove(&id);
        if directory_matches && set.voters().next().is_some() {
            Ok(set)
        } else {
            Err(ErrorCode::VoterNotFound)
        }
    }

    /// Converts the set to its metadata record.
    pub fn to_record(&self) -> records::Voters {
        let endpoint = |endpoint: &VoterEndpoint| Endpoint {
            listener: endpoint.listener.clone(),
            host: endpoint.host.clone(),
            port: u32::from(endpoint.port),
            security_protocol: 0,
        };
        let voter = |voter: &Voter| records::Voter {
            node_id: voter.node_id.get(),
            directory_id: Some(voter.directory_id.into()),
            endpoints: voter.endpoints.iter().map(endpoint).collect(),
            is_observer: voter.is_observer,
        };
        records::Voters { voters: self.members().map(voter).collect() }
    }

    /// The inverse of [`VoterSet::to_record`]. Skips members with invalid ids and endpoints with
    /// invalid ports.
    pub fn from_record(record: &records::Voters) -> Self {
        let endpoint = |endpoint: &Endpoint| {
            Some(VoterEndpoint {
                listener: endpoint.listener.clone(),
                host: endpoint.host.clone(),
                port: u16::try_from(endpoint.port).ok()?,
            })
        };
        let voters = record.voters.iter().filter(|voter| voter.node_id >= 0);
        Self::new(voters.map(|voter| Voter {
            node_id: NodeId(voter.node_id),
            directory_id: uuid_of(&voter.directory_id),
            endpoints: voter.endpoints.iter().filter_map(endpoint).collect(),
            is_observer: voter.is_observer,
        }))
    }

    /// The last voter set in a batch, if any.
    pub(crate) fn from_records(records: &[MetadataRecord]) -> Option<Self> {
        records.iter().rev().find_map(|record| match &record.kind {
            Some(records::Kind::Voters(voters)) => Some(Self::from_record(voters)),
            _ => None,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn voter(id: i32, directory: u8) -> Voter {
        let endpoint =
            VoterEndpoint { listener: "CONTROLLER".into(), host: "::1".into(), port: 9093 };
        Voter {
            node_id: NodeId(id),
            directory_id: Uuid([directory; 16]),
            endpoints: vec![endpoint],
            is_observer: false,
        }
    }

    #[test]
    fn learner_does_not_vote_until_promoted() {
        let set = VoterSet::new([voter(1, 1)]).with_learner(voter(2, 2)).expect("a free id");
        assert_eq!(set.voters().count(), 1);
        assert_eq!(set.learner().map(|voter| voter.node_id), Some(NodeId(2)));
        let set = set.with_learner_promoted();
        assert_eq!((set.voters().count(), set.learner()), (2, None));
        assert_eq!(set.with_learner(voter(2, 3)), Err(ErrorCode::DuplicateVoter));
    }

    #[test]
    fn removal_requires_matching_directory_and_keeps_last_voter() {
        let set = VoterSet::new([voter(1, 1), voter(2, 2)]);
        assert_eq!(set.without(NodeId(2), Uuid([9; 16])), Err(ErrorCode::VoterNotFound));
        assert!(!set.admits(NodeId(2), Uuid([9; 16])));
        let set = set.without(NodeId(2), Uuid([2; 16])).expect("known");
        assert_eq!(set.without(NodeId(1), Uuid([1; 16])), Err(ErrorCode::VoterNotFound));
    }

    #[test]
    fn voter_set_round_trips() {
        let set = VoterSet::new([voter(1, 1)]).with_learner(voter(2, 2)).expect("a free id");
        assert_eq!(VoterSet::from_record(&set.to_record()), set);
        assert_eq!(voter(1, 1).endpoints[0].address(), "[::1]:9093");
    }
}
