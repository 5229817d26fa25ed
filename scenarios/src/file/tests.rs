//! Tests of the parser: what it accepts, and how it reports each kind of mistake.

use super::*;

const HEAD: &str = "version: 1\ntitle: t\ntopics:\n  orders: {replicas: [[1, 2, 3]]}\n";

fn parse(text: impl AsRef<[u8]>) -> Result<ScenarioFile, Mistakes> {
    ScenarioFile::parse("dir/test.yaml", text.as_ref())
}

/// A file whose steps start on line 6.
fn with_steps(steps: &str) -> String {
    format!("{HEAD}steps:\n{steps}\n")
}

/// A file whose `cluster` is on line 3.
fn with_cluster(cluster: &str) -> String {
    format!("version: 1\ntitle: t\ncluster: {cluster}\nsteps: [heal]\n")
}

fn actions(text: impl AsRef<[u8]>) -> Vec<Action> {
    parse(text).unwrap_or_else(|error| panic!("{error}")).actions().cloned().collect()
}

/// Checks that each text has one mistake, at `line:column`, whose message or help has the phrase.
#[track_caller]
fn assert_mistakes(cases: &[(String, &str, &str)]) {
    let mut failures = Vec::new();
    for (text, position, phrase) in cases {
        let list = parse(text).err().map(|mistakes| mistakes.list).unwrap_or_default();
        let describe =
            |it: &Mistake| format!("{}:{} {}; {}", it.line, it.column, it.message, it.help);
        let found: Vec<String> = list.iter().map(describe).collect();
        let at = format!("{position} ");
        if !matches!(&found[..], [only] if only.starts_with(&at) && only.contains(phrase)) {
            failures.push(format!("expected {position} {phrase:?}, found {found:?}"));
        }
    }
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

#[test]
fn a_mistake_shows_its_position_source_line_and_suggestion() {
    let error = parse(with_steps("  - wait: {topic: orders, leadr: 2}")).unwrap_err();
    let expected = "dir/test.yaml:6:27: error: unknown key `leadr` in `wait`
 6 |   - wait: {topic: orders, leadr: 2}
   |                           ^
   = help: did you mean `leader`?";
    assert_eq!(error.to_string(), expected);
}

#[test]
fn mistakes_in_steps() {
    let cases = [
        ("- prodce: {topic: orders}", "6:3", "did you mean `produce`?"),
        ("- hael", "6:3", "did you mean `heal`?"),
        ("- kill:1", "6:3", "with a colon and a space"),
        ("- kill", "6:3", "found no value"),
        ("- kill: 4", "6:9", "there is no node 4; the nodes are 1, 2, 3"),
        ("- kill: controler", "6:9", "did you mean `controller`?"),
        ("- kill: leader:ordrs", "6:9", "did you mean `orders`?"),
        ("- kill: [1, [2]]", "6:9", "expected a single value"),
        ("- heal: {node: 1}", "6:10", "takes no arguments"),
        ("- sleep: 1 fortnight", "6:10", "500ms, 1.5s or 2m"),
        ("- sleep: 0.5ms", "6:10", "whole milliseconds"),
        ("- heal: true", "6:9", "write `- heal`"),
        ("- produce: {topic: orders, values: [a], note: x}", "6:41", "move `note` out of the"),
        ("- produce: {topic: orders, values: [a], only: [real]}", "6:41", "move `only` out of the"),
        ("- produce: {topic: orders, values: [[a, b]]}", "6:37", "expected text"),
        ("- {note: \"\\ud83d\\ude00\", kill: 4}", "6:32", "there is no node 4"),
        ("- {note: \"\\ud83d\", kill: 1}", "6:10", "invalid Unicode"),
        ("- sleep: !!int 5", "6:10", "unsupported tag `!!int`"),
        ("- kill: 1\n  start: 1", "7:3", "a step has one action"),
        ("- kill: 1\n  kill: 2", "7:3", "duplicate key `kill`"),
        ("- kill: 1\n  noet: x", "7:3", "did you mean `note`?"),
        ("- kill: 1\n  only: [rael]", "7:10", "did you mean `real`?"),
        ("- note: x", "6:3", "has no action"),
        ("- produce:\n  topic: orders", "7:3", "indent it further"),
        ("- produce: {topic: order, values: [a]}", "6:20", "did you mean `orders`?"),
        ("- produce: {topic: orders}", "6:3", "`values` has 0 entries"),
        ("- produce: {values: [a]}", "6:12", "has no `topic`"),
        ("- produce: {topic: orders, value: [a]}", "6:28", "did you mean `values`?"),
        ("- produce: {topic: orders, values: a}", "6:36", "expected a list"),
        ("- produce: {topic: orders, values: [null]}", "6:37", "quote text that is `null`"),
        ("- produce: {topic: orders, values: [“a”]}", "6:37", "typographic quotes"),
        ("- produce: {topic: orders, values: [a], acks: 2}", "6:47", "0, 1 or all"),
        ("- produce: {topic: orders, values: [a], partition: 1}", "6:52", "has no partition 1"),
        ("- produce: {topic: orders, values: [a], error: NOT_ENUF_REPLICAS}", "6:48", "mean NOT_"),
        ("- client-fault: {action: disconnect, api: Prodce}", "6:43", "Produce"),
        ("- expect: {topic: orders, leader: }", "6:27", "found no value"),
        ("- expect: {topic: orders}", "6:3", "nothing to check"),
        ("- wait: {topic: orders, isr: [1, 5]}", "6:34", "there is no broker 5"),
        ("- hold: {name: slow, message: Fetch}\n- release: {name: slwo}", "7:19", "mean `slow`?"),
        ("- set-config: {topic: orders, config: {retention.sm: 1}}", "6:40", "`retention.ms`?"),
        ("- create-topic: {topic: orders}", "6:25", "already exists"),
        ("- reset\n- read-replica: {topic: orders}", "7:25", "unknown topic"),
        ("- kill:\u{a0}1", "6:3", "non-breaking"),
        ("- kill: !include x", "6:9", "unsupported tag `!include`"),
    ];
    assert_mistakes(&cases.map(|(steps, at, phrase)| (with_steps(steps), at, phrase)));
}

#[test]
fn mistakes_in_named_results() {
    let named = |step: &str| with_steps(&format!("- {{kill: 1, as: old}}\n- {step}"));
    assert_mistakes(&[
        (with_steps("- start: $old"), "6:10", "name an earlier step with `as: NAME`"),
        (with_steps("- {start: $old, as: old}"), "6:11", "name an earlier step"),
        (with_steps("- {kill: 1, as: old-leader}"), "6:17", "lower-case letters, digits and `_`"),
        (with_steps("- {mark: , as: start}"), "6:16", "`mark` has no result"),
        (named("start: $odl"), "7:10", "invalid reference `$odl`"),
        (named("start: $old.nod"), "7:10", "did you mean `node`?"),
        (named("start: $old+x"), "7:10", "add a whole number"),
        (named("start: $old.topic_id"), "7:10", "a topic id is not a number"),
        (named("wait: {topic: orders, log_end: $old}"), "7:34", "`$old` is a node; add a field"),
        (named("sleep: $old.offset"), "7:10", "whole milliseconds"),
    ]);
    let values = actions(named("produce: {topic: orders, values: [$old]}"));
    assert_eq!(values[1], Action::produce("orders", &["$old"]));
}

#[test]
fn mistakes_in_the_cluster() {
    let cases = [
        ("{broker: 3}", "3:11", "did you mean `brokers`?"),
        ("{brokers: 1000000}", "3:20", "the range is 1 to 64"),
        ("{preset: fats}", "3:19", "did you mean `fast`?"),
        ("{config: {log.cleanup.policy: [compact, x]}}", "3:40", "`compact,x`"),
        ("{racks: ja}", "3:18", "true or false"),
        ("{config: {min.insync.replica: 2}}", "3:20", "`min.insync.replicas`?"),
        ("{config: {min.insync.replicas: two}}", "3:41", "Not a number"),
        ("{config: {retention.ms: 1}}", "3:20", "a topic's `config`"),
        ("{config: {num.partitions: 2000000}}", "3:36", "the limit is 1000"),
        ("{config: {replica.fetch.wait.max.ms: 9000}}", "3:20", "replica.lag.time.max.ms"),
        ("{config: {log.dirs: /tmp/x}}", "3:20", "cannot set `log.dirs`"),
        ("{config: {highwater.trace.file: /tmp/x}}", "3:20", "cannot set"),
        ("{config: {listeners: 'A://:1'}}", "3:20", "cannot set"),
        ("{config: {compression.type: \"gzip\\nlog.dirs=/x\"}}", "3:38", "control character"),
    ];
    assert_mistakes(&cases.map(|(cluster, at, phrase)| (with_cluster(cluster), at, phrase)));
}

#[test]
fn mistakes_in_the_document() {
    let topic = |entry: &str| format!("version: 1\ntitle: t\nsteps: [heal]\ntopics:\n  {entry}\n");
    assert_mistakes(&[
        (String::new(), "1:1", "the file is empty"),
        ("# nothing\n---\n".into(), "1:1", "the file is empty"),
        ("```yaml\nversion: 1\n```".into(), "1:1", "Markdown fences"),
        ("version:\u{a0}1\ntitle: t".into(), "1:9", "plain space"),
        ("- heal\n".into(), "1:1", "expected a map"),
        ("title: t\nsteps: [heal]\n".into(), "1:1", "has no `version`"),
        ("version: 2\nnew_key: 1\n".into(), "1:10", "upgrade Highwater"),
        ("version: 1\ntitle: t\nstep: [heal]\n".into(), "3:1", "did you mean `steps`?"),
        ("version: 1\ntitle: t\nsteps: []\n".into(), "3:8", "at least 1"),
        (with_steps("- heal\n---\nversion: 1"), "8:1", "second YAML document"),
        (with_steps("\t- heal"), "6:2", "indent with spaces"),
        (with_steps("- kill: 1\0\n- kill: 2"), "6:10", "control character"),
        (with_steps("- wait: {topic: orders"), "6:23", "missing `,`, `]` or `}`"),
        (with_steps("- &a [*a]"), "6:7", "contains it"),
        (topic("../x: {}"), "5:3", "invalid topic name"),
        (topic("a: {replicas: [[1, 4]]}"), "5:22", "there is no broker 4"),
        (topic("a: {replicas: [1]}"), "5:18", "[[1, 2, 3]]"),
        (topic("a: {replication_factor: 4}"), "5:27", "do not fit on 3 brokers"),
    ]);
    let error = parse(b"version: 1\ntitle: caf\xe9\n").unwrap_err().to_string();
    assert!(error.starts_with("dir/test.yaml:2:11: error: invalid text encoding"), "{error}");
}

#[test]
fn all_mistakes_are_reported_together() {
    let text = with_steps("- kil: 1\n- full-disk: 1\n- start: 9\n- wait-for-command") + "titel: x";
    let error = ScenarioFile::parse_for("f", text.as_bytes(), BackendKind::Kafka, false);
    let list = error.unwrap_err().list;
    assert_eq!(list.iter().map(|it| it.line).collect::<Vec<_>>(), [6, 7, 8, 9, 10]);
    assert!(list[1].help.contains("only: [simulated, real]"), "{list:?}");
    assert!(list[3].help.contains("--real -- COMMAND"), "{list:?}");
}

#[test]
fn command_steps_must_be_in_order() {
    let check = |steps| parse(with_steps(steps)).unwrap().check_backend(BackendKind::Real, true);
    assert!(check("- start-command\n- stop-command\n- start-command").is_ok());
    assert_eq!(check("- wait-for-command\n- stop-command").unwrap_err().list[0].line, 7);
    assert_eq!(check("- start-command\n- start-command").unwrap_err().list[0].line, 7);
}

#[test]
fn instances_are_checked_by_name() {
    let mistakes = |steps| {
        let checked = parse(with_steps(steps)).unwrap().check_backend(BackendKind::Real, true);
        let list = checked.err().map(|it| it.list).unwrap_or_default();
        Vec::from_iter(list.iter().map(|it| format!("{} {}; {}", it.line, it.message, it.help)))
    };
    for steps in [
        "- freeze-command\n- start-command: {name: b}\n- thaw-command\n- stop-command: {name: b}",
        "- kill-command\n- start-command",
        "- trigger: {steps: [start-command: {name: b}]}\n- wait-for-command: {name: b}",
    ] {
        assert_eq!(mistakes(steps), [""; 0]);
    }
    assert_eq!(
        mistakes(
            "- start-command: {name: second}\n- trigger: {steps: [kill-command: {name: secnd}]}"
        ),
        ["7 no step starts an instance named `secnd`; did you mean `second`?"]
    );
    assert!(mistakes("- kill-command\n- thaw-command")[0].starts_with("7 the command is not"));
}

#[test]
fn mistakes_in_triggers_and_output() {
    let cases = [
        ("- trigger: {api: Prodce}", "6:18", "did you mean Produce?"),
        ("- trigger: {api: Fetch, group: g}", "6:32", "can never match"),
        ("- trigger: {topic: ordrs}", "6:20", "did you mean `orders`?"),
        ("- trigger: {count: 2}", "6:13", "unknown key `count`"),
        ("- trigger: {steps: [kill: 4]}", "6:27", "there is no node 4"),
        ("- trigger: {steps: [sleep: 1s, kil-command]}", "6:32", "did you mean `kill-command`?"),
        ("- trigger: {steps: heal}", "6:20", "expected a list"),
        ("- trigger: {steps: [trigger: {}]}", "6:21", "cannot contain `trigger`"),
        ("- trigger: {steps: [expect-output]}", "6:21", "cannot contain `expect-output`"),
        ("- kill-command: second", "6:17", "{name: VALUE}"),
        ("- expect-output: {guarantee: exactly-ones}", "6:30", "did you mean `exactly-once`?"),
        ("- expect-output: {id: vaule}", "6:23", "vaule"),
        ("- expect-output: {records: {a: [{key: k}]}}", "6:33", "has no `ids`"),
    ];
    assert_mistakes(&cases.map(|(steps, at, phrase)| (with_steps(steps), at, phrase)));
    // The program may create topics.
    actions(with_steps("- trigger: {topic: new, steps: [kill: 'leader:new:3']}\n- expect-output"));
}

#[test]
fn a_draft_keeps_the_steps_of_a_file() {
    let ids = Vec::from_iter((0..40).map(|n| format!("\"{n}: x\""))).join(", ");
    let file = parse(with_steps(&format!(
        "- {{produce: {{topic: orders, values: [007, 1.10, 7, no, 'null', '']}}, as: a, note: n}}
- trigger: {{topic: orders, partition: 0, steps: [sleep: 1s, kill: $a, kill-command]}}
- {{heal: null, only: [real]}}
- expect-output: {{records: {{orders: [{{key: '1', ids: [{ids}]}}, {{ids: [true]}}]}}}}"
    )));
    let text = Draft::of(file.as_ref().unwrap()).to_yaml();
    let without_positions = |file: &ScenarioFile| {
        let steps = format!("}}{:?}", file.steps);
        steps.split("Position {").map(|it| it.split_once('}').unwrap().1).collect::<String>()
    };
    let copy = parse(&text).unwrap_or_else(|error| panic!("{error}"));
    assert_eq!(without_positions(&copy), without_positions(&file.unwrap()), "{text}");
}

#[test]
fn records_keep_their_text_and_nulls_also_in_a_draft() {
    let produce =
        |records: &str| with_steps(&format!("- produce: {{topic: orders, records: {records}}}"));
    let text =
        produce("[{value: null, key: {hex: 00ff}}, {value: 007, headers: {x-a_ms: 1s, b: }}]");
    let records = serde_json::json!([
        { "key": { "hex": "00ff" }, "value": null },
        { "value": "007", "headers": [{ "key": "x-a_ms", "value": "1s" }, { "key": "b", "value": null }] },
    ]);
    assert_eq!(actions(&text)[0].arguments()["records"], records);
    let mut draft = Draft::of(&parse(&text).unwrap());
    (draft.steps, draft.script) = (actions(&text), Vec::new());
    assert_eq!(actions(draft.to_yaml()), draft.steps);
    assert_mistakes(&[
        (produce("[{value: [a, b]}]"), "6:46", "{hex: DIGITS}"),
        (produce("[{key: a}]"), "6:38", "has no `value`"),
    ]);
}

#[test]
fn limits() {
    let mut bomb = String::from("a0: &a0 [x, x, x, x, x, x, x, x, x, x]\n");
    for level in 1..12 {
        let aliases = vec![format!("*a{}", level - 1); 10].join(", ");
        bomb.push_str(&format!("a{level}: &a{level} [{aliases}]\n"));
    }
    let many = "version: 1\ntitle: t\nsteps: [heal]\ntopics: {a: {partitions: 1001}}";
    assert_mistakes(&[
        ("#".repeat(MAX_FILE_BYTES + 1), "1:1", "larger than the limit"),
        (with_steps(&"- heal\n".repeat(MAX_STEPS + 1)), "1006:3", "limit of 1000"),
        ("- ".repeat(100_000), "1:35", "nested deeper"),
        ("[".repeat(100_000), "1:256", "nested deeper"),
        (bomb, "5:20", "50000 values"),
        ("- 1\n".repeat(200_000), "50000:3", "50000 values"),
        (format!("a: &a {}\nb: [*a, *a]", "x".repeat(400_000)), "2:9", "1048576 bytes"),
        (with_steps(&"- sleep: 600000\n".repeat(7)), "12:10", "add up to more"),
        (with_steps(&"- sleep: 10m\n".repeat(7)), "12:10", "add up to more"),
        (many.into(), "4:10", "1000 partitions"),
    ]);
    let error = parse(with_steps(&"- nonsense\n".repeat(MAX_STEPS))).unwrap_err();
    assert!(error.to_string().ends_with("stopped after 50 mistakes"));
}

#[test]
fn values_keep_their_text() {
    let text = with_steps("- produce: {topic: orders, values: [1.10, 007, no, 1e3, TRUE, '', é]}");
    let expected = Action::produce("orders", &["1.10", "007", "no", "1e3", "TRUE", "", "é"]);
    assert_eq!(actions(text), [expected]);
}

#[test]
fn convenient_spellings_mean_the_same_as_canonical_ones() {
    let text = |[extra, yes, no, long, short, list, emoji]: [&str; 7]| {
        format!(
            "version: 1
title: t
{extra}
cluster: {{racks: {yes}, config: {{auto.create.topics.enable: {no}, log.cleanup.policy: {list}}}}}
topics:
  x-ray: {{config: {{cleanup.policy: {list}, retention.ms: {long}}}}}
steps:
  - sleep: {long}
  - sleep: {short}
    {}
  - set-config: {{topic: x-ray, config: {{unclean.leader.election.enable: {yes}}}}}
  - produce: {{topic: x-ray, values: [{emoji}, yes, 1s], pending: {yes}, timeout_ms: {long}}}",
            if extra.is_empty() { "" } else { "note:" }
        )
    };
    let read = |words| {
        let file = parse(text(words)).unwrap_or_else(|error| panic!("{error}"));
        (file.actions().cloned().collect::<Vec<_>>(), file.cluster, file.topics, file.description)
    };
    let canonical = read(["", "true", "false", "1500", "500", "'compact,delete'", "a😀"]);
    let (list, emoji) = ("[compact, delete]", r#""a\ud83d\uDE00""#);
    assert_eq!(
        read(["x-defaults: &d {a: [b]}", "yes", "no", "1.5s", "500 ms", list, emoji]),
        canonical
    );
    assert_eq!(
        read(["description:\nrules:", "On", "OFF", "0.025m", "0.5 sec", list, emoji]),
        canonical
    );
}

#[test]
fn a_surrogate_pair_is_an_escape_only_in_double_quotes() {
    let pair = r"\ud83d\ude00";
    let values = format!(r#"["{pair}{pair}", '{pair}', {pair}, "\\ud83d\\ude00", "\\{pair}"]"#);
    let text = with_steps(&format!("- produce: {{topic: orders, values: {values}}}"));
    assert_eq!(actions(text), [Action::produce("orders", &["😀😀", pair, pair, pair, r"\😀"])]);
}

/// Released versions accept these, although the YAML specification does not.
#[test]
fn lenient_yaml_stays_valid() {
    let text = with_steps("- produce: {topic: orders, values: [>a, |b]}");
    assert_eq!(actions(text), [Action::produce("orders", &[">a", "|b"])]);
}

#[test]
fn encodings_and_line_endings_do_not_matter() {
    let text = with_steps("- produce: {topic: orders, values: [é🦀]} # note\n- kill:\t1\n- heal");
    let utf16 = |text: &str, bytes: fn(u16) -> [u8; 2]| -> Vec<u8> {
        text.encode_utf16().flat_map(bytes).collect()
    };
    let windows = format!("\u{feff}{}", text.replace('\n', "\r\n"));
    for bytes in [
        windows.clone().into_bytes(),
        text.replace('\n', "\r").into_bytes(),
        format!("%YAML 1.2\n---\n{text}---\n").into_bytes(),
        utf16(&windows, u16::to_le_bytes),
        utf16(&windows, u16::to_be_bytes),
        utf16(&text, u16::to_le_bytes),
    ] {
        assert_eq!(actions(bytes), actions(&text));
    }
}

#[test]
fn aliases_and_merge_keys_are_expanded() {
    let steps = "- produce: &p {topic: orders, values: [a]}\n- produce: {<<: *p, values: [b]}";
    let expected = [Action::produce("orders", &["a"]), Action::produce("orders", &["b"])];
    assert_eq!(actions(with_steps(steps)), expected);
}

#[test]
fn messages_hide_secrets_and_escape_control_characters() {
    for config in [
        "{ssl.key.password: hunter2}",
        "{ssl.key.pasword: 1, ssl.keystore.passwrd: hunter2}",
        "{ssl.key.password=hunter2}",
        "sasl.jaas.config=hunter2",
    ] {
        let error = parse(with_cluster(&format!("{{config: {config}}}"))).unwrap_err().to_string();
        assert!(!error.contains("hunter2"), "{error}");
    }
    let long = format!("- {{note: {}, \"\\e[2J\": 1}}", "x".repeat(5000));
    let error = parse(with_steps(&long)).unwrap_err().to_string();
    assert!(error.contains(r"`\u{1b}[2J`") && error.len() < 1500, "{error}");
}

#[test]
fn fault_model_follows_the_file() {
    let model = |text: String| parse(text).unwrap().fault_model();
    let plain = model(with_steps("- isolate: 1"));
    assert!(!plain.unclean_elections && !plain.lossy_crashes);
    let lossy = model(with_steps("- power-loss: 1"));
    assert!(!lossy.unclean_elections && lossy.lossy_crashes);
    assert!(
        model(with_cluster("{config: {unclean.leader.election.enable: True}}")).unclean_elections
    );
}

#[test]
fn steps_accept_the_spellings_of_the_http_api() {
    for (one, other) in [
        ("- kill: {node: 1}", "- kill: 1"),
        ("- sleep: {duration_ms: 1.5s}", "- sleep: 1500"),
        ("- cut: {from: 1, to: any}", "- cut: {from: 1}"),
        ("- drop: {message: Fetch, from: any}", "- drop: {message: Fetch}"),
    ] {
        assert_eq!(actions(with_steps(one)), actions(with_steps(other)));
    }
    actions(with_steps("- produce: {topic: orders, values: [a], error: NotLeaderOrFollower}"));
    assert_mistakes(&[
        (with_steps("- kill: {node: 4}"), "6:16", "there is no node 4"),
        (with_steps("- kill: {nod: 1}"), "6:10", "did you mean `node`?"),
        (with_steps("- cut: {to: 4}"), "6:13", "there is no node 4"),
        (with_steps("- cut: {to: ayn}"), "6:13", "any"),
    ]);
}

#[test]
fn schema_has_every_action() {
    for name in Action::NAMES {
        assert!(schema::steps().any(|(step, _)| step == *name), "{name}");
    }
    let text = json_schema();
    for rest in text.split("\"$ref\": \"#").skip(1) {
        let pointer = rest.split('"').next().unwrap();
        assert!(schema::SCHEMA.pointer(pointer).is_some(), "dangling reference {pointer}");
    }
}

#[test]
fn a_file_with_topics_needs_no_steps() {
    let parse =
        |rest| ScenarioFile::parse("a.yaml", format!("version: 1\ntitle: t\n{rest}").as_bytes());
    for rest in ["topics: {t: }", "topics: {t: }\nsteps:", "topics: {t: }\nsteps: []"] {
        assert_eq!(parse(rest).unwrap().topics.len(), 1);
    }
    assert!(parse("topics:").unwrap_err().to_string().contains("has no `steps`"));
}
