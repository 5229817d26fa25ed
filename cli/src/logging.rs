//! Logging to standard error. `RUST_LOG` sets the initial levels, and `BROKER_LOGGER` config
//! requests (KIP-412) change them at run time.

use std::collections::BTreeMap;
use std::io::IsTerminal;

use broker::log_levels::{self, LevelChange, Levels, LevelsError, LogLevel, LogLevels};
use broker::metrics::EVENT_LOGGER;
use controller::gate::Gate;
use parking_lot::Mutex;
use tracing::level_filters::LevelFilter;
use tracing_subscriber::filter::Targets;
use tracing_subscriber::fmt::writer::MakeWriterExt;
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::util::SubscriberInitExt;
use tracing_subscriber::{Registry, reload};

/// Installs the logger, using `directives` unless `RUST_LOG` is set and valid.
pub fn start(directives: &str) {
    let from_environment = directives_from_environment();
    let requested = from_environment.as_deref().unwrap_or(directives);
    let targets: Targets = match requested.parse().or_else(|_| directives.parse()) {
        Ok(targets) => targets,
        Err(_) => Targets::new().with_default(LevelFilter::ERROR),
    };
    let levels = levels_of(&targets);
    let (filter, handle) = reload::Layer::new(targets);
    // The threads of a killed in-process node would report their refused operations as failures.
    let is_alive = |_: &tracing::Metadata<'_>| !Gate::current().is_some_and(|it| it.is_killed());
    let printer = tracing_subscriber::fmt::layer()
        .with_ansi(std::io::stderr().is_terminal())
        .with_writer(std::io::stderr.with_filter(is_alive))
        .with_target(false);
    if tracing_subscriber::registry().with(filter).with(printer).try_init().is_ok() {
        log_levels::install(Box::new(ReloadableFilter { handle, levels: Mutex::new(levels) }));
    }
}

/// Shows or hides elections, fencing, ISR changes, truncations and unreachable leaders, unless
/// `RUST_LOG` is set.
pub fn show_events(is_shown: bool) {
    let Some(filter) = log_levels::installed() else { return };
    if directives_from_environment().is_none() {
        let mut levels = filter.levels();
        for (logger, level) in
            [(EVENT_LOGGER, LogLevel::Info), ("fetcher::outage_log", LogLevel::Warn)]
        {
            levels.apply(match is_shown {
                true => LevelChange::Set(logger.to_owned(), level),
                false => LevelChange::Reset(logger.to_owned()),
            });
        }
        // Fails only if the subscriber is gone, and then nothing is logged.
        let _ = filter.set_levels(levels);
    }
}

fn directives_from_environment() -> Option<String> {
    std::env::var("RUST_LOG").ok().filter(|text| !text.is_empty())
}

/// The current log levels and a handle to the filter that applies them.
struct ReloadableFilter {
    handle: reload::Handle<Targets, Registry>,
    levels: Mutex<Levels>,
}

impl LogLevels for ReloadableFilter {
    fn levels(&self) -> Levels {
        self.levels.lock().clone()
    }

    fn set_levels(&self, levels: Levels) -> Result<(), LevelsError> {
        let mut current = self.levels.lock();
        let reloaded = self.handle.reload(targets_of(&levels));
        reloaded.map_err(|error| LevelsError(error.to_string()))?;
        *current = levels;
        Ok(())
    }
}

fn levels_of(targets: &Targets) -> Levels {
    let own: BTreeMap<String, LogLevel> =
        targets.iter().map(|(target, filter)| (target.to_owned(), level_of(filter))).collect();
    Levels { root: targets.default_level().map_or(LogLevel::Fatal, level_of), own }
}

fn targets_of(levels: &Levels) -> Targets {
    let own = levels.own.iter().map(|(target, level)| (target.clone(), filter_of(*level)));
    Targets::new().with_targets(own).with_default(filter_of(levels.root))
}

fn level_of(filter: LevelFilter) -> LogLevel {
    match filter {
        LevelFilter::OFF => LogLevel::Fatal,
        LevelFilter::ERROR => LogLevel::Error,
        LevelFilter::WARN => LogLevel::Warn,
        LevelFilter::INFO => LogLevel::Info,
        LevelFilter::DEBUG => LogLevel::Debug,
        LevelFilter::TRACE => LogLevel::Trace,
    }
}

fn filter_of(level: LogLevel) -> LevelFilter {
    match level {
        LogLevel::Fatal => LevelFilter::OFF,
        LogLevel::Error => LevelFilter::ERROR,
        LogLevel::Warn => LevelFilter::WARN,
        LogLevel::Info => LevelFilter::INFO,
        LogLevel::Debug => LevelFilter::DEBUG,
        LogLevel::Trace => LevelFilter::TRACE,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn directives_and_levels_round_trip() {
        let targets: Targets = "info,h2=warn,broker::network=off".parse().expect("directives");
        let levels = levels_of(&targets);
        assert_eq!(levels.root, LogLevel::Info);
        assert_eq!(levels.own["h2"], LogLevel::Warn);
        assert_eq!(levels.own["broker::network"], LogLevel::Fatal);
        assert_eq!(levels_of(&targets_of(&levels)), levels);
    }
}
