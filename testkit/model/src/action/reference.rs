//! Generates the reference page from the table, and checks the published copy.
//!
//! `HIGHWATER_UPDATE_TRANSCRIPTS=1` rewrites the page below its marker.

use std::fmt::Write;

use super::{ActionSpec, Shape};
use crate::BackendKind;

const PAGE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/reference/actions.md");
const MARKER: &str =
    "<!-- The rest of this page is generated from testkit/model/src/action/table.rs. -->\n";

fn type_name(shape: &Shape) -> String {
    match shape {
        Shape::List(item) if matches!(**item, Shape::List(_)) => "list of lists".to_owned(),
        Shape::List(item) if **item == Shape::Integer => "list of integers".to_owned(),
        Shape::List(_) => "list".to_owned(),
        Shape::Json => "map".to_owned(),
        other => format!("{other:?}").to_lowercase(),
    }
}

fn backends(spec: &ActionSpec) -> String {
    let supported = BackendKind::ALL.into_iter().filter_map(|kind| {
        let lacking = spec.unsupported.iter().filter(|(backend, _)| *backend == kind);
        let arguments: Vec<&str> = lacking.map(|(_, argument)| *argument).collect::<Option<_>>()?;
        Some(match arguments.as_slice() {
            [] if kind == BackendKind::Real && spec.changes_files => "real (local nodes)".into(),
            [] => kind.to_string(),
            names => format!("{kind} (without `{}`)", names.join("`, `")),
        })
    });
    supported.collect::<Vec<_>>().join(", ")
}

fn section(page: &mut String, spec: &ActionSpec) -> std::fmt::Result {
    writeln!(page, "\n### {}\n\n{}\n", spec.name, spec.description)?;
    write!(page, "Command: `{}`", spec.usage())?;
    spec.aliases.iter().try_for_each(|alias| write!(page, ", also named `{alias}`"))?;
    for switch in &spec.switches {
        write!(page, ". `--{}` sets `{}` to {}", switch.name, switch.argument, switch.value)?;
    }
    writeln!(page, ". Backends: {}.", backends(spec))?;
    if spec.is_scalar || spec.arguments.is_empty() {
        return Ok(());
    }
    let first = ActionSpec::all().iter().find(|other| other.schema == spec.schema);
    if let Some(name) = first.map(|first| first.name).filter(|name| *name != spec.name) {
        return writeln!(page, "\nThe arguments are those of [`{name}`](#{name}).");
    }
    writeln!(page, "\n| Argument | Type | Meaning |\n|---|---|---|")?;
    for argument in &spec.arguments {
        let bold = if argument.is_required { "**" } else { "" };
        let (name, shape) = (&argument.name, type_name(&argument.shape));
        writeln!(page, "| {bold}`{name}`{bold} | {shape} | {} |", argument.description)?;
    }
    Ok(())
}

#[test]
fn published_reference_is_current() -> anyhow::Result<()> {
    let published = std::fs::read_to_string(PAGE)?;
    let (introduction, _) = published.split_once(MARKER).expect("the page has its marker");
    let mut page = format!("{introduction}{MARKER}\n| Group | Actions |\n|---|---|\n");
    let groups = || ActionSpec::all().chunk_by(|a, b| a.group == b.group);
    for group in groups() {
        let links: Vec<_> = group.iter().map(|it| format!("[`{0}`](#{0})", it.name)).collect();
        writeln!(page, "| {} | {} |", group[0].group, links.join(", "))?;
    }
    for group in groups() {
        writeln!(page, "\n## {}", group[0].group)?;
        group.iter().try_for_each(|spec| section(&mut page, spec))?;
    }
    if std::env::var_os("HIGHWATER_UPDATE_TRANSCRIPTS").is_some_and(|value| value == "1") {
        return Ok(std::fs::write(PAGE, page)?);
    }
    assert!(published == page, "run this test with HIGHWATER_UPDATE_TRANSCRIPTS=1");
    Ok(())
}
