//! Every API and dynamic config is generated, or is listed here with the reason why it is not.

use std::collections::BTreeSet;

use controller::config::{ConfigCatalogue, QUOTAS, Support};
use protocol::{ErrorCode, ResponseBody};

use super::*;
use crate::{SimPlan, SimSetup};

const OTHER_APIS: &[(&str, &str)] = &[
    (
        "It changes nothing.",
        "Fetch ListOffsets Metadata ApiVersions OffsetForLeaderEpoch DescribeConfigs DescribeLogDirs
         ListPartitionReassignments DescribeQuorum DescribeClientQuotas DescribeCluster DescribeProducers
         DescribeTransactions ListTransactions ListConfigResources DescribeTopicPartitions OffsetFetch
         DescribeGroups ListGroups ConsumerGroupDescribe DescribeAcls DescribeUserScramCredentials
         ShareGroupDescribe ReadShareGroupStateSummary DescribeShareGroupOffsets",
    ),
    (
        "For replication, it is an ordinary write by a coordinator.",
        "FindCoordinator InitProducerId AddPartitionsToTxn AddOffsetsToTxn EndTxn WriteTxnMarkers
         TxnOffsetCommit OffsetCommit JoinGroup Heartbeat LeaveGroup SyncGroup DeleteGroups OffsetDelete
         ConsumerGroupHeartbeat ShareGroupHeartbeat ShareFetch ShareAcknowledge InitializeShareGroupState
         ReadShareGroupState WriteShareGroupState DeleteShareGroupState AlterShareGroupOffsets
         DeleteShareGroupOffsets",
    ),
    (
        "It admits or throttles requests, and simulated nodes do not authenticate.",
        "SaslHandshake SaslAuthenticate CreateAcls DeleteAcls AlterUserScramCredentials AlterClientQuotas",
    ),
    (
        "It changes the metadata quorum, which is static in the simulator.",
        "AddRaftVoter RemoveRaftVoter UnregisterController",
    ),
];

/// A broker config that is the default of a topic config counts as that one.
const OTHER_CONFIGS: &[(&str, &str)] = &[
    (
        "It applies before the leader appends, and followers copy the result.",
        "compression.type max.decompressed.message.bytes message.timestamp.after.max.ms
         message.timestamp.before.max.ms message.timestamp.type producer.id.expiration.ms
         transaction.partition.verification.enable",
    ),
    (
        "It rolls segments, as segment.ms does.",
        "segment.bytes segment.index.bytes segment.jitter.ms",
    ),
    (
        "It paces the log cleaner, whose timing --compaction varies.",
        "delete.retention.ms max.compaction.lag.ms min.compaction.lag.ms min.cleanable.dirty.ratio
         log.cleaner.backoff.ms log.cleaner.dedupe.buffer.size log.cleaner.io.buffer.load.factor
         log.cleaner.io.buffer.size log.cleaner.io.max.bytes.per.second log.cleaner.threads",
    ),
    (
        "The operations of --tiering change it.",
        "local.retention.bytes local.retention.ms remote.log.copy.disable remote.log.delete.on.disable
         remote.storage.enable",
    ),
    (
        "It concerns only clients or logging.",
        "group.consumer.assignment.interval.ms group.share.assignment.interval.ms
         highwater.request.log.enable remote.fetch.max.wait.ms remote.list.offsets.request.timeout.ms",
    ),
    (
        "Sockets and TLS are not simulated.",
        "max.connection.creation.rate max.connections max.connections.per.ip
         max.connections.per.ip.overrides ssl.key.password ssl.keystore.certificate.chain ssl.keystore.key
         ssl.keystore.location ssl.keystore.password ssl.keystore.type ssl.truststore.certificates
         ssl.truststore.location ssl.truststore.password ssl.truststore.type",
    ),
];

fn generated() -> impl Iterator<Item = Operation> {
    let plan = SimPlan { operations: Some(true), unclean: true, ..SimPlan::default() };
    (0..200).flat_map(move |seed| plan.script(seed).events).filter_map(|event| match event.action {
        Action::Operate(operation) => Some(*operation),
        _ => None,
    })
}

#[track_caller]
fn assert_listed(rest: BTreeSet<String>, reasons: &[(&str, &str)]) {
    let listed = reasons.iter().flat_map(|(_, names)| names.split_whitespace());
    let listed: BTreeSet<String> = listed.map(str::to_owned).collect();
    let (unlisted, needless) = (&rest - &listed, &listed - &rest);
    assert!(rest == listed, "generate or list {unlisted:?}; stop listing {needless:?}");
}

#[test]
fn every_api_is_generated_or_listed_with_a_reason() {
    let sent = Vec::from_iter(generated().map(|operation| operation.request.api_key()));
    let rest = broker::handlers::SERVED.iter().filter(|api| !sent.contains(api));
    assert_listed(rest.map(|api| format!("{api:?}")).collect(), OTHER_APIS);
}

#[test]
fn every_dynamic_config_is_set_and_accepted_or_listed_with_a_reason() {
    let effective = |catalogue: &'static ConfigCatalogue| {
        catalogue.iter().filter(|config| catalogue.support(config.name) == Some(Support::Effective))
    };
    let broker = effective(ConfigCatalogue::broker()).filter(|config| config.is_dynamic());
    let mut rest =
        BTreeSet::from_iter(broker.map(|config| config.name).chain(QUOTAS).map(str::to_owned));
    for config in effective(ConfigCatalogue::topic()) {
        rest.retain(|key| config.fallbacks.iter().all(|default| default.key != key));
        rest.insert(config.name.to_owned());
    }
    let mut simulation = SimSetup::new(0).start().unwrap();
    simulation.wait_until_all_live().unwrap();
    simulation.create_topic(SCRATCH_TOPIC, &[&[1, 2, 3]], &[]).unwrap();
    simulation.create_topic(crate::run::TOPIC, &[&[1, 2, 3]], &[]).unwrap();
    for operation in generated() {
        let RequestBody::IncrementalAlterConfigs(request) = operation.request else { continue };
        let config = request.resources[0].configs[0].clone();
        if config.config_operation == 0
            && rest.contains(&config.name)
            && let Ok(ResponseBody::IncrementalAlterConfigs(response)) =
                simulation.call_controller(1, request)
            && response.responses[0].error_code == ErrorCode::None.code()
        {
            rest.remove(&config.name);
        }
    }
    assert_listed(rest, OTHER_CONFIGS);
}
