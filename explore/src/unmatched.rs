//! Warns about options that match nothing. That may be intended, but is more often a typing error.

use scenarios::file::{Report, printable, shell_word};
use scenarios::internal::may_ignore;

use crate::Options;
use crate::behavior::Behavior;

fn warning(option: &str, value: &str, problem: &str) -> String {
    format!("Warning: --{option} {} {problem}.", printable(&shell_word(value)))
}

/// `reports` are those of the runs without faults.
pub(crate) fn ignored_fields(options: &Options<'_>, reports: &[Report]) -> Vec<String> {
    let outputs = reports.iter().filter_map(|report| report.program.as_ref()?.output.as_ref());
    let records = Vec::from_iter(outputs.flat_map(|output| &output.observation.records));
    let expectation = options.expectation().unwrap_or_default();
    let is_unused =
        |pointer: &&String| !records.iter().any(|record| may_ignore(&expectation, pointer, record));
    let problem = "matched no field of the output in the runs without faults; check its spelling";
    options
        .ignore
        .iter()
        .filter(is_unused)
        .map(|pointer| warning("ignore", pointer, problem))
        .collect()
}

pub(crate) fn inputs(options: &Options<'_>, behaviors: &[Behavior]) -> Vec<String> {
    let topics = options.inputs.iter().map(|(topic, _)| topic);
    let unread =
        topics.filter(|topic| !behaviors.iter().any(|service| service.inputs.contains(*topic)));
    unread
        .map(|topic| warning("input", topic, "names a topic that the program did not read"))
        .collect()
}
