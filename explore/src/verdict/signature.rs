//! Whether two runs have failed in the same way, and the id of that failure.

use scenarios::output::ViolationKind;
use testkit::model::internal::{ApiKey, Call};

use crate::Category;
use crate::explain::{Cause, Explanation, Recording};

/// What shrinking, reruns, controls, grouping and replays under other rules or on Kafka compare.
#[derive(Clone, Debug)]
pub(crate) struct Signature {
    pub(crate) kind: ViolationKind,
    pub(crate) cause: Cause,
    /// The title of a breach of the protocol. All have one cause, but one must not hide another.
    pub(crate) breach: Option<String>,
    pub(crate) service: Option<String>,
    /// How the last request of the evidence that failed has ended.
    pub(crate) last_error: Option<String>,
    /// That request's API.
    pub(crate) last_api: Option<ApiKey>,
    /// The outcome of a later failure that runs without faults have too. Ids of 0.5.0 name that one.
    pub(crate) usual_error: Option<String>,
    /// The cause that ids of 0.5.0 name instead.
    pub(crate) former_cause: Option<Cause>,
    /// Whether it is from a random run. A program can give up there for many reasons, of which one
    /// must not hide the others.
    pub(crate) is_random: bool,
}

impl Signature {
    pub(super) fn of(explanation: &Explanation, recording: &Recording) -> Self {
        let Explanation { kind, cause, service, title, evidence, former_cause, .. } =
            explanation.clone();
        let mut shown = evidence.iter().filter_map(|at| Call::of(&recording.journal[*at]));
        let last = shown.rfind(|call| recording.is_new_failure(*call));
        let (last_error, last_api) = last.map(|call| (call.outcome(), call.api)).unzip();
        let usual_error = recording.last_usual_failure(service.as_deref()).map(Call::outcome);
        Self {
            kind,
            cause,
            breach: (cause == Cause::Protocol).then_some(title),
            service,
            last_error,
            last_api,
            usual_error,
            former_cause,
            is_random: false,
        }
    }

    /// A journal may show too little to name a cause. The violation then decides.
    pub(crate) fn matches(&self, other: &Self) -> bool {
        let has_causes = self.cause.is_known() && other.cause.is_known();
        let has_same_cause = self.cause == other.cause
            && self.breach == other.breach
            && self.is_overtaken() == other.is_overtaken();
        let is_alike = if has_causes { has_same_cause } else { self.kind == other.kind };
        let is_random = self.is_random || other.is_random;
        is_alike && self.service == other.service && !(is_random && self.has_other_reason(other))
    }

    /// Whether it has given up after another failed request than `other`.
    pub(super) fn has_other_reason(&self, other: &Self) -> bool {
        self.cause == Cause::GaveUp
            && (self.last_api, &self.last_error) != (other.last_api, &other.last_error)
    }

    /// Whether a premature commit has only reordered records. Accepting that must not accept a loss.
    fn is_overtaken(&self) -> bool {
        (self.kind, self.cause) == (ViolationKind::Reordered, Cause::CommitBeforeOutput)
    }

    pub(crate) fn is_warning(&self) -> bool {
        self.kind == ViolationKind::Behavior
    }

    /// Whether its journal shows no reason, so that its id names the circumstances instead.
    pub(crate) fn is_stall(&self) -> bool {
        matches!(self.cause, Cause::Stall | Cause::CrashLoop)
    }

    /// Returns `CAUSE[:ERROR][@SERVICE][/FAULTS]`. Users keep these ids, so they must not change. A
    /// replay does not know the family of its faults.
    pub(crate) fn id(&self, family: Option<Category>) -> String {
        // Among random faults, the last error is a matter of chance.
        let has_error = self.is_stall() && family != Some(Category::Random);
        let error = self.last_error.as_deref().filter(|_| has_error);
        let family = family.filter(|_| self.is_stall());
        let mut id = self.cause.to_string();
        id.extend(
            error.map(|error| format!(":{}", hyphenate(error.trim_start_matches("failed with")))),
        );
        id.extend(self.service.as_ref().map(|service| format!("@{service}")));
        id.extend(family.map(|family| format!("/{}", hyphenate(&family.to_string()))));
        id
    }

    /// Its id, and the one that it had in earlier releases.
    pub(crate) fn ids(&self, family: Option<Category>) -> [String; 2] {
        let last_error = self.usual_error.clone().or(self.last_error.clone());
        let cause = if self.is_overtaken() { Cause::Unexplained(self.kind) } else { self.cause };
        let cause = self.former_cause.unwrap_or(cause);
        [self.id(family), Self { cause, last_error, ..self.clone() }.id(family)]
    }
}

fn hyphenate(phrase: &str) -> String {
    let words = phrase.split(|c: char| !c.is_ascii_alphanumeric()).filter(|word| !word.is_empty());
    Vec::from_iter(words).join("-").to_lowercase()
}

