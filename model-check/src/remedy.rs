//! Finds what prevents a violation, by repeating the search with one setting changed.

use std::time::Instant;

use replication::Rules;
use replication::bugs::HistoricalBug::{LastKnownLeaderTrusted, LostLogStaysEligible};
use replication::internal::RulesCause;
use testkit::model::action::Acks;

use crate::passes::violates;
use crate::search::Limits;
use crate::settings::{MIN_ISR, Settings};

const CASES: &str = include_str!("../../docs/reference/kafka-data-loss.md");
/// Finds the case that is about a cluster without the ELR, and so has no difference to name.
const WITHOUT_ELR: &str = "durability/no-elr-";
/// A search of more replicas would take longer than the one that found the violation.
const MAX_SUGGESTED_REPLICAS: u8 = 3;

/// Says what prevents the violation that a search with the settings `used` has found. Its own
/// searches share one time limit.
pub(crate) fn remedy(used: &Settings, cause: Option<RulesCause>, limits: Limits) -> String {
    if !used.bugs.is_empty() {
        return "The nodes have a historical bug. Search without it to see if it is the cause."
            .into();
    }
    let case = case(used, cause);
    let (started, mut is_cut_short) = (Instant::now(), false);
    let change = changes(used).find(|(_, changed)| {
        let time = limits.time.map(|time| time.saturating_sub(started.elapsed()));
        let violates = violates(changed, Limits { time, ..limits });
        is_cut_short |= violates.is_none();
        violates == Some(false)
    });
    let mut text = match &change {
        Some((change, _)) => format!("With the same faults, {change} prevents this."),
        None if is_cut_short => "A limit ended the search for a setting that prevents this.".into(),
        None => format!(
            "No single setting that we tried prevents this, with up to {MAX_SUGGESTED_REPLICAS} replicas."
        ),
    };
    if let Some(action) = case.filter(|_| change.is_none()).and_then(operator_action) {
        text += &format!(" {action}");
    }
    if let Some((number, _)) = case.and_then(|case| case.split_once('.')) {
        text += &format!(" See case {number} of `kafka-data-loss.md`.");
    }
    text
}

/// The settings that could help, with the cheapest first.
fn changes(used: &Settings) -> impl Iterator<Item = (String, Settings)> {
    let same = || used.clone();
    let (replicas, min_isr) = (used.replicas + 1, used.min_isr + 1);
    let all = [
        (used.acks != Acks::All, "`acks=all`".to_owned(), Settings { acks: Acks::All, ..same() }),
        (
            used.unclean,
            "`unclean.leader.election.enable=false`".to_owned(),
            Settings { unclean: false, ..same() },
        ),
        (!used.elr, "turning on the ELR".to_owned(), Settings { elr: true, ..same() }),
        (
            min_isr <= used.replicas,
            format!("`{MIN_ISR}={min_isr}`"),
            Settings { min_isr, ..same() },
        ),
        (
            used.power_losses > 0 && !used.flush,
            "`flush.messages=1`".to_owned(),
            Settings { flush: true, ..same() },
        ),
        (
            replicas <= MAX_SUGGESTED_REPLICAS,
            format!("a replication factor of {replicas} with `{MIN_ISR}={min_isr}`"),
            Settings { replicas, min_isr, brokers: used.brokers.max(replicas), ..same() },
        ),
    ];
    all.into_iter().filter_map(|(applies, text, changed)| applies.then_some((text, changed)))
}

/// The section of the manual whose command stages the decisive difference from Kafka.
fn case(used: &Settings, cause: Option<RulesCause>) -> Option<&'static str> {
    let find = |command: &str| CASES.split("\n## ").skip(1).find(|case| case.contains(command));
    let is_last_standing = !used.elr && used.min_isr > 1 && used.power_losses > 0;
    match cause? {
        RulesCause::Passes(rules) => {
            let mut differences = rules.differences().into_iter().map(|bug| match bug {
                // The election is the same, but a wiped volume has its own case and its own remedy.
                LastKnownLeaderTrusted if used.wipes > 0 => LostLogStaysEligible,
                other => other,
            });
            differences.find_map(|bug| find(&format!("differences/{} ", bug.name())))
        }
        _ if used.rules == Rules::KAFKA && is_last_standing => find(WITHOUT_ELR),
        _ => None,
    }
}

fn operator_action(case: &str) -> Option<String> {
    let paragraph = case.split("\n\n").find(|text| text.starts_with("**An operator can**"))?;
    Some(paragraph.replace("**", "").replace('\n', " "))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_difference_that_loses_data_finds_its_case_in_the_manual() {
        for (name, number) in [
            ("last-known-leader-trusted", 1),
            ("lost-log-stays-eligible", 3),
            ("min-isr-capped-by-first-partition", 4),
            ("cancellation-drops-added-replicas", 5),
            ("min-isr-change-strands-partition", 6),
            ("compaction-drops-epoch-start", 7),
            ("uncoordinated-compaction", 8),
            ("removed-replica-stays-eligible", 9),
            ("stale-min-isr-shrink", 10),
            ("rejected-isr-change-not-fenced", 11),
            ("skipped-epochs-keep-offsets", 12),
        ] {
            let cause = RulesCause::Passes(name.parse().unwrap());
            let case = case(&Settings::default(), Some(cause)).expect(name);
            assert!(case.starts_with(&format!("{number}. ")), "{name}: {case}");
            // No operator can prevent case 11.
            assert_eq!(operator_action(case).is_some(), number != 11, "{name}");
        }
    }
}
