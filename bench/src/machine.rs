//! Hardware details and process resource usage, read from `/proc`.

use std::fs;
use std::time::Duration;

use anyhow::{Context, Result};

/// Prints the hardware, the command line and the variables that select the binary and file system.
pub fn print() {
    let cores = std::thread::available_parallelism().map_or(0, usize::from);
    let model = line_of("/proc/cpuinfo", "model name").unwrap_or_else(|| "unknown CPU".into());
    let memory_kb: u64 = line_of("/proc/meminfo", "MemTotal")
        .and_then(|line| line.split_whitespace().next()?.parse().ok())
        .unwrap_or(0);
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let command = match arguments.split_first() {
        Some((first, flags)) if first == "compare" => format!("bench/run {}", flags.join(" ")),
        _ => format!("cargo run --release -p bench -- {}", arguments.join(" ")),
    };
    println!(
        "machine: {cores} cores, {:.0} GB, {model}; clients and all nodes on it",
        memory_kb as f64 / 1024.0 / 1024.0
    );
    println!("command: {}", command.trim_end());
    for name in ["HIGHWATER_BIN", "TMPDIR"] {
        if let Some(value) = std::env::var_os(name) {
            println!("{name}: {}", value.display());
        }
    }
}

/// The load averages over one, five and fifteen minutes.
pub fn load_average() -> String {
    let text = fs::read_to_string("/proc/loadavg").unwrap_or_default();
    text.split_whitespace().take(3).collect::<Vec<_>>().join(" ")
}

fn line_of(file: &str, key: &str) -> Option<String> {
    let text = fs::read_to_string(file).ok()?;
    let line = text.lines().find(|line| line.starts_with(key))?;
    Some(line.split_once(':')?.1.trim().to_owned())
}

/// Resident memory of a process in bytes.
pub fn resident_bytes(pid: u32) -> Result<u64> {
    memory_bytes(pid, "status", "VmRSS")
}

/// Like [`resident_bytes`], with each shared page divided among the processes that map it.
pub fn proportional_bytes(pid: u32) -> Result<u64> {
    memory_bytes(pid, "smaps_rollup", "Pss:")
}

fn memory_bytes(pid: u32, file: &str, key: &str) -> Result<u64> {
    let line = line_of(&format!("/proc/{pid}/{file}"), key)
        .with_context(|| format!("process {pid} is gone"))?;
    let kilobytes: u64 = line.split_whitespace().next().context("a size is missing")?.parse()?;
    Ok(kilobytes * 1024)
}

/// CPU time of a process's live threads, in nanoseconds if the kernel has `schedstat` and in 10 ms
/// ticks otherwise.
pub fn cpu_time(pid: u32) -> Result<Duration> {
    let mut nanoseconds = 0;
    for text in thread_files(pid, "schedstat")? {
        nanoseconds += text.split_whitespace().next().map_or(Ok(0), str::parse::<u64>)?;
    }
    if nanoseconds > 0 {
        return Ok(Duration::from_nanos(nanoseconds));
    }
    total_cpu_time(pid)
}

/// CPU time of a process in 10 ms ticks, including that of the threads that have exited.
pub fn total_cpu_time(pid: u32) -> Result<Duration> {
    time_in_stat(&fs::read_to_string(format!("/proc/{pid}/stat"))?)
}

/// CPU time of a JVM's JIT compiler threads.
pub fn jit_time(pid: u32) -> Result<Duration> {
    // The kernel truncates "C1 CompilerThread0" and "C2 CompilerThread0".
    let stats = thread_files(pid, "stat")?;
    stats.iter().filter(|stat| stat.contains(" CompilerThre")).map(|stat| time_in_stat(stat)).sum()
}

/// The contents of one `/proc` file of every thread. Threads that exit meanwhile are left out.
fn thread_files(pid: u32, name: &str) -> Result<Vec<String>> {
    let tasks = fs::read_dir(format!("/proc/{pid}/task")).context("the process is gone")?;
    Ok(tasks.filter_map(|task| fs::read_to_string(task.ok()?.path().join(name)).ok()).collect())
}

fn time_in_stat(stat: &str) -> Result<Duration> {
    let fields = stat.rsplit_once(')').context("a stat line without a name")?.1;
    let mut ticks = 0;
    // User and system time, the 14th and 15th field of the line.
    for field in fields.split_whitespace().skip(11).take(2) {
        ticks += field.parse::<u64>()?;
    }
    Ok(Duration::from_millis(ticks * 10))
}
