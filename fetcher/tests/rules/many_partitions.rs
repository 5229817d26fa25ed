//! The requests of a fetcher that has many partitions.

use std::sync::atomic::Ordering;

use fetcher::{FetcherCore, FetcherResponse};
use protocol::messages::{FetchRequest, FetchResponse};
use replication::fetch_session::{PACED_PARTITIONS, is_paced};

use super::fake::{Leader, Log, Replicas, assignment, at, core, poll_fetch, tip};

const PARTITIONS: usize = 1000;

fn idle_session(replicas: &Replicas) -> FetcherCore {
    let mut core = core();
    core.add_partitions(replicas, (0..PARTITIONS as i32).map(|at| assignment(at, 0)), at(0));
    let full = poll_fetch(&mut core, replicas, at(0));
    let leader = Leader::new(0, vec![Log::default(); PARTITIONS]);
    respond(&mut core, replicas, leader.fetch(&full));
    core
}

fn respond(core: &mut FetcherCore, replicas: &Replicas, response: FetchResponse) {
    let response = FetchResponse { session_id: 33, ..response };
    core.on_response(replicas, FetcherResponse::Fetch(response), at(0));
}

fn empty_round(core: &mut FetcherCore, replicas: &Replicas) -> FetchRequest {
    let request = poll_fetch(core, replicas, at(0));
    respond(core, replicas, FetchResponse::default());
    request
}

#[test]
fn requests_read_no_log_until_a_log_start_offset_moves() {
    let replicas = Replicas::with(vec![Log::default(); PARTITIONS]);
    *replicas.log_start_moves.lock().unwrap() = Some(0);
    let mut core = idle_session(&replicas);
    let mut reads_and_updates = || {
        replicas.log_reads.store(0, Ordering::Relaxed);
        let requests: Vec<_> = (0..10).map(|_| empty_round(&mut core, &replicas)).collect();
        let listed = requests.iter().flat_map(|it| &it.topics).flat_map(|it| &it.partitions);
        let updates: Vec<_> = listed.map(|it| (it.partition, it.log_start_offset)).collect();
        (replicas.log_reads.load(Ordering::Relaxed), updates)
    };
    reads_and_updates();
    assert_eq!(reads_and_updates(), (0, vec![]));
    replicas.logs.lock().unwrap()[900].start = 3;
    *replicas.log_start_moves.lock().unwrap() = Some(1);
    assert_eq!(reads_and_updates(), (PARTITIONS, vec![(900, 3)]));
}

#[test]
fn only_a_large_session_requests_pacing() {
    let replicas = Replicas::with(vec![Log::default(); PARTITIONS]);
    let mut core = idle_session(&replicas);
    assert!(is_paced(&empty_round(&mut core, &replicas)));
    let removed: Vec<_> = (PACED_PARTITIONS..PARTITIONS).map(|at| tip(at as i32)).collect();
    core.remove_partitions(&removed);
    assert!(!is_paced(&empty_round(&mut core, &replicas)));
}
