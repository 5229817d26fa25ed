//! Scenario files, from the bytes to the display of their mistakes.

use scenarios::file::{ScenarioFile, TEMPLATE};

pub(crate) fn run(input: &[u8]) {
    if let Err(mistakes) = ScenarioFile::parse("fuzz.yaml", input) {
        assert!(!mistakes.list.is_empty());
        let text = mistakes.to_string();
        assert!(!text.contains(|c: char| c.is_control() && c != '\n'), "{text:?}");
    }
}

pub(crate) fn seeds() -> Vec<Vec<u8>> {
    let syntax =
        "version: 1\r\ntitle: >\r\n  folded\r\nsteps:\r\n- &a {sleep: !!str 1}\r\n- {<<: *a}";
    vec![
        TEMPLATE.into(),
        syntax.into(),
        syntax.encode_utf16().flat_map(u16::to_le_bytes).collect(),
        crate::testdata("scenarios/acks-one-loss.yaml"),
        crate::testdata("scenarios/version-1.yaml"),
    ]
}
