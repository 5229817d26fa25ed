//! Checks the released command line, HTTP routes, JSON keys, metric names, and scenario and
//! lesson names.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{BufRead, BufReader};
use std::path::Path;
use std::process::{Command, Stdio};

use anyhow::{Context, Result, ensure};
use serde_json::Value;
use testkit::model::Rules;

use crate::{
    BINARY, KillOnDrop, RELEASE_4F2D64C7, RELEASE_0017139, RELEASES, RELEASES_WITH_LAB,
    RELEASES_WITH_TIER, Upgraded, highwater, lines, request, retry, run_in, tiered, unpack,
    with_interface,
};

/// The distinct lines of all releases.
fn released(name: &str) -> BTreeSet<String> {
    with_interface(RELEASES).flat_map(|release| lines(release, name)).collect()
}

/// Whether the argument parser knows every word. Nothing runs: parsing stops at `--help`, or at a
/// flag whose value is missing.
fn is_known(line: &str) -> bool {
    let words = line.trim_end_matches(" VALUE").split(' ');
    let output = Command::new(BINARY).args(words).arg("--help").output().unwrap();
    let error = String::from_utf8_lossy(&output.stderr);
    // A flag that accepts hyphens takes `--help` as its value, and parsing stops for another reason.
    let causes = ["a value is required", "invalid value", "required arguments were not provided"];
    let lacks_value = causes.iter().any(|cause| error.contains(cause));
    output.status.success() || (line.ends_with(" VALUE") && lacks_value)
}

#[test]
fn released_commands_and_flags_exist() {
    assert!(!is_known("up --no-such-flag VALUE") && !is_known("fault no-such-command"));
    assert!(!is_known("topics --no-such-flag VALUE"));
    let mut missing = released("flags.txt");
    // One help text shows most flags of a command, which saves a process for each.
    let mut help = BTreeMap::new();
    missing.retain(|line| {
        let Some((command, flag)) = line.split_once(" --") else { return !is_known(line) };
        let words = Vec::from_iter(command.split(' ').chain(["-h"]));
        let text = help.entry(command.to_owned()).or_insert_with(|| highwater(&words));
        let usage = format!("      --{}", flag.replace("VALUE", "<"));
        let endings = if flag.ends_with("VALUE") { &[""][..] } else { &["  ", "[=", "\n"] };
        !endings.iter().any(|end| text.contains(&format!("{usage}{end}"))) && !is_known(line)
    });
    assert!(missing.is_empty(), "{missing:?}");
}

#[test]
fn released_scenarios_exist() {
    let list = highwater(&["scenario", "list"]);
    // The first column has the id, and the third the name.
    let names: Vec<_> =
        list.lines().flat_map(|line| line.split_whitespace().step_by(2).take(2)).collect();
    let mut missing = released("scenarios.txt");
    missing.retain(|name| !names.contains(&name.as_str()));
    assert!(missing.is_empty(), "{missing:?}");
}

#[test]
fn released_lessons_keep_their_names_and_numbers() {
    let numbered = with_interface(RELEASES_WITH_LAB)
        .flat_map(|release| (1..).zip(lines(release, "lessons.txt")));
    for (number, name) in BTreeSet::<(u32, String)>::from_iter(numbered) {
        let show = |name: &str| highwater(&["lesson", "show", name]);
        assert_eq!(show(&number.to_string()), show(&name), "{name}");
    }
}

/// Scripts read this text, because the release has no JSON form of it.
#[test]
fn lesson_list_keeps_its_lines() {
    // A new lesson changes the positions in its track, and may widen the column of names.
    let columns = |line: &str| {
        let mut columns = Vec::from_iter(line.split("  ").map(str::trim).map(str::to_owned));
        columns.retain(|column| !column.is_empty());
        if let [position, _, _] = &mut columns[..] {
            position.retain(|character| !character.is_ascii_digit());
        }
        columns
    };
    let list = highwater(&["lesson", "list"]);
    let mut current = list.lines().map(columns);
    for line in lines(RELEASE_4F2D64C7, "lesson-list.txt") {
        assert!(current.any(|found| found == columns(&line)), "{line:?} in:\n{list}");
    }
}

/// The released scenario files `differences-*` assert the outcomes under both sets of rules.
#[test]
fn released_differences_remain_among_kafkas_rules() {
    let names = lines(RELEASE_4F2D64C7, "differences.txt");
    assert_eq!(names.len(), 26);
    let differences = |rules: &str| rules.parse::<Rules>().unwrap().differences();
    assert_eq!(differences("highwater"), []);
    for name in &names {
        assert!(
            matches!(differences(name)[..], [one] if differences("kafka").contains(&one)),
            "{name}"
        );
    }
}

