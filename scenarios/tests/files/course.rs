//! The order in which the built-in lessons introduce the elements of the picture.

use anyhow::Result;
use scenarios::lesson;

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
