//! Reads the shape of a running cluster, with requests that change nothing.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use anyhow::Result;
use protocol::messages::describe_configs_response::DescribeConfigsResult;
use protocol::messages::describe_quorum_response::ReplicaState;
use protocol::messages::{ApiVersionsResponse, DescribeClusterRequest, ListTransactionsRequest};
use protocol::{ApiKey, ErrorCode, KafkaVersion};
use testkit_model::NodeId;
use testkit_model::action::Text;
use testkit_model::internal::{GROUP_TOPIC, Shape, TRANSACTION_TOPIC};

use super::{Partition, Selection, TOPIC_KEYS, Topic, complete};
use crate::cluster::{Cluster, Target, api_versions_request, only};
use crate::configs::{BROKER_RESOURCE, DEFAULT_CONFIG, TOPIC_RESOURCE, describe_resources};
use crate::error::{check, check_with, code_of};
use crate::groups::list_groups;
use crate::invocation::Context;
use crate::quorum::Quorum;
use crate::settings::Properties;
use crate::table::join;
use crate::topics::describe;

/// The settings of a broker that are always copied, because a scenario's defaults can differ.
const BROKER_KEYS: [&str; 13] = [
    "auto.create.topics.enable",
    "auto.leader.rebalance.enable",
    "default.replication.factor",
    "min.insync.replicas",
    "num.partitions",
    "offsets.topic.num.partitions",
    "offsets.topic.replication.factor",
    "share.coordinator.state.topic.min.isr",
    "share.coordinator.state.topic.replication.factor",
    "transaction.state.log.min.isr",
    "transaction.state.log.num.partitions",
    "transaction.state.log.replication.factor",
    "unclean.leader.election.enable",
];
/// Those that are copied only if they are set. Otherwise a scenario keeps its short timeouts.
const BROKER_KEYS_IF_SET: [&str; 5] = [
    "broker.session.timeout.ms",
    "controlled.shutdown.enable",
    "message.max.bytes",
    "replica.fetch.max.bytes",
    "replica.lag.time.max.ms",
];
const TOPICS_PER_REQUEST: usize = 500;
/// The limit on the ids of groups, and on transactional ids.
const MAX_IDS: usize = 10_000;
/// A voter that has not fetched for this long counts as down.
const VOTER_TIMEOUT_MS: i64 = 5000;
/// How long a copy waits for the silent voter of a live broker.
const VOTER_WAIT_SECONDS: u32 = 20;
const ELR_FEATURE: &str = "eligible.leader.replicas.version";

/// The shape of the cluster at `bootstrap`. `topics` selects some by name.
///
/// # Errors
/// The cluster cannot be reached, or rejects the credentials.
pub fn shape_of_cluster(
    bootstrap: &str,
    command_config: Option<&Path>,
    topics: Option<&str>,
) -> Result<Shape> {
    static NEVER: AtomicBool = AtomicBool::new(false);
    let (selection, mut properties) =
        (Selection::new(topics)?, Properties::load(command_config, &[])?);
    properties.set("bootstrap.servers", Some(bootstrap));
    properties.set_default("default.api.timeout.ms", 15_000);
    let context = Context { out: &mut std::io::sink(), stop: &NEVER, defaults_to_local: true };
    let mut copy =
        Copier { cluster: Cluster::new(&properties, &context)?, shape: Shape::default() };
    let listed = Vec::from_iter(
        copy.cluster.metadata(Some(&[]))?.brokers.iter().map(|broker| broker.node_id),
    );
    copy.settings(listed[0]);
    copy.ids(&listed);
    // Those requests wait for a broker that has just crashed, so the state is read after them.
    let metadata = copy.cluster.metadata(None)?;
    let mut names = BTreeMap::from_iter(
        metadata.topics.iter().filter_map(|topic| Some((topic.name.clone()?, ()))),
    );
    selection.apply(&mut names)?;
    let topics = copy.topics(&Vec::from_iter(names.into_keys()))?;

    let versions =
        copy.cluster.retry(|cluster| cluster.send(Target::Any, api_versions_request()))?;
    copy.release(&versions);
    let mut racks = BTreeMap::from_iter(
        metadata.brokers.iter().map(|broker| (broker.node_id, broker.rack.clone())),
    );
    let live = Vec::from_iter(racks.keys().copied());
    if max_version(&versions, ApiKey::DescribeCluster) >= Some(2) {
        let request = DescribeClusterRequest { include_fenced_brokers: true, ..Default::default() };
        let all = copy.cluster.retry(|cluster| cluster.send(Target::Any, request.clone()))?.brokers;
        racks.extend(all.into_iter().map(|broker| (broker.broker_id, broker.rack)));
    }
    let partitions = metadata.topics.iter().flat_map(|topic| &topic.partitions);
    let replicas = partitions.flat_map(|partition| &partition.replica_nodes);
    let brokers: BTreeSet<NodeId> = replicas.chain(racks.keys()).copied().collect();
    let entry = |(id, rack): (NodeId, Option<String>)| {
        Some(format!("{id}={}", rack.filter(|rack| !rack.trim().is_empty())?))
    };
    copy.shape.cluster.rack_names = racks.into_iter().filter_map(entry).collect();
    copy.shape.observed.down = brokers.iter().copied().filter(|id| !live.contains(id)).collect();
    if max_version(&versions, ApiKey::DescribeQuorum).is_some() {
        copy.voters(&live);
    }
    Ok(complete(copy.shape, &brokers, topics))
}

