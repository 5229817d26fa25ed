//! Says what the rules, or the simulator, have to do with a failed run.

use std::sync::atomic::Ordering;

use replication::internal::rules_cause;
use scenarios::file::{Report, Verdict};
use testkit::model::{BackendKind, KafkaVersion, Rules};
use testkit::real::internal::Installation;

use super::{Plan, first_line, run_one};
use crate::run_files::RunFiles;
use crate::scenario::select::Runnable;
use crate::signals::INTERRUPTED;

/// Repeats a run that failed under other rules than Highwater's, to find the differences that decide
/// it. The simulator is faster and exact, so only a program or a step that needs them gets real nodes.
pub(super) fn explain(plan: &Plan, runnable: &Runnable, reason: &str) -> Option<String> {
    let mut again = Plan { files: RunFiles { trace: None, history: None }, ..plan.clone() };
    again.options.captures_output = true;
    if plan.options.command.is_none() && runnable.runs_in_simulator() {
        again.backend = BackendKind::Simulated;
    } else if plan.backend == BackendKind::Kafka {
        return None;
    }
    let (mut runnable, mut other_reason) = (runnable.clone(), String::new());
    *runnable.cluster_mut() = plan.with_settings(runnable.cluster());
    let rules = Some(runnable.cluster().rules).filter(|rules| *rules != Rules::HIGHWATER)?;
    let mut preface = String::new();
    if again.backend != plan.backend {
        let simulated = run_one(&again, &runnable.under(rules), &mut |_| {}).ok()?;
        if simulated.verdict != Verdict::Failed {
            return Some(format!("cause: {}", disagreement(plan.backend, rules, &simulated)));
        } else if headline(&simulated.reason) != headline(reason) {
            let other = first_line(&simulated.reason);
            preface =
                format!("The simulator fails in another way, which may be unrelated: {other}\n");
        }
    }
    let cause = rules_cause(rules, |rules| {
        if INTERRUPTED.load(Ordering::SeqCst) {
            return None;
        } else if again.backend == BackendKind::Real {
            eprintln!("highwater: running it again with --rules {rules}, to find the cause");
        }
        let report = run_one(&again, &runnable.under(rules), &mut |_| {}).ok()?;
        let verdict = report.verdict;
        if rules == Rules::HIGHWATER && verdict == Verdict::Failed && report.reason != reason {
            other_reason = format!(" There the failure is: {}", report.reason);
        }
        matches!(verdict, Verdict::Passed | Verdict::Failed).then_some(verdict == Verdict::Failed)
    })?;
    let backend = if again.backend == plan.backend { "" } else { ", in the simulator" };
    Some(format!("{preface}cause{backend}: {cause}{other_reason}"))
}

/// A failure without the cluster's state, which follows in parentheses and differs between backends.
fn headline(reason: &str) -> &str {
    first_line(reason).split(" (").next().unwrap_or_default()
}

/// Describes a simulated run that does not repeat a failure on `backend`.
fn disagreement(backend: BackendKind, rules: Rules, simulated: &Report) -> String {
    if simulated.verdict != Verdict::Passed {
        return format!("The simulator has no verdict: {}", first_line(&simulated.reason));
    }
    let kafka = (backend == BackendKind::Kafka).then(Installation::find).and_then(Result::ok);
    let system = if backend == BackendKind::Kafka { "Apache Kafka" } else { "real nodes" };
    let conclusion = match kafka {
        _ if simulated.omissions.iter().any(|line| line.starts_with("not run: ")) => {
            "Because of `only`, the simulator skips some of its steps.".to_owned()
        }
        Some(kafka) if kafka.mismatch(KafkaVersion::all().last()).is_some() => {
            format!("The releases may differ, since it ran on {kafka}.")
        }
        _ => "Unless timing decides this scenario, the simulator is wrong here. The \
              manual's \"Differences from Apache Kafka\" has the known cases."
            .to_owned(),
    };
    format!(
        "It fails on {system}, but passes in the simulator under {}. {conclusion}",
        rules.title()
    )
}
