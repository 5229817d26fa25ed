//! No sequence of responses, replica errors and assignments triggers one of the fetcher's assertions.

use fetcher::{FetcherResponse, ReplicaError};
use protocol::messages::fetch_response::PartitionData;

use crate::fake::{Leader, Log, Replicas, assignment, at, core, error_data, poll, tip};

const ERRORS: [i16; 6] = [1, 1, 6, 56, 74, 75];

/// Returns a number below its argument.
type Draw<'a> = &'a mut dyn FnMut(usize) -> usize;

fn damaged(data: &PartitionData, draw: Draw<'_>) -> PartitionData {
    let mut damaged = error_data(data.partition_index, 0);
    match draw(6) {
        0 => damaged.error_code = ERRORS[draw(ERRORS.len())],
        1 => damaged.high_watermark = [i64::MIN, i64::MAX][draw(2)],
        2 => {
            damaged.diverging_epoch.epoch = draw(4) as i32;
            damaged.diverging_epoch.end_offset = draw(8) as i64 - 2;
        }
        _ => return data.clone(),
    }
    damaged
}

fn damage(response: &mut FetcherResponse, draw: Draw<'_>) {
    match response {
        FetcherResponse::Fetch(fetch) => {
            for topic in &mut fetch.responses {
                topic.partitions.iter_mut().for_each(|data| *data = damaged(data, draw));
                if draw(4) == 0 {
                    let repeated = &topic.partitions[draw(topic.partitions.len())];
                    topic.partitions.push(error_data(repeated.partition_index, 1));
                }
            }
        }
        FetcherResponse::ListOffsets(list) => {
            for partition in list.topics.iter_mut().flat_map(|topic| &mut topic.partitions) {
                partition.offset = draw(8) as i64 - 1;
                partition.error_code = [0, 0, 0, 6, 74][draw(5)];
            }
        }
    }
}

#[test]
fn invalid_responses_and_replica_errors_never_panic() {
    let mut state = 1_u64;
    let mut draw = |bound: usize| {
        state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        (state >> 33) as usize % bound
    };
    let (mut fetches, mut offset_queries) = (0, 0);
    for _ in 0..50 {
        let leader = Leader::new(3, vec![Log::of(&[(1, 2), (2, 3)]); 3]);
        let (mut core, replicas) = (core(), Replicas::with(vec![Log::of(&[(1, 3)]); 3]));
        for now in (0..100).map(|step| at(step * 300)) {
            core.add_partitions(&replicas, [assignment(draw(3) as i32, 3)], now);
            let Some(request) = poll(&mut core, &replicas, now) else { continue };
            match draw(12) {
                0 => drop(core.remove_partitions([&tip(draw(3) as i32)])),
                1 => *replicas.next_error.lock().unwrap() = Some(ReplicaError::NotNow("".into())),
                2 => *replicas.next_error.lock().unwrap() = Some(ReplicaError::Other("".into())),
                3 => *replicas.flushing.lock().unwrap() = Some(draw(6) as i32),
                _ => {}
            }
            let mut response = leader.respond(&request);
            damage(&mut response, &mut draw);
            match response {
                FetcherResponse::Fetch(_) => fetches += 1,
                FetcherResponse::ListOffsets(_) => offset_queries += 1,
            }
            core.on_response(&replicas, response, now);
        }
    }
    assert!(fetches > 500 && offset_queries > 100, "{fetches} fetches, {offset_queries} queries");
}
