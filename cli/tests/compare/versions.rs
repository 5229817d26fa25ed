//! Cases generated for every API: unsupported versions and missing bodies.

use protocol::{ApiKey, Listener};

use super::language::value::Expression;
use super::language::{Call, Options, Sequence, Step};

/// Returns one sequence per kind of invalid request.
pub fn sequences() -> Vec<Sequence> {
    let apis: Vec<ApiKey> = ApiKey::ALL
        .into_iter()
        .filter(|key| key.is_served_on(Listener::Broker) && *key != ApiKey::ApiVersions)
        .collect();
    let below = apis.iter().map(|key| {
        let first = *key.served_versions().start();
        call(*key, "version too low", first - 1, Some(first))
    });
    let above = apis.iter().map(|key| {
        let last = *key.served_versions().end();
        call(*key, "version too high", last + 1, Some(last))
    });
    let empty = apis.iter().map(|key| call(*key, "no body", *key.served_versions().end(), None));
    let controllers = ApiKey::ALL
        .into_iter()
        .filter(|key| !key.is_served_on(Listener::Broker))
        .map(|key| call(key, "controller-only API", *key.served_versions().end(), None));
    vec![
        sequence("unsupported versions", below.chain(above)),
        sequence("truncated requests", empty),
        sequence("controller requests", controllers),
    ]
}

fn sequence(name: &str, calls: impl Iterator<Item = Step>) -> Sequence {
    Sequence { name: name.into(), repeat: None, steps: calls.collect() }
}

fn call(api_key: ApiKey, label: &str, version: i16, written_as: Option<i16>) -> Step {
    Step::Call(Call {
        label: label.into(),
        connection: "main".into(),
        api_key,
        versions: Expression::List(vec![Expression::Number(version.into())]),
        body: Expression::Text(String::new()),
        options: Options { written_as, ..Options::default() },
    })
}

/// Describes everything the generated cases depend on, so that a change invalidates the recording.
pub fn inputs() -> String {
    let describe = |key: ApiKey| {
        let (first, last) = key.served_versions().into_inner();
        format!("{} {first} {last} {}", key.name(), key.is_served_on(Listener::Broker))
    };
    ApiKey::ALL.map(describe).join("\n")
}
