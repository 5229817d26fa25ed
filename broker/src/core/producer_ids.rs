//! Producer id allocation. The controller grants blocks of 1000, so ids are unique across brokers
//! and restarts.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use protocol::messages::AllocateProducerIdsRequest;
use protocol::{BrokerEpoch, ErrorCode, NodeId, ProducerId, RequestBody, ResponseBody};

use crate::core::host::{CallError, Host};

const VERSION: i16 = 0;
const TIMEOUT: Duration = Duration::from_secs(10);

/// Receives an allocated id or an error.
pub type IdReply = Box<dyn FnOnce(Result<ProducerId, ErrorCode>) + Send>;

#[derive(Default)]
struct Block {
    next: i64,
    end: i64,
    waiting: VecDeque<IdReply>,
    in_flight: bool,
}

/// Allocates producer ids from this broker's current block.
pub struct ProducerIds {
    host: Host,
    block: Mutex<Block>,
}

impl std::fmt::Debug for ProducerIds {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("ProducerIds")
    }
}

impl ProducerIds {
    /// Creates an allocator that requests its first block on demand.
    pub fn new(host: Host) -> Self {
        Self { host, block: Mutex::new(Block::default()) }
    }

    /// Drops pending allocations without responding.
    pub(super) fn drop_pending_requests(&self) {
        let waiting = std::mem::take(&mut self.block.lock().waiting);
        drop(waiting);
    }

    /// Allocates an id, first requesting a new block if the current one is exhausted.
    pub fn next(self: &Arc<Self>, node: NodeId, epoch: BrokerEpoch, reply: IdReply) {
        {
            let mut block = self.block.lock();
            if block.next >= block.end {
                block.waiting.push_back(reply);
                if std::mem::replace(&mut block.in_flight, true) {
                    return;
                }
                drop(block);
                self.request_block(node, epoch);
                return;
            }
            block.next += 1;
            let id = ProducerId(block.next - 1);
            drop(block);
            reply(Ok(id));
        }
    }

    fn request_block(self: &Arc<Self>, node: NodeId, epoch: BrokerEpoch) {
        let request = AllocateProducerIdsRequest {
            broker_id: node.get(),
            broker_epoch: epoch.get(),
            ..AllocateProducerIdsRequest::default()
        };
        let ids = self.clone();
        let reply = Box::new(move |result: Result<ResponseBody, CallError>| {
            ids.on_block(result);
        });
        let request = RequestBody::AllocateProducerIds(request);
        self.host.controller.call(None, VERSION, request, TIMEOUT, reply);
    }

    /// Serves pending allocations from the new block. Any left over get a retriable error.
    fn on_block(&self, result: Result<ResponseBody, CallError>) {
        let granted = match result {
            Ok(ResponseBody::AllocateProducerIds(response)) if response.error_code == 0 => {
                Some((response.producer_id_start, i64::from(response.producer_id_len)))
            }
            _ => None,
        };
        let mut served: Vec<(IdReply, Result<ProducerId, ErrorCode>)> = Vec::new();
        {
            let mut block = self.block.lock();
            block.in_flight = false;
            if let Some((start, len)) = granted {
                block.next = start;
                block.end = start.saturating_add(len);
            }
            while let Some(reply) = block.waiting.pop_front() {
                if block.next < block.end {
                    block.next += 1;
                    let id = ProducerId(block.next - 1);
                    served.push((reply, Ok(id)));
                } else {
                    served.push((reply, Err(ErrorCode::CoordinatorLoadInProgress)));
                }
            }
        }
        for (reply, result) in served {
            reply(result);
        }
    }
}
