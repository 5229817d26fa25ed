//! `highwater trace`: converts a `--trace` file to HTML, a Mermaid diagram or a client history.

use std::fs::File;
use std::io::{BufRead, BufReader};
use std::path::PathBuf;

use anyhow::{Context, Result, bail, ensure};
use clap::{Args, ValueEnum};
use testkit::history::line;
use testkit::trace::{TraceLine, TraceReader, html, mermaid};

/// Output format.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Format {
    /// The lab's view of the trace, as one HTML file that works offline.
    Html,
    /// An HTML table with a row for each event.
    Table,
    /// A Mermaid sequence diagram.
    Mermaid,
    /// Client operations, for `check --history` or an external checker.
    History,
}

/// Options of `trace`.
#[derive(Debug, Args)]
pub struct TraceArguments {
    /// Trace file in JSON Lines, as written by --trace.
    file: PathBuf,
    /// Format to write to standard output.
    #[arg(long = "to", value_name = "FORMAT", value_enum)]
    format: Format,
    /// Show only this partition (for example t-0), plus node and cluster events.
    #[arg(long, value_name = "TOPIC-INDEX")]
    partition: Option<String>,
    /// Maximum events in a Mermaid diagram; the diagram notes how many were omitted.
    #[arg(long, alias = "most", default_value_t = 200, value_name = "N")]
    max_events: usize,
}

/// Prints the converted trace.
pub fn run(arguments: &TraceArguments) -> Result<()> {
    let path = arguments.file.display();
    let file = File::open(&arguments.file).with_context(|| format!("cannot read {path}"))?;
    let warn = |warning| eprintln!("highwater: warning: {path}: {warning}");
    let file = TraceReader::new(BufReader::new(file), warn);
    let partition = arguments.partition.as_deref();
    let text = match arguments.format {
        Format::Html => lab_page(file, partition, &path.to_string()),
        Format::Table => events(file, partition).map(|lines| html(&lines, &path.to_string())),
        Format::Mermaid => {
            events(file, partition).map(|lines| mermaid(&lines, arguments.max_events))
        }
        Format::History => history(file, partition),
    };
    print!("{}", text.with_context(|| path.to_string())?);
    Ok(())
}

/// Streams the file, because a real node's trace can be larger than memory.
fn lab_page(
    file: TraceReader<impl BufRead, impl FnMut(String)>,
    partition: Option<&str>,
    title: &str,
) -> Result<String> {
    let mut exists = false;
    let mut events = file.events().filter(|event| {
        let (Ok((line, _)), Some(wanted)) = (event, partition) else { return true };
        let own = line.partition();
        exists |= own.as_deref() == Some(wanted);
        own.is_none_or(|own| own == wanted)
    });
    let page = lab::host::trace_page(title, &mut events)?;
    drop(events);
    match partition {
        Some(wanted) if !exists => bail!("the trace has no events for partition {wanted}"),
        _ => Ok(page),
    }
}

fn events(
    file: TraceReader<impl BufRead, impl FnMut(String)>,
    partition: Option<&str>,
) -> Result<Vec<TraceLine>> {
    let mut lines = file.sorted_events()?;
    ensure!(!lines.is_empty(), "the trace has no events");
    if let Some(wanted) = partition {
        let exists = lines.iter().any(|line| line.partition().as_deref() == Some(wanted));
        ensure!(exists, "the trace has no events for partition {wanted}");
        lines.retain(|line| line.partition().is_none_or(|partition| partition == wanted));
    }
    Ok(lines)
}

fn history(
    file: TraceReader<impl BufRead, impl FnMut(String)>,
    partition: Option<&str>,
) -> Result<String> {
    let mut operations = file.operations()?;
    ensure!(
        !operations.is_empty(),
        "the trace has no client operations; record a run with clients using `sim --trace` \
         or `scenario run --trace`"
    );
    if let Some(wanted) = partition {
        let exists = operations.iter().any(|operation| operation.partition == wanted);
        ensure!(exists, "the trace has no operations for partition {wanted}");
        operations.retain(|operation| [wanted, ""].contains(&operation.partition.as_str()));
    }
    Ok(operations.iter().map(|operation| line(operation) + "\n").collect())
}
