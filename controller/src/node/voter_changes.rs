//! AddRaftVoter and RemoveRaftVoter: dynamic quorum membership (Q06, KIP-853).
//!
//! Changes are serialized. The next is rejected until the previous one has committed and its new
//! member, if any, has been promoted or has timed out. A new member starts as a non-voting learner
//! and catches up in rounds, each targeting the log end at the start of the round. It is promoted
//! when a round takes less than an election timeout, so it never stalls commits.
//!
//! Membership can change only once the log contains a voter set. The first leader of a dynamic
//! quorum writes it after learning every voter's directory id. A static quorum never writes one.

use protocol::ErrorCode;
use protocol::messages::add_raft_voter_request::AddRaftVoterRequest;
use protocol::messages::add_raft_voter_response::AddRaftVoterResponse;
use protocol::messages::remove_raft_voter_request::RemoveRaftVoterRequest;
use protocol::messages::remove_raft_voter_response::RemoveRaftVoterResponse;
use protocol::messages::{RequestBody, ResponseBody};
use protocol::types::{NodeId, Uuid};
use replication::time::{Instant, Now};
use std::time::Duration;

use super::{Attempt, ControllerNode, Receipt, ReplyToken};
use crate::quorum::QuorumStorage;
use crate::voters::{Voter, VoterEndpoint, VoterSet};

/// Catch-up timeout for a learner added by a previous leader, whose request timeout is unknown.
const INHERITED_CATCH_UP_TIMEOUT: Duration = Duration::from_secs(30);
/// Upper bound on the timeout of an AddRaftVoter request.
const MAX_CATCH_UP_TIMEOUT: Duration = Duration::from_secs(600);

/// Limit on requests waiting for one learner. Each retry adds one.
const MAX_WAITING: usize = 100;

/// The error code and message of a rejected voter change.
type Rejection = (ErrorCode, String);

/// Progress of a learner that is catching up.
#[derive(Debug)]
pub(super) struct Joining {
    /// When the addition times out.
    deadline: Instant,
    /// Target offset and start time of the current round. `None` until the learner's record
    /// commits.
    round: Option<(u64, Instant)>,
    waiting: Vec<ReplyToken>,
}

impl<S: QuorumStorage> ControllerNode<S> {
    /// Handles a voter change. The response is sent once the change takes effect.
    pub(super) fn on_voter_change(&mut self, body: &RequestBody, attempt: Attempt, now: Now) {
        let (token, receipt) =
            (attempt.token, attempt.receipt(&voter_change_response(body, Ok(()))));
        let outcome = match body {
            RequestBody::AddRaftVoter(request) => match self.add_voter(request, receipt, now) {
                Ok(joining) => {
                    joining.waiting.push(token);
                    return;
                }
                Err(rejection) => Err(rejection),
            },
            RequestBody::RemoveRaftVoter(request) => self.remove_voter(request, receipt, now),
            _ => Err((ErrorCode::UnsupportedVersion, "not a voter change request".to_owned())),
        };
        if !self.is_active() {
            // The proposal failed; the caller retries on the next leader.
            let reply = self.not_controller();
            self.replies.push((token, reply));
            return;
        }
        let has_records = outcome.is_ok();
        self.park(token, voter_change_response(body, outcome), has_records);
    }

    fn add_voter(
        &mut self,
        request: &AddRaftVoterRequest,
        receipt: Option<Receipt>,
        now: Now,
    ) -> Result<&mut Joining, Rejection> {
        self.check_cluster(request.cluster_id.as_deref())?;
        let learner = self.requested_voter(request)?;
        let timeout = Duration::from_millis(u64::try_from(request.timeout_ms).unwrap_or(0));
        let deadline = now.monotonic + timeout.min(MAX_CATCH_UP_TIMEOUT);
        let set = self.changeable_voters()?;
        let is_joining = set.learner().is_some_and(|known| {
            known.node_id == learner.node_id && known.directory_id == learner.directory_id
        });
        let waiting = self.joining.as_ref().map_or(0, |joining| joining.waiting.len());
        if is_joining && waiting >= MAX_WAITING {
            let text = "too many pending requests to add this voter".to_owned();
            return Err((ErrorCode::RequestTimedOut, text));
        }
        if !is_joining {
            self.check_no_other_change(&set)?;
            let id = learner.node_id;
            let with = set.with_learner(learner);
            let with = with.map_err(|code| (code, format!("node {id} is already a voter")))?;
            self.propose_voters(&with, receipt, now)?;
            self.joining = None;
        }
        let joining = Joining { deadline, round: None, waiting: Vec::new() };
        let joining = self.joining.get_or_insert(joining);
        joining.deadline = joining.deadline.max(deadline);
        Ok(joining)
    }

