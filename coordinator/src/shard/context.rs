//! The context passed to request and timer handlers.

use protocol::Offset;
use replication::time::Now;

use super::{ShardConfig, ShardOutput, Timers, Token, Topics};
use crate::random::Random;
use crate::share;

/// The identity of the requesting client.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Caller {
    /// `client.id` from the request header, or empty if absent.
    pub client_id: String,
    /// The peer address in Kafka's format, such as `/127.0.0.1`.
    pub client_host: String,
}

/// Request metadata.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Call<'a> {
    /// Identifies the request.
    pub token: Token,
    /// The requesting client.
    pub caller: &'a Caller,
    /// The version of the request.
    pub version: i16,
}

/// The shard resources available while handling one input.
pub(crate) struct Context<'a> {
    /// The broker's settings.
    pub config: &'a ShardConfig,
    /// The rules that the broker follows.
    pub rules: replication::Rules,
    /// The settings and operations of share groups.
    pub share: &'a mut share::Shared,
    /// The cluster's topics.
    pub topics: &'a dyn Topics,
    /// The time of the input.
    pub now: Now,
    /// The member id generator.
    pub random: &'a mut Random,
    /// The shard's timers.
    pub timers: &'a mut Timers,
    /// Collects writes and responses.
    pub output: &'a mut ShardOutput,
    /// The shard's last written offset. Responses about multiple or missing groups wait for it to
    /// commit.
    pub written: Option<Offset>,
}
