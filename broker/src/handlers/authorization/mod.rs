//! Applies the ACLs to a request before its handler sees it.
//!
//! `rules.rs` lists what each API requires. A denied entry is removed from the request, and its
//! error is merged into the handler's response. Authorization precedes the check that a topic
//! exists, so the error does not reveal whether it does.

mod responses;
mod rules;
#[cfg(test)]
mod share_tests;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use protocol::messages::{AddPartitionsToTxnResponse, DescribeLogDirsResponse, JoinGroupResponse};
use protocol::{ApiKey, ErrorCode, RequestBody, ResponseBody};
use security::acl::{Access, CLUSTER_NAME, Operation, ResourceType};

use self::rules::Rule;
pub(super) use self::rules::resource_name;
use super::entries::{self, Entry, Selection, Selector};
use crate::core::reply::{Outcome, Responder};
use crate::core::{Broker, CallContext};

/// Passes the allowed parts of a request to its handler.
pub(super) fn dispatch(
    core: &Arc<Broker>,
    context: CallContext,
    mut request: RequestBody,
    reply: Responder,
) {
    let api = request.api_key();
    let Some(access) = core.access(&context, api).filter(|access| !access.is_super_user()) else {
        return super::dispatch(core, context, request, reply);
    };
    let Some(rules) = rules::of(&request, context.api_version) else {
        tracing::error!(%api, "closing the connection: the API has no authorization rule");
        return reply(Outcome::Close);
    };
    let check = Check { core, context: &context, access: &access };
    let Verdict { denied, is_served, is_filtered } = check.apply(rules, &mut request);
    if denied.is_empty() && is_served && !is_filtered {
        return super::dispatch(core, context, request, reply);
    }
    let expects_response = !matches!(&request, RequestBody::Produce(one) if one.acks == 0);
    let metadata = core.metadata();
    let amend = move |mut response: Option<ResponseBody>| {
        if let Some(response) = response.as_mut().filter(|_| is_filtered) {
            responses::filter(&access, &metadata, response);
        }
        for denied in denied {
            match &mut response {
                Some(response) => entries::merge(response, denied),
                None => response = Some(denied),
            }
        }
        response
    };
    let finish = move |outcome| {
        reply(match outcome {
            // With acks=0, closing the connection is the only way to report an error (P04).
            _ if !expects_response => Outcome::Close,
            Outcome::Response(response) => {
                amend(Some(response)).map_or(Outcome::Close, Outcome::Response)
            }
            Outcome::Throttled(response, throttle) => Outcome::Throttled(amend(response), throttle),
            Outcome::NoResponse => amend(None).map_or(Outcome::Close, Outcome::Response),
            Outcome::Close => Outcome::Close,
        });
    };
    if is_served {
        super::dispatch(core, context, request, Box::new(finish));
    } else {
        finish(Outcome::NoResponse);
    }
}

/// Whether the client of a ShareFetch or ShareAcknowledge may read `topic`. Their handlers check
/// this on every request, because a share session holds topics that the request does not name.
pub(super) fn may_read_topic(core: &Broker, context: &CallContext, topic: &str) -> bool {
    core.access(context, ApiKey::ShareFetch)
        .is_none_or(|access| access.authorize(Operation::Read, ResourceType::Topic, topic))
}

/// The result of applying an API's rules.
struct Verdict {
    /// Responses that hold the errors of the denied entries.
    denied: Vec<ResponseBody>,
    /// Whether anything is left for the handler.
    is_served: bool,
    /// Whether its response must be filtered.
    is_filtered: bool,
}

struct Check<'a> {
    core: &'a Broker,
    context: &'a CallContext,
    access: &'a Access,
}

