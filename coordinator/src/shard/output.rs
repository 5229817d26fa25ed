//! A shard's output: records to append and responses to send.

use protocol::messages::ResponseBody;
use protocol::{Offset, ProducerEpoch, ProducerId};

use super::Call;
use crate::classic;
use crate::consumer;
use crate::record::Record;
use crate::share::{self, ShareRecord, StateOperation};

/// Identifies a pending request. Chosen by the host, and unique among pending requests.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct Token(pub u64);

/// A response and the condition for sending it.
#[derive(Clone, PartialEq, Debug)]
pub struct Response {
    /// Identifies the request.
    pub token: Token,
    /// The response body.
    pub response: ResponseBody,
    /// The last log offset that the response reflects. The host delays the response until the high
    /// watermark passes it.
    pub seen: Option<Offset>,
}

/// Records to append as one batch. The host passes the write back to
/// [`crate::Shard::handle_written`] or [`crate::Shard::handle_write_failed`].
#[derive(Debug)]
#[must_use = "dropping a write leaves its requests without a response"]
pub struct Write {
    /// The records. Empty only if there are `share_records`.
    pub records: Vec<Record>,
    /// The records of a share group. A write never has both kinds.
    pub share_records: Vec<ShareRecord>,
    /// The producer, if the batch is transactional.
    pub producer: Option<(ProducerId, ProducerEpoch)>,
    /// Responses that await this write.
    pub(crate) responses: Vec<(Token, ResponseBody)>,
    /// The action to run after the append.
    pub(crate) then: Continuation,
}

impl Write {
    /// A write without a producer or responses.
    pub(crate) fn new(records: Vec<Record>, then: Continuation) -> Write {
        Write { records, share_records: Vec::new(), producer: None, responses: Vec::new(), then }
    }
}

/// The action to run when an append succeeds or fails, besides responding.
#[derive(Debug, Default)]
pub(crate) enum Continuation {
    /// No further action.
    #[default]
    Nothing,
    /// Resumes a classic group operation.
    Classic(classic::Continuation),
    /// Resumes a consumer group operation.
    Consumer(consumer::Continuation),
    /// Resumes a share group operation.
    Share(share::Continuation),
}

/// Effects for the host to apply, writes first.
#[derive(Debug, Default)]
#[must_use = "dropping an output loses its writes and responses"]
#[non_exhaustive]
pub struct ShardOutput {
    /// Batches to append, in this order.
    pub writes: Vec<Write>,
    /// Responses that need no further append.
    pub responses: Vec<Response>,
    /// Calls to the share coordinator.
    pub state_operations: Vec<StateOperation>,
}

impl ShardOutput {
    /// Whether there is nothing to do.
    pub fn is_empty(&self) -> bool {
        self.writes.is_empty() && self.responses.is_empty() && self.state_operations.is_empty()
    }

    /// Responds immediately.
    pub(crate) fn respond(&mut self, token: Token, response: impl Into<ResponseBody>) {
        self.respond_after_commit(token, response, None);
    }

    /// Responds once the log is committed through `seen`.
    pub(crate) fn respond_after_commit(
        &mut self,
        token: Token,
        response: impl Into<ResponseBody>,
        seen: Option<Offset>,
    ) {
        self.responses.push(Response { token, response: response.into(), seen });
    }

    /// Appends records, then responds.
    pub(crate) fn write(
        &mut self,
        records: Vec<Record>,
        call: Call<'_>,
        response: impl Into<ResponseBody>,
    ) {
        let responses = vec![(call.token, response.into())];
        self.writes.push(Write { responses, ..Write::new(records, Continuation::Nothing) });
    }

    /// Appends records in a producer's transaction, then responds.
    pub(crate) fn write_transactional(
        &mut self,
        records: Vec<Record>,
        producer: (ProducerId, ProducerEpoch),
        call: Call<'_>,
        response: impl Into<ResponseBody>,
    ) {
        let responses = vec![(call.token, response.into())];
        let producer = Some(producer);
        self.writes.push(Write {
            producer,
            responses,
            ..Write::new(records, Continuation::Nothing)
        });
    }

    /// Appends records, then runs `then`. No response is attached.
    pub(crate) fn write_then(&mut self, records: Vec<Record>, then: Continuation) {
        self.writes.push(Write::new(records, then));
    }
}
