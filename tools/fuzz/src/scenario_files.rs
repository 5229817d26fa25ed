//! Scenario and lesson files, and the writer that exports them.

use scenarios::file::{Draft, ScenarioFile, Step, TEMPLATE};
use scenarios::lesson;

pub(crate) fn run(input: &[u8]) {
    let file = match ScenarioFile::parse("fuzz.yaml", input) {
        Ok(file) => file,
        Err(mistakes) => {
            let is_unsafe = |c: char| c.is_control() && c != '\n';
            return assert!(!mistakes.to_string().contains(is_unsafe), "{mistakes:?}");
        }
    };
    // Steps of different variants or backends may be valid only on their own.
    if file.steps.iter().any(|step| step.only.is_some() || step.variants.is_some()) {
        return;
    }
    // A draft has no named results.
    if file.steps.iter().any(Step::has_references) {
        return;
    }
    let mut draft = Draft::new(&file.title, file.cluster.clone());
    (draft.topics, draft.steps) = (file.topics.clone(), file.actions().cloned().collect());
    let text = draft.to_yaml();
    let copy = ScenarioFile::parse("copy.yaml", text.as_bytes());
    let copy = copy.unwrap_or_else(|mistakes| panic!("{mistakes}\n{text}"));
    assert_eq!((&copy.cluster, &copy.topics), (&file.cluster, &file.topics), "{text}");
    assert!(draft.steps.is_empty() || copy.actions().eq(file.actions()), "{text}");
}

pub(crate) fn seeds() -> Vec<Vec<u8>> {
    let samples = ["version-1", "requests", "clients", "lesson", "named-results"];
    let samples = samples.map(|name| crate::testdata(&format!("scenarios/{name}.yaml")));
    let texts = lesson::list().iter().map(|lesson| lesson.source).chain([TEMPLATE]);
    texts.map(Vec::from).chain(samples).collect()
}
