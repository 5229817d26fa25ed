//! Validates a [`ClientFault`] and translates it to the rule that brokers apply.

use std::time::Duration;

use broker::core::client_faults::rule::{Effect, Filter};
use broker::core::client_faults::{is_client_api, is_internal_client};
use broker::handlers::{FilterScope, SERVED};
use protocol::{ApiKey, ErrorCode};

use super::{ClientFault, ClientFaultAction, When};
use crate::action::{error_code, is_same_name};
use crate::{Target, did_you_mean};

/// Kafka's limit for topic names.
const MAX_TOPIC_BYTES: usize = 249;
/// The longest string in the wire format.
const MAX_STRING_BYTES: usize = i16::MAX as usize;
/// How much of an unknown name an error message repeats.
const MAX_QUOTED_CHARS: usize = 100;

/// A client fault that is malformed, contradicts itself or can never match.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("{message}")]
#[non_exhaustive]
pub struct InvalidClientFault {
    /// The field to correct.
    pub field: &'static str,
    /// The cause and the remedy.
    pub message: String,
}

fn invalid<T>(field: &'static str, message: impl Into<String>) -> Result<T, InvalidClientFault> {
    Err(InvalidClientFault { field, message: message.into() })
}

/// The message for an unknown name. It ends with a suggestion, or else with `hint`.
pub(super) fn unknown(what: &str, name: &str, known: &[&str], hint: &str) -> String {
    let quoted: String = name.chars().take(MAX_QUOTED_CHARS).collect();
    match did_you_mean(name, known.iter().copied()) {
        Some(similar) => format!("unknown {what} {quoted:?}; did you mean {similar}?"),
        None => format!("unknown {what} {quoted:?}; {hint}"),
    }
}

fn parse_api(name: &str) -> Result<ApiKey, InvalidClientFault> {
    let is_named =
        |api: &ApiKey| is_same_name(api.name(), name) || is_same_name(api.kafka_name(), name);
    match ApiKey::ALL.into_iter().find(is_named) {
        Some(api) if SERVED.contains(&api) && is_client_api(api) => Ok(api),
        Some(api) => invalid(
            "api",
            format!(
                "brokers do not serve {} to clients, so the fault can never match; for traffic \
                 between nodes, use hold or drop",
                api.name()
            ),
        ),
        None => {
            let served: Vec<&str> = SERVED.iter().map(|api| api.name()).collect();
            let hint = "expected a Kafka API such as Produce, Fetch, Metadata or OffsetCommit";
            invalid("api", unknown("API", name, &served, hint))
        }
    }
}

fn parse_error(name: &str) -> Result<ErrorCode, InvalidClientFault> {
    error_code(name).or_else(|error| invalid("error", error.message))
}

impl ClientFault {
    /// The longest delay or throttle time.
    pub const MAX_DELAY: Duration = Duration::from_secs(60);

    /// Checks everything that does not depend on a cluster.
    ///
    /// # Errors
    /// A name is unknown, a value is out of range, fields contradict each other, or the fault can
    /// never match.
    pub fn check(&self) -> Result<(), InvalidClientFault> {
        self.compile().map(|_| ())
    }

    /// Like [`ClientFault::check`], but returns only the message.
    ///
    /// # Errors
    /// See [`ClientFault::check`].
    pub fn validate(&self) -> Result<(), String> {
        self.check().map_err(|error| error.message)
    }

    /// The same fault with Kafka's spelling of its API and error.
    pub(crate) fn canonical(&self) -> Self {
        let api = self.api.as_deref().and_then(|name| parse_api(name).ok());
        let error = self.error.as_deref().and_then(|name| parse_error(name).ok());
        Self {
            api: api.map(|api| api.name().to_owned()),
            error: error.map(|error| error.kafka_name().to_owned()),
            ..self.clone()
        }
    }

