//! UnregisterController: forgets a controller that has been removed from the quorum.
//!
//! Joining the quorum registers a controller, and it stays registered after RemoveRaftVoter. A
//! request for a current member succeeds and changes nothing, just as a running Kafka controller
//! registers again at once.

use protocol::ErrorCode;
use protocol::messages::UnregisterControllerResponse;
use protocol::types::NodeId;
use replication::time::Now;

use super::{Attempt, CallOutcome, ControllerNode};
use crate::quorum::QuorumStorage;
use crate::records::FormerVoter;

impl<S: QuorumStorage> ControllerNode<S> {
    pub(super) fn on_unregister_controller(&mut self, id: NodeId, attempt: Attempt, now: Now) {
        let Some((state, _)) = &mut self.active else { return };
        let is_learner = state.image().voters().learner().is_some_and(|it| it.node_id == id);
        let mut records = Vec::new();
        let (error, error_message) = if self.quorum.status().leader == Some(id) {
            let message = format!("controller {id} is active and cannot unregister itself");
            (ErrorCode::InvalidRequest, Some(message))
        } else if state.image().former_voters.contains(&id) {
            records = state.decide(FormerVoter { node_id: id.get(), registered: false });
            self.observers.remove(&id);
            (ErrorCode::None, None)
        } else if (id.get() >= 0 && self.quorum.is_voter(id)) || is_learner {
            (ErrorCode::None, None)
        } else {
            let message = format!("controller {id} is not registered");
            (ErrorCode::ControllerIdNotRegistered, Some(message))
        };
        let response = UnregisterControllerResponse {
            error_code: error.code(),
            error_message,
            ..Default::default()
        };
        let (token, response) = (attempt.token, response.into());
        match self.propose_with(attempt.receipt(&response), &records, now) {
            Ok(()) => self.park(token, response, !records.is_empty()),
            Err(error) => self.replies.push((token, CallOutcome::Failed(error))),
        }
    }
}