#[cfg(test)]
impl Signature {
    pub(crate) fn new(kind: ViolationKind, cause: Cause, service: Option<&str>) -> Self {
        Self {
            kind,
            cause,
            breach: None,
            service: service.map(String::from),
            last_error: None,
            last_api: None,
            usual_error: None,
            former_cause: None,
            is_random: false,
        }
    }
}

#[cfg(test)]
mod tests {
    use ViolationKind::{Duplicated, Lost, NoProgress};

    use super::*;
    use crate::explain::Cause::*;

    fn finding_id(
        cause: Cause,
        service: Option<&str>,
        family: Category,
        error: Option<&str>,
    ) -> String {
        let last_error = error.map(String::from);
        Signature { last_error, ..Signature::new(Lost, cause, service) }.id(Some(family))
    }

    #[test]
    fn causes_decide_if_both_are_known_and_violations_otherwise() {
        let found = Signature::new(Lost, SequenceReused, Some("pay"));
        for (kind, cause, service, expected) in [
            (Lost, SequenceReused, "pay", true),
            (NoProgress, SequenceReused, "pay", true),
            (Lost, Unexplained(Lost), "pay", true),
            (Duplicated, Unexplained(Duplicated), "pay", false),
            (Lost, CommitBeforeOutput, "pay", false),
            (Lost, SequenceReused, "ship", false),
        ] {
            let again = Signature::new(kind, cause, Some(service));
            assert_eq!([found.matches(&again), again.matches(&found)], [expected; 2], "{again:?}");
        }
    }

    #[test]
    fn a_reordering_is_kept_apart_from_a_loss_with_its_cause() {
        let [lost, reordered] =
            [Lost, ViolationKind::Reordered].map(|it| Signature::new(it, CommitBeforeOutput, None));
        assert!(!lost.matches(&reordered) && !reordered.matches(&lost));
        assert!(reordered.matches(&reordered));
        assert_eq!(lost.ids(None), ["commit-before-output"; 2]);
    }

    #[test]
    fn a_random_run_that_gives_up_after_another_request_is_another_warning() {
        let gave_up = |api, error: &str, is_random| Signature {
            last_api: Some(api),
            last_error: Some(error.to_owned()),
            is_random,
            ..Signature::new(ViolationKind::Behavior, GaveUp, None)
        };
        let aimed = gave_up(ApiKey::Fetch, "a", false);
        assert!(aimed.matches(&gave_up(ApiKey::Produce, "b", false)));
        assert!(aimed.matches(&gave_up(ApiKey::Fetch, "a", true)));
        assert!(!aimed.matches(&gave_up(ApiKey::Fetch, "b", true)));
        assert!(!aimed.matches(&gave_up(ApiKey::Produce, "a", true)));
    }

    #[test]
    fn ids_stay_as_users_have_stored_them() {
        let stall = |cause, family, error| finding_id(cause, Some("pay"), family, error);
        assert_eq!(finding_id(WeakAcks, None, Category::Leader, None), "weak-acks");
        assert_eq!(finding_id(Unexplained(Lost), None, Category::Leader, None), "unexplained-lost");
        assert_eq!(stall(WeakAcks, Category::Leader, Some("got no response")), "weak-acks@pay");
        assert_eq!(stall(CrashLoop, Category::Outage, None), "crash-loop@pay/long-outages");
        assert_eq!(
            stall(Stall, Category::FatalError, Some("failed with TOPIC_AUTHORIZATION_FAILED")),
            "stall:topic-authorization-failed@pay/abortable-and-fatal-errors"
        );
    }

    /// An id has the words of its category's text, so rewording one needs a separate name for the id.
    #[test]
    fn families_of_faults_keep_their_names() {
        use Category::*;
        for (category, family) in [
            (Crash, "program-crashes"),
            (Freeze, "program-freezes"),
            (Connection, "lost-requests-and-responses"),
            (RetriableError, "retriable-errors"),
            (FatalError, "abortable-and-fatal-errors"),
            (Rebalance, "rebalances"),
            (TransactionTimeout, "transaction-timeouts"),
            (LockTimeout, "expired-record-locks"),
            (Leader, "leader-failures"),
            (Coordinator, "coordinator-failures"),
            (UncleanElection, "unclean-elections"),
            (PowerLoss, "power-loss"),
            (Combination, "combinations"),
            (Deployment, "rolling-deployments"),
            (Scaling, "instances-joining-leaving"),
            (BatchError, "rejected-batches"),
            (Outage, "long-outages"),
            (IrregularInput, "irregular-input-logs"),
            (Recovery, "faults-during-recovery"),
            (Random, "random-runs"),
        ] {
            let id = finding_id(Stall, None, category, None);
            assert_eq!(id, format!("stall/{family}"));
        }
    }
}
