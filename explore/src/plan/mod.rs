//! Plans: the faults to try, aimed at the requests that the program really sends or drawn at random.
//!
//! | module | responsibility |
//! |---|---|
//! | `catalog` | the single faults for each kind of request |
//! | `topology` | what the cluster allows |
//! | `errors` | the errors that Kafka can return |
//! | `recovery` | aims a second fault at the requests that a first one has caused |
//! | `random` | draws the plans of random runs |
//! | `precondition` | whether a fault that was hit has tested anything |
//! | `placement` | makes a rerun use the brokers that the failed run used |

mod catalog;
mod errors;
mod placement;
mod precondition;
mod random;
mod recovery;
mod step;
#[cfg(test)]
pub(crate) mod tests;
mod topology;

use std::collections::BTreeSet;
use std::fmt;

pub(crate) use catalog::single_faults;
pub(crate) use errors::is_recoverable;
pub(crate) use placement::Placement;
#[cfg(test)]
pub(crate) use random::tests::random_plans;
pub(crate) use random::{Pattern, RandomPlans};
pub(crate) use recovery::recovery_faults;
use step::{Effect, Step};
pub(crate) use topology::Topology;
use twox_hash::XxHash3_64;

use crate::input::{Flow, Irregularity};

/// A kind of fault.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
#[non_exhaustive]
pub enum Category {
    /// The program is killed and restarted.
    Crash,
    /// The program is suspended, and may be replaced meanwhile.
    Freeze,
    /// A request or its response is lost or late.
    Connection,
    /// An error that a client should retry.
    RetriableError,
    /// An error that fails a record, a transaction or the client.
    FatalError,
    /// The group's members change.
    Rebalance,
    /// A transaction times out.
    TransactionTimeout,
    /// The acquisition lock of a share consumer's records expires.
    LockTimeout,
    /// A partition's leader is killed, isolated or moved.
    Leader,
    /// A coordinator is killed, isolated or moved.
    Coordinator,
    /// An unclean election loses records.
    UncleanElection,
    /// Brokers lose their unsynced writes.
    PowerLoss,
    /// Several aimed faults in one run.
    Combination,
    /// The program gets SIGTERM, and is replaced.
    Deployment,
    /// A second instance joins the group, and later leaves.
    Scaling,
    /// An error that fails one batch, and leaves the client usable.
    BatchError,
    /// No broker is reachable for longer than some clients retry.
    Outage,
    /// The input has transactions, gaps or a log start offset above 0.
    IrregularInput,
    /// A second fault hits a request that the program sends only to recover from the first.
    Recovery,
    /// A long run with random faults.
    Random,
}

impl Category {
    /// Whether a program should be able to outlast its faults by retrying.
    pub(crate) fn is_brief(self) -> bool {
        matches!(self, Self::Connection | Self::RetriableError | Self::Leader | Self::Coordinator)
    }
}

impl fmt::Display for Category {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Self::Crash => "program crashes",
            Self::Freeze => "program freezes",
            Self::Connection => "lost requests and responses",
            Self::RetriableError => "retriable errors",
            Self::FatalError => "abortable and fatal errors",
            Self::Rebalance => "rebalances",
            Self::TransactionTimeout => "transaction timeouts",
            Self::LockTimeout => "expired record locks",
            Self::Leader => "leader failures",
            Self::Coordinator => "coordinator failures",
            Self::UncleanElection => "unclean elections",
            Self::PowerLoss => "power loss",
            Self::Combination => "combinations",
            Self::Deployment => "rolling deployments",
            Self::Scaling => "instances joining, leaving",
            Self::BatchError => "rejected batches",
            Self::Outage => "long outages",
            Self::IrregularInput => "irregular input logs",
            Self::Recovery => "faults during recovery",
            Self::Random => "random runs",
        })
    }
}

/// When a fault takes effect.
#[derive(Clone, PartialEq, Debug)]
pub(crate) enum Moment {
    /// At the request that its effect selects.
    Request,
    /// Between two waves of the input. Its effect's steps follow its client fault.
    Idle,
    /// While the input of this topic is written. It has no other effect.
    Input(String, Irregularity),
    /// At a request between these milliseconds after the program's start. It is undone at the second.
    Window(u64, Option<u64>),
}

/// One fault.
#[derive(Clone, PartialEq, Debug)]
pub(crate) struct Fault {
    /// Faults that differ only in `skip` have the same id.
    pub(crate) id: usize,
    /// Decides its shard. It depends on nothing that another machine could observe differently,
    /// such as the number of requests or the name of a client.
    pub(crate) hash: u64,
    pub(crate) category: Category,
    /// What a search must try at least once, such as `leader failures on Produce to invoices`.
    pub(crate) kind: Option<String>,
    /// Whether its request is sent for each wave of the input, so that it can share a run.
    pub(crate) recurs: bool,
    /// The wave of the input before which it is injected, counted from 0.
    pub(crate) wave: usize,
    /// The steps that prepare the cluster for it.
    pub(crate) setup: Vec<Step>,
    /// The faults that make the program send its request.
    causes: Vec<Fault>,
    /// The pattern that it was drawn from, unless it is aimed.
    pub(crate) pattern: Option<Pattern>,
    pub(crate) moment: Moment,
    pub(crate) effect: Effect,
    /// Number of matching requests in a run without faults.
    requests: u64,
    /// The description before and after the request's ordinal.
    text: (String, String),
}