    /// The filter leaves out a node that is named by role, and stale metadata is still empty.
    pub(super) fn compile(&self) -> Result<(Filter, Effect), InvalidClientFault> {
        let api = self.api.as_deref().map(parse_api).transpose()?;
        let fetch = if self.with_acknowledgements { ApiKey::ShareFetch } else { ApiKey::Fetch };
        let api = api.or(self.action.only_api()).or(self.with_records.then_some(fetch));
        self.check_own_arguments(api)?;
        self.check_arguments()?;
        let effect = self.effect(api)?;
        self.check_with_records(api, &effect)?;
        self.check_frequency()?;
        self.check_values()?;
        self.check_scope(api)?;
        let mut filter = Filter::default();
        filter.api = api.map(ApiKey::to_i16);
        filter.client_id.clone_from(&self.client_id);
        filter.node = if let Some(Target::Node(node)) = self.node { Some(node) } else { None };
        filter.topic.clone_from(&self.topic);
        filter.partition = self.partition;
        filter.group.clone_from(&self.group);
        filter.transaction.clone_from(&self.transaction);
        filter.with_records = self.with_records;
        filter.with_acknowledgements = self.with_acknowledgements;
        Ok((filter, effect))
    }

    /// Checks the arguments that belong to one action each, and the API of such an action.
    fn check_own_arguments(&self, api: Option<ApiKey>) -> Result<(), InvalidClientFault> {
        let action = self.action.name();
        for (field, value, owner, least) in [
            ("broker", self.broker, ClientFaultAction::HideBroker, 0),
            ("max_bytes", self.max_bytes, ClientFaultAction::LimitFetch, 1),
        ] {
            match (value, self.action == owner) {
                (Some(_), false) => {
                    let remedy = format!("remove it, or use the {} action", owner.name());
                    return invalid(field, format!("{action} takes no {field}; {remedy}"));
                }
                (None, true) => return invalid("action", format!("{action} requires {field}")),
                (Some(value), true) if value < least => {
                    return invalid(
                        field,
                        format!("{field} must be at least {least}, not {value}"),
                    );
                }
                _ => {}
            }
        }
        match self.action.only_api().filter(|only| Some(*only) != api) {
            Some(only) => {
                invalid("api", format!("{action} applies only to {}; remove `api`", only.name()))
            }
            None => Ok(()),
        }
    }

    /// `unreachable` and `max-version` describe a broker, so they cannot pick among its requests.
    fn check_arguments(&self) -> Result<(), InvalidClientFault> {
        let (action, is_limit) = (self.action.name(), self.action == ClientFaultAction::MaxVersion);
        if self.version.is_some() && !is_limit {
            let remedy = "remove it, or use the max-version action";
            return invalid("version", format!("{action} takes no version; {remedy}"));
        }
        if !is_limit && self.action != ClientFaultAction::Unreachable {
            return Ok(());
        }
        let unused = [
            ("api", !is_limit && self.api.is_some()),
            ("count", is_limit && self.count.is_some()),
            ("service", self.service.is_some()),
            ("topic", self.topic.is_some()),
            ("partition", self.partition.is_some()),
            ("group", self.group.is_some()),
            ("transaction", self.transaction.is_some()),
            ("with_records", self.with_records),
            ("with_acknowledgements", self.with_acknowledgements),
            ("when", self.when.is_some()),
            ("skip", self.skip > 0),
            ("probability", self.probability.is_some()),
        ];
        let Some((field, _)) = unused.into_iter().find(|(_, is_set)| *is_set) else {
            return Ok(());
        };
        let cause = format!("{action} applies to whole connections, so it takes no `{field}`");
        invalid(field, format!("{cause}; remove it, or use disconnect for single requests"))
    }

    fn check_with_records(
        &self,
        api: Option<ApiKey>,
        effect: &Effect,
    ) -> Result<(), InvalidClientFault> {
        let comes_after = matches!(
            effect,
            Effect::ErrorAfter(_)
                | Effect::DelayAfter(_)
                | Effect::PauseAfter
                | Effect::DropResponse
        );
        match api.filter(|_| self.with_records) {
            Some(api) if !matches!(api, ApiKey::Fetch | ApiKey::ShareFetch) => invalid(
                "with_records",
                format!("with_records applies to Fetch and ShareFetch, not to {}", api.name()),
            ),
            Some(_) if !comes_after => invalid(
                "with_records",
                "with_records needs the response; use drop-response, or an error, delay or pause \
                 with when: after",
            ),
            _ => Ok(()),
        }
    }