    fn remove_voter(
        &mut self,
        request: &RemoveRaftVoterRequest,
        receipt: Option<Receipt>,
        now: Now,
    ) -> Result<(), Rejection> {
        self.check_cluster(request.cluster_id.as_deref())?;
        let (id, directory_id) = voter_key(request.voter_id, request.voter_directory_id)?;
        let set = self.changeable_voters()?;
        self.check_no_other_change(&set)?;
        let without = set.without(id, directory_id).map_err(|code| {
            let text = format!(
                "node {id} with directory {directory_id} is not a voter, or is the only voter"
            );
            (code, text)
        })?;
        self.propose_voters(&without, receipt, now)
    }

    /// Validates the voter to add. It must have the listener that the other voters use, which is
    /// moved to the front of its endpoints.
    fn requested_voter(&self, request: &AddRaftVoterRequest) -> Result<Voter, Rejection> {
        let (node_id, directory_id) = voter_key(request.voter_id, request.voter_directory_id)?;
        let voters = self.committed.voters().voters().flat_map(|voter| &voter.endpoints);
        let configured = self.config.endpoints.iter().map(|known| &known.endpoint);
        let common = voters.chain(configured).next().map(|endpoint| endpoint.listener.as_str());
        let (mut endpoints, others): (Vec<_>, Vec<_>) = request
            .listeners
            .iter()
            .map(|listener| VoterEndpoint {
                listener: listener.name.clone(),
                host: listener.host.clone(),
                port: listener.port,
            })
            .partition(|endpoint| common == Some(endpoint.listener.as_str()));
        endpoints.extend(others);
        let first = endpoints.first().map(|endpoint| endpoint.listener.as_str());
        if first.is_none() || common.is_some_and(|common| first != Some(common)) {
            let text =
                format!("the new voter must have the listener {}", common.unwrap_or_default());
            return Err((ErrorCode::InvalidRequest, text));
        }
        Ok(Voter { node_id, directory_id, endpoints, is_observer: true })
    }

    fn check_cluster(&self, requested: Option<&str>) -> Result<(), Rejection> {
        let own = self.committed.cluster_id();
        match requested {
            Some(requested) if requested != own => {
                let text = format!("cluster id {requested} does not match this cluster's id {own}");
                Err((ErrorCode::InconsistentClusterId, text))
            }
            _ => Ok(()),
        }
    }

    /// The voter set in the working image, or an error if membership cannot change.
    fn changeable_voters(&self) -> Result<VoterSet, Rejection> {
        let decided = self.active.as_ref().map(|(state, _)| state.image().voters());
        match decided {
            Some(set) if !set.is_empty() => Ok(VoterSet::clone(set)),
            _ if self.config.quorum.is_dynamic => Err((
                ErrorCode::RequestTimedOut,
                "the leader does not have every voter's directory id yet".to_owned(),
            )),
            _ => Err((
                ErrorCode::UnsupportedVersion,
                "cannot change the voters of a static quorum: kraft.version is 0".to_owned(),
            )),
        }
    }

    fn check_no_other_change(&self, decided: &VoterSet) -> Result<(), Rejection> {
        if **self.committed.voters() == *decided && decided.learner().is_none() {
            return Ok(());
        }
        let text = "another voter change is in progress".to_owned();
        Err((ErrorCode::RequestTimedOut, text))
    }

    fn propose_voters(
        &mut self,
        set: &VoterSet,
        receipt: Option<Receipt>,
        now: Now,
    ) -> Result<(), Rejection> {
        let Some((state, _)) = &mut self.active else {
            return Err((ErrorCode::NotController, "not the leader".to_owned()));
        };
        let records = state.decide_voters(set);
        self.propose_with(receipt, &records, now)
            .map_err(|code| (code, "failed to propose the voter change".to_owned()))
    }

