//! The share coordinator's APIs: InitializeShareGroupState, ReadShareGroupState,
//! WriteShareGroupState, DeleteShareGroupState and ReadShareGroupStateSummary.
//!
//! Brokers send these to each other. Each partition of a request goes to its own shard, and the
//! response follows once all are committed. v1 of the write and of the summary adds the
//! delivery-complete count (KIP-1226). Results are sorted, whereas Kafka's are in hash order.

mod describe_offsets;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use coordinator::share_state::SharePartitionKey;
use protocol::RequestBody;

use crate::core::Broker;
use crate::core::coordinators::share_state::wire;
use crate::core::gather::gather;
use crate::core::reply::{Outcome, Responder};
pub(super) use describe_offsets::describe_offsets;

pub(super) fn handle(core: &Broker, request: &RequestBody, reply: Responder) {
    let Some((group, entries)) = wire::split_request(request) else { return reply(Outcome::Close) };
    let (api, group) = (request.api_key(), Arc::<str>::from(group));
    let partitions: Vec<_> = entries.keys().copied().collect();
    let replies = gather(entries.len(), move |results| {
        let results = partitions.into_iter().zip(results).collect();
        super::respond(reply, wire::build_response(api, &results));
    });
    for (((topic_id, partition), request), reply) in entries.into_iter().zip(replies) {
        let key = SharePartitionKey { group: group.clone(), topic_id, partition };
        core.share_state.request(&key, &request, reply);
    }
}