    fn version_limit(&self, api: Option<ApiKey>) -> Result<i16, InvalidClientFault> {
        let (Some(api), Some(version)) = (api, self.version) else {
            return invalid("action", "max-version requires api and version, such as Fetch and 11");
        };
        // Without ApiVersions, a client could not find out what the broker lacks.
        let (served, can_be_absent) = (api.served_versions(), api != ApiKey::ApiVersions);
        if served.contains(&version) || (can_be_absent && version == -1) {
            return Ok(version);
        }
        let (name, (first, last)) = (api.name(), served.into_inner());
        let absent = if can_be_absent { ", or -1 for a broker without it" } else { "" };
        invalid(
            "version",
            format!("the version of {name} must be {first} to {last}{absent}, not {version}"),
        )
    }

    fn effect(&self, api: Option<ApiKey>) -> Result<Effect, InvalidClientFault> {
        use ClientFaultAction as Action;
        let (action, is_after) = (self.action.name(), self.when == Some(When::After));
        if self.error.is_some() && self.action != Action::Error {
            let remedy = "remove it, or use the error action";
            return invalid("error", format!("{action} returns no error; {remedy}"));
        }
        if self.delay_ms.is_some() && !matches!(self.action, Action::Delay | Action::Throttle) {
            let remedy = "remove it, or add a separate delay fault";
            return invalid("delay_ms", format!("{action} takes no delay_ms; {remedy}"));
        }
        Ok(match (self.action, self.when) {
            (Action::Error, _) => {
                let Some(name) = &self.error else {
                    let message = "the error action requires an error, such as NOT_ENOUGH_REPLICAS";
                    return invalid("action", message);
                };
                let code = parse_error(name)?.code();
                if is_after { Effect::ErrorAfter(code) } else { Effect::ErrorBefore(code) }
            }
            (Action::Delay, _) if is_after => Effect::DelayAfter(self.duration()?),
            (Action::Delay, _) => Effect::DelayBefore(self.duration()?),
            (Action::Pause, _) if is_after => Effect::PauseAfter,
            (Action::Pause, _) => Effect::PauseBefore,
            (Action::Unreachable, _) => Effect::Unreachable,
            (Action::MaxVersion, _) => Effect::MaxVersion(self.version_limit(api)?),
            (Action::Throttle, None) => Effect::Throttle(self.duration()?),
            (Action::DropResponse, None | Some(When::After)) => Effect::DropResponse,
            (Action::Disconnect, None | Some(When::Before)) => Effect::Disconnect,
            (Action::BlackHole, None | Some(When::Before)) => Effect::BlackHole,
            (Action::StaleMetadata, None) => Effect::StaleMetadata(Vec::new()),
            (Action::HideBroker, None) => Effect::HideBroker(self.broker.unwrap_or_default()),
            (Action::LimitFetch, None) => Effect::LimitFetch(self.max_bytes.unwrap_or_default()),
            (Action::DropResponse, _) => {
                let message = "drop-response always applies the request; use disconnect to close \
                               the connection before that";
                return invalid("when", message);
            }
            (Action::Disconnect | Action::BlackHole, _) => {
                let remedy = "use drop-response, or a delay with when: after";
                return invalid("when", format!("{action} never applies the request; {remedy}"));
            }
            (
                Action::Throttle | Action::StaleMetadata | Action::HideBroker | Action::LimitFetch,
                _,
            ) => {
                return invalid("when", format!("{action} takes no `when`; remove it"));
            }
        })
    }

    fn duration(&self) -> Result<Duration, InvalidClientFault> {
        let Some(delay_ms) = self.delay_ms else {
            return invalid("action", format!("{} requires delay_ms", self.action.name()));
        };
        let (delay, max) = (Duration::from_millis(delay_ms), Self::MAX_DELAY.as_millis());
        if delay.is_zero() || delay > Self::MAX_DELAY {
            let remedy = "to hold requests for longer, use black-hole";
            let message = format!("delay_ms must be 1 to {max}, not {delay_ms}; {remedy}");
            return invalid("delay_ms", message);
        }
        Ok(delay)
    }

