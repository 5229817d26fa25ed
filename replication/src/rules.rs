//! The deliberate differences from Apache Kafka 4.4.0 that change who leads, which records survive,
//! or whether a group makes progress.
//!
//! Each is a [`HistoricalBug`] that Kafka still has. Its switch sits next to Highwater's rule as
//! `if rules.has(HistoricalBug::X)`, and the built-in scenario `differences/NAME` shows both outcomes.

use std::collections::BTreeMap;
use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

use crate::bugs::BugSet;
use crate::bugs::HistoricalBug::{self, *};

/// Each difference, with what Highwater does instead. The bug's description is what Kafka does.
pub const DIFFERENCES: &[(HistoricalBug, &str)] = &[
    (LastKnownLeaderTrusted, "elects the most complete log"),
    (LostLogStaysEligible, "revokes that claim, and waits for the other replicas"),
    (UncleanElectionIgnoresLogs, "elects the most complete live log instead of an empty one"),
    (UncleanElectionWaits, "holds the election at once"),
    (MinIsrChangeStrandsPartition, "keeps the ELR and last known leader until commits resume"),
    (HighWatermarkWaitsForAppend, "commits at once, and also when a lagging follower is fenced"),
    (StaleMinIsrShrink, "bumps the partition epoch, which fences that change"),
    (MinIsrCappedByFirstPartition, "caps it at the partition's own count, as the leader does"),
    (RemovedReplicaStaysEligible, "removes it from the ELR too"),
    (UnregisteredBrokerStaysEligible, "removes it, as after an unclean shutdown"),
    (ElrDowngradeStrandsPartition, "makes an eligible replica the last member of the ISR"),
    (ReassignmentCompletesEarly, "waits until the whole target is in sync"),
    (NewTargetKeepsAddedReplicas, "removes those that no election needs at once"),
    (CancellationDropsAddedReplicas, "keeps the complete ones until the originals are in sync"),
    (StrayLogNotRestored, "restores the log that it had set aside"),
    (RejectedIsrChangeNotFenced, "bumps the partition epoch when it rejects the change"),
    (SkippedEpochsKeepOffsets, "resets them, because the followers may have truncated"),
    (DeletedRecordsUnverified, "discards those that it cannot verify, and adopts that start first"),
    (TruncationNotSynced, "syncs the truncated segment"),
    (UncoordinatedCompaction, "makes the follower copy the log again"),
    (CompactionDropsEpochStart, "keeps that batch, empty if necessary"),
    (EmptyPolicyExpiresTier, "keeps the tier, because an empty policy means unlimited retention"),
    (AssignmentSentOnce, "repeats the assignment until the member has reported it"),
    (DowngradeRebalanceForgotten, "starts the rebalance again"),
    (ShareStartOffsetNotStored, "stores the start offset before the first delivery"),
    (ShareStateSurvivesTruncation, "discards the state above the truncation point"),
    (DamageNotRepaired, "checks them against a manifest, and copies a damaged log again"),
    (DeletionNotCommitted, "commits the offset to the metadata, which every leader applies"),
];

/// The rules that a cluster follows: Highwater's, Kafka's, or Highwater's with some of Kafka's.
///
/// ```
/// use replication::Rules;
/// use replication::bugs::HistoricalBug;
///
/// assert_eq!("kafka".parse(), Ok(Rules::KAFKA));
/// let one: Rules = "last-known-leader-trusted".parse()?;
/// assert!(one.has(HistoricalBug::LastKnownLeaderTrusted));
/// assert!("acked-by-append-alone".parse::<Rules>().is_err());
/// # Ok::<(), String>(())
/// ```
#[derive(Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
#[non_exhaustive]
pub struct Rules {
    bugs: BugSet,
}

impl Rules {
    /// The default.
    pub const HIGHWATER: Self = Self { bugs: BugSet::EMPTY };
    /// Those of Apache Kafka 4.4.0.
    pub const KAFKA: Self = {
        let (mut bugs, mut row) = (BugSet::EMPTY, 0);
        while row < DIFFERENCES.len() {
            bugs = bugs.with(DIFFERENCES[row].0);
            row += 1;
        }
        Self { bugs }
    };

    /// Whether a node has `bug`, through these rules or because the simulator has switched it on.
    #[inline]
    pub fn has(self, bug: HistoricalBug) -> bool {
        self.bugs.contains(bug) || crate::bugs::is_active(bug)
    }

    /// Where these rules differ from Highwater's.
    pub fn differences(self) -> Vec<HistoricalBug> {
        let all = DIFFERENCES.iter().map(|(bug, _)| *bug);
        all.filter(|bug| self.bugs.contains(*bug)).collect()
    }

    /// A phrase for a verdict, such as `Highwater's rules`.
    pub fn title(self) -> String {
        match self {
            Self::HIGHWATER => "Highwater's rules".to_owned(),
            Self::KAFKA => "Kafka 4.4.0's rules".to_owned(),
            _ => format!("Highwater's rules with {self}"),
        }
    }

    fn with(self, differences: &[HistoricalBug]) -> Self {
        Self { bugs: differences.iter().copied().fold(self.bugs, BugSet::with) }
    }
}

impl fmt::Display for Rules {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self {
            Self::HIGHWATER => f.write_str("highwater"),
            Self::KAFKA => f.write_str("kafka"),
            _ => {
                let names = self.differences().into_iter().map(HistoricalBug::name);
                f.write_str(&Vec::from_iter(names).join(","))
            }
        }
    }
}

impl fmt::Debug for Rules {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Rules({self})")
    }
}

