//! Runs sequences against one broker and collects its normalized responses.

use std::collections::BTreeMap;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use protocol::ApiKey;
use protocol::reflect::Value;
use serde_json::json;

use super::connection::{Connection, Response};
use super::language::value::{ClusterIds, Scope, number};
use super::language::{Call, CaseFile, Loop, Sequence, Step};
use super::normalize::Normalizer;

/// Timeout and retry interval of the `until` option.
const UNTIL_TIMEOUT: Duration = Duration::from_secs(30);
const UNTIL_INTERVAL: Duration = Duration::from_millis(30);
/// Kafka releases a share partition's fetch lock only after it has responded. Until then, a ShareFetch
/// that does not wait gets no records.
const FETCH_LOCK_RELEASE: Duration = Duration::from_millis(40);

/// Suffix of the pseudo-case that reports why a sequence was aborted.
pub const ABORTED: &str = " / aborted";

/// A request and its response.
#[derive(Clone, Debug, PartialEq)]
pub struct Outcome {
    /// The sequence name and the step label.
    pub case: String,
    pub request: Value,
    /// Normalized, so that equivalent clusters yield equal values.
    pub response: Value,
}

/// Runs sequences against either Highwater or Kafka.
#[derive(Debug)]
pub struct Runner {
    address: String,
    timeout: Duration,
    /// Whether each connection logs in as the user that it is named after, or else as `admin`.
    pub logs_in: bool,
    normalizer: Normalizer,
    topic_ids: BTreeMap<String, String>,
}

/// The state of one run of a sequence.
struct Run<'a> {
    runner: &'a mut Runner,
    scope: Scope,
    connections: BTreeMap<String, Connection>,
    sequence: String,
    last: Value,
    /// In-flight requests by connection name.
    sent: BTreeMap<String, Value>,
    outcomes: Vec<Outcome>,
}

impl Runner {
    /// Targets the broker at `address`, whose log directory is `dir`. A request without a response
    /// after `timeout` is reported as timed out.
    pub fn new(address: &str, dir: &str, timeout: Duration) -> Runner {
        let mut normalizer = Normalizer::default();
        normalizer.add(dir, "log dir");
        Runner {
            address: address.to_owned(),
            timeout,
            logs_in: false,
            normalizer,
            topic_ids: BTreeMap::new(),
        }
    }

    fn connect(&self, name: &str) -> Result<Connection> {
        let user = if name == "main" { "admin" } else { name };
        Connection::open(&self.address, self.timeout, self.logs_in.then_some(user))
    }

    /// Runs a sequence, once per value of its loop.
    pub fn run(&mut self, case_file: &CaseFile, sequence: &Sequence) -> Vec<Outcome> {
        let scope = Scope { lets: case_file.lets.iter().cloned().collect(), ..Scope::default() };
        let rounds = match &sequence.repeat {
            None => Ok(vec![(sequence.name.clone(), scope)]),
            Some(repeat) => self.rounds(&sequence.name, &scope, repeat),
        };
        let mut outcomes = Vec::new();
        match rounds {
            Ok(rounds) => {
                for (name, scope) in rounds {
                    outcomes.extend(self.run_once(name, scope, &sequence.steps));
                }
            }
            Err(error) => outcomes.push(aborted(&sequence.name, &error)),
        }
        outcomes
    }

    fn rounds(&mut self, name: &str, scope: &Scope, repeat: &Loop) -> Result<Vec<(String, Scope)>> {
        let rounds = expand_loops(scope, std::slice::from_ref(repeat), self)?;
        Ok(rounds.into_iter().map(|(suffix, scope)| (format!("{name}{suffix}"), scope)).collect())
    }

    fn run_once(&mut self, sequence: String, scope: Scope, steps: &[Step]) -> Vec<Outcome> {
        let mut run = Run {
            runner: self,
            scope,
            connections: BTreeMap::new(),
            sequence,
            last: Value::Null,
            sent: BTreeMap::new(),
            outcomes: Vec::new(),
        };
        for step in steps {
            if let Err(error) = run.step(step) {
                run.outcomes.push(aborted(&run.sequence, &error));
                break;
            }
        }
        run.outcomes
    }

    fn request(&mut self, api_key: ApiKey, version: i16, body: &Value) -> Result<Value> {
        let mut connection = self.connect("main")?;
        connection.send(api_key, version, body, None)?;
        match connection.receive() {
            Response::Body(body) => Ok(body),
            other => bail!("{api_key:?}: {other:?}"),
        }
    }
}

fn aborted(sequence: &str, error: &anyhow::Error) -> Outcome {
    let response = json!(format!("the sequence was aborted: {error:#}"));
    let case = format!("{sequence}{ABORTED}");
    Outcome { case, request: Value::Null, response }
}

impl ClusterIds for Runner {
    fn topic_id(&mut self, topic: &str) -> Result<String> {
        if let Some(id) = self.topic_ids.get(topic) {
            return Ok(id.clone());
        }
        let body = json!({"topics": [{"name": topic}], "allowAutoTopicCreation": false});
        let response = self.request(ApiKey::Metadata, 12, &body)?;
        let id = response["topics"][0]["topicId"].as_str().context("no id")?.to_owned();
        self.normalizer.add(&id, &format!("id of {topic}"));
        self.topic_ids.insert(topic.to_owned(), id.clone());
        Ok(id)
    }

