//! Converts real time to the time of a run, slowing down while a major message is in flight.

use crate::recording::messages::Message;
use crate::recording::{PartitionIndex, Recording};

/// The real time that a major message takes at normal speed.
const FLIGHT_US: f64 = 400_000.0;
/// How many earlier messages are checked for being in flight.
const MAX_SEARCH: usize = 500;

fn flight(message: &Message, partition: Option<PartitionIndex>) -> Option<(u64, u64)> {
    let is_drawn = message.from != message.to && message.is_major(partition);
    message.flight_us().filter(|(start, end)| is_drawn && end > start)
}

/// Where the cursor is after `real_us`, if a major message is in flight at `at_us`.
pub(crate) fn slowed(
    recording: &Recording,
    partition: Option<PartitionIndex>,
    at_us: u64,
    real_us: f64,
) -> Option<u64> {
    let sent = recording.messages.partition_point(|message| message.sent_us <= at_us);
    let earlier = recording.messages.range(..sent).rev().take(MAX_SEARCH);
    let flights = earlier.filter_map(|message| flight(message, partition));
    let flights = flights.filter(|(start, end)| (*start..*end).contains(&at_us));
    let targets = flights.map(|(start, end)| {
        let rate = ((end - start) as f64 / FLIGHT_US).min(1.0);
        at_us.saturating_add((real_us * rate).ceil() as u64).min(end)
    });
    targets.min()
}

/// When the first major message after `at_us` is sent.
pub(crate) fn next_flight(
    recording: &Recording,
    partition: Option<PartitionIndex>,
    at_us: u64,
    until_us: u64,
) -> Option<u64> {
    let sent = recording.messages.partition_point(|message| message.sent_us <= at_us);
    let mut later = recording.messages.range(sent..).take_while(|it| it.sent_us <= until_us);
    later.find(|message| flight(message, partition).is_some()).map(|message| message.sent_us)
}
