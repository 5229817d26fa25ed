//! `highwater trace`: a trace of JSON Lines, as `--trace` writes it, made into something to look at or to judge.

use std::fs::File;
use std::io::{BufReader, ErrorKind, Write};
use std::path::PathBuf;

use anyhow::{Context, Result, ensure};
use clap::{Args, ValueEnum};
use testkit::history::line;
use testkit::trace::{TraceLine, html, mermaid, read_operations, read_trace};

/// What to make of it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Form {
    /// A page that needs nothing else.
    Html,
    /// A Mermaid sequence diagram.
    Mermaid,
    /// What the clients did, for `check --history` and for checkers from outside.
    History,
}

/// Options of `trace`.
#[derive(Debug, Args)]
pub struct TraceArguments {
    /// The trace.
    file: PathBuf,
    /// What to make of it; written to standard output.
    #[arg(long = "to", value_enum)]
    form: Form,
    /// Only what concerns this partition (as `t-0`), and events of nodes and the cluster.
    #[arg(long, value_name = "TOPIC-INDEX")]
    partition: Option<String>,
    /// The most events in a diagram; what is left out is counted in it.
    #[arg(long, default_value_t = 200, value_name = "N")]
    most: usize,
}

/// Prints the trace in its new form.
pub fn run(arguments: &TraceArguments) -> Result<()> {
    let path = arguments.file.display();
    let file = File::open(&arguments.file).with_context(|| format!("cannot read {path}"))?;
    let (file, partition) = (BufReader::new(file), arguments.partition.as_deref());
    let text = match arguments.form {
        Form::Html => events(file, partition).map(|lines| html(&lines, &path.to_string())),
        Form::Mermaid => events(file, partition).map(|lines| mermaid(&lines, arguments.most)),
        Form::History => history(file, partition),
    };
    let text = text.with_context(|| path.to_string())?;
    match std::io::stdout().write_all(text.as_bytes()) {
        // Who closes the pipe has seen enough.
        Err(error) if error.kind() == ErrorKind::BrokenPipe => Ok(()),
        result => Ok(result?),
    }
}

fn events(file: BufReader<File>, partition: Option<&str>) -> Result<Vec<TraceLine>> {
    let mut lines = read_trace(file)?;
    if let Some(wanted) = partition {
        let is_there = lines.iter().any(|line| line.partition().as_deref() == Some(wanted));
        ensure!(is_there, "no event of partition {wanted}");
        lines.retain(|line| line.partition().is_none_or(|partition| partition == wanted));
    }
    Ok(lines)
}

fn history(file: BufReader<File>, partition: Option<&str>) -> Result<String> {
    let mut operations = read_operations(file)?;
    ensure!(
        !operations.is_empty(),
        "no client writes or reads in it: its story has none, or it is the trace of nodes alone"
    );
    if let Some(wanted) = partition {
        let is_there = operations.iter().any(|operation| operation.partition == wanted);
        ensure!(is_there, "no operation on partition {wanted}");
        operations.retain(|operation| [wanted, ""].contains(&operation.partition.as_str()));
    }
    Ok(operations.iter().map(|operation| line(operation) + "\n").collect())
}
