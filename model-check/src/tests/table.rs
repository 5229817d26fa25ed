//! Generates the manual's durability table. `HIGHWATER_UPDATE_TRANSCRIPTS=1` rewrites it.

use super::*;

const PAGE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/reference/durability.md");
const HEADER: &str = "| Replicas | Min ISR | `acks=1`, clean | `acks=1`, unclean | `acks=all`, clean | `acks=all`, unclean |\n";
const LINKS: &str = "<!-- The search generates the table and these links. -->\n";
const MAX_FAULTS: u8 = 3;

/// The loss with the fewest faults, and among those with the fewest power losses.
fn first_loss(settings: &Settings) -> (Counterexample, u8) {
    let splits = (1..=MAX_FAULTS).flat_map(|all| (0..=all).map(move |lossy| (all - lossy, lossy)));
    let mut losses = splits.filter_map(|(faults, power_losses)| {
        Some((counterexample(Settings { faults, power_losses, ..settings.clone() })?, power_losses))
    });
    losses.next().expect("a power loss on every replica loses a record")
}

#[test]
#[ignore = "takes minutes"]
fn long_search_reproduces_the_durability_table() {
    let (mut table, mut links) = (format!("{HEADER}{}|\n", "|---".repeat(6)), String::new());
    for (replicas, min_isr) in [(2, 1), (2, 2), (3, 1), (3, 2), (3, 3)] {
        table += &format!("| {replicas} | {min_isr} |");
        let columns =
            [Acks::Leader, Acks::All].into_iter().flat_map(|acks| [(acks, false), (acks, true)]);
        for (column, (acks, unclean)) in columns.enumerate() {
            let properties = vec![Property::Durability];
            let settings =
                Settings { acks, unclean, properties, records: 1, ..bounded(replicas, min_isr, 0) };
            let (loss, power_losses) = first_loss(&settings);
            let label = format!("loss-{replicas}-{min_isr}-{column}");
            table += &format!(
                " [{}{}][{label}] |",
                loss.faults,
                match power_losses {
                    0 => String::new(),
                    1 => ", with 1 power loss".to_owned(),
                    count => format!(", with {count} power losses"),
                }
            );
            let link = lab::internal::scenario_link(&loss.scenario).unwrap();
            links += &format!("[{label}]: http://127.0.0.1:9070/#run={link}\n");
        }
        table += "\n";
    }
    let page = std::fs::read_to_string(PAGE).unwrap();
    let (before, rest) = page.split_once(HEADER).unwrap();
    let text = rest.split_once("\n\n").unwrap().1.split_once(LINKS).unwrap().0;
    let generated = format!("{before}{table}\n{text}{LINKS}\n{links}");
    if std::env::var_os("HIGHWATER_UPDATE_TRANSCRIPTS").is_some_and(|value| value == "1") {
        std::fs::write(PAGE, &generated).unwrap();
    }
    let is_current = std::fs::read_to_string(PAGE).unwrap() == generated;
    assert!(is_current, "the table changed (HIGHWATER_UPDATE_TRANSCRIPTS=1 accepts it):\n{table}");
}
