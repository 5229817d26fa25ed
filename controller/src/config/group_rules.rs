//! Validates group configs (KIP-848, KIP-932, KIP-1071) and client metrics subscriptions (KIP-714).
//! Many group configs are bounded by broker configs.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::{ConfigCatalogue, ConfigError, ConfigLayers, ConfigValue};
use crate::collections::insert_all;
use crate::image::ConfigMap;

/// Group keys, each with the broker keys for its minimum and maximum.
const BOUNDS: [(&str, &str, &str); 12] = [
    (
        "consumer.assignment.interval.ms",
        "group.consumer.min.assignment.interval.ms",
        "group.consumer.max.assignment.interval.ms",
    ),
    (
        "consumer.heartbeat.interval.ms",
        "group.consumer.min.heartbeat.interval.ms",
        "group.consumer.max.heartbeat.interval.ms",
    ),
    (
        "consumer.session.timeout.ms",
        "group.consumer.min.session.timeout.ms",
        "group.consumer.max.session.timeout.ms",
    ),
    (
        "share.assignment.interval.ms",
        "group.share.min.assignment.interval.ms",
        "group.share.max.assignment.interval.ms",
    ),
    (
        "share.delivery.count.limit",
        "group.share.min.delivery.count.limit",
        "group.share.max.delivery.count.limit",
    ),
    (
        "share.heartbeat.interval.ms",
        "group.share.min.heartbeat.interval.ms",
        "group.share.max.heartbeat.interval.ms",
    ),
    (
        "share.partition.max.record.locks",
        "group.share.min.partition.max.record.locks",
        "group.share.max.partition.max.record.locks",
    ),
    (
        "share.record.lock.duration.ms",
        "group.share.min.record.lock.duration.ms",
        "group.share.max.record.lock.duration.ms",
    ),
    (
        "share.session.timeout.ms",
        "group.share.min.session.timeout.ms",
        "group.share.max.session.timeout.ms",
    ),
    (
        "streams.assignment.interval.ms",
        "group.streams.min.assignment.interval.ms",
        "group.streams.max.assignment.interval.ms",
    ),
    (
        "streams.heartbeat.interval.ms",
        "group.streams.min.heartbeat.interval.ms",
        "group.streams.max.heartbeat.interval.ms",
    ),
    (
        "streams.session.timeout.ms",
        "group.streams.min.session.timeout.ms",
        "group.streams.max.session.timeout.ms",
    ),
];
/// Group keys bounded by a single broker key: `true` for a maximum, `false` for a minimum.
const ONE_SIDED: [(&str, &str, bool); 3] = [
    ("streams.num.standby.replicas", "group.streams.max.standby.replicas", true),
    ("streams.num.warmup.replicas", "group.streams.max.warmup.replicas", true),
    ("streams.task.offset.interval.ms", "group.streams.min.task.offset.interval.ms", false),
];
/// Group types whose session timeout must exceed the heartbeat interval.
const KINDS: [&str; 3] = ["consumer", "share", "streams"];
/// Client attributes that a subscription can match on.
const CLIENT_SELECTORS: [&str; 6] = [
    "client_id",
    "client_instance_id",
    "client_software_name",
    "client_software_version",
    "client_source_address",
    "client_source_port",
];
/// Allowed range of the telemetry push interval.
const PUSH_INTERVAL_MS: (i64, i64) = (100, 3_600_000);

/// Validates a group's complete set of overrides.
pub fn validate_group_configs(
    configs: &ConfigMap,
    layers: &ConfigLayers<'_>,
) -> Result<(), ConfigError> {
    let values = read(configs, ConfigCatalogue::group(), ConfigError::UnknownGroupKey)?;
    if let Some(tags) = values.get("streams.rack.aware.assignment.tags") {
        check_tags(tags.as_list().unwrap_or_default())?;
    }
    if let Some(given) = values.get("share.auto.offset.reset").and_then(ConfigValue::as_str) {
        check_offset_reset(given)?;
    }
    let limit = |key: &str| layers.broker_value(key).and_then(|value| value.as_i64());
    let number = |key: &str| values.get(key).and_then(ConfigValue::as_i64);
    for (key, min, max) in BOUNDS {
        if let (Some(given), Some(min), Some(max)) = (number(key), limit(min), limit(max)) {
            check_range(key, given, min, max)?;
        }
    }
    for (key, bound, is_upper_bound) in ONE_SIDED {
        if let (Some(given), Some(bound)) = (number(key), limit(bound)) {
            check_bound(key, given, bound, is_upper_bound)?;
        }
    }
    if let Some(given) = values.get("streams.assignor.name").and_then(ConfigValue::as_str) {
        check_assignor(given, layers)?;
    }
    let dead_letters = values.get("errors.deadletterqueue.topic.name");
    if dead_letters.and_then(ConfigValue::as_str).is_some_and(|name| name.starts_with("__")) {
        return Err(ConfigError::Conflict(
            "errors.deadletterqueue.topic.name: DLQ topic name must not start with '__'".to_owned(),
        ));
    }
    for kind in KINDS {
        check_session(kind, configs, layers)?;
    }
    Ok(())
}

