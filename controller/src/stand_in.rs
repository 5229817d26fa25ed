//! The messages with which a broker that is configured for ZooKeeper joins the controllers that
//! stand in for it, before it starts.
//!
//! With ZooKeeper, one of the brokers was the controller, so their files hold the controller's
//! settings, and a broker could leave its id to the cluster. A join travels in a tagged field of
//! BrokerRegistration, twice. As a dry run it registers nothing, and at most reserves an id. The
//! broker's real registration then carries it again, and its settings apply only if that succeeds.

use std::collections::BTreeMap;

use prost::Message;
use protocol::UnknownTaggedField;
use protocol::messages::{BrokerRegistrationRequest, BrokerRegistrationResponse};

/// A stand-in's node id is this plus its ZooKeeper server id. Broker ids are lower.
pub const FIRST_NODE_ID: i32 = 2_000_000_000;

/// The BrokerRegistration version that carries a join.
pub const JOIN_VERSION: i16 = 0;

/// The tag of a join that registers nothing, and of its response.
const JOIN_TAG: u32 = 0x5a4b;
/// The tag of a join in a real registration.
const REGISTRATION_TAG: u32 = 0x5a4c;

/// The controller's own keys that it takes from the brokers.
const CONTROLLER_KEYS: [&str; 12] = [
    "allow.everyone.if.no.acl.found",
    "authorizer.class.name",
    "auto.leader.rebalance.enable",
    "controller.quota.window.num",
    "controller.quota.window.size.seconds",
    "default.replication.factor",
    "delete.topic.enable",
    "leader.imbalance.check.interval.seconds",
    "num.partitions",
    "remote.log.storage.system.enable",
    "super.users",
    "unclean.leader.election.interval.ms",
];

/// The topic defaults that do not start with `log.`.
const TOPIC_DEFAULTS: [&str; 4] = [
    "compression.type",
    "message.max.bytes",
    "min.insync.replicas",
    "unclean.leader.election.enable",
];

/// Whether a stand-in takes this key from the brokers.
pub fn is_adopted(key: &str) -> bool {
    let is_log_key = key.starts_with("log.") && !key.starts_with("log.dir");
    CONTROLLER_KEYS.contains(&key)
        || TOPIC_DEFAULTS.contains(&key)
        || is_log_key && crate::ConfigCatalogue::broker().get(key).is_some()
}

/// A broker's request to join.
#[derive(Clone, PartialEq, Message)]
#[non_exhaustive]
pub struct JoinRequest {
    /// The path in `zookeeper.connect`, or `/`.
    #[prost(string, tag = "1")]
    pub chroot: String,
    /// The configured or stored id. `None` requests a generated one.
    #[prost(int32, optional, tag = "2")]
    pub broker_id: Option<i32>,
    /// The lowest id that may be generated.
    #[prost(int32, tag = "3")]
    pub first_generated_id: i32,
    /// Identifies the process, so that a retry gets the same generated id. It has no spaces.
    #[prost(string, tag = "4")]
    pub incarnation: String,
    /// The advertised listeners, by which a broker that has lost its directories is recognized.
    #[prost(string, tag = "5")]
    pub listeners: String,
    /// Whether none of the log directories is formatted.
    #[prost(bool, tag = "6")]
    pub is_empty: bool,
    /// The broker's values of the keys that are [adopted](is_adopted).
    #[prost(btree_map = "string, string", tag = "7")]
    pub settings: BTreeMap<String, String>,
    /// SCRAM credentials to create once, from `UserCredential::to_line`.
    #[prost(bytes = "vec", repeated, tag = "8")]
    pub(crate) credentials: Vec<Vec<u8>>,
    /// Whether the broker's registration will repeat this request. Older brokers' do not, so their
    /// settings apply at once.
    #[prost(bool, tag = "9")]
    pub(crate) is_dry_run: bool,
}

/// The outcome of a join.
#[derive(Clone, PartialEq, Message)]
#[non_exhaustive]
pub struct JoinResponse {
    /// Why the broker cannot join. If this is set, the other fields are not.
    #[prost(string, optional, tag = "1")]
    pub error: Option<String>,
    /// The id to register with.
    #[prost(int32, tag = "2")]
    pub broker_id: i32,
    /// How long a dead broker keeps its id from a successor.
    #[prost(uint64, tag = "3")]
    pub session_timeout_ms: u64,
    /// Warnings for the broker to log.
    #[prost(string, repeated, tag = "4")]
    pub warnings: Vec<String>,
    /// Whether another process has a session with this id, so that a dry run must be repeated.
    #[prost(bool, tag = "5")]
    pub(crate) is_id_in_use: bool,
}

impl JoinRequest {
    /// Adds the users of a valid `highwater.initial.scram.users`. No password is sent.
    #[cfg(feature = "host")]
    pub fn add_scram_users(&mut self, users: &str) {
        use security::scram::{UserCredential, random_salt};
        let values = users.split_inclusive("];").map(|value| value.trim_end_matches(';'));
        let users = values.filter_map(|value| UserCredential::parse(value, &random_salt()).ok());
        self.credentials.extend(users.map(|user| user.to_line().into_bytes()));
    }

    /// The request to send.
    pub fn to_registration(&self) -> BrokerRegistrationRequest {
        let unknown_tagged_fields = to_fields(JOIN_TAG, self);
        BrokerRegistrationRequest { broker_id: -1, unknown_tagged_fields, ..Default::default() }
    }

    pub(crate) fn of(request: &BrokerRegistrationRequest) -> Option<Self> {
        from_fields(JOIN_TAG, &request.unknown_tagged_fields)
    }

    /// The tagged fields for the broker's real registration.
    pub(crate) fn to_registration_fields(&self) -> Vec<UnknownTaggedField> {
        to_fields(REGISTRATION_TAG, self)
    }

    pub(crate) fn of_real_registration(request: &BrokerRegistrationRequest) -> Option<Self> {
        from_fields(REGISTRATION_TAG, &request.unknown_tagged_fields)
    }
}

impl JoinResponse {
    /// The outcome in `response`, or `None` if the controller is not a stand-in.
    pub fn of(response: &BrokerRegistrationResponse) -> Option<Self> {
        from_fields(JOIN_TAG, &response.unknown_tagged_fields)
    }

    pub(crate) fn to_registration(&self) -> BrokerRegistrationResponse {
        BrokerRegistrationResponse {
            unknown_tagged_fields: to_fields(JOIN_TAG, self),
            ..Default::default()
        }
    }
}

fn to_fields(tag: u32, message: &impl Message) -> Vec<UnknownTaggedField> {
    vec![UnknownTaggedField { tag, data: message.encode_to_vec().into() }]
}

fn from_fields<M: Message + Default>(tag: u32, fields: &[UnknownTaggedField]) -> Option<M> {
    M::decode(&fields.iter().find(|field| field.tag == tag)?.data[..]).ok()
}
