//! Searches under Kafka's rules, and without the ELR.

use replication::Rules;
use replication::internal::RulesCause;

use super::*;

#[test]
fn kafkas_rules_lose_a_record_to_one_power_loss_and_the_verdict_names_the_rule() {
    let ours = Settings { power_losses: 1, records: 1, ..bounded(2, 2, 1) };
    let report = search(Settings { rules: Rules::KAFKA, ..ours.clone() });
    let Verdict::Violated { counterexample, .. } = &report.verdict else { panic!("{report}") };
    let decisive = "last-known-leader-trusted".parse().unwrap();
    assert_eq!(counterexample.cause, Some(RulesCause::Passes(decisive)));
    assert!(counterexample.scenario.contains("rules: kafka"), "{}", counterexample.scenario);
    assert!(report.settings.to_string().starts_with("Cluster: Kafka 4.4.0's rules, with the ELR"));
    assert_holds(Settings { rules: Rules::KAFKA, flush: true, ..ours });
}

#[test]
fn a_loss_despite_flush_messages_is_replayed() {
    let settings = Settings {
        flush: true,
        acks: testkit::model::action::Acks::Leader,
        records: 1,
        ..bounded(2, 2, 1)
    };
    let scenario = counterexample(settings).unwrap().scenario;
    assert!(scenario.contains("flush.messages"), "{scenario}");
}

#[test]
fn without_the_elr_the_last_isr_member_loses_records_under_both_rules() {
    let settings = Settings {
        rules: Rules::KAFKA,
        elr: false,
        power_losses: 1,
        records: 1,
        ..bounded(2, 2, 1)
    };
    assert_eq!(counterexample(settings).unwrap().cause, Some(RulesCause::Fails));
}
