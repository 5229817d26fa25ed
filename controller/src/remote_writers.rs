//! The ids under which brokers may write to the remote tier (R03).
//!
//! A cluster that is restored from a backup uses its leader epochs a second time, but never an
//! incarnation id. A writer id consists of a broker's incarnation and a sequence number, and a replica
//! uses one that was recorded after its leader epoch began. A backup that lacks an epoch therefore
//! lacks all its writers, even if the brokers were running.
//!
//! Each incarnation's latest id is a config of a broker resource whose name is not a number, which no
//! client can describe or alter.

use protocol::UnknownTaggedField;
use protocol::messages::BrokerHeartbeatRequest;
use protocol::types::NodeId;

use crate::ClusterImage;
use crate::config::{ConfigResource, ConfigResourceType};
use crate::records::Config;

const TAG: u32 = crate::log_reports::TAG + 1;
const SEQUENCE_BITS: u32 = 24;

pub(crate) fn resource() -> ConfigResource {
    ConfigResource { kind: ConfigResourceType::Broker, name: "remote-writers".into() }
}

/// The writers in a metadata image.
#[derive(Clone, Copy, Debug)]
pub struct RemoteWriters<'a>(pub &'a ClusterImage);

impl RemoteWriters<'_> {
    /// The heartbeat field with which a broker requests a writer id.
    pub fn heartbeat_field(writer: i64) -> UnknownTaggedField {
        UnknownTaggedField { tag: TAG, data: writer.to_be_bytes().to_vec().into() }
    }

    /// Whether no broker has ever opened the tier.
    pub fn is_empty(self) -> bool {
        self.0.configs(&resource()).is_none()
    }

    /// Whether `writer` has been recorded.
    pub fn contains(self, writer: i64) -> bool {
        self.latest(writer >> SEQUENCE_BITS) >= Some(writer)
    }

    fn latest(self, incarnation: i64) -> Option<i64> {
        self.0.configs(&resource())?.get(&incarnation.to_string())?.parse().ok()
    }

    /// The first id of the broker's current incarnation that has not been recorded.
    pub fn next_id(self, node: NodeId) -> Option<i64> {
        let uuid = u128::from_be_bytes(self.0.broker(node)?.incarnation_id.0);
        let incarnation = (uuid % (i64::MAX >> SEQUENCE_BITS) as u128) as i64;
        self.latest(incarnation).unwrap_or(incarnation << SEQUENCE_BITS).checked_add(1)
    }

    /// The record that adds the id that `heartbeat` requests, if it is new.
    pub(crate) fn record_for(self, heartbeat: &BrokerHeartbeatRequest) -> Option<Config> {
        let field = heartbeat.unknown_tagged_fields.iter().find(|field| field.tag == TAG)?;
        let writer = i64::from_be_bytes(field.data[..].try_into().ok()?);
        (self.next_id(NodeId(heartbeat.broker_id)) == Some(writer)).then(|| Config {
            resource_type: resource().kind.code().into(),
            resource_name: resource().name.to_string(),
            key: (writer >> SEQUENCE_BITS).to_string(),
            value: Some(writer.to_string()),
        })
    }
}