impl Fault {
    /// A fault of no kind, for the first request that its effect selects. In `text`, `@` stands for `request`.
    fn new(category: Category, effect: Effect, text: &str, request: &str) -> Self {
        let (before, after) = text.split_once('@').unwrap_or((text, ""));
        let [api, service] = [&effect.fault.api, &effect.fault.service]
            .map(|name| name.as_deref().unwrap_or_default());
        Self {
            id: usize::MAX,
            hash: XxHash3_64::oneshot(format!("{text} {api} {service}").as_bytes()),
            category,
            kind: None,
            recurs: false,
            wave: 0,
            setup: Vec::new(),
            causes: Vec::new(),
            pattern: None,
            moment: Moment::Request,
            effect,
            requests: 1,
            text: (before.to_owned(), format!("{request}{after}")),
        }
    }

    fn skipping(&self, skip: u64) -> Self {
        let mut fault = self.clone();
        (fault.effect.fault.skip, fault.recurs) = (skip, self.recurs && skip == 0);
        fault
    }

    pub(crate) fn in_wave(&self, wave: usize) -> Self {
        Self { wave, ..self.clone() }
    }

    /// The name of its client fault or trigger.
    pub(crate) fn name(&self) -> Option<&String> {
        self.effect.fault.name.as_ref()
    }

    /// Whether they differ at most in their wave.
    pub(crate) fn is_same(&self, other: &Self) -> bool {
        self.id == other.id && self.effect == other.effect
    }
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.moment != Moment::Request {
            return f.write_str(&self.text.0);
        }
        let number = self.effect.fault.skip + 1;
        let ordinal = match (number % 10, number % 100) {
            _ if number == 1 => "first".to_owned(),
            (_, 11..=13) | (0 | 4.., _) => format!("{number}th"),
            (1, _) => format!("{number}st"),
            (2, _) => format!("{number}nd"),
            _ => format!("{number}rd"),
        };
        write!(f, "{}the {ordinal} {}", self.text.0, self.text.1)?;
        (self.wave > 0)
            .then_some(self.wave + 1)
            .map_or(Ok(()), |wave| write!(f, " (in wave {wave} of the input)"))
    }
}

/// The faults of one run, in the order in which they are injected.
#[derive(Clone, PartialEq, Debug, Default)]
pub(crate) struct Plan {
    pub(crate) faults: Vec<Fault>,
    pub(crate) placement: Placement,
    /// Only a random run has this.
    pub(crate) flow: Option<Flow>,
}

impl Plan {
    /// These aimed faults and their causes. It leaves the placement to the cluster.
    pub(crate) fn of(faults: impl IntoIterator<Item = Fault>) -> Self {
        let with_causes = |fault: Fault| [fault.causes.clone(), vec![fault]].concat();
        Self { faults: faults.into_iter().flat_map(with_causes).collect(), ..Self::default() }
    }

    /// The simpler of two plans has the smaller size.
    pub(crate) fn size(&self) -> (bool, usize, usize) {
        let effects = self.faults.iter().map(|fault| fault.effect.size()).sum();
        (self.flow.is_some(), self.faults.len(), effects)
    }

    /// Many clients stop after such an error by design, which must not hide their other stalls.
    pub(crate) fn has_random_fatal_error(&self) -> bool {
        self.flow.is_some()
            && self.faults.iter().any(|fault| fault.category == Category::FatalError)
    }

    /// The families under which `--accept` may name its stalls. An aimed search, or one of an earlier
    /// release, has other names for what a random run finds.
    pub(crate) fn families(&self) -> Vec<Category> {
        let aimed = self.faults.iter().map(|fault| fault.category);
        let batch = self.has_random_fatal_error().then_some(Category::BatchError);
        let others = aimed.chain(batch).chain([Category::Combination, Category::Recovery]);
        [self.category()].into_iter().chain(others.filter(|_| self.flow.is_some())).collect()
    }

    pub(crate) fn category(&self) -> Category {
        match self.faults.as_slice() {
            _ if self.flow.is_some() => Category::Random,
            [fault] => fault.category,
            [.., last] if last.category == Category::Recovery => Category::Recovery,
            _ => Category::Combination,
        }
    }
}

impl fmt::Display for Plan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(flow) = &self.flow {
            let patterns = BTreeSet::from_iter(self.faults.iter().flat_map(|fault| fault.pattern));
            let names = Vec::from_iter(patterns.iter().map(Pattern::to_string));
            return write!(f, "random run {}: {}", flow.number, names.join(", "));
        }
        let faults: Vec<String> = self.faults.iter().map(Fault::to_string).collect();
        f.write_str(&faults.join("; "))
    }
}