    fn cluster_id(&mut self) -> Result<String> {
        let response = self.request(ApiKey::Metadata, 12, &json!({"topics": []}))?;
        let id = response["clusterId"].as_str().context("no cluster id")?.to_owned();
        self.normalizer.add(&id, "cluster");
        Ok(id)
    }
}

/// Returns the label suffix and scope for every combination of loop values.
fn expand_loops(
    scope: &Scope,
    loops: &[Loop],
    runner: &mut Runner,
) -> Result<Vec<(String, Scope)>> {
    let Some((first, rest)) = loops.split_first() else {
        return Ok(vec![(String::new(), scope.clone())]);
    };
    let list = scope.value(&first.list, runner)?;
    let mut rounds = Vec::new();
    for value in list.as_array().context("a loop needs a list")? {
        let mut scope = scope.clone();
        scope.values.insert(first.name.clone(), value.clone());
        let shown = runner.normalizer.normalize(value, &[]);
        let shown = shown.as_str().map_or(shown.to_string(), str::to_owned);
        let shown: String = shown.chars().filter(|c| *c != '"').take(60).collect();
        for (suffix, scope) in expand_loops(&scope, rest, runner)? {
            rounds.push((format!(" {shown}{suffix}"), scope));
        }
    }
    Ok(rounds)
}

impl Run<'_> {
    fn step(&mut self, step: &Step) -> Result<()> {
        match step {
            Step::Let(name, expression) => {
                self.scope.lets.insert(name.clone(), expression.clone());
            }
            Step::Keep(name, path) => {
                let found = path.find(&self.last);
                let found = found.with_context(|| format!("{path:?} in {}", self.last))?.clone();
                if let Some(text) = found.as_str().filter(|text| text.len() > 5) {
                    self.runner.normalizer.add(text, name);
                }
                self.scope.values.insert(name.clone(), found);
            }
            Step::Pause(milliseconds) => thread::sleep(Duration::from_millis(*milliseconds)),
            Step::Call(call) => self.calls(call)?,
            Step::Send(call) => {
                let version = self.versions(call, &self.scope.clone())?[0];
                let body = self.scope.value(&call.body, self.runner)?;
                self.connection(&call.connection)?.send(call.api_key, version, &body, None)?;
                self.sent.insert(call.connection.clone(), body);
            }
            Step::Receive { label, connection } => {
                let request = self.sent.remove(connection).context("nothing was sent")?;
                let response = self.connection(connection)?.receive();
                self.record(label.clone(), request, response.into_value(), &[]);
            }
        }
        Ok(())
    }

    fn connection(&mut self, name: &str) -> Result<&mut Connection> {
        if !self.connections.contains_key(name) {
            self.connections.insert(name.to_owned(), self.runner.connect(name)?);
        }
        self.connections.get_mut(name).context("just opened")
    }

    fn versions(&mut self, call: &Call, scope: &Scope) -> Result<Vec<i16>> {
        let versions = scope.value(&call.versions, self.runner)?;
        let versions = versions.as_array().context("versions must be a list")?;
        versions.iter().map(|version| Ok(number(version)?.try_into()?)).collect()
    }

    fn calls(&mut self, call: &Call) -> Result<()> {
        let outer = self.scope.clone();
        for (suffix, mut scope) in expand_loops(&outer, &call.options.loops, self.runner)? {
            let versions = self.versions(call, &scope)?;
            for version in &versions {
                let mut label = format!("{} {:?}", call.label, call.api_key);
                label.push_str(&format!(" v{version}{suffix}"));
                if versions.len() > 1 {
                    scope.values.insert("v".into(), json!(version));
                }
                self.call(call, *version, &scope, label)?;
            }
        }
        Ok(())
    }

    fn call(&mut self, call: &Call, version: i16, scope: &Scope, label: String) -> Result<()> {
        let deadline = Instant::now() + UNTIL_TIMEOUT;
        let body = scope.value(&call.body, self.runner).with_context(|| label.clone())?;
        let response = loop {
            let response = self.once(call, version, &body).with_context(|| label.clone())?;
            let Some((path, expected)) = &call.options.until else { break response };
            let expected = scope.value(expected, self.runner)?;
            if path.find(&response) == Some(&expected) {
                break response;
            }
            ensure!(
                Instant::now() < deadline,
                "{label}: {path:?} never became {expected}: {response}"
            );
            thread::sleep(UNTIL_INTERVAL);
        };
        if call.options.hidden {
            self.last = response;
        } else {
            self.runner.normalizer.keeps_messages = call.options.verbatim;
            self.record(label, body, response, &call.options.except);
            self.runner.normalizer.keeps_messages = false;
        }
        Ok(())
    }

    fn once(&mut self, call: &Call, version: i16, body: &Value) -> Result<Value> {
        if call.api_key == ApiKey::ShareFetch && body["maxWaitMs"] == 0 {
            thread::sleep(FETCH_LOCK_RELEASE);
        }
        let connection = self.connection(&call.connection)?;
        connection.send(call.api_key, version, body, call.options.written_as)?;
        let response = match call.options.silent {
            true => connection.receive_nothing()?,
            false => connection.receive(),
        };
        if !matches!(response, Response::Body(_) | Response::Omitted) {
            self.connections.remove(&call.connection);
        }
        Ok(response.into_value())
    }

    fn record(&mut self, label: String, request: Value, response: Value, except: &[String]) {
        self.outcomes.push(Outcome {
            case: format!("{} / {label}", self.sequence),
            request: self.runner.normalizer.normalize(&request, &[]),
            response: self.runner.normalizer.normalize(&response, except),
        });
        self.last = response;
    }
}
