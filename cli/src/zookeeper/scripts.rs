//! `zookeeper-server-start` and `zkServer.sh`, selected by the program name or the first argument.

use std::ffi::OsString;
use std::fs::File;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Command, Stdio};

use anyhow::{Context, Result, bail};

use super::{ServerConfig, local_address, stand_in};
use crate::settings::Settings;
use crate::{serve, signals};

const KAFKA_SCRIPT: &str = "zookeeper-server-start";
const ZOOKEEPER_SCRIPT: &str = "zkServer";

/// Runs the script that the command line names, if it names one.
pub fn run_if_named() -> Option<Result<()>> {
    let name_of = |word: &OsString| {
        let name = Path::new(word).file_name()?.to_str()?.trim_end_matches(".sh");
        [KAFKA_SCRIPT, ZOOKEEPER_SCRIPT].into_iter().find(|script| *script == name)
    };
    let mut words = std::env::args_os();
    let script = words.by_ref().take(2).find_map(|word| name_of(&word))?;
    let words: Vec<String> = words.map(|word| word.to_string_lossy().into_owned()).collect();
    Some(run(script, &words.iter().map(String::as_str).collect::<Vec<_>>()))
}

fn run(script: &str, arguments: &[&str]) -> Result<()> {
    match (script, arguments) {
        (KAFKA_SCRIPT, ["-daemon", file]) => start_in_background(Some(file)),
        (KAFKA_SCRIPT, [file]) if !file.starts_with('-') => start(Some(file)),
        (KAFKA_SCRIPT, _) => bail!("usage: {KAFKA_SCRIPT} [-daemon] FILE"),
        (_, ["start-foreground", file @ ..]) if file.len() < 2 => start(file.first().copied()),
        (_, ["start", file @ ..]) if file.len() < 2 => start_in_background(file.first().copied()),
        (_, ["status", file @ ..]) if file.len() < 2 => print_status(file.first().copied()),
        _ => bail!("usage: zkServer.sh start|start-foreground|status [FILE]"),
    }
}

fn load(file: Option<&str>) -> Result<ServerConfig> {
    ServerConfig::load(file.map(Path::new), true)
}

fn start(file: Option<&str>) -> Result<()> {
    serve::start_logging();
    let server = load(file)?;
    serve::block_on(async { stand_in::run(server, &Settings::new(), signals::shutdown()?).await })
}

fn start_in_background(file: Option<&str>) -> Result<()> {
    let path =
        std::env::temp_dir().join(format!("zookeeper-{}.out", load(file)?.topology.client.port));
    let log = File::options().create(true).append(true).open(&path);
    let log = log.with_context(|| format!("cannot create {}", path.display()))?;
    let mut command = Command::new(std::env::current_exe()?);
    command.arg0(ZOOKEEPER_SCRIPT).arg("start-foreground").args(file).process_group(0);
    command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(log).spawn()?;
    println!("The ZooKeeper stand-in is starting, and logs to {}", path.display());
    Ok(())
}

fn print_status(file: Option<&str>) -> Result<()> {
    let mode = kafka_tools::zookeeper::mode(&local_address(&load(file)?.topology.client))?;
    println!("Mode: {mode}");
    Ok(())
}
