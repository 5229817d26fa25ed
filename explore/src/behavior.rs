//! The requests that the program sends when nothing fails.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use protocol::ApiKey;
use scenarios::file::printable;
use scenarios::internal::PAUSED_TRANSACTION;
use testkit::model::internal::{Call, ClientHistory, program_calls};
use testkit::model::journal::{CoordinatorKind, Entry, Event, Partition, Request};

/// The requests to a group coordinator that faults are aimed at.
const GROUP_APIS: [ApiKey; 7] = [
    ApiKey::OffsetCommit,
    ApiKey::TxnOffsetCommit,
    ApiKey::OffsetFetch,
    ApiKey::JoinGroup,
    ApiKey::SyncGroup,
    ApiKey::ConsumerGroupHeartbeat,
    ApiKey::ShareGroupHeartbeat,
];
/// The same for a transaction coordinator.
const TRANSACTION_APIS: [ApiKey; 4] =
    [ApiKey::InitProducerId, ApiKey::AddPartitionsToTxn, ApiKey::AddOffsetsToTxn, ApiKey::EndTxn];

pub(crate) fn is_for_group_coordinator(api: ApiKey) -> bool {
    GROUP_APIS.contains(&api)
}

/// Whether the subject of a site of `api` is a topic.
pub(crate) fn is_for_leader(api: ApiKey) -> bool {
    matches!(
        api,
        ApiKey::Produce
            | ApiKey::Fetch
            | ApiKey::ListOffsets
            | ApiKey::ShareFetch
            | ApiKey::ShareAcknowledge
    )
}

/// One kind of request: an API with one topic, group or transactional id.
///
/// Timing decides whether acknowledgements have their own request or travel in a ShareFetch, so the
/// site of ShareAcknowledge stands for both.
#[derive(Clone, PartialEq, Debug)]
pub(crate) struct Site {
    pub(crate) api: ApiKey,
    /// The topic of a request to a leader, and otherwise the group or transactional id. `None` if
    /// that differs between runs.
    pub(crate) subject: Option<String>,
    /// The fewest such requests in any run. A fetch counts only if it returned records.
    pub(crate) requests: u64,
    /// The same for each partition of the topic. It is 0 if some run did not use the partition.
    pub(crate) partitions: BTreeMap<i32, u64>,
    pub(crate) version: i16,
    pub(crate) acks: Option<i16>,
    pub(crate) is_idempotent: bool,
    pub(crate) is_transactional: bool,
    pub(crate) is_read_committed: bool,
    /// Whether it writes, reads or commits the application's records, and not a framework's own.
    pub(crate) has_data: bool,
    /// Whether it is sent before the input that is kept back.
    pub(crate) recurs: bool,
    /// The transactional id, or a reference to it if it differs between runs.
    pub(crate) transaction: Option<String>,
    /// The group that the request names or fetches for, if every run has the same.
    pub(crate) group: Option<String>,
    /// Whether a record had no key, so that the client may choose its partition at random.
    pub(crate) has_unkeyed_records: bool,
    /// The program's client id, if the file's own steps send such requests while it runs.
    pub(crate) client_id: Option<String>,
}

/// What one service does in all runs without faults.
#[derive(Clone, PartialEq, Debug)]
pub(crate) struct Behavior {
    /// Its name, unless the program is a single command.
    pub(crate) service: Option<String>,
    /// Whether it can get its work from elsewhere than Kafka: from a workload, or another service.
    pub(crate) is_served: bool,
    /// In the order of their first requests.
    pub(crate) sites: Vec<Site>,
    /// The APIs that it uses in any run, each with its last version.
    pub(crate) apis: BTreeMap<ApiKey, i16>,
    /// Whether it sends incremental fetches.
    pub(crate) has_fetch_sessions: bool,
    /// The APIs whose requests name a current leader epoch.
    pub(crate) apis_with_epoch: BTreeSet<ApiKey>,
    /// The topics that the program received records from, unless it only reads back its own.
    pub(crate) inputs: BTreeSet<String>,
    /// The consumer and share groups that it joins in every run, in that order.
    pub(crate) groups: Vec<String>,
    /// The topics that it tries to create, whose replicas are therefore unknown.
    pub(crate) created_topics: BTreeSet<String>,
    /// Whether a group id differs between runs.
    pub(crate) has_random_groups: bool,
    /// The shortest time from its start to its first request.
    pub(crate) start_time: Duration,
    /// The longest time from its start to its last write or commit.
    pub(crate) busy_time: Duration,
}