    fn check_frequency(&self) -> Result<(), InvalidClientFault> {
        if self.count == Some(0) {
            return invalid("count", "count 0 never hits; omit count to hit every match");
        }
        match self.probability {
            Some(chance) if chance > 0.0 && chance <= 1.0 => Ok(()),
            Some(chance) => invalid(
                "probability",
                format!("probability must be above 0 and at most 1, not {chance}"),
            ),
            None if self.seed != 0 => invalid("seed", "seed has no effect without probability"),
            None => Ok(()),
        }
    }

    fn check_values(&self) -> Result<(), InvalidClientFault> {
        let texts = [
            ("name", &self.name, 1, MAX_TOPIC_BYTES),
            ("topic", &self.topic, 1, MAX_TOPIC_BYTES),
            ("group", &self.group, 0, MAX_STRING_BYTES),
            ("transaction", &self.transaction, 1, MAX_STRING_BYTES),
            ("client_id", &self.client_id, 0, MAX_STRING_BYTES),
        ];
        for (field, text, min, max) in texts {
            let length = text.as_ref().map(String::len);
            if let Some(length) = length.filter(|length| !(min..=max).contains(length)) {
                let message = format!("{field} must be {min} to {max} bytes long, not {length}");
                return invalid(field, message);
            }
        }
        let is_legal = |byte: u8| byte.is_ascii_alphanumeric() || b"._-".contains(&byte);
        if let Some(topic) = self.topic.as_ref().filter(|topic| !topic.bytes().all(is_legal)) {
            let remedy = "name one topic exactly, or omit topic to match all";
            return invalid("topic", format!("{topic:?} is not a valid topic name; {remedy}"));
        }
        if let Some(partition) = self.partition.filter(|partition| *partition < 0) {
            let message = format!("partition {partition} is negative; omit it to match all");
            return invalid("partition", message);
        }
        match self.client_id.as_ref().filter(|client_id| is_internal_client(client_id)) {
            Some(client_id) => invalid(
                "client_id",
                format!(
                    "{client_id:?} is one of Highwater's own clients, which client faults never \
                     affect; for traffic between nodes, use hold or drop"
                ),
            ),
            None => Ok(()),
        }
    }

    fn check_scope(&self, api: Option<ApiKey>) -> Result<(), InvalidClientFault> {
        let is_stale = self.action == ClientFaultAction::StaleMetadata;
        let acknowledge = self.with_acknowledgements.then_some(ApiKey::ShareAcknowledge);
        let Some(api) = api.or(is_stale.then_some(ApiKey::Metadata)).or(acknowledge) else {
            return Ok(());
        };
        let (scope, name) = (FilterScope::of(api), api.name());
        if self.with_acknowledgements
            && !matches!(api, ApiKey::ShareFetch | ApiKey::ShareAcknowledge)
        {
            let message = format!(
                "with_acknowledgements applies to ShareFetch and ShareAcknowledge, not to {name}"
            );
            return invalid("with_acknowledgements", message);
        }
        if is_stale && !scope.can_be_stale {
            let apis = "Metadata and DescribeTopicPartitions";
            return invalid("api", format!("stale-metadata applies to {apis}, not to {name}"));
        }
        let filters = [
            ("topic", self.topic.is_some(), scope.has_topics),
            ("partition", self.partition.is_some(), scope.has_partitions),
            ("group", self.group.is_some(), scope.has_groups),
            ("transaction", self.transaction.is_some(), scope.has_transactions),
        ];
        if let Some((field, ..)) = filters.into_iter().find(|(_, is_set, has)| *is_set && !has) {
            let remedy = format!("remove {field}, or match by client_id");
            let cause = format!("{name} requests name no {field}");
            return invalid(field, format!("{cause}, so the fault can never match; {remedy}"));
        }
        if api == ApiKey::FindCoordinator && self.group.is_some() && self.transaction.is_some() {
            let message = "a coordinator's key is a group or a transaction; remove one of the two";
            return invalid("group", message);
        }
        let has_resources = !scope.has_partitions && api != ApiKey::DeleteShareGroupOffsets;
        if self.topic.is_some() && self.group.is_some() && has_resources {
            let message = format!("a {name} resource is a topic or a group; remove one of the two");
            return invalid("group", message);
        }
        Ok(())
    }
}
