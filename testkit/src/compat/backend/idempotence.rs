//! Idempotent produce requests with explicit epochs and sequences (KIP-98).

use std::time::Duration;

use anyhow::{Result, bail, ensure};
use protocol::records::{BatchBuilder, ProducerStamp};
use protocol::{Offset, ProducerEpoch, ProducerId};

use super::requests::build_batch;
use super::{Backend, Node, PendingRequest};
use crate::client::{error_name, init_producer_id_request, produce_request};

/// InitProducerId is retried because a newly started broker may not have a block of ids yet.
const ATTEMPTS: usize = 50;
const RETRY_BACKOFF: Duration = Duration::from_millis(50);

/// The producer fields of an idempotent batch.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Stamp {
    /// The producer's id.
    pub producer_id: i64,
    /// The producer epoch.
    pub epoch: i16,
    /// Sequence number of the batch's first record.
    pub sequence: i32,
}

impl dyn Backend + '_ {
    /// Allocates a producer id, retrying while the broker returns an error.
    pub fn producer_id(&mut self, node: Node) -> Result<i64> {
        let mut last = 0;
        for _ in 0..ATTEMPTS {
            let response = self.request(node, 4, init_producer_id_request(None))?;
            if response.error_code == 0 {
                return Ok(response.producer_id);
            }
            last = response.error_code;
            self.pass(RETRY_BACKOFF)?;
        }
        bail!("InitProducerId failed on b{node}: error {}", error_name(last))
    }

    /// Sends one idempotent batch without waiting for the response.
    pub fn send_stamped(
        &mut self,
        node: Node,
        topic: &str,
        acks: i16,
        stamp: Stamp,
        values: &[&str],
        timeout: Duration,
    ) -> Result<PendingRequest> {
        ensure!(!values.is_empty(), "a batch needs at least one record");
        let builder = BatchBuilder::new(Offset::ZERO).producer(ProducerStamp {
            id: ProducerId(stamp.producer_id),
            epoch: ProducerEpoch(stamp.epoch),
            base_sequence: stamp.sequence,
        });
        let request = produce_request(topic, 0, acks, build_batch(builder, values)?, timeout);
        self.send(node, 12, request.into())
    }
}