fn is_silent(voter: &ReplicaState, leader: &ReplicaState) -> bool {
    leader.last_fetch_timestamp.saturating_sub(voter.last_fetch_timestamp) > VOTER_TIMEOUT_MS
}

/// Adds the voters that `read` reports with their leader. A silent one is down. A new leader can take
/// seconds to hear from the others, so a live broker's silence must outlast the `rereads`.
fn add_voters(
    shape: &mut Shape,
    live_brokers: &[NodeId],
    mut quorum: (ReplicaState, Vec<ReplicaState>),
    mut rereads: impl Iterator<Item = (ReplicaState, Vec<ReplicaState>)>,
) {
    let is_live = |voter: &ReplicaState| live_brokers.contains(&voter.replica_id);
    while quorum.1.iter().any(|voter| is_live(voter) && is_silent(voter, &quorum.0)) {
        let Some(next) = rereads.next() else { break };
        quorum = next;
    }
    let (leader, voters) = quorum;
    for voter in voters {
        let id = voter.replica_id;
        shape.cluster.controller_list.push(id);
        if is_silent(&voter, &leader) && !shape.observed.down.contains(&id) {
            shape.observed.down.push(id);
            let note =
                format!("Broker {id} is live, but counts as down: its voter is not fetching.");
            shape.observed.notes.extend(is_live(&voter).then_some(note));
        }
    }
}

fn max_version(versions: &ApiVersionsResponse, api: ApiKey) -> Option<i16> {
    versions
        .api_keys
        .iter()
        .find(|known| known.api_key == api.to_i16())
        .map(|known| known.max_version)
}

/// The release that advertises the most similar versions. The APIs that it lacks count least, because
/// a broker with ZooKeeper has more than the recorded one.
fn closest_release(versions: &ApiVersionsResponse) -> Option<KafkaVersion> {
    KafkaVersion::all().min_by_key(|release| {
        let apis = ApiKey::ALL
            .into_iter()
            .filter_map(|api| Some((max_version(versions, api)?, release.api_versions(api))));
        let features = versions
            .supported_features
            .iter()
            .map(|feature| (feature.max_version, release.supported_levels(&feature.name)));
        let (common, lacking): (Vec<_>, Vec<_>) =
            apis.chain(features).partition(|(_, recorded)| recorded.is_some());
        let differs = |(highest, recorded): &&(i16, Option<std::ops::RangeInclusive<i16>>)| {
            recorded.as_ref().is_some_and(|recorded| recorded.end() != highest)
        };
        (common.iter().filter(differs).count(), lacking.len())
    })
}

/// The values in a response that `is_wanted` by their key and by whether they are set.
fn values(
    result: DescribeConfigsResult,
    is_wanted: impl Fn(&str, bool) -> bool,
) -> BTreeMap<String, Text> {
    let wanted = result
        .configs
        .into_iter()
        .filter(|config| is_wanted(&config.name, config.config_source != DEFAULT_CONFIG));
    wanted.filter_map(|config| Some((config.name, Text(config.value?)))).collect()
}