#[test]
fn released_routes_exist() {
    let cluster = Upgraded::start(RELEASE_0017139, "clean-stop.tar.gz", true);
    let send = |route: &str, body: &str| request(&cluster.control, route, body);
    assert_eq!(send("POST /faults/no-such-route", "{").0, 404);
    for mut route in released("routes.txt") {
        if route.contains("{id}") {
            let (_, created) = send("POST /faults/hold", r#"{"message": "AlterPartition"}"#);
            let created: Value = serde_json::from_str(&created).unwrap();
            route = route.replace("{id}", &created["faults"][0]["id"].to_string());
        }
        if route == "GET /journal" {
            send("POST /journal", "{}");
        }
        // A malformed body shows that the route is served without injecting its fault.
        let (body, expected) = if route.starts_with("POST") { ("{", 400) } else { ("", 200) };
        let (status, response) = send(&route, body);
        assert_eq!(status, expected, "{route}: {response}");
    }
}

/// The path of every key. The elements of an array share their paths.
fn key_paths(value: &Value, path: &str) -> BTreeSet<String> {
    let mut paths = match value {
        Value::Array(items) => items.iter().flat_map(|item| key_paths(item, path)).collect(),
        Value::Object(map) => {
            map.iter().flat_map(|(key, item)| key_paths(item, &format!("{path}.{key}"))).collect()
        }
        _ => BTreeSet::new(),
    };
    paths.insert(path.to_owned());
    paths
}

pub(crate) fn ensure_keys(released: &Value, current: &str) -> Result<()> {
    let missing = &key_paths(released, "") - &key_paths(&serde_json::from_str(current)?, "");
    ensure!(missing.is_empty(), "missing JSON keys: {missing:?}");
    Ok(())
}

/// Runs a recorded command with `more` arguments. Checks its exit status and the keys that it prints,
/// and returns its output.
pub(crate) fn ensure_same_keys(released: &Value, directory: &Path, more: &[&str]) -> Result<Value> {
    let arguments = released["arguments"].as_array().unwrap().iter().filter_map(Value::as_str);
    let arguments = Vec::from_iter(arguments.chain(more.iter().copied()));
    let output = run_in(directory, &arguments);
    let errors = String::from_utf8_lossy(&output.stderr);
    ensure!(released["status"] == output.status.code().unwrap_or(-1), "{arguments:?}: {errors}");
    let printed = String::from_utf8(output.stdout)?;
    ensure_keys(&released["output"], &printed).with_context(|| format!("{arguments:?}"))?;
    Ok(serde_json::from_str(&printed)?)
}

fn json(lines: &[String]) -> Value {
    serde_json::from_str(&lines.concat()).unwrap()
}

#[test]
fn released_json_keys_and_metrics_exist() {
    let cluster = Upgraded::start(RELEASE_0017139, "clean-stop.tar.gz", true);
    let first = json(&lines(RELEASE_0017139, "cluster.json"));
    retry(|| {
        ensure_keys(&first, &request(&cluster.control, "GET /cluster", "").1)?;

        // Only a node that leads a partition has the metrics of followers.
        let pages = cluster.metrics.each_ref().map(|node| request(node, "GET /metrics", "").1);
        let page = pages.concat();
        let mut missing = released("metrics.txt");
        missing.retain(|family| !page.contains(&format!("# TYPE {family}\n")));
        // Process metrics come from /proc.
        missing.retain(|family| cfg!(target_os = "linux") || !family.starts_with("process_"));
        ensure!(missing.is_empty(), "missing metrics: {missing:?}");
        Ok(())
    });
}

#[test]
fn control_api_responses_keep_their_keys() {
    with_interface(RELEASES_WITH_LAB).for_each(replay_requests);
}

fn replay_requests(release: &str) {
    let cluster = Upgraded::start(release, "clean-stop.tar.gz", true);
    for line in lines(release, "responses.jsonl") {
        let exchange = json(&[line]);
        let route = exchange["route"].as_str().unwrap();
        let check = |body: &str| {
            let (status, response) = request(&cluster.control, route, body);
            ensure!((200..300).contains(&status), "{route}: {response}");
            ensure_keys(&exchange["response"], &response).context(route.to_owned())
        };
        if route == "POST /faults/client" {
            // `GET /cluster` has `waiting_for` only while a high watermark is waiting. The write
            // must precede this fault, which rejects it.
            for (route, body) in [
                ("POST /faults/hold", r#"{"message": "Fetch", "from": 3}"#),
                ("POST /actions/produce", r#"{"topic": "pinned", "values": ["c"], "acks": 1}"#),
            ] {
                let (status, response) = request(&cluster.control, route, body);
                assert!((200..300).contains(&status), "{route}: {response}");
            }
        }
        match &exchange["body"] {
            Value::Null => retry(|| check("")),
            body => check(&body.to_string()).unwrap(),
        }
    }
}

#[test]
fn commands_keep_their_keys_on_a_tiered_cluster() {
    for release in with_interface(RELEASES_WITH_TIER) {
        let cluster = tiered::start(unpack(release, "tiered-clean-stop.tar.gz"));
        let control = format!("--control={}", cluster.control);
        for line in lines(release, "tiered-commands.jsonl") {
            let released = json(&[line]);
            retry(|| ensure_same_keys(&released, cluster.data.path(), &[&control]));
        }
    }
}

#[test]
fn json_ready_line_keeps_its_keys() {
    let mut command = Command::new(BINARY);
    let metrics = format!("--metrics-port={}", testkit::real::free_port_range(1).unwrap());
    command.args(["up", "--quiet", "--json", "--brokers=1", "--port=0", "--control=0", &metrics]);
    let data = tempfile::tempdir().unwrap();
    command.arg("--data").arg(data.path()).stdout(Stdio::piped());
    let mut up = KillOnDrop(command.spawn().unwrap());
    let ready = BufReader::new(up.0.stdout.as_mut().unwrap()).lines().next().unwrap().unwrap();
    for release in with_interface(RELEASES_WITH_LAB) {
        ensure_keys(&json(&lines(release, "ready.json")), &ready).unwrap();
    }
}

#[test]
fn traces_and_histories_keep_their_keys() {
    let file = tempfile::NamedTempFile::new().unwrap();
    let path = file.path().to_str().unwrap();
    highwater(&["scenario", "run", "X01", "--trace", path]);
    let trace = std::fs::read_to_string(path).unwrap();
    let history = highwater(&["trace", path, "--to", "history"]);
    for (name, current) in [("trace.jsonl", trace), ("history.jsonl", history)] {
        let released = released(name).into_iter().map(|line| json(&[line])).collect();
        let current = format!("[{}]", current.lines().collect::<Vec<_>>().join(","));
        ensure_keys(&released, &current).context(name).unwrap();
    }
}
