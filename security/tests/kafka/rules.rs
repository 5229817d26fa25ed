//! Applies each recorded mapping rule to each recorded subject.

use security::mtls::PrincipalMapper;

use crate::{assert_differences, lines};

/// Rules that Kafka accepts, and that prevent startup here.
const UNSUPPORTED: &[&str] = &[
    r"RULE:^CN=(\p{InGreek}+)$/$1/",
    r"RULE:^CN=({1}a)$/$1/",
    r"RULE:^CN=((?i)(a)\2)$/$1/",
    r"RULE:^CN=(\X)$/$1/",
    r"RULE:^CN=(\G.*)$/$1/",
    r"RULE:^CN=(\b{g}a)$/$1/",
];
/// In Java 17, which was recorded, a word boundary depends on Unicode letters. In later versions
/// and here it agrees with `\w`.
const DIFFERENT: &[&str] = &[
    r"RULE:^CN=(a\b.*)$/$1/ for CN=aé",
    r"RULE:^CN=(a\B.*)$/$1/ for CN=aé",
    "RULE:^CN=(\\b.+)$/$1/ for CN=\u{212a}afka",
    "RULE:^CN=(\\b.+)$/$1/ for CN=\u{661}\u{662}",
    r"RULE:^CN=(\b.+)$/$1/ for CN=é",
    r"RULE:^CN=(\b.+)$/$1/ for CN=É",
    r"RULE:^CN=(\b.+)$/$1/ for CN=İ",
    r"RULE:^CN=(\b.+)$/$1/ for CN=ı",
    r"RULE:^CN=(\b.+)$/$1/ for CN=ß",
    r"RULE:^CN=(\b.+)$/$1/ for CN=ΟΣ",
];

#[test]
fn rules_give_kafkas_names() {
    let mut lines = lines(include_str!("../../../testdata/tls/rules.jsonl"));
    let subjects: Vec<String> = serde_json::from_value(lines.next().unwrap()).unwrap();
    let (mut unsupported, mut different, mut count) = (Vec::new(), Vec::new(), 0);
    for line in lines {
        count += 1;
        let (rules, names) = (line["rules"].as_str().unwrap(), &line["names"]);
        match PrincipalMapper::parse(rules) {
            Err(_) if names.is_null() => {}
            Err(_) => unsupported.push(rules.to_owned()),
            Ok(_) if names.is_null() => different.push(format!("{rules} is valid")),
            Ok(mapper) => {
                for (number, subject) in subjects.iter().enumerate() {
                    if mapper.map(subject).as_deref() != names[number.to_string()].as_str() {
                        different.push(format!("{rules} for {subject}"));
                    }
                }
            }
        }
    }
    assert!(count > 300);
    assert_differences(&different, DIFFERENT);
    assert_differences(&unsupported, UNSUPPORTED);
}
