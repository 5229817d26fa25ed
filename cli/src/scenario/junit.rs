//! The results of `scenario run` and `explore`, and their JUnit XML form.

use std::fmt::Display;
use std::io::{self, Write};
use std::time::Duration;

use explore::internal::Replayed;
use quick_xml::Writer;
use quick_xml::events::{BytesDecl, BytesText, Event};
use scenarios::file::{Report, Verdict};

/// The result of one scenario.
#[derive(Debug)]
pub(crate) struct Case {
    pub(crate) label: String,
    pub(crate) report: Report,
    pub(crate) time: Duration,
    /// The entries of `--accept` that name its failure. It then counts as skipped.
    pub(crate) accepted_by: Vec<String>,
    /// The id of its failure, if that is wrong output.
    pub(crate) failure_id: Option<String>,
    pub(crate) warnings: Vec<Replayed>,
}

impl Case {
    /// A scenario that did not run.
    pub(crate) fn not_run(label: &str, verdict: Verdict, reason: &str) -> Self {
        Self {
            label: label.to_owned(),
            report: Report::not_run(verdict, reason),
            time: Duration::ZERO,
            accepted_by: Vec::new(),
            failure_id: None,
            warnings: Vec::new(),
        }
    }
}

pub(crate) fn count(cases: &[Case], verdict: Verdict) -> usize {
    cases.iter().filter(|case| case.report.verdict == verdict).count()
}

/// `suite` is the backend or the command.
pub(crate) fn write(cases: &[Case], suite: impl Display, out: &mut dyn Write) -> io::Result<()> {
    let suite = format!("highwater.{suite}");
    let totals = [
        ("name", suite.clone()),
        ("tests", cases.len().to_string()),
        ("failures", count(cases, Verdict::Failed).to_string()),
        ("errors", count(cases, Verdict::Error).to_string()),
        ("skipped", count(cases, Verdict::Skipped).to_string()),
        ("time", seconds(cases.iter().map(|case| case.time).sum())),
    ];
    let totals = totals.iter().map(|(key, value)| (*key, value.as_str()));
    let mut xml = Writer::new_with_indent(&mut *out, ' ', 2);
    xml.write_event(Event::Decl(BytesDecl::new("1.0", Some("UTF-8"), None)))?;
    xml.create_element("testsuites").write_inner_content(|xml| {
        let element = xml.create_element("testsuite").with_attributes(totals);
        element
            .write_inner_content(|xml| cases.iter().try_for_each(|it| write_case(xml, &suite, it)))
            .map(drop)
    })?;
    out.write_all(b"\n")?;
    out.flush()
}

fn write_case<W: Write>(xml: &mut Writer<W>, suite: &str, case: &Case) -> io::Result<()> {
    let (name, time, reason) = (legal(&case.label), seconds(case.time), legal(&case.report.reason));
    let attributes = [("classname", suite), ("name", name.as_str()), ("time", time.as_str())];
    let problem = match case.report.verdict {
        Verdict::Passed => None,
        Verdict::Failed => Some("failure"),
        Verdict::Skipped => Some("skipped"),
        _ => Some("error"),
    };
    xml.create_element("testcase").with_attributes(attributes).write_inner_content(|xml| {
        if let Some(problem) = problem {
            xml.create_element(problem)
                .with_attribute(("message", reason.lines().next().unwrap_or_default()))
                .write_text_content(BytesText::new(&reason))?;
        }
        let transcript = legal(&case.report.transcript);
        xml.create_element("system-out").write_text_content(BytesText::new(&transcript))?;
        if !case.report.omissions.is_empty() {
            let omissions = legal(&case.report.omissions.join("\n"));
            xml.create_element("system-err").write_text_content(BytesText::new(&omissions))?;
        }
        Ok(())
    })?;
    Ok(())
}

fn seconds(time: Duration) -> String {
    format!("{:.3}", time.as_secs_f64())
}

/// Replaces the characters that XML 1.0 forbids even when escaped.
fn legal(text: &str) -> String {
    let is_illegal = |c: char| {
        (c.is_control() && c != '\n' && c != '\t') || matches!(c, '\u{fffe}' | '\u{ffff}')
    };
    text.replace(is_illegal, "\u{fffd}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn markup_and_control_characters_stay_text() {
        let mut case = Case::not_run("a\"<&>.yaml", Verdict::Failed, "</failure>\u{1b}\nmore");
        case.report.transcript = "]]>\0\u{ffff}".into();
        case.report.omissions = vec!["not run: <a>".into(), "not checked: b".into()];
        let mut out = Vec::new();
        write(&[case], "real", &mut out).expect("writing to memory");
        let xml = String::from_utf8(out).expect("text");
        for expected in [
            r#"name="highwater.real" tests="1" failures="1" errors="0" skipped="0""#,
            r#"name="a&quot;&lt;&amp;&gt;.yaml""#,
            "<failure message=\"&lt;/failure&gt;\u{fffd}\">&lt;/failure&gt;\u{fffd}\nmore</failure>",
            "<system-out>]]&gt;\u{fffd}\u{fffd}</system-out>",
            "<system-err>not run: &lt;a&gt;\nnot checked: b</system-err>",
        ] {
            assert!(xml.contains(expected), "{expected} is not in {xml}");
        }
    }
}