/// The groups and transactional ids of a run.
fn names(history: &ClientHistory) -> BTreeSet<&String> {
    let transactional_ids = history.transactions().iter().map(|it| &it.id.transactional_id);
    history.groups().keys().chain(transactional_ids).collect()
}

/// The partitions that a Produce writes, or of which a request gets or acknowledges records.
fn partitions(api: ApiKey, request: &Request) -> impl Iterator<Item = &Partition> {
    request.partitions.iter().filter(move |partition| match api {
        ApiKey::Produce | ApiKey::ListOffsets => true,
        ApiKey::Fetch | ApiKey::ShareFetch => partition.end_offset.is_some(),
        ApiKey::ShareAcknowledge => !partition.acknowledgements.is_empty(),
        _ => false,
    })
}

/// The APIs of the sites that a request can belong to.
fn site_apis(call: Call<'_>) -> impl Iterator<Item = (Call<'_>, ApiKey)> {
    let carried = (call.api == ApiKey::ShareFetch).then_some(ApiKey::ShareAcknowledge);
    carried.into_iter().chain([call.api]).map(move |api| (call, api))
}

/// The sites of one run. `stable` has the names that all runs use.
fn sites(journal: &[Entry], history: &ClientHistory, stable: &BTreeSet<&String>) -> Vec<Site> {
    let if_stable = |name: &Option<String>| name.clone().filter(|it| stable.contains(it));
    let (mut sites, groups) = (Vec::<Site>::new(), history.groups());
    let reader = |topic: &String| {
        groups.iter().find(|(_, group)| group.topics.contains(topic)).map(|(id, _)| id.clone())
    };
    for (Call { entry, request, .. }, api) in program_calls(journal).flat_map(site_apis) {
        let subjects: BTreeSet<Option<String>> = match api {
            _ if is_for_leader(api) => {
                partitions(api, request).map(|it| Some(it.topic.clone())).collect()
            }
            _ if is_for_group_coordinator(api) => [if_stable(&request.group)].into(),
            _ if TRANSACTION_APIS.contains(&api) => [if_stable(&request.transactional_id)].into(),
            _ => continue,
        };
        for subject in subjects {
            let known = sites.iter().position(|it| it.api == api && it.subject == subject);
            let index = known.unwrap_or_else(|| {
                let is_shared = is_sent_by_steps(since_start(journal), api, subject.as_deref());
                sites.push(Site {
                    api,
                    subject: subject.clone(),
                    requests: 0,
                    partitions: BTreeMap::new(),
                    version: request.version,
                    acks: request.acks,
                    is_idempotent: request.producer_id.is_some_and(|id| id >= 0),
                    is_transactional: request.transactional_id.is_some(),
                    is_read_committed: request.read_committed == Some(true),
                    has_data: false,
                    recurs: false,
                    transaction: request.transactional_id.as_ref().map(|_| {
                        if_stable(&request.transactional_id)
                            .unwrap_or(PAUSED_TRANSACTION.to_owned())
                    }),
                    group: if_stable(&match api {
                        ApiKey::Fetch => subject.as_ref().and_then(reader),
                        _ => request.group.clone(),
                    }),
                    has_unkeyed_records: false,
                    client_id: entry.client_id.clone().filter(|_| is_shared),
                });
                sites.len() - 1
            });
            let site = &mut sites[index];
            site.requests += 1;
            for it in partitions(api, request).filter(|it| Some(&it.topic) == subject.as_ref()) {
                *site.partitions.entry(it.partition).or_default() += 1;
                site.has_unkeyed_records |= it.records.iter().any(|record| record.key.is_none());
            }
        }
    }
    sites
}