    /// Writes the initial voter set, promotes a caught-up learner, or removes one that timed out.
    pub(super) fn advance_voter_change(&mut self, now: Now) {
        if !self.is_active() || !self.quorum.can_propose() {
            return;
        }
        let Ok(decided) = self.changeable_voters() else {
            if let Some(first) = self.initial_voters() {
                let _ = self.propose_voters(&first, None, now);
            }
            return;
        };
        if **self.committed.voters() != decided || decided.learner().is_none() {
            return;
        }
        let inherited = now.monotonic + INHERITED_CATCH_UP_TIMEOUT;
        let election_timeout = self.config.quorum.election_timeout;
        let Some(catch_up) = self.quorum.catch_up() else { return };
        let new = Joining { deadline: inherited, round: None, waiting: Vec::new() };
        let joining = self.joining.get_or_insert(new);
        let (target, since) = *joining.round.get_or_insert((catch_up.last, now.monotonic));
        if catch_up.matched >= target {
            if now.monotonic.since(since) < election_timeout {
                self.end_joining(&decided.with_learner_promoted(), ErrorCode::None, now);
                return;
            }
            joining.round = Some((catch_up.last, now.monotonic));
        }
        if now.monotonic >= joining.deadline {
            let without = VoterSet::new(decided.voters().cloned());
            self.end_joining(&without, ErrorCode::RequestTimedOut, now);
        }
    }

    /// Ends a voter addition by proposing `set`. Waiting requests get `code` once it commits.
    fn end_joining(&mut self, set: &VoterSet, code: ErrorCode, now: Now) {
        let waiting = self.joining.take().map(|joining| joining.waiting).unwrap_or_default();
        let proposed = self.propose_voters(set, None, now);
        for token in waiting {
            if proposed.is_err() {
                let reply = self.not_controller();
                self.replies.push((token, reply));
                continue;
            }
            let failed = code != ErrorCode::None;
            let text = "the new voter did not catch up in time".to_owned();
            let response = AddRaftVoterResponse {
                error_code: code.code(),
                error_message: failed.then_some(text),
                ..Default::default()
            };
            self.park(token, response.into(), true);
        }
    }

    /// Redirects requests waiting for a learner to the next leader.
    pub(super) fn fail_joining(&mut self) {
        let reply = self.not_controller();
        for token in self.joining.take().into_iter().flat_map(|joining| joining.waiting) {
            self.replies.push((token, reply.clone()));
        }
    }

    /// The configured voters with their directory ids, once the leader knows all of them.
    fn initial_voters(&self) -> Option<VoterSet> {
        let config = &self.config.quorum;
        if !config.is_dynamic || config.voters.is_empty() {
            return None;
        }
        let voter = |id: &NodeId| {
            let endpoints = self.config.endpoints.iter().filter(|known| known.node_id == *id);
            Some(Voter {
                node_id: *id,
                directory_id: self.quorum.directory_of(*id)?,
                endpoints: endpoints.map(|known| known.endpoint.clone()).collect(),
                is_observer: false,
            })
        };
        let voters: Option<Vec<Voter>> = config.voters.iter().map(voter).collect();
        voters.map(VoterSet::new)
    }
}

/// Validates a voter's identity: its node id and directory id.
fn voter_key(id: i32, directory_id: Uuid) -> Result<(NodeId, Uuid), Rejection> {
    if id >= 0 && directory_id != Uuid::ZERO {
        return Ok((NodeId(id), directory_id));
    }
    let text = "a valid voter id and directory id are required".to_owned();
    Err((ErrorCode::InvalidRequest, text))
}

fn voter_change_response(request: &RequestBody, outcome: Result<(), Rejection>) -> ResponseBody {
    let (error_code, error_message) = match outcome {
        Ok(()) => (ErrorCode::None.code(), None),
        Err((code, text)) => (code.code(), Some(text)),
    };
    match request {
        RequestBody::AddRaftVoter(_) => {
            AddRaftVoterResponse { error_code, error_message, ..Default::default() }.into()
        }
        _ => RemoveRaftVoterResponse { error_code, error_message, ..Default::default() }.into(),
    }
}