struct Copier {
    cluster: Cluster,
    shape: Shape,
}

impl Copier {
    /// Reads a part that the copy can do without, and notes a failure.
    fn optional<T>(
        &mut self,
        what: &str,
        read: impl FnMut(&mut Cluster) -> Result<T>,
    ) -> Option<T> {
        let note = |error: anyhow::Error| match code_of(&error) {
            Some(ErrorCode::ClusterAuthorizationFailed) => format!("Not allowed to see {what}."),
            _ => {
                // The error can have an address, so it stays out of the copy.
                eprintln!("WARN cannot read {what}: {error:#}");
                format!("Could not read {what}; a node may be failing.")
            }
        };
        self.cluster.retry(read).map_err(|error| self.shape.observed.notes.push(note(error))).ok()
    }

    fn topics(&mut self, names: &[String]) -> Result<BTreeMap<String, Topic>> {
        let (mut topics, mut denied) = (BTreeMap::<String, Topic>::new(), Vec::new());
        for names in names.chunks(TOPICS_PER_REQUEST) {
            for (name, state) in self.cluster.retry(|cluster| describe::topics(cluster, names))? {
                let partitions = state.partitions.into_iter().map(|state| {
                    let (leader, elr) =
                        (state.leader_id, state.eligible_leader_replicas.unwrap_or_default());
                    (
                        state.partition_index,
                        Partition {
                            leader,
                            replicas: state.replica_nodes,
                            isr: state.isr_nodes,
                            elr,
                        },
                    )
                });
                topics.entry(name).or_default().partitions = partitions.collect();
            }
            let names = Vec::from_iter(names.iter().map(String::as_str));
            for result in self.cluster.retry(|cluster| {
                describe_resources(cluster, TOPIC_RESOURCE, &names, Some(&TOPIC_KEYS))
            })? {
                if result.error_code == ErrorCode::TopicAuthorizationFailed.code() {
                    denied.push(result.resource_name);
                } else if let Some(topic) = topics.get_mut(&result.resource_name) {
                    check_with(result.error_code, &result.error_message)?;
                    topic.config =
                        values(result, |key, is_set| is_set && TOPIC_KEYS.contains(&key));
                }
            }
        }
        if !denied.is_empty() {
            self.shape.observed.notes.push(format!(
                "Not allowed to see the settings of these topics, such as min.insync.replicas: {}.",
                join(denied, ", ")
            ));
        }
        for topic in self.cluster.metadata(Some(&[GROUP_TOPIC, TRANSACTION_TOPIC]))?.topics {
            if topic.error_code == ErrorCode::TopicAuthorizationFailed.code() {
                self.shape.observed.notes.push(format!(
                    "Not allowed to see the topic {}.",
                    topic.name.unwrap_or_default()
                ));
            }
        }
        Ok(topics)
    }

    fn release(&mut self, versions: &ApiVersionsResponse) {
        let cluster = &mut self.shape.cluster;
        cluster.kafka_version = closest_release(versions);
        let mut features = versions.finalized_features.iter();
        let is_on =
            features.any(|feature| feature.name == ELR_FEATURE && feature.max_version_level > 0);
        let is_default =
            cluster.kafka_version.is_some_and(|release| release.initial_level(ELR_FEATURE) > 0);
        cluster.elr = is_on || !is_default;
        if is_on && !is_default {
            self.shape
                .observed
                .notes
                .push("The copy has no ELR, like a new cluster of its release.".to_owned());
        }
    }

    fn voters(&mut self, live_brokers: &[NodeId]) {
        let read = |cluster: &mut Cluster| {
            Quorum::read(cluster).map(|quorum| (quorum.leader, quorum.partition.current_voters))
        };
        let Some(quorum) = self.optional("the quorum", read) else { return };
        let rereads = (0..VOTER_WAIT_SECONDS).map_while(|_| {
            std::thread::sleep(Duration::from_secs(1));
            self.cluster.retry(read).ok()
        });
        add_voters(&mut self.shape, live_brokers, quorum, rereads);
    }