/// Validates a subscription's complete config. Only unparsable values and bad patterns return
/// `Invalid`, because Kafka uses a different error code for the other failures.
pub fn validate_client_metrics_configs(configs: &ConfigMap) -> Result<(), ConfigError> {
    let catalogue = ConfigCatalogue::client_metrics();
    let values = read(configs, catalogue, ConfigError::UnknownClientMetricsKey)?;
    if let Some(given) = values.get("interval.ms").and_then(ConfigValue::as_i64) {
        let (min, max) = PUSH_INTERVAL_MS;
        check_range("interval.ms", given, min, max)?;
    }
    let patterns = values.get("match").and_then(ConfigValue::as_list).unwrap_or_default();
    let is_known = |pattern: &&String| {
        let selector = pattern.split_once('=').map(|(selector, _)| selector.trim());
        selector.is_some_and(|selector| CLIENT_SELECTORS.contains(&selector))
    };
    match patterns.iter().find(|pattern| !is_known(pattern)) {
        Some(pattern) => Err(ConfigError::Invalid {
            key: "match".to_owned(),
            value: pattern.clone(),
            reason: "Illegal client matching pattern".to_owned(),
        }),
        None => Ok(()),
    }
}

fn read<'a>(
    configs: &'a ConfigMap,
    catalogue: &ConfigCatalogue,
    unknown: impl Fn(String) -> ConfigError,
) -> Result<BTreeMap<&'a str, ConfigValue>, ConfigError> {
    // Report unknown keys before invalid values.
    if let Some(key) = configs.keys().find(|key| catalogue.get(key).is_none()) {
        return Err(unknown(key.clone()));
    }
    let mut values = BTreeMap::new();
    for (key, text) in configs {
        let Some(def) = catalogue.get(key) else { continue };
        values.insert(key.as_str(), def.validate(text)?);
    }
    Ok(values)
}

fn check_range(key: &str, given: i64, min: i64, max: i64) -> Result<(), ConfigError> {
    if (min..=max).contains(&given) {
        return Ok(());
    }
    Err(ConfigError::OutOfRange { key: key.to_owned(), min, max })
}

fn check_bound(key: &str, given: i64, bound: i64, is_upper_bound: bool) -> Result<(), ConfigError> {
    let (is_valid, words) = match is_upper_bound {
        true => (given <= bound, "less"),
        false => (given >= bound, "greater"),
    };
    if is_valid {
        return Ok(());
    }
    Err(ConfigError::Conflict(format!("{key} must be {words} than or equal to {bound}")))
}

/// Client tag keys must be unique and non-empty.
fn check_tags(tags: &[String]) -> Result<(), ConfigError> {
    let key = "streams.rack.aware.assignment.tags";
    let distinct: BTreeSet<&str> = insert_all(tags.iter().map(String::as_str));
    if distinct.len() < tags.len() {
        return Err(ConfigError::Conflict(format!("{key} must not contain duplicate tag keys.")));
    }
    if tags.iter().any(String::is_empty) {
        let text = format!("Configuration '{key}' values must not be empty.");
        return Err(ConfigError::Conflict(text));
    }
    Ok(())
}

fn check_assignor(given: &str, layers: &ConfigLayers<'_>) -> Result<(), ConfigError> {
    let known = layers.broker_value("group.streams.assignors");
    let known = known.as_ref().and_then(ConfigValue::as_list).unwrap_or_default();
    if known.iter().any(|name| name == given) {
        return Ok(());
    }
    Err(ConfigError::Conflict(format!(
        "streams.assignor.name '{given}' is not a registered task assignor. Registered assignors \
         are: [{}].",
        known.join(", ")
    )))
}

