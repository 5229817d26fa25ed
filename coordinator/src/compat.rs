//! Released paths, kept as aliases of and adapters over the current API.
#![allow(missing_docs)]

use protocol::{ErrorCode, Offset, ProducerId, RequestBody};
use replication::time::Now;

use crate::transactions::{
    Marker, MarkerOutcome, PendingProducerId, TransactionShard, TxnRequest, TxnResponse,
    TxnShardOutput, TxnWrite,
};
use crate::{Caller, Response, Shard, ShardOutput, Token, Topics, Write};

pub(crate) mod root {
    pub use super::Output;
    pub use crate::shard::{Response as Answer, reject_request as refuse_request};
}

pub(crate) mod transactions {
    pub use super::TxnOutput;
    pub use crate::transactions::{PendingProducerId as WantsId, TxnResponse as TxnAnswer};
}

impl TxnResponse {
    #[doc(hidden)]
    pub fn refuse(request: &TxnRequest, error: ErrorCode) -> TxnResponse {
        TxnResponse::reject(request, error)
    }
}

impl TxnWrite {
    #[doc(hidden)]
    pub fn give_up_answers(&mut self, error: ErrorCode) -> Vec<(Token, TxnResponse)> {
        self.fail_responses(error)
    }
}

/// The released form of [`ShardOutput`].
#[derive(Debug, Default)]
#[must_use = "dropping an output loses its writes and responses"]
pub struct Output {
    pub writes: Vec<Write>,
    pub answers: Vec<Response>,
}

impl Output {
    pub fn is_empty(&self) -> bool {
        self.writes.is_empty() && self.answers.is_empty()
    }
}

impl From<ShardOutput> for Output {
    fn from(ShardOutput { writes, responses, .. }: ShardOutput) -> Self {
        Self { writes, answers: responses }
    }
}

/// The released form of [`TxnShardOutput`].
#[derive(Debug, Default)]
#[must_use = "dropping an output loses its writes, markers and responses"]
pub struct TxnOutput {
    pub writes: Vec<TxnWrite>,
    pub answers: Vec<(Token, TxnResponse)>,
    pub markers: Vec<Marker>,
    pub wants_id: Vec<PendingProducerId>,
}

impl From<TxnShardOutput> for TxnOutput {
    fn from(TxnShardOutput { writes, responses, markers, id_requests }: TxnShardOutput) -> Self {
        Self { writes, answers: responses, markers, wants_id: id_requests }
    }
}

#[doc(hidden)]
impl Shard {
    pub fn on_marker(&mut self, producer: ProducerId, commit: bool, offset: Offset) {
        self.handle_marker(producer, commit, offset);
    }

    pub fn on_loaded(&mut self, topics: &dyn Topics, now: Now) -> Output {
        self.handle_loaded(topics, now).into()
    }

    pub fn on_unloaded(&mut self) -> Vec<Response> {
        self.handle_unloaded()
    }

    pub fn on_request(
        &mut self,
        token: Token,
        caller: &Caller,
        version: i16,
        request: RequestBody,
        topics: &dyn Topics,
        now: Now,
    ) -> Output {
        self.handle_request(token, caller, version, request, topics, now).into()
    }

    pub fn on_written(
        &mut self,
        write: Write,
        base_offset: Offset,
        timestamp_ms: i64,
        topics: &dyn Topics,
        now: Now,
    ) -> Output {
        self.handle_written(write, base_offset, timestamp_ms, topics, now).into()
    }

    pub fn on_write_failed(
        &mut self,
        write: Write,
        error: ErrorCode,
        topics: &dyn Topics,
        now: Now,
    ) -> Output {
        self.handle_write_failed(write, error, topics, now).into()
    }

    pub fn on_tick(&mut self, topics: &dyn Topics, now: Now) -> Output {
        self.handle_tick(topics, now).into()
    }

    pub fn on_topics_changed(&mut self, topics: &dyn Topics, now: Now) -> Output {
        self.handle_topics_changed(topics, now).into()
    }
}

#[doc(hidden)]
impl TransactionShard {
    pub fn on_loaded(&mut self, now: Now) -> TxnOutput {
        self.handle_loaded(now).into()
    }

    pub fn on_request(
        &mut self,
        token: Token,
        id: &str,
        request: TxnRequest,
        now: Now,
    ) -> TxnOutput {
        self.handle_request(token, id, request, now).into()
    }

    pub fn on_producer_id(
        &mut self,
        pending: PendingProducerId,
        allocated: Result<ProducerId, ErrorCode>,
        now: Now,
    ) -> TxnOutput {
        self.handle_producer_id(pending, allocated, now).into()
    }

    pub fn on_committed(&mut self, write: TxnWrite, now: Now) -> TxnOutput {
        self.handle_committed(write, now).into()
    }

    pub fn on_write_failed(&mut self, write: TxnWrite, error: ErrorCode, now: Now) -> TxnOutput {
        self.handle_write_failed(write, error, now).into()
    }

    pub fn on_tick(&mut self, now: Now) -> TxnOutput {
        self.handle_tick(now).into()
    }

    pub fn on_marker(&mut self, marker: &Marker, outcome: MarkerOutcome, now: Now) -> TxnOutput {
        self.handle_marker(marker, outcome, now).into()
    }
}
