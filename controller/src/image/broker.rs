//! A registered broker (C02).

use std::sync::Arc;

use protocol::types::{BrokerEpoch, NodeId, Uuid};

use super::directory_id;
use crate::records::{self, Endpoint, FeatureRange, RegisterBroker, uuid_of};

/// A broker's endpoint for one listener.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BrokerListener {
    /// The listener's name, such as `PLAINTEXT`.
    pub name: Arc<str>,
    /// The advertised host.
    pub host: Arc<str>,
    /// The advertised port.
    pub port: u16,
    /// Kafka's protocol id: 0 PLAINTEXT, 1 SSL, 2 SASL_PLAINTEXT, 3 SASL_SSL.
    pub security_protocol: i16,
}

/// The version range that a broker supports for a feature.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SupportedFeature {
    /// The feature's name, such as `metadata.version`.
    pub name: Arc<str>,
    /// The lowest version.
    pub min_version: i16,
    /// The highest version.
    pub max_version: i16,
}

/// A broker lists this feature in its registration if one of its log directories is on a volume
/// that ignores case in file names. It is never finalized.
pub const CASE_INSENSITIVE_FEATURE: &str = "highwater.case.insensitive.log.dir";

/// A broker's registration and state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BrokerImage {
    /// Its node id.
    pub id: NodeId,
    /// Identifies the process. Changes on every restart.
    pub incarnation_id: Uuid,
    /// The broker epoch: the offset of the batch that contains the registration.
    pub epoch: BrokerEpoch,
    /// Endpoints, in registration order.
    pub listeners: Vec<BrokerListener>,
    /// `broker.rack`.
    pub rack: Option<Arc<str>>,
    /// A fenced broker cannot lead partitions or be in an ISR.
    pub fenced: bool,
    /// A broker in controlled shutdown cannot lead partitions or join an ISR.
    pub in_controlled_shutdown: bool,
    /// Ids of its online log directories.
    pub log_dirs: Vec<Uuid>,
    /// Supported feature ranges.
    pub features: Vec<SupportedFeature>,
}

impl BrokerImage {
    /// Whether it may lead partitions and be in ISRs (INV-I11, H10).
    pub fn is_active(&self) -> bool {
        !self.fenced && !self.in_controlled_shutdown
    }

    /// Whether a replica assigned to this directory may be used (KIP-858).
    pub fn has_online_dir(&self, directory: Uuid) -> bool {
        directory_id::is_online(directory, &self.log_dirs)
    }

    /// Whether it registered with [`CASE_INSENSITIVE_FEATURE`].
    pub(crate) fn has_case_insensitive_dir(&self) -> bool {
        self.features.iter().any(|feature| *feature.name == *CASE_INSENSITIVE_FEATURE)
    }

    /// Looks up an endpoint by listener name.
    pub fn listener(&self, name: &str) -> Option<&BrokerListener> {
        self.listeners.iter().find(|listener| &*listener.name == name)
    }

    pub(super) fn from_record(record: &RegisterBroker) -> Self {
        let listeners = record.endpoints.iter().map(|endpoint| BrokerListener {
            name: endpoint.listener.as_str().into(),
            host: endpoint.host.as_str().into(),
            port: endpoint.port as u16,
            security_protocol: endpoint.security_protocol as i16,
        });
        let features = record.features.iter().map(|feature| SupportedFeature {
            name: feature.name.as_str().into(),
            min_version: feature.min_version as i16,
            max_version: feature.max_version as i16,
        });
        BrokerImage {
            id: NodeId(record.broker_id),
            incarnation_id: uuid_of(&record.incarnation_id),
            epoch: BrokerEpoch(record.broker_epoch),
            listeners: listeners.collect(),
            rack: record.rack.as_deref().map(Arc::from),
            fenced: record.fenced,
            in_controlled_shutdown: record.in_controlled_shutdown,
            log_dirs: record.log_dirs.iter().copied().map(Uuid::from).collect(),
            features: features.collect(),
        }
    }

    /// The record that recreates this broker.
    pub fn to_record(&self) -> RegisterBroker {
        let endpoints = self.listeners.iter().map(|listener| Endpoint {
            listener: listener.name.to_string(),
            host: listener.host.to_string(),
            port: u32::from(listener.port),
            security_protocol: i32::from(listener.security_protocol),
        });
        let features = self.features.iter().map(|feature| FeatureRange {
            name: feature.name.to_string(),
            min_version: i32::from(feature.min_version),
            max_version: i32::from(feature.max_version),
        });
        RegisterBroker {
            broker_id: self.id.get(),
            incarnation_id: Some(self.incarnation_id.into()),
            broker_epoch: self.epoch.get(),
            endpoints: endpoints.collect(),
            rack: self.rack.as_deref().map(str::to_owned),
            fenced: self.fenced,
            in_controlled_shutdown: self.in_controlled_shutdown,
            log_dirs: self.log_dirs.iter().copied().map(records::Id::from).collect(),
            features: features.collect(),
        }
    }
}