/// `earliest`, `latest`, or `by_duration:` and an ISO 8601 duration of days and shorter units.
fn check_offset_reset(given: &str) -> Result<(), ConfigError> {
    if offset_reset_duration(given).is_some() || matches!(given, "earliest" | "latest") {
        return Ok(());
    }
    let key = "share.auto.offset.reset";
    Err(ConfigError::Invalid {
        key: key.to_owned(),
        value: given.to_owned(),
        reason: format!(
            "Invalid value `{given}` for configuration {key}. The value must be either 'earliest', \
             'latest' or of the format 'by_duration:<PnDTnHnMn.nS>'."
        ),
    })
}

/// The duration in a `share.auto.offset.reset` of the form `by_duration:PT1H`. `None` for any other
/// value, including a negative duration.
pub fn offset_reset_duration(value: &str) -> Option<Duration> {
    const NANOS_PER_SECOND: u128 = 1_000_000_000;
    let nanos = u128::try_from(duration_nanos(value.strip_prefix("by_duration:")?)?).ok()?;
    let seconds = u64::try_from(nanos / NANOS_PER_SECOND).ok()?;
    Some(Duration::new(seconds, u32::try_from(nanos % NANOS_PER_SECOND).ok()?))
}

/// Parses an ISO 8601 duration to nanoseconds, as Java does: a sign, `P`, days, `T`, hours, minutes
/// and seconds. Each unit is optional, ordered and may have its own sign. Only seconds take a
/// fraction, of up to nine digits after `.` or `,`. The total seconds must fit in 64 bits.
fn duration_nanos(text: &str) -> Option<i128> {
    let upper = text.to_ascii_uppercase();
    let (negative, rest) = sign(&upper);
    let rest = rest.strip_prefix('P')?;
    let (days, time) = match rest.split_once('T') {
        Some((days, time)) if !time.is_empty() => (days, time),
        Some(_) => return None,
        None => (rest, ""),
    };
    if rest.is_empty() {
        return None;
    }
    let (days, after) = take_unit(days, 'D')?;
    let (hours, time) = take_unit(time, 'H')?;
    let (minutes, time) = take_unit(time, 'M')?;
    let (seconds, nanos) = if time.is_empty() { (0, 0) } else { seconds_and_nanos(time)? };
    let whole = days * 86_400 + hours * 3_600 + minutes * 60 + seconds;
    let is_all = after.is_empty() && i64::try_from(whole).is_ok();
    let total = whole * 1_000_000_000 + nanos;
    is_all.then_some(if negative { -total } else { total })
}

/// Strips an optional sign and returns whether it was negative.
fn sign(text: &str) -> (bool, &str) {
    match text.strip_prefix('-') {
        Some(rest) => (true, rest),
        None => (false, text.strip_prefix('+').unwrap_or(text)),
    }
}

/// The number before `unit` and the text after it; 0 and all of the text where `unit` does not occur.
fn take_unit(text: &str, unit: char) -> Option<(i128, &str)> {
    match text.split_once(unit) {
        Some((number, rest)) => Some((parse_integer(number)?, rest)),
        None => Some((0, text)),
    }
}

fn seconds_and_nanos(text: &str) -> Option<(i128, i128)> {
    let text = text.strip_suffix('S')?;
    let (whole, fraction) = text.split_once(['.', ',']).unwrap_or((text, ""));
    let is_fraction = fraction.len() <= 9 && fraction.bytes().all(|byte| byte.is_ascii_digit());
    let nanos: i128 = format!("{fraction:0<9}").parse().ok().filter(|_| is_fraction)?;
    let nanos = if sign(whole).0 { -nanos } else { nanos };
    Some((parse_integer(whole)?, nanos))
}

fn parse_integer(text: &str) -> Option<i128> {
    text.parse::<i64>().ok().map(i128::from)
}

/// The session timeout must exceed the heartbeat interval.
fn check_session(
    kind: &str,
    configs: &ConfigMap,
    layers: &ConfigLayers<'_>,
) -> Result<(), ConfigError> {
    let number = |key: &str| {
        let def = ConfigCatalogue::group().get(key)?;
        let text = layers.group_config(def, Some(configs)).value?;
        text.trim().parse::<i64>().ok()
    };
    let session = format!("{kind}.session.timeout.ms");
    let heartbeat = format!("{kind}.heartbeat.interval.ms");
    match (number(&session), number(&heartbeat)) {
        (Some(limit), Some(interval)) if limit <= interval => {
            Err(ConfigError::Conflict(format!("{session} must be greater than {heartbeat}")))
        }
        _ => Ok(()),
    }
}
