//! Broker loggers as config resources (KIP-412): each key is a logger and each value its level.
//! Levels are local to the process and are neither forwarded nor persisted.
//!
//! | request | error |
//! |---|---|
//! | another broker's loggers | `INVALID_REQUEST` |
//! | unknown logger or level | `INVALID_CONFIG` |
//! | deleting the root level, append, subtract, or a missing value | `INVALID_REQUEST` |

use std::collections::BTreeSet;

use protocol::ErrorCode;
use protocol::messages::describe_configs_response::DescribeConfigsResourceResult;

use super::alter_configs::{ConfigOp, DELETE, SET};
use crate::log_levels::{LevelChange, Levels, LogLevel, LogLevels, ROOT, installed};

/// The source of a level in DescribeConfigs.
const LOGGER_SOURCE: i8 = 6;

/// The error code and message for a rejected resource.
type Rejection = (ErrorCode, String);

/// Lists the loggers and their levels. `name` must be this broker's id.
pub(super) fn describe(
    node: i32,
    name: &str,
    with_documentation: bool,
) -> Result<Vec<DescribeConfigsResourceResult>, Rejection> {
    let levels = own_levels(node, name)?.levels();
    let entries =
        levels.effective().into_iter().map(|(logger, level)| DescribeConfigsResourceResult {
            name: logger.to_owned(),
            value: Some(level.name().to_owned()),
            config_source: LOGGER_SOURCE,
            documentation: with_documentation.then(String::new),
            ..DescribeConfigsResourceResult::default()
        });
    Ok(entries.collect())
}

/// Validates level changes and, unless `validate_only` is set, applies them.
pub(super) fn alter(
    node: i32,
    name: &str,
    ops: &[ConfigOp<'_>],
    validate_only: bool,
) -> Result<(), Rejection> {
    let control = own_levels(node, name)?;
    let mut levels = control.levels();
    for change in changes(&levels, ops)? {
        levels.apply(change);
    }
    if validate_only {
        return Ok(());
    }
    let changed = control.set_levels(levels);
    changed.map_err(|error| (ErrorCode::UnknownServerError, error.to_string()))
}

fn own_levels(node: i32, name: &str) -> Result<&'static dyn LogLevels, Rejection> {
    if name.parse() != Ok(node) {
        return Err(invalid(format!("unexpected broker id '{name}': this is broker {node}")));
    }
    installed().ok_or_else(|| invalid("dynamic log levels are unavailable on this broker".into()))
}

fn changes(levels: &Levels, ops: &[ConfigOp<'_>]) -> Result<Vec<LevelChange>, Rejection> {
    let keys: BTreeSet<&str> = ops.iter().map(|op| op.key).collect();
    if keys.len() < ops.len() {
        return Err(invalid("duplicate logger name".into()));
    }
    ops.iter().map(|op| change(levels, op)).collect()
}

fn change(levels: &Levels, op: &ConfigOp<'_>) -> Result<LevelChange, Rejection> {
    let logger = op.key;
    let invalid_config = |text: String| Err((ErrorCode::InvalidConfig, text));
    match (op.operation, op.value) {
        (SET, None) => Err(invalid(format!("logger {logger} needs a level"))),
        (SET | DELETE, _) if !levels.knows(logger) => {
            invalid_config(format!("unknown logger {logger}"))
        }
        (SET, Some(name)) => match LogLevel::of_name(name) {
            Some(level) => Ok(LevelChange::Set(logger.to_owned(), level)),
            None => invalid_config(format!(
                "invalid log level {name}; use FATAL, ERROR, WARN, INFO, DEBUG or TRACE"
            )),
        },
        (DELETE, _) if logger == ROOT => {
            Err(invalid("the root logger's level cannot be deleted".into()))
        }
        (DELETE, _) => Ok(LevelChange::Reset(logger.to_owned())),
        (operation, _) => Err(invalid(format!("loggers do not support operation {operation}"))),
    }
}

fn invalid(message: String) -> Rejection {
    (ErrorCode::InvalidRequest, message)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    fn op<'a>(key: &'a str, operation: i8, value: Option<&'a str>) -> ConfigOp<'a> {
        ConfigOp { key, operation, value }
    }

    /// Measured on Kafka 4.4.0.
    #[test]
    fn loggers_support_only_set_and_delete() {
        let levels = Levels { root: LogLevel::Warn, own: BTreeMap::new() };
        let code = |key: &str, operation: i8, value: Option<&str>| {
            changes(&levels, &[op(key, operation, value)]).map_err(|(code, _)| code.code())
        };
        let set = LevelChange::Set("broker".into(), LogLevel::Debug);
        assert_eq!(code("broker", SET, Some("DEBUG")), Ok(vec![set]));
        assert_eq!(code("broker", DELETE, None), Ok(vec![LevelChange::Reset("broker".into())]));
        assert_eq!(code("broker", SET, Some("debug")), Err(40));
        assert_eq!(code("nosuch", SET, Some("DEBUG")), Err(40));
        assert_eq!(code("nosuch", DELETE, None), Err(40));
        assert_eq!(code(ROOT, SET, None), Err(42));
        assert_eq!(code(ROOT, DELETE, None), Err(42));
        for operation in [2, 3, 9] {
            assert_eq!(code(ROOT, operation, Some("INFO")), Err(42), "{operation}");
        }
        let twice = [op(ROOT, SET, Some("INFO")), op(ROOT, SET, Some("WARN"))];
        assert_eq!(changes(&levels, &twice).map_err(|(code, _)| code.code()), Err(42));
    }

    #[test]
    fn requires_own_broker_id_and_installed_logging() {
        for name in ["2", "", "x", "1"] {
            assert_eq!(describe(1, name, false).map_err(|(code, _)| code.code()), Err(42));
        }
    }
}