impl Check<'_> {
    fn apply(&self, rules: &[Rule], request: &mut RequestBody) -> Verdict {
        let access = self.access;
        let mut verdict = Verdict { denied: Vec::new(), is_served: true, is_filtered: false };
        for rule in rules {
            let (is_allowed, kind) = match *rule {
                Rule::Open | Rule::Handler | Rule::Controller => continue,
                Rule::Unless(operation) if access.allows_cluster(operation) => break,
                Rule::Unless(_) => continue,
                Rule::Filtered => {
                    verdict.is_filtered = true;
                    continue;
                }
                Rule::KnownTopicIds => {
                    let is_unknown = Box::new(|entry: Entry<'_>| entry.topic == Some(""));
                    self.remove(request, ErrorCode::UnknownTopicId, is_unknown, &mut verdict);
                    continue;
                }
                Rule::Each(operation, kind) => {
                    let is_denied = Box::new(move |entry: Entry<'_>| {
                        name_in(entry, kind).is_some_and(|n| !access.authorize(operation, kind, n))
                    });
                    self.remove(request, kind.error(), is_denied, &mut verdict);
                    continue;
                }
                Rule::Whole(operation, kind) => {
                    let name = resource_name(request, kind);
                    (name.is_some_and(|name| access.authorize(operation, kind, name)), kind)
                }
                // The second check only logs the denial.
                Rule::WriteToAnyTopic => (
                    access.allows_any(Operation::Write, ResourceType::Topic)
                        || access.authorize_cluster(Operation::IdempotentWrite),
                    ResourceType::Cluster,
                ),
                Rule::DescribeSubscription => (self.may_subscribe(request), ResourceType::Topic),
            };
            if !is_allowed {
                let denied = self.deny_whole(request, kind.error()).into_iter().collect();
                return Verdict { denied, is_served: false, is_filtered: false };
            }
        }
        verdict
    }

    fn may_subscribe(&self, request: &RequestBody) -> bool {
        let subscription = match request {
            RequestBody::ConsumerGroupHeartbeat(request) => &request.subscribed_topic_names,
            RequestBody::ShareGroupHeartbeat(request) => &request.subscribed_topic_names,
            _ => return false,
        };
        let mut topics = subscription.iter().flatten();
        topics.all(|name| self.access.authorize(Operation::Describe, ResourceType::Topic, name))
    }

    /// Moves the selected entries from the request to the verdict.
    fn remove(
        &self,
        request: &mut RequestBody,
        error: ErrorCode,
        selects: Selector<'_>,
        verdict: &mut Verdict,
    ) {
        let api = request.api_key();
        let mut selection = Selection::new(self.core, self.context, error, selects);
        (selection.removes, selection.message) = (true, message(api));
        let response = entries::fail(request, &mut selection);
        if selection.selected > 0 {
            verdict.denied.extend(response);
            // Even without entries, Produce counts towards the quota, and the others can fail.
            let is_always_served = matches!(
                api,
                ApiKey::Produce
                    | ApiKey::OffsetFetch
                    | ApiKey::DescribeShareGroupOffsets
                    | ApiKey::AlterShareGroupOffsets
                    | ApiKey::DeleteShareGroupOffsets
            );
            verdict.is_served = selection.kept > 0 || is_always_served;
        }
    }

    fn deny_whole(&self, request: &mut RequestBody, error: ErrorCode) -> Option<ResponseBody> {
        let (version, error_code) = (self.context.api_version, error.code());
        Some(match request {
            // Unlike other errors, a denial does not list the directories.
            RequestBody::DescribeLogDirs(_) => {
                let error_code = if version >= 3 { error_code } else { 0 };
                DescribeLogDirsResponse { error_code, ..Default::default() }.into()
            }
            RequestBody::AddPartitionsToTxn(_) if version >= 4 => {
                AddPartitionsToTxnResponse { error_code, ..Default::default() }.into()
            }
            RequestBody::JoinGroup(_) => {
                let protocol_name = (version < 7).then(String::new);
                JoinGroupResponse { error_code, protocol_name, ..Default::default() }.into()
            }
            _ => {
                let mut all = Selection::new(self.core, self.context, error, Box::new(|_| true));
                all.message = message(request.api_key());
                entries::fail(request, &mut all)?
            }
        })
    }
}

/// The resource of this type that an entry names.
fn name_in(entry: Entry<'_>, kind: ResourceType) -> Option<&str> {
    match kind {
        ResourceType::Topic => entry.topic,
        ResourceType::Group => entry.group,
        ResourceType::TransactionalId => entry.transactional_id,
        _ => entry.is_cluster.then_some(CLUSTER_NAME),
    }
}

/// Kafka adds a message to the denials of these APIs only.
fn message(api: ApiKey) -> Option<&'static str> {
    use ApiKey::*;
    let has_message = matches!(
        api,
        AlterConfigs
            | AlterShareGroupOffsets
            | DeleteShareGroupOffsets
            | DeleteShareGroupState
            | DescribeAcls
            | DescribeConfigs
            | DescribeProducers
            | DescribeShareGroupOffsets
            | IncrementalAlterConfigs
            | InitializeShareGroupState
            | ReadShareGroupState
            | ReadShareGroupStateSummary
            | WriteShareGroupState
    );
    has_message.then_some("authorization failed")
}