    fn settings(&mut self, broker: NodeId) {
        const AUTHORIZER: &str = "authorizer.class.name";
        let keys = [&BROKER_KEYS[..], &BROKER_KEYS_IF_SET, &[AUTHORIZER]].concat();
        let config = self.optional("the settings of the brokers", |cluster| {
            let result = only(describe_resources(
                cluster,
                BROKER_RESOURCE,
                &[&broker.to_string()],
                Some(&keys),
            )?)?;
            check_with(result.error_code, &result.error_message)?;
            Ok(values(result, |key, is_set| {
                BROKER_KEYS.contains(&key) || is_set && keys.contains(&key)
            }))
        });
        let is_open = config
            .as_ref()
            .is_some_and(|config| config.get(AUTHORIZER).is_none_or(|name| name.0.is_empty()));
        if !is_open {
            self.shape.observed.notes.push("ACLs hide the topics, groups and transactional ids that this principal may not describe.".to_owned());
        }
        self.shape.cluster.config = config.unwrap_or_default();
        self.shape.cluster.config.remove(AUTHORIZER);
    }

    fn ids(&mut self, live: &[NodeId]) {
        let groups = self.optional("the groups", |cluster| {
            Ok(list_groups(cluster)?.into_iter().map(|group| group.group_id).collect())
        });
        let transactional_ids = self.optional("the transactional ids", |cluster| {
            let mut ids = BTreeSet::new();
            for broker in live {
                let response =
                    cluster.send(Target::Broker(*broker), ListTransactionsRequest::default())?;
                check(response.error_code)?;
                ids.extend(
                    response.transaction_states.into_iter().map(|state| state.transactional_id),
                );
            }
            Ok(ids)
        });
        let mut first = |what: &str, ids: Option<BTreeSet<String>>| {
            let ids = ids.unwrap_or_default();
            self.shape.observed.notes.extend(
                (ids.len() > MAX_IDS)
                    .then(|| format!("Only {MAX_IDS} of {} {what} are copied.", ids.len())),
            );
            Vec::from_iter(ids.into_iter().take(MAX_IDS))
        };
        let ids = (first("groups", groups), first("transactional ids", transactional_ids));
        (self.shape.observed.groups, self.shape.observed.transactional_ids) = ids;
    }
}

#[cfg(test)]
mod tests {
    use protocol::messages::api_versions_response::{ApiVersion, SupportedFeatureKey};

    use super::*;

    #[test]
    fn the_voter_of_a_live_broker_is_down_only_if_it_stays_silent() {
        let quorum = |fetch_of_2| {
            let voter = |(replica_id, last_fetch_timestamp)| ReplicaState {
                replica_id,
                last_fetch_timestamp,
                ..Default::default()
            };
            let voters = [(1, 60_000), (2, fetch_of_2), (3, 1000), (3000, 59_000), (3001, -1)];
            (voter(voters[0]), voters.map(voter).to_vec())
        };
        let observed = |rereads: &[i64]| {
            let mut shape = Shape::default();
            add_voters(&mut shape, &[1, 2], quorum(-1), rereads.iter().copied().map(quorum));
            shape.observed
        };
        let late = observed(&[-1, 59_000, -1]);
        assert_eq!((late.down, late.notes), (vec![3, 3001], vec![]));
        let stuck = observed(&[-1, 1000]);
        assert_eq!(stuck.down, [2, 3, 3001]);
        assert!(matches!(&stuck.notes[..], [note] if note.starts_with("Broker 2 is live")));
    }

    #[test]
    fn each_recorded_release_is_recognized() {
        for release in KafkaVersion::all() {
            let api = |api: ApiKey| {
                let max_version = *release.api_versions(api)?.end();
                Some(ApiVersion { api_key: api.to_i16(), max_version, ..Default::default() })
            };
            let name = "metadata.version";
            let feature = release.supported_levels(name).map(|levels| SupportedFeatureKey {
                name: name.to_owned(),
                max_version: *levels.end(),
                ..Default::default()
            });
            let versions = ApiVersionsResponse {
                api_keys: ApiKey::ALL.into_iter().filter_map(api).collect(),
                supported_features: Vec::from_iter(feature),
                ..Default::default()
            };
            assert_eq!(closest_release(&versions), Some(release));
        }
    }
}
