//! Makes the retry of an administrative request return the response to its first attempt.
//!
//! All attempts carry one id. If an attempt changes metadata, its log entry also holds a receipt: the
//! id and the response. So the receipt commits exactly if the change does, and every later leader has
//! it. Snapshots hold the latest receipts.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use prost::Message;
use protocol::ApiKey;
use protocol::messages::{RequestBody, ResponseBody};
use protocol::types::NodeId;
use replication::time::Now;

use super::{ControllerNode, ReplyToken};
use crate::quorum::{MAX_PROPOSAL_BYTES, QuorumStorage};
use crate::records::RecordDecodeError;
use crate::state::RequestContext;

/// Limits on the committed receipts. The oldest is evicted first, and the newest never.
const MAX_RECEIPTS: usize = 10_000;
const MAX_RESPONSE_BYTES: usize = 4 * 1024 * 1024;

/// Identifies a request across its attempts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RequestId(pub u128);

/// Whether a request needs an id. The others are reads, or carry an epoch that makes a retry safe.
pub fn needs_request_id(api_key: ApiKey) -> bool {
    !matches!(
        api_key,
        ApiKey::BrokerRegistration
            | ApiKey::BrokerHeartbeat
            | ApiKey::AlterPartition
            | ApiKey::AllocateProducerIds
            | ApiKey::AssignReplicasToDirs
            | ApiKey::DescribeQuorum
            | ApiKey::ListPartitionReassignments
    )
}

/// Like [`ControllerNode::on_request`], for one attempt at the request `id`.
pub fn on_attempt<S: QuorumStorage>(
    node: &mut ControllerNode<S>,
    id: Option<RequestId>,
    context: &RequestContext,
    api_version: i16,
    body: &RequestBody,
    token: ReplyToken,
    now: Now,
) {
    node.handle(Attempt { id, api_version, token }, context, body, now);
}

/// What determines where and how a request's response is sent and stored.
#[derive(Clone, Copy, Debug)]
pub(super) struct Attempt {
    pub(super) id: Option<RequestId>,
    pub(super) api_version: i16,
    pub(super) token: ReplyToken,
}

impl Attempt {
    /// The receipt for `response`, if the request has an id.
    pub(super) fn receipt(self, response: &ResponseBody) -> Option<Receipt> {
        let request_id = self.id?.0.to_be_bytes().to_vec();
        Some(Receipt { request_id, response: response.to_bytes(self.api_version).ok()?.to_vec() })
    }
}

#[derive(Clone, Message)]
pub(super) struct Receipt {
    #[prost(bytes = "vec", tag = "1")]
    request_id: Vec<u8>,
    /// In Kafka's encoding of the request's version.
    #[prost(bytes = "vec", tag = "2")]
    response: Vec<u8>,
}

/// Follows the encoding of a `MetadataBatch` or `MetadataSnapshot`. Neither uses this field number, so
/// the same bytes decode as either message, and brokers and older controllers ignore the receipts.
#[derive(Message)]
struct Trailer {
    #[prost(message, repeated, tag = "32")]
    receipts: Vec<Receipt>,
}

impl Trailer {
    fn appended_to(&self, data: &[u8]) -> Bytes {
        [data, &self.encode_to_vec()].concat().into()
    }
}

/// The receipts that a controller knows.
#[derive(Default)]
pub(super) struct Receipts {
    /// In log order.
    committed: VecDeque<Receipt>,
    /// The total size of the responses in `committed`.
    response_bytes: usize,
    /// The uncommitted receipts of the active controller, by request id.
    proposed: BTreeMap<Vec<u8>, Receipt>,
}

impl Receipts {
    /// Adds `receipt` to an entry that is about to be proposed, unless it would then be rejected.
    pub(super) fn attach(&mut self, receipt: Option<Receipt>, entry: Bytes) -> Bytes {
        let trailer = Trailer { receipts: receipt.into_iter().collect() };
        if trailer.receipts.is_empty() || entry.len() + trailer.encoded_len() > MAX_PROPOSAL_BYTES {
            return entry;
        }
        let entry = trailer.appended_to(&entry);
        let receipts = trailer.receipts.into_iter();
        self.proposed.extend(receipts.map(|receipt| (receipt.request_id.clone(), receipt)));
        entry
    }

    /// Forgets the proposals of an earlier leadership, which are lost unless they have committed.
    pub(super) fn on_activation(&mut self) {
        self.proposed.clear();
    }

    /// Takes the receipts from a committed entry or snapshot.
    pub(super) fn on_committed(&mut self, data: &[u8]) -> Result<(), RecordDecodeError> {
        for receipt in Trailer::decode(data)?.receipts {
            self.proposed.remove(&receipt.request_id);
            self.response_bytes += receipt.response.len();
            while (self.committed.len() >= MAX_RECEIPTS || self.response_bytes > MAX_RESPONSE_BYTES)
                && let Some(oldest) = self.committed.pop_front()
            {
                self.response_bytes -= oldest.response.len();
            }
            self.committed.push_back(receipt);
        }
        Ok(())
    }

    /// Adds the committed receipts to an encoded snapshot.
    pub(super) fn appended_to(&self, snapshot: &[u8]) -> Bytes {
        Trailer { receipts: self.committed.iter().cloned().collect() }.appended_to(snapshot)
    }

    fn find(&self, id: RequestId) -> Option<&Receipt> {
        let id = id.0.to_be_bytes();
        let committed = || self.committed.iter().rfind(|receipt| receipt.request_id == id);
        self.proposed.get(id.as_slice()).or_else(committed)
    }
}

impl<S: QuorumStorage> ControllerNode<S> {
    /// The response to an earlier attempt that took effect, or will once the working state commits.
    pub(super) fn earlier_response(
        &self,
        attempt: Attempt,
        body: &RequestBody,
    ) -> Option<ResponseBody> {
        let response = self.receipts.find(attempt.id?)?.response.clone();
        // This receipt is written with the learner, which may not have been promoted.
        if let RequestBody::AddRaftVoter(request) = body {
            let mut voters = self.state()?.image().voters().voters();
            voters.find(|voter| voter.node_id == NodeId(request.voter_id))?;
        }
        ResponseBody::from_bytes(body.api_key(), attempt.api_version, response.into()).ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn commit(receipts: &mut Receipts, id: usize, response_bytes: usize) {
        let request_id = (id as u128).to_be_bytes().to_vec();
        let receipt = Receipt { request_id, response: vec![0; response_bytes] };
        let entry = receipts.attach(Some(receipt), Bytes::new());
        receipts.on_committed(&entry).unwrap();
    }

    #[test]
    fn the_oldest_receipts_are_evicted_by_count_and_by_size() {
        let mut receipts = Receipts::default();
        (0..=MAX_RECEIPTS).for_each(|id| commit(&mut receipts, id, 1));
        assert!(receipts.find(RequestId(0)).is_none() && receipts.find(RequestId(1)).is_some());
        commit(&mut receipts, 0, MAX_RESPONSE_BYTES + 1);
        assert!(receipts.find(RequestId(0)).is_some());
        assert_eq!((receipts.committed.len(), receipts.proposed.len()), (1, 0));
    }

    #[test]
    fn a_receipt_never_makes_an_entry_too_large() {
        let mut receipts = Receipts::default();
        commit(&mut receipts, 0, MAX_PROPOSAL_BYTES);
        assert!(receipts.find(RequestId(0)).is_none());
    }
}