/// The entries from the program's start on.
pub(crate) fn since_start(journal: &[Entry]) -> &[Entry] {
    let start = journal.iter().position(|entry| matches!(entry.event, Event::Program { .. }));
    &journal[start.unwrap_or(0)..]
}

fn is_sent_by_steps(journal: &[Entry], api: ApiKey, topic: Option<&str>) -> bool {
    let own = journal.iter().filter(|entry| !entry.is_from_program()).filter_map(Call::of);
    let mut own = own.flat_map(site_apis).filter(|it| it.1 == api);
    own.any(|(call, _)| partitions(api, &call).any(|it| Some(it.topic.as_str()) == topic))
}

fn start_time(journal: &[Entry]) -> Option<Duration> {
    let entries = since_start(journal);
    Some(program_calls(entries).next()?.started().saturating_sub(entries[0].at()))
}

fn busy_time(journal: &[Entry]) -> Duration {
    let work = [ApiKey::Produce, ApiKey::OffsetCommit, ApiKey::EndTxn];
    let entries = since_start(journal);
    let last = program_calls(entries).rfind(|call| work.contains(&call.api));
    last.map_or(Duration::ZERO, |last| last.entry.at().saturating_sub(entries[0].at()))
}

impl Site {
    /// Keeps what `other`, the same site in another run, has too.
    fn intersect(&mut self, other: &Self) {
        self.requests = self.requests.min(other.requests);
        for (partition, requests) in &mut self.partitions {
            *requests = other.partitions.get(partition).map_or(0, |other| *other.min(requests));
        }
        self.client_id.take_if(|id| other.client_id.as_ref() != Some(id));
    }

    pub(crate) fn is_read(&self) -> bool {
        matches!(self.api, ApiKey::Fetch | ApiKey::ShareFetch)
    }

    /// The coordinator that it goes to, if every run has the same group or transactional id.
    pub(crate) fn coordinator(&self) -> Option<(CoordinatorKind, &str)> {
        let kind = match self.api {
            api if is_for_leader(api) => return None,
            api if is_for_group_coordinator(api) => CoordinatorKind::Group,
            _ => CoordinatorKind::Transaction,
        };
        Some((kind, self.subject.as_deref()?))
    }

    /// Names the request after an ordinal: `Produce to invoices`.
    pub(crate) fn describe(&self, partition: Option<i32>) -> String {
        let api = self.api.name();
        let Some(subject) = self.subject.as_deref().map(printable) else { return api.to_owned() };
        let partition = partition.map_or(String::new(), |index| format!("-{index}"));
        match self.api {
            ApiKey::Produce => format!("Produce to {subject}{partition}"),
            ApiKey::Fetch | ApiKey::ShareFetch => {
                format!("{api} of records from {subject}{partition}")
            }
            ApiKey::ListOffsets => format!("{api} for {subject}{partition}"),
            ApiKey::ShareAcknowledge => {
                format!("acknowledgement of records from {subject}{partition}")
            }
            _ if is_for_group_coordinator(self.api) => format!("{api} of group {subject}"),
            _ => format!("{api} of producer {subject}"),
        }
    }
}

