//! `highwater lesson`: lists the lessons, and shows one in a terminal, page by page.

mod picture;
mod reader;
mod topic;

use std::io::{self, ErrorKind, IsTerminal, Write};
use std::path::{Path, PathBuf};

use anyhow::Result;
use clap::{Args, Subcommand};
use scenarios::file::{ScenarioFile, printable};
use scenarios::internal::TRACKS;
use scenarios::{TRANSCRIPT_SEED, lesson};
use serde_json::{Value, json};

use crate::scenario::{has_yaml_extension, read_file};
use reader::Reader;

/// Subcommands of `lesson`.
#[derive(Debug, Subcommand)]
pub enum LessonCommand {
    /// List the built-in lessons and challenges by track, in the order in which to take them.
    List {
        /// Print the list as JSON.
        #[arg(long)]
        json: bool,
    },
    /// Take a built-in lesson, or one from a file.
    Run(RunArguments),
    /// Print a built-in lesson's file, as a starting point for your own.
    Show {
        /// A name or id from `lesson list`.
        name: String,
    },
}

/// Options of `lesson run`.
#[derive(Debug, Args)]
pub struct RunArguments {
    /// A name or id from `lesson list`, or a lesson file.
    lesson: PathBuf,
    /// Print the whole lesson with its answers. Otherwise, answers are read from standard input.
    #[arg(long)]
    no_input: bool,
    /// Random seed; the same seed reproduces the same run. The default is the file's, or else 1.
    #[arg(long)]
    seed: Option<u64>,
}

/// Runs the subcommand. A wrong prediction is not an error, but a lesson whose run fails is.
pub fn run(command: &LessonCommand) -> Result<()> {
    let out = &mut io::stdout().lock();
    let result = match command {
        LessonCommand::List { json: false } => list(out).map_err(Into::into),
        LessonCommand::List { json: true } => writeln!(out, "{:#}", as_json()).map_err(Into::into),
        LessonCommand::Run(arguments) => take(arguments, out),
        LessonCommand::Show { name } => {
            out.write_all(lesson::built_in(name)?.source.as_bytes()).map_err(Into::into)
        }
    };
    // A pager or `head` may stop reading.
    result.or_else(|error| match error.downcast_ref::<io::Error>().map(io::Error::kind) {
        Some(ErrorKind::BrokenPipe) => Ok(()),
        _ => Err(error),
    })
}

fn list(out: &mut dyn Write) -> io::Result<()> {
    let width = lesson::list().iter().map(|it| it.name.len()).max().unwrap_or(0);
    for (index, track) in TRACKS.iter().enumerate() {
        writeln!(out, "{}{}: {}", if index == 0 { "" } else { "\n" }, track.title, track.summary)?;
        let count = track.lessons().len();
        for (position, (number, lesson)) in (1..).zip(track.lessons()) {
            let kind = if lesson.is_challenge() { " (challenge)" } else { "" };
            let (name, title) = (lesson.name, lesson.title);
            writeln!(out, "{position}/{count}  {name:<width$}  {title}{kind} (id {number})")?;
        }
    }
    Ok(())
}

fn as_json() -> Value {
    let lessons = TRACKS.iter().flat_map(|track| {
        track.lessons().map(move |(id, lesson)| {
            json!({
                "id": id,
                "name": lesson.name,
                "title": lesson.title,
                "challenge": lesson.is_challenge(),
                "track": { "title": track.title, "summary": track.summary },
            })
        })
    });
    lessons.collect()
}

fn take(arguments: &RunArguments, out: &mut dyn Write) -> Result<()> {
    let file = load(&arguments.lesson)?;
    if let Some(notice) = file.cluster.ignored_notice(testkit::model::BackendKind::Simulated) {
        eprintln!("{notice}");
    }
    let seed = arguments.seed.or(file.seed).unwrap_or(TRANSCRIPT_SEED);
    let (stdin, nothing) = (&mut io::stdin().lock(), &mut io::empty());
    let is_interactive = !arguments.no_input && stdin.is_terminal() && io::stdout().is_terminal();
    let input: &mut dyn io::BufRead = if arguments.no_input { nothing } else { stdin };
    // Without questions to wait for, the lesson runs to its verdict even if the reader has exited.
    let out: &mut dyn Write = if arguments.no_input { &mut crate::output::Stdout } else { out };
    Reader { input, out, is_interactive }.take(file, seed)
}

/// A built-in name takes precedence over a path, as in `scenario run`.
fn load(argument: &Path) -> Result<ScenarioFile> {
    let name = argument.to_string_lossy();
    let is_path = argument.exists() || has_yaml_extension(argument) || name.contains('/');
    if !is_path || lesson::built_in(&name).is_ok() {
        return lesson::find(&name);
    }
    Ok(ScenarioFile::parse(&printable(&name), &read_file(argument)?)?)
}
