//! The decoding budget: what a request is charged for, and what it may keep of its frame.

use bytes::Bytes;
use protocol::budget::{BudgetError, DEFAULT_BUDGET_BYTES};
use protocol::frame::{RequestStart, encode_request, request_header};
use protocol::messages::describe_producers_request::TopicRequest;
use protocol::messages::{
    DescribeGroupsRequest, DescribeProducersRequest, RequestHeader, SaslAuthenticateRequest,
};
use protocol::{RequestBody, UnknownTaggedField, join_parts};

fn frame_with(header: RequestHeader, body: &RequestBody) -> Bytes {
    join_parts(encode_request(header, body).expect("encodable")).expect("in memory").slice(4..)
}

fn frame(body: &RequestBody) -> Bytes {
    let version = *body.api_key().served_versions().end();
    frame_with(request_header(body.api_key(), version, 1, None), body)
}

fn decode(frame: Bytes, budget_bytes: usize) -> Result<RequestBody, BudgetError> {
    RequestStart::read(frame).expect("a header").read_body_within(budget_bytes)
}

#[track_caller]
fn assert_costs(body: impl Into<RequestBody>, bytes: usize) {
    let body = body.into();
    assert_eq!(decode(frame(&body), bytes).as_ref(), Ok(&body));
    assert_eq!(decode(frame(&body), bytes - 1), Err(BudgetError::Exceeded));
}

fn tags(count: u32) -> Vec<UnknownTaggedField> {
    (0..count).map(|tag| UnknownTaggedField { tag, data: Bytes::new() }).collect()
}

#[test]
fn elements_strings_tags_and_bytes_are_charged() {
    let groups = vec!["abc".to_owned(); 10];
    assert_costs(DescribeGroupsRequest { groups, ..Default::default() }, 10 * (1024 + 8 * 3));
    let tagged = DescribeGroupsRequest { unknown_tagged_fields: tags(3), ..Default::default() };
    assert_costs(tagged, 3 * 1024);
    let auth_bytes = Bytes::from(vec![0; 500]);
    assert_costs(SaslAuthenticateRequest { auth_bytes, ..Default::default() }, 1000);
}

#[test]
fn an_element_is_charged_for_the_strings_that_enclose_it_but_not_for_earlier_ones() {
    let topic = |length, count| TopicRequest {
        name: "n".repeat(length),
        partition_indexes: (0..count).collect(),
        ..Default::default()
    };
    let topics = vec![topic(5000, 2), topic(10, 7)];
    let expected = 2 * 1024 + 8 * 5010 + 2 * (1024 + 5000) + 7 * (1024 + 10);
    assert_costs(DescribeProducersRequest { topics, ..Default::default() }, expected);
}

#[test]
fn a_malformed_request_is_not_reported_as_too_expensive() {
    let request = DescribeGroupsRequest { groups: vec!["abc".into()], ..Default::default() };
    let whole = frame(&request.into());
    let result = decode(whole.slice(..whole.len() - 3), DEFAULT_BUDGET_BYTES);
    assert!(matches!(result, Err(BudgetError::Invalid(_))), "{result:?}");
}

#[test]
fn a_header_cannot_hold_thousands_of_tags() {
    let body = RequestBody::from(DescribeGroupsRequest::default());
    for (count, is_accepted) in [(100, true), (2000, false)] {
        let header = request_header(body.api_key(), 5, 1, Some(&"c".repeat(1000)));
        let header = RequestHeader { unknown_tagged_fields: tags(count), ..header };
        assert_eq!(RequestStart::read(frame_with(header, &body)).is_ok(), is_accepted);
    }
}

#[test]
fn byte_fields_do_not_keep_their_frame_alive() {
    let request = SaslAuthenticateRequest { auth_bytes: "kept".into(), ..Default::default() };
    let frame = Bytes::from(frame(&request.into()).to_vec());
    let _body = decode(frame.clone(), DEFAULT_BUDGET_BYTES).expect("a body");
    assert!(frame.is_unique());
}