impl Behavior {
    pub(crate) fn of(journals: &[&[Entry]]) -> Self {
        let histories = Vec::from_iter(journals.iter().map(|it| ClientHistory::of(it)));
        let names = Vec::from_iter(histories.iter().map(names));
        let stable = names.iter().cloned().reduce(|all, next| &all & &next).unwrap_or_default();
        let mut runs = journals.iter().zip(&histories).map(|(run, it)| sites(run, it, &stable));
        let mut sites = runs.next().unwrap_or_default();
        for others in runs {
            sites.retain_mut(|site| {
                let other =
                    others.iter().find(|it| it.api == site.api && it.subject == site.subject);
                other.map(|other| site.intersect(other)).is_some()
            });
        }
        let subjects = |apis: &[ApiKey]| -> Vec<String> {
            let sites = sites.iter().filter(|site| apis.contains(&site.api));
            sites.filter_map(|site| site.subject.clone()).collect()
        };
        let mut groups = subjects(&[
            ApiKey::JoinGroup,
            ApiKey::ConsumerGroupHeartbeat,
            ApiKey::ShareGroupHeartbeat,
        ]);
        groups.retain(|id| histories.iter().all(|it| it.groups()[id].protocol_type.is_none()));
        let (written, mut inputs) =
            (subjects(&[ApiKey::Produce]), subjects(&[ApiKey::Fetch, ApiKey::ShareFetch]));
        inputs.retain(|topic| {
            !written.contains(topic)
                || journals.iter().any(|it| is_sent_by_steps(it, ApiKey::Produce, Some(topic)))
        });
        let calls = || journals.iter().flat_map(|it| program_calls(it));
        let creations = calls().filter(|it| it.api == ApiKey::CreateTopics);
        let mut behavior = Self {
            inputs: inputs.into_iter().collect(),
            apis: calls().map(|call| (call.api, call.version)).collect(),
            has_fetch_sessions: calls()
                .any(|call| call.incremental || call.session_epoch > Some(0)),
            apis_with_epoch: calls()
                .filter_map(|call| call.with_leader_epoch.then_some(call.api))
                .collect(),
            service: None,
            is_served: false,
            groups,
            created_topics: creations.flat_map(|request| request.topics.clone()).collect(),
            has_random_groups: histories
                .iter()
                .flat_map(|it| it.groups().keys())
                .any(|id| !stable.contains(id)),
            start_time: journals.iter().filter_map(|it| start_time(it)).min().unwrap_or_default(),
            busy_time: journals.iter().map(|it| busy_time(it)).max().unwrap_or_default(),
            sites,
        };
        behavior.select_data(|_| true);
        behavior
    }

    /// Marks the sites that carry the application's records. `is_data` selects their topics.
    pub(crate) fn select_data(&mut self, is_data: impl Fn(&String) -> bool) {
        for site in &mut self.sites {
            site.has_data = match site.api {
                ApiKey::OffsetCommit | ApiKey::TxnOffsetCommit | ApiKey::EndTxn => true,
                ApiKey::ListOffsets => false,
                api => is_for_leader(api) && site.subject.as_ref().is_some_and(&is_data),
            };
        }
    }

    /// Limits the sites to the requests of `early`, which precede the input that is kept back. One
    /// that it lacks, such as a commit at shutdown, keeps its first request.
    pub(crate) fn limit_to(&mut self, early: &Self) {
        for site in &mut self.sites {
            // In a single run, even a random id looks stable.
            let is_same = |it: &&Site| {
                it.api == site.api && (site.subject.is_none() || it.subject == site.subject)
            };
            match early.sites.iter().find(is_same) {
                Some(other) => {
                    site.intersect(other);
                    site.recurs = true;
                }
                None => site.requests = 1,
            }
        }
    }

    /// The behavior of the service with this name, or of the whole program.
    pub(crate) fn of_service(
        journals: &[&[Entry]],
        service: Option<&str>,
        has_workload: bool,
    ) -> Self {
        let is_own = |it: &&Entry| match it.sender.helper.as_deref() {
            Some(helper) => helper == "workload",
            None => {
                service.is_none()
                    || it.sender.service.as_deref().is_none_or(|it| Some(it) == service)
            }
        };
        let own = Vec::from_iter(
            journals.iter().map(|it| Vec::from_iter(it.iter().filter(is_own).cloned())),
        );
        let behavior = Self::of(&Vec::from_iter(own.iter().map(Vec::as_slice)));
        Self {
            service: service.map(String::from),
            is_served: has_workload || service.is_some(),
            ..behavior
        }
    }

    /// Whether it is crashed, and restarted after a failure.
    pub(crate) fn is_restarted(&self) -> bool {
        self.is_served || self.consumes()
    }

    /// Whether a restarted program can take up its work again from Kafka.
    pub(crate) fn consumes(&self) -> bool {
        !self.inputs.is_empty()
    }

    /// The name of the instance that a fault adds.
    pub(crate) fn second_instance(&self) -> String {
        self.service.as_ref().map_or("second".to_owned(), |name| format!("{name}/second"))
    }

    pub(crate) fn sends(&self, api: ApiKey) -> bool {
        self.sites.iter().any(|site| site.api == api)
    }
}
