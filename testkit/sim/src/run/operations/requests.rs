//! Builds each kind of operation.

use std::time::Duration;

use controller::ConfigResourceType;
use protocol::messages::alter_configs_request::{AlterConfigsResource, AlterableConfig};
use protocol::messages::alter_replica_log_dirs_request::{
    AlterReplicaLogDir, AlterReplicaLogDirTopic,
};
use protocol::messages::create_partitions_request::CreatePartitionsTopic;
use protocol::messages::{
    AlterConfigsRequest, AlterReplicaLogDirsRequest, CreatePartitionsRequest,
};
use protocol::records::BatchBuilder;
use protocol::{NodeId, Offset, RequestBody};
use testkit_client::internal::{cancel_reassignment_request, unregister_request};
use testkit_client::{
    create_topic_request, delete_records_request, delete_topics_request, elect_leaders_request,
    produce_request, reassignment_request, set_config_request,
};

use super::settings::MIN_ISR;
use super::{Operation, Recipient, Risk, SCRATCH_TOPIC};
use crate::node::log_dir;

const DELETE_CONFIG: i8 = 1;

/// A topic and a partition index.
pub(super) type Partition = (&'static str, i32);

impl Operation {
    fn new(description: String, version: i16, request: impl Into<RequestBody>) -> Self {
        Self {
            description,
            version,
            request: request.into(),
            recipient: Recipient::Controller,
            risk: Risk::None,
        }
    }

    fn with_risk_if(self, condition: bool, risk: Risk) -> Self {
        if condition { Self { risk, ..self } } else { self }
    }

    pub(super) fn reassign((topic, index): Partition, replicas: &[i32]) -> Self {
        let description = format!("reassign {topic}-{index} to {replicas:?}");
        Self::new(description, 0, reassignment_request(topic, index, replicas))
            .with_risk_if(replicas.len() == 1, Risk::OneReplica)
    }

    pub(super) fn cancel_reassignment((topic, index): Partition) -> Self {
        let description = format!("cancel the reassignment of {topic}-{index}");
        Self {
            risk: Risk::MinIsrCopies,
            ..Self::new(description, 0, cancel_reassignment_request(topic, index))
        }
    }

    pub(super) fn elect((topic, index): Partition, is_unclean: bool) -> Self {
        let kind = if is_unclean { "an unclean" } else { "the preferred" };
        let request = elect_leaders_request(topic, index, is_unclean.into());
        Self::new(format!("elect {kind} leader of {topic}-{index}"), 2, request)
    }

    /// Sets or deletes a config. The cluster is the broker without a name.
    pub(super) fn configure(
        kind: ConfigResourceType,
        name: &str,
        key: &str,
        value: Option<&str>,
    ) -> Self {
        let mut request = set_config_request(kind.code(), name, key, value.unwrap_or_default());
        let resource = match kind {
            ConfigResourceType::Topic => format!("topic {name}"),
            _ if name.is_empty() => "the cluster".to_owned(),
            _ => format!("broker {name}"),
        };
        let description = match value {
            Some(value) => format!("set {key}={value} on {resource}"),
            None => {
                request.resources[0].configs[0].config_operation = DELETE_CONFIG;
                format!("unset {key} on {resource}")
            }
        };
        Self::new(description, 1, request)
            .with_risk_if(key == MIN_ISR && value == Some("1"), Risk::OneCopy)
    }

    /// Replaces all configs of the scratch topic.
    pub(super) fn replace_configs(min_isr: u64) -> Self {
        let value = Some(min_isr.to_string());
        let resources = vec![AlterConfigsResource {
            resource_type: ConfigResourceType::Topic.code(),
            resource_name: SCRATCH_TOPIC.into(),
            configs: vec![AlterableConfig { name: MIN_ISR.into(), value, ..Default::default() }],
            ..Default::default()
        }];
        let description =
            format!("replace the configs of topic {SCRATCH_TOPIC} with {MIN_ISR}={min_isr}");
        Self::new(description, 2, AlterConfigsRequest { resources, ..Default::default() })
            .with_risk_if(min_isr == 1, Risk::OneCopy)
    }

    pub(super) fn set_elr(is_enabled: bool) -> Self {
        let description = format!("turn the ELR feature {}", if is_enabled { "on" } else { "off" });
        Self::new(description, 1, testkit_client::internal::set_elr_request(is_enabled))
            .with_risk_if(!is_enabled, Risk::NoElr)
    }

    pub(super) fn unregister(broker: i32) -> Self {
        Self::new(format!("unregister broker {broker}"), 0, unregister_request(broker))
    }

    pub(super) fn move_replica((topic, index): Partition, broker: i32, dir: usize) -> Self {
        let path = log_dir(dir).display().to_string();
        let description = format!("move {topic}-{index} to {path} on broker {broker}");
        let topics = vec![AlterReplicaLogDirTopic {
            name: topic.into(),
            partitions: vec![index],
            ..Default::default()
        }];
        let dirs = vec![AlterReplicaLogDir { path, topics, ..Default::default() }];
        let request = AlterReplicaLogDirsRequest { dirs, ..Default::default() };
        Self { recipient: Recipient::Broker(NodeId(broker)), ..Self::new(description, 2, request) }
    }

    pub(super) fn create_topic(replicas: &[i32]) -> Self {
        let request = create_topic_request(SCRATCH_TOPIC, &[replicas], &[]);
        Self::new(format!("create topic {SCRATCH_TOPIC} on {replicas:?}"), 7, request)
    }

    pub(super) fn delete_topic() -> Self {
        Self::new(
            format!("delete topic {SCRATCH_TOPIC}"),
            5,
            delete_topics_request(&[SCRATCH_TOPIC]),
        )
    }

    pub(super) fn add_partition() -> Self {
        let topics = vec![CreatePartitionsTopic {
            name: SCRATCH_TOPIC.into(),
            count: 2,
            assignments: None,
            ..Default::default()
        }];
        let request = CreatePartitionsRequest { topics, timeout_ms: 5000, ..Default::default() };
        Self::new(format!("add a second partition to topic {SCRATCH_TOPIC}"), 3, request)
    }

    pub(super) fn delete_records(index: i32) -> Self {
        let description = format!("delete the committed records of {SCRATCH_TOPIC}-{index}");
        let request = delete_records_request(SCRATCH_TOPIC, index, -1);
        Self { recipient: Recipient::Leader(index), ..Self::new(description, 2, request) }
    }

    /// The invariants cover the record once it is committed, so it needs no `acks=all`.
    pub(super) fn write(index: i32, value: &str) -> Self {
        let mut batch = BatchBuilder::new(Offset::ZERO);
        batch.append(-1, Some(b"k"), Some(value.as_bytes()), []).expect("the record is small");
        let batch = batch.build().expect("the batch is small");
        let request = produce_request(SCRATCH_TOPIC, index, 1, batch, Duration::from_secs(1));
        let description = format!("write a record to {SCRATCH_TOPIC}-{index}");
        Self { recipient: Recipient::Leader(index), ..Self::new(description, 12, request) }
    }
}
