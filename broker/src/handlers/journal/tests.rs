//! Tests of what a broker reports, and of when it responds.

use parking_lot::Mutex;
use protocol::messages::{
    ApiVersionsRequest, EndTxnRequest, FetchRequest, SaslAuthenticateRequest, fetch_request,
};
use protocol::{Records, ResponseBody};

use super::*;
use crate::core::Broker;
use crate::core::journal::{Applied, JournalSink, Report, Request};
use crate::handlers::testing::{Inbox, TestBroker, keyed_batch, produce};
use crate::handlers::{authorization, handle_request};

type Then = Box<dyn FnOnce() + Send>;

/// Keeps the reports, and the responses that wait for them.
#[derive(Default)]
pub(in crate::handlers) struct Sink(Mutex<(Vec<Report>, Vec<Then>)>);

impl JournalSink for Sink {
    fn report(&self, report: Report, then: Option<Then>) {
        let mut state = self.0.lock();
        state.0.push(report);
        state.1.extend(then);
    }
}

impl Sink {
    /// Releases the responses, and returns the reported states of the requests.
    pub(in crate::handlers) fn store(&self) -> Vec<Request> {
        let (reports, waiting) = std::mem::take(&mut *self.0.lock());
        waiting.into_iter().for_each(|then| then());
        let request = |report| match report {
            Report::Received { request, .. } | Report::Updated { request, .. } => Some(request),
            Report::Closed { .. } => None,
        };
        reports.into_iter().filter_map(request).collect()
    }
}

fn journaled() -> (TestBroker, Arc<Sink>) {
    let (broker, sink) = (TestBroker::new(), Arc::new(Sink::default()));
    broker.add_topic("t", 1, &[(1, &[1]), (1, &[1, 2])]);
    broker.core.journal.set_sink(Some(sink.clone()));
    (broker, sink)
}

#[test]
fn a_response_waits_until_its_report_is_stored() {
    let (broker, sink) = journaled();
    let inbox = broker.send(12, produce(1, "t", &[(0, keyed_batch(&[(b"k", Some(b"v"))]))]));
    assert!(inbox.is_empty());
    let deliveries: Vec<_> = sink.store().iter().map(|it| it.delivery).collect();
    assert_eq!(deliveries, [Delivery::Pending, Delivery::Delivered]);
    assert!(matches!(inbox.take(), Some(Outcome::Response(_))));
}

#[test]
fn a_request_that_is_dropped_is_reported() {
    let (broker, sink) = journaled();
    broker.send(12, produce(-1, "t", &[(1, keyed_batch(&[(b"k", Some(b"v"))]))]));
    broker.core.drop_pending_requests();
    assert_eq!(sink.store()[1].delivery, Delivery::BrokerStopped);
}

#[test]
fn a_commit_that_loses_its_coordinator_may_have_been_applied() {
    let (broker, sink) = journaled();
    broker.send(3, EndTxnRequest { transactional_id: "x".into(), ..Default::default() });
    let ended = &sink.store()[1];
    assert_eq!(ended.applied, Applied::Unknown, "{:?}", ended.errors);
}

#[test]
fn a_fetch_reports_its_offsets_and_leaves_the_records_in_their_file() {
    let (broker, sink) = journaled();
    let value = vec![7; 100_000];
    broker.send(12, produce(1, "t", &[(0, keyed_batch(&[(b"k", Some(&value)), (b"k", None)]))]));
    sink.store();
    let partition =
        fetch_request::FetchPartition { partition_max_bytes: 1 << 20, ..Default::default() };
    let topic = fetch_request::FetchTopic {
        topic: "t".into(),
        partitions: vec![partition],
        ..Default::default()
    };
    let inbox = broker.send(12, FetchRequest { topics: vec![topic], ..FetchRequest::default() });
    let fetched = sink.store().remove(1).partitions.remove(0);
    assert_eq!(
        (fetched.offset, fetched.end_offset, fetched.high_watermark),
        (Some(0), Some(2), Some(2))
    );
    let Some(Outcome::Response(ResponseBody::Fetch(response))) = inbox.take() else { panic!() };
    assert!(!matches!(response.responses[0].partitions[0].records, Some(Records::Bytes(_)) | None));
}

#[test]
fn a_fetch_reports_whether_it_has_a_leader_epoch_and_continues_a_session() {
    for (current_leader_epoch, session_epoch, expected) in
        [(-1, -1, (false, false)), (0, 0, (true, false)), (-1, 1, (false, true))]
    {
        let (broker, sink) = journaled();
        let partitions =
            vec![fetch_request::FetchPartition { current_leader_epoch, ..Default::default() }];
        let topics =
            vec![fetch_request::FetchTopic { topic: "t".into(), partitions, ..Default::default() }];
        broker.send(12, FetchRequest { topics, session_epoch, ..FetchRequest::default() });
        let request = sink.store().remove(0);
        assert_eq!((request.with_leader_epoch, request.incremental), expected);
    }
}

#[test]
fn a_large_request_is_summarized_within_the_bounds() {
    let (broker, sink) = journaled();
    let value = vec![0xff; 20_000];
    let batch = keyed_batch(&[(b"k", Some(&value))]);
    let batches: Vec<_> = (0..1200).map(|index| (index, batch.clone())).collect();
    broker.send(12, produce(1, "t", &batches));
    let request = sink.store().remove(0);
    assert_eq!((request.partitions.len(), request.omitted_partitions), (1000, 200));
    assert!(request.partitions.iter().all(|it| it.record_count == 1));
    let records: Vec<_> = request.partitions.iter().flat_map(|it| &it.records).collect();
    assert!((100..=128).contains(&records.len()), "{}", records.len());
    let kept = records[0].value.as_ref().unwrap();
    assert!(!kept.is_whole() && kept.matches(&value) && !kept.matches(&value[1..]));
    let json = serde_json::to_string(&request).unwrap();
    assert!(serde_json::from_str::<Request>(&json).unwrap() == request);
}

#[test]
fn credentials_are_not_reported() {
    let (broker, sink) = journaled();
    let auth_bytes = "\0user\0hunter2".into();
    broker.send(2, SaslAuthenticateRequest { auth_bytes, ..Default::default() });
    let reported = serde_json::to_string(&sink.store()).unwrap();
    assert!(reported.contains("SaslAuthenticate") && !reported.contains("hunter2"), "{reported}");
}

#[test]
fn a_request_allocates_nothing_for_a_journal_that_is_off() {
    let (broker, _) = journaled();
    let allocations = |handle: fn(&Arc<Broker>, CallContext, RequestBody, Responder)| {
        let context = CallContext {
            api_version: 0,
            client_id: Some("tests".into()),
            listener: "PLAINTEXT".into(),
            peer: "127.0.0.1".into(),
            request_bytes: 0,
            meter: None,
            gone: Box::new(Inbox::default()),
        };
        let request = ApiVersionsRequest::default().into();
        allocation_counter::measure(|| handle(&broker.core, context, request, Box::new(drop)))
            .count_total
    };
    let when_on = allocations(handle_request);
    broker.core.journal.set_sink(None);
    let of_handler = allocations(authorization::dispatch);
    assert_eq!(allocations(handle_request), of_handler);
    assert!(when_on > of_handler);
}