impl FromStr for Rules {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        const EXPECTED: &str = "expected highwater, kafka, or names of differences from Kafka \
            with commas between them; `highwater scenario list` shows them under differences/";
        let text = text.trim().to_ascii_lowercase();
        match text.as_str() {
            "highwater" => return Ok(Self::HIGHWATER),
            "kafka" => return Ok(Self::KAFKA),
            _ => {}
        }
        text.split(',').try_fold(Self::HIGHWATER, |rules, name| {
            let row = DIFFERENCES.iter().find(|(bug, _)| bug.name() == name.trim());
            row.map(|(bug, _)| rules.with(&[*bug])).ok_or_else(|| EXPECTED.to_owned())
        })
    }
}

impl TryFrom<String> for Rules {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        text.parse()
    }
}

impl From<Rules> for String {
    fn from(rules: Rules) -> Self {
        rules.to_string()
    }
}

/// What the rules have to do with a failure.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize)]
#[serde(rename_all = "snake_case", tag = "under_highwater_rules", content = "decided_by")]
pub enum RulesCause {
    /// It also fails under Highwater's rules.
    Fails,
    /// It passes under Highwater's rules, and fails again with only these differences.
    Passes(Rules),
    /// A further run had no verdict, or contradicted another.
    Unknown,
}

/// Finds the differences that decide a failure under `rules`, or returns `None` if those are
/// Highwater's. `fails` repeats the run under other rules, and returns `None` without a verdict.
pub fn rules_cause(
    rules: Rules,
    mut fails: impl FnMut(Rules) -> Option<bool>,
) -> Option<RulesCause> {
    let mut known = BTreeMap::new();
    let mut cause = || {
        if fails(Rules::HIGHWATER)? {
            return Some(RulesCause::Fails);
        }
        let mut once = |rules: Rules| *known.entry(rules.bugs).or_insert_with(|| fails(rules));
        let needed = bisect(Rules::HIGHWATER, &rules.differences(), &mut once)?;
        let decisive = Rules::HIGHWATER.with(&needed);
        // A real run can pass by chance, so the first result must recur.
        (once(decisive)? && !fails(Rules::HIGHWATER)?).then_some(RulesCause::Passes(decisive))
    };
    (rules != Rules::HIGHWATER).then(|| cause().unwrap_or(RulesCause::Unknown))
}

/// The `suspects` that a run needs to fail, given that it passes under `base` and fails with all.
fn bisect(
    base: Rules,
    suspects: &[HistoricalBug],
    fails: &mut dyn FnMut(Rules) -> Option<bool>,
) -> Option<Vec<HistoricalBug>> {
    if suspects.len() == 1 {
        return Some(suspects.to_vec());
    }
    let (first, second) = suspects.split_at(suspects.len() / 2);
    for half in [first, second] {
        if fails(base.with(half))? {
            return bisect(base, half, fails);
        }
    }
    let mut needed = bisect(base.with(second), first, fails)?;
    needed.extend(bisect(base.with(&needed), second, fails)?);
    Some(needed)
}

impl fmt::Display for RulesCause {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let rules = match self {
            Self::Passes(rules) => rules,
            Self::Fails => return f.write_str("It also fails under Highwater's rules."),
            Self::Unknown => {
                return f.write_str("Further runs under other rules were cut short or disagreed.");
            }
        };
        let differences = rules.differences();
        f.write_str("It passes under Highwater's rules. ")?;
        f.write_str(match differences.len() {
            1 => "This difference decides it:",
            _ => "These differences together decide it:",
        })?;
        for (bug, instead) in DIFFERENCES.iter().filter(|(bug, _)| differences.contains(bug)) {
            write!(f, "\n  {}: {}. Highwater {instead}.", bug.name(), bug.description().what)?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn kafkas_rules_have_exactly_the_bugs_of_that_release() {
        for bug in HistoricalBug::ALL {
            let is_kafkas = bug.description().origin.starts_with("Kafka 4.4.0");
            assert_eq!(Rules::KAFKA.has(*bug), is_kafkas, "{bug:?}");
            assert_eq!(bug.name().parse::<Rules>().is_ok(), is_kafkas, "{bug:?}");
        }
    }

    #[test]
    fn rules_survive_their_text() {
        let two = Rules::HIGHWATER.with(&[AssignmentSentOnce, TruncationNotSynced]);
        for rules in [Rules::HIGHWATER, Rules::KAFKA, two] {
            assert_eq!(format!(" {rules} ").parse(), Ok(rules));
        }
        for text in ["", ",", "kafka,highwater", "kafka4"] {
            assert!(text.parse::<Rules>().is_err(), "{text}");
        }
    }

    #[test]
    fn the_cause_is_every_difference_that_a_failure_needs() {
        let all = Rules::KAFKA.differences();
        for needed in all.iter().flat_map(|a| all.iter().map(move |b| [*a, *b])) {
            let cause = rules_cause(Rules::KAFKA, |it| Some(needed.iter().all(|bug| it.has(*bug))));
            assert_eq!(cause, Some(RulesCause::Passes(Rules::HIGHWATER.with(&needed))));
        }
    }

    #[test]
    fn a_failure_that_does_not_recur_has_no_cause() {
        assert_eq!(rules_cause(Rules::KAFKA, |_| Some(false)), Some(RulesCause::Unknown));
        assert_eq!(rules_cause(Rules::KAFKA, |_| None), Some(RulesCause::Unknown));
        assert_eq!(rules_cause(Rules::KAFKA, |_| Some(true)), Some(RulesCause::Fails));
        assert_eq!(rules_cause(Rules::HIGHWATER, |_| unreachable!()), None);
    }
}
