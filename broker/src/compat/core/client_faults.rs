//! The released rules of client faults, which are exhaustive.

use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::core::client_faults::{Arbiter, ClientFaults, rule};

/// Selects requests. A field that is `None` matches everything.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Filter {
    /// The API key.
    pub api: Option<i16>,
    /// The client's `client.id`.
    pub client_id: Option<String>,
    /// The broker that receives the request.
    pub node: Option<i32>,
    /// A topic that the request names.
    pub topic: Option<String>,
    /// A partition that the request names.
    pub partition: Option<i32>,
    /// A group that the request names.
    pub group: Option<String>,
}

/// What happens to a request that is hit.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Effect {
    /// Fail the matching entries with this code, without applying them.
    ErrorBefore(i16),
    /// Apply the request, then report this code for the matching entries.
    ErrorAfter(i16),
    /// Wait before applying the request.
    DelayBefore(Duration),
    /// Wait before responding.
    DelayAfter(Duration),
    /// Report this throttle time and mute the connection for it.
    Throttle(Duration),
    /// Apply the request, then close the connection.
    DropResponse,
    /// Close the connection.
    Disconnect,
    /// Hold the connection until the fault is removed, then close it.
    BlackHole,
    /// Respond from this encoded metadata snapshot.
    StaleMetadata(Vec<u8>),
}

/// A client fault in the form that brokers apply.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Rule {
    /// The fault's id, which is never reused.
    pub id: u64,
    /// The requests that it applies to.
    pub filter: Filter,
    /// What it does to them.
    pub effect: Effect,
}

/// Converts the filter and the effect of a rule, between the released types and their successors.
macro_rules! convert {
    ($rule:ident, $from:ty => $to:ty, $filter:expr $(, $other:pat => $fallback:expr)?) => {{
        type From = $from;
        type To = $to;
        let (old, mut new) = ($rule.filter, $filter);
        (new.api, new.client_id, new.node) = (old.api, old.client_id, old.node);
        (new.topic, new.partition, new.group) = (old.topic, old.partition, old.group);
        let effect = match $rule.effect {
            From::ErrorBefore(code) => To::ErrorBefore(code),
            From::ErrorAfter(code) => To::ErrorAfter(code),
            From::DelayBefore(delay) => To::DelayBefore(delay),
            From::DelayAfter(delay) => To::DelayAfter(delay),
            From::Throttle(time) => To::Throttle(time),
            From::DropResponse => To::DropResponse,
            From::Disconnect => To::Disconnect,
            From::BlackHole => To::BlackHole,
            From::StaleMetadata(snapshot) => To::StaleMetadata(snapshot),
            $($other => $fallback,)?
        };
        (new, effect)
    }};
}

impl Rule {
    /// The released form of `rule`, unless it has a later filter or effect.
    pub fn from_successor(rule: rule::Rule) -> Option<Self> {
        if rule.filter.transaction.is_some()
            || rule.filter.with_records
            || rule.filter.with_acknowledgements
        {
            return None;
        }
        let (filter, effect) =
            convert!(rule, rule::Effect => Effect, Filter::default(), _ => return None);
        Some(Self { id: rule.id, filter, effect })
    }
}

#[doc(hidden)]
impl ClientFaults {
    pub fn install(&self, rules: Vec<Rule>, arbiter: &Arc<dyn Arbiter>) {
        let successor = |old: Rule| {
            let (filter, effect) = convert!(old, Effect => rule::Effect, rule::Filter::default());
            rule::Rule::new(old.id, filter, effect)
        };
        let rules = rules.into_iter().map(successor).collect();
        self.set_rules(rule::RuleSet::new(rules, Vec::new()), arbiter);
    }
}
