//! The order of the built-in lessons, and in which they introduce the elements of the picture.

use anyhow::Result;
use scenarios::internal::TRACKS;
use scenarios::lesson;
use testkit::client::internal::partition_of_key;
use testkit::model::Action;

use super::lessons::read;

/// Each element, and the number of the lesson that explains it.
const INTRODUCED: [(&str, usize); 11] = [
    ("log-end", 2),
    ("isr", 3),
    ("controller", 3),
    ("lag", 3),
    ("banner", 3),
    ("counters", 4),
    ("min-isr", 4),
    ("purgatory", 5),
    ("epochs", 7),
    ("elr", 11),
    ("last-stable-offset", 12),
];

#[test]
fn every_lesson_is_in_one_track() {
    let mut numbers = Vec::from_iter(TRACKS.iter().flat_map(|it| it.lessons()).map(|it| it.0));
    numbers.sort_unstable();
    assert_eq!(numbers, Vec::from_iter(1..=lesson::list().len()));
}

/// `produce` does not hash keys, so the files name the partitions.
#[test]
fn the_basics_send_each_key_where_the_java_client_would() -> Result<()> {
    for (_, built_in) in TRACKS[0].lessons() {
        let (file, mut checked) = (lesson::find(built_in.name)?, 0);
        for action in file.actions() {
            let Action::Produce(produce) = action else { continue };
            let key = &produce.key.as_ref().expect("a key").0;
            // librdkafka writes this one; `python/tests/test_course.py` checks its partition.
            if built_in.name == "keys-and-partitions" && produce.values[0].0 == "g" {
                assert_eq!((&key[..], produce.partition), ("ann", 0));
                continue;
            }
            assert_eq!(produce.partition as usize, partition_of_key(key.as_bytes(), 3), "{key}");
            checked += 1;
        }
        assert!(checked > 0, "{}", built_in.name);
    }
    Ok(())
}

#[test]
fn the_course_starts_with_one_producer_and_one_broker() -> Result<()> {
    let first = &read(&lesson::find("1")?, 1)?[0];
    let names = "producer consumer 1 2 3 3000 messages offsets roles high-watermark legend";
    let shown: Vec<&str> = names.split(' ').filter(|name| first.shows(name)).collect();
    assert_eq!(shown, ["producer", "1", "messages"]);
    Ok(())
}

#[test]
fn an_element_first_appears_in_the_spotlight_of_the_lesson_that_explains_it() -> Result<()> {
    let mut unseen = INTRODUCED.to_vec();
    for number in 1..=12 {
        for page in read(&lesson::find(&number.to_string())?, 1)? {
            for (element, expected) in unseen.extract_if(.., |(element, _)| page.shows(element)) {
                assert_eq!(number, expected, "{element}");
                assert!(page.spotlight.iter().any(|it| it == element), "{element}");
            }
        }
    }
    assert_eq!(unseen, []);
    Ok(())
}
