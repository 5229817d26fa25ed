//! Dynamic log levels, as described and altered through `BROKER_LOGGER` configs (KIP-412).
//!
//! The application owns the tracing subscriber and calls [`install`] to expose its filter. If it
//! does not, as in the simulator or an embedding program, the broker rejects these requests. All
//! nodes in a process share the same levels.

use std::collections::BTreeMap;
use std::sync::OnceLock;

use thiserror::Error;

/// The logger from which all others inherit. It also covers third-party crates.
pub const ROOT: &str = "root";
/// One logger for each crate that logs.
pub const LOGGERS: [&str; 7] =
    ["broker", "controller", "coordinator", "fetcher", "highwater", "replication", "storage"];

/// Kafka's log levels, least verbose first. Nothing is logged at `Fatal`, so it silences a logger.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum LogLevel {
    /// No output.
    Fatal,
    /// Failures.
    Error,
    /// Conditions that may need attention.
    Warn,
    /// Normal operation.
    Info,
    /// Diagnostic detail.
    Debug,
    /// Everything.
    Trace,
}

impl LogLevel {
    const ALL: [LogLevel; 6] = [
        LogLevel::Fatal,
        LogLevel::Error,
        LogLevel::Warn,
        LogLevel::Info,
        LogLevel::Debug,
        LogLevel::Trace,
    ];

    /// Kafka's name.
    pub fn name(self) -> &'static str {
        match self {
            LogLevel::Fatal => "FATAL",
            LogLevel::Error => "ERROR",
            LogLevel::Warn => "WARN",
            LogLevel::Info => "INFO",
            LogLevel::Debug => "DEBUG",
            LogLevel::Trace => "TRACE",
        }
    }

    /// Parses a level name. As in Kafka, it must be upper case.
    pub fn of_name(name: &str) -> Option<LogLevel> {
        Self::ALL.into_iter().find(|level| level.name() == name)
    }
}

/// The root level and per-logger overrides.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Levels {
    /// The level of [`ROOT`].
    pub root: LogLevel,
    /// Overrides by target. Targets outside [`LOGGERS`] come from the environment.
    pub own: BTreeMap<String, LogLevel>,
}

/// A change to one logger.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum LevelChange {
    /// Overrides the logger's level.
    Set(String, LogLevel),
    /// Removes the override, so that the logger inherits from [`ROOT`].
    Reset(String),
}

/// A failure to change the log levels.
#[derive(Debug, Error)]
#[error("the log levels cannot be changed: {0}")]
pub struct LevelsError(pub String);

/// Access to the application's log filter.
pub trait LogLevels: Send + Sync {
    /// The active levels.
    fn levels(&self) -> Levels;

    /// Replaces the active levels.
    fn set_levels(&self, levels: Levels) -> Result<(), LevelsError>;
}

impl Levels {
    /// Every logger with its level.
    pub fn effective(&self) -> BTreeMap<&str, LogLevel> {
        let loggers = LOGGERS.into_iter().chain(self.own.keys().map(String::as_str));
        let levels = loggers.map(|name| (name, self.own.get(name).copied().unwrap_or(self.root)));
        levels.chain([(ROOT, self.root)]).collect()
    }

    /// Whether there is such a logger.
    pub fn knows(&self, logger: &str) -> bool {
        logger == ROOT || LOGGERS.contains(&logger) || self.own.contains_key(logger)
    }

    /// Applies a change.
    pub fn apply(&mut self, change: LevelChange) {
        match change {
            LevelChange::Set(logger, level) if logger == ROOT => self.root = level,
            LevelChange::Set(logger, level) => {
                self.own.insert(logger, level);
            }
            LevelChange::Reset(logger) => {
                self.own.remove(&logger);
            }
        }
    }
}

static INSTALLED: OnceLock<Box<dyn LogLevels>> = OnceLock::new();

/// Registers the log filter for all brokers in this process. Only the first call has an effect.
pub fn install(levels: Box<dyn LogLevels>) {
    let _ = INSTALLED.set(levels);
}

/// The registered log filter, if any.
pub fn installed() -> Option<&'static dyn LogLevels> {
    INSTALLED.get().map(AsRef::as_ref)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn logger_inherits_the_root_level_unless_overridden() {
        let mut levels = Levels { root: LogLevel::Warn, own: BTreeMap::new() };
        levels.apply(LevelChange::Set("storage".into(), LogLevel::Debug));
        levels.apply(LevelChange::Set(ROOT.into(), LogLevel::Info));
        let effective = levels.effective();
        assert_eq!(effective["storage"], LogLevel::Debug);
        assert_eq!((effective["broker"], effective[ROOT]), (LogLevel::Info, LogLevel::Info));
        levels.apply(LevelChange::Reset("storage".into()));
        assert_eq!(levels.effective()["storage"], LogLevel::Info);
    }
}
