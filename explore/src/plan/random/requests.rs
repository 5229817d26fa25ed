//! Draws the faults that change a request or its response.

use std::time::Duration;

use protocol::ApiKey;
use rand::RngExt;
use rand::seq::{IndexedRandom, IteratorRandom};
use testkit::model::{ClientFault, ClientFaultAction};

use super::pattern::RequestPattern::{self, *};
use super::{Draw, Drawn, Length, Role, WAIT_MS};
use crate::plan::errors::{Applied, KafkaError, Level, Needs, Requests, errors_of};

/// Outlasts the intervals of heartbeats and commits, but no client's default request timeout.
const MAX_DELAY_MS: u64 = 8000;
/// More than the retries that clients with a limit make by default.
const MAX_COUNT: u64 = 12;
/// The time that a fault waits for each retry: the longest usual backoff.
const RETRY_MS: u64 = 1000;
/// The chance that a fault hits every request for some time, instead of a number of them.
const LASTING_CHANCE: f64 = 0.2;

impl Draw<'_> {
    fn delay(&mut self) -> (ClientFault, String) {
        let is_long = self.role == Role::DuringHold || self.is_long(0.33);
        let ms = if is_long {
            self.rng.random_range(1000..=MAX_DELAY_MS)
        } else {
            self.log_uniform(1..=1000)
        };
        match ClientFault::delay(Duration::from_millis(ms)) {
            delay if self.chance(0.5) => (delay, format!("delay @ by {ms} ms")),
            delay => (delay.after(), format!("respond {ms} ms late to @")),
        }
    }

    /// A fault for the next requests of `api`.
    pub(super) fn request_fault(
        &mut self,
        pattern: RequestPattern,
        mut api: ApiKey,
    ) -> Option<Drawn> {
        if matches!(pattern, StaleMetadata | IncompleteMetadata) {
            api = ApiKey::Metadata;
        }
        let (mut fault, what) = self.change(pattern, api)?;
        // A client that rejoins, or opens a new fetch session, cannot get that error again at once.
        let is_single = self.length == Length::Brief
            || self.role == Role::DuringHold
            || self.possible_errors(api).any(|row| {
                fault.error.as_deref() == Some(row.error.kafka_name())
                    && (row.needs == Needs::Rebalance || row.requests == Requests::Incremental)
            });
        let is_lasting = matches!(pattern, BrokerLatency | StaleMetadata)
            || (!is_single && self.is_long(LASTING_CHANCE));
        let mut requests = api.name().to_owned();
        if pattern == BrokerLatency {
            let broker = self.focus.broker;
            (fault, requests) = (fault.node(broker), format!("request to broker {broker}"));
        } else {
            fault = fault.api(api.name());
        }
        if is_lasting {
            let duration_ms = self
                .rng
                .random_range(1000..=WAIT_MS + MAX_DELAY_MS)
                .max(fault.delay_ms.unwrap_or(0));
            let text = what.replace('@', &format!("each {requests}"));
            return Some(Drawn { effect: fault.into(), text, duration_ms });
        }
        let count = if is_single || self.chance(0.6) { 1 } else { self.log_uniform(2..=MAX_COUNT) };
        let next = if count == 1 { requests } else { format!("{count} {requests} requests") };
        let skip = self.skip(api);
        let skipped =
            if skip == 0 { String::new() } else { format!(", after letting {skip} pass") };
        let text = what.replace('@', &format!("the next {next}")) + &skipped;
        let duration_ms = match pattern {
            Hang => self.rng.random_range(1000..=WAIT_MS + MAX_DELAY_MS),
            _ => self.wait_ms + (count - 1) * RETRY_MS + fault.delay_ms.unwrap_or(0),
        };
        Some(Drawn { effect: fault.count(count).skip(skip).into(), text, duration_ms })
    }

    /// A program that is done in an instant is reached only by faults that wait from its start.
    pub(super) fn skip(&self, api: ApiKey) -> u64 {
        let is_quick = self.at_ms == 0 && !self.topology.input.can_flow();
        let sent =
            self.sites().filter(|site| site.api == api && is_quick).map(|site| site.requests);
        (sent.sum::<u64>() as f64 * self.focus.progress) as u64
    }

    /// The fault without its filter, and its description, in which `@` stands for the requests.
    fn change(&mut self, pattern: RequestPattern, api: ApiKey) -> Option<(ClientFault, String)> {
        Some(match pattern {
            ApiLatency | BrokerLatency => self.delay(),
            Throttle => {
                let ms = self.log_uniform(1..=WAIT_MS);
                (
                    ClientFault::throttle(Duration::from_millis(ms)),
                    format!("throttle @ for {ms} ms"),
                )
            }
            RetriableError | FatalError => {
                let is_fitting =
                    |row: &&KafkaError| row.is_recoverable() == (pattern == RetriableError);
                let rows = Vec::from_iter(self.possible_errors(api).filter(is_fitting));
                let row = *rows.choose(&mut self.rng)?;
                self.error(row)?
            }
            LostResponse => (ClientFault::drop_response(), "lose the response to @".to_owned()),
            ClosedConnection => {
                (ClientFault::disconnect(), "lose @ with the connection".to_owned())
            }
            Hang => (ClientFault::black_hole(), "ignore @, and disconnect in the end".to_owned()),
            // A single broker may be down, and its metadata has nothing that could change.
            StaleMetadata if self.topology.brokers().len() == 1 => return None,
            StaleMetadata => (ClientFault::stale_metadata(), "serve old metadata for @".to_owned()),
            IncompleteMetadata if self.chance(0.33) => {
                let (mut fault, broker) =
                    (ClientFault::new(ClientFaultAction::HideBroker), self.focus.broker);
                fault.broker = Some(broker);
                let is_possible = self.topology.brokers().len() > 1;
                is_possible.then(|| (fault, format!("leave broker {broker} out of @")))?
            }
            IncompleteMetadata => {
                let rows = self.possible_errors(api).filter(|row| row.needs == Needs::Nothing);
                let row = Vec::from_iter(rows).into_iter().choose(&mut self.rng)?;
                self.error(row)?
            }
        })
    }

    /// The errors that Kafka could return to the program's next request of `api`, whatever its state.
    fn possible_errors(&self, api: ApiKey) -> impl Iterator<Item = &'static KafkaError> {
        let behavior = self.topology.behavior;
        errors_of(api, behavior.apis.get(&api).copied()).filter(move |row| {
            !matches!(row.needs, Needs::State | Needs::Request)
                && (row.needs != Needs::Rebalance || behavior.sends(ApiKey::JoinGroup))
                && row.fits(behavior)
        })
    }

    fn error(&mut self, row: &KafkaError) -> Option<(ClientFault, String)> {
        let (mut fault, mut scope) = (ClientFault::error(row.error), String::new());
        // Without a filter, a Metadata response has the error for each topic.
        if row.api == ApiKey::Metadata && row.at == Level::Partition {
            let (topic, _, index) = self.focus.topic?;
            (fault, scope) = (fault.topic(topic).partition(index), format!(" for {topic}-{index}"));
        }
        Some(match row.applied == Applied::Maybe && self.chance(0.5) {
            true => (fault.after(), format!("apply @, but respond with {}", row.error)),
            false => (fault, format!("fail @ with {}{scope}", row.error)),
        })
    }
}
