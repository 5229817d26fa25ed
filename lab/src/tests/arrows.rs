//! Which messages a frame shows, and the records in them.

use serde_json::{Value, json};

use super::{Page, column, items};

fn arrows(page: &Page, from: impl Into<Value>, to: impl Into<Value>) -> Vec<&Value> {
    let (from, to) = (from.into(), to.into());
    let all = items(&page.frame()["arrows"]).iter();
    all.filter(|arrow| arrow["from"] == from && arrow["to"] == to).collect()
}

/// The states of a follower's fetch requests to broker 1.
fn fetches(page: &Page, follower: i32) -> Vec<&str> {
    arrows(page, follower, 1).iter().filter_map(|arrow| arrow["state"].as_str()).collect()
}

fn hold_fetches(name: &str, from: i32) -> Value {
    json!({ "hold": { "name": name, "message": "Fetch", "from": from } })
}

#[test]
fn records_travel_to_the_leader_and_in_fetch_responses() {
    let mut page = Page::default_run();
    let values = ["a", "b", "c", "d", "e", "f"];
    page.act(json!([{ "produce": { "topic": "orders", "values": values } }])).pass_ms(100);
    page.act(json!([{ "consume": { "topic": "orders", "partition": 0 } }])).pass_ms(100);
    let (producer, consumer) = (&page.frame()["clients"][0], &page.frame()["clients"][1]);

    let request = arrows(&page, producer["id"].clone(), 1)[0];
    assert_eq!(column(&request["records"], "value"), json!(["a", "b", "c", "d"]));
    assert_eq!(column(&request["records"], "offset"), json!([null, null, null, null]));
    assert_eq!(request["record_count"], 6);

    let response = arrows(&page, 1, 2)[0];
    let first = json!({ "offset": 3, "value": "a", "epoch": 0, "marker": null });
    assert_eq!((&response["records"][0], &response["record_count"]), (&first, &json!(6)));
    assert_eq!(arrows(&page, 2, 1)[0]["record_count"], 0);

    let response = arrows(&page, 1, consumer["id"].clone())[0];
    assert_eq!(column(&response["records"], "value"), json!(["m0", "m1", "m2", "a"]));
    assert_eq!(response["record_count"], 9);
}

#[test]
fn an_incremental_fetch_is_labelled_with_the_offset_that_it_stands_for() {
    let page = Page::default_run();
    let request = arrows(&page, 2, 1)[0];
    assert_eq!(request["label"], "Fetch from offset 3");
    assert!(items(&request["fields"]).iter().all(|field| field[0] != "fetch offset"), "{request}");
}

#[test]
fn a_discarded_request_is_not_drawn_while_another_fault_holds_messages() {
    let mut page = Page::default_run();
    page.act(json!([hold_fetches("two", 2), hold_fetches("three", 3)])).pass_ms(1000);
    let held_us = page.at_us();
    page.pass_ms(1).act(json!([{ "release": { "name": "two", "lost": true } }])).pass_ms(1);
    assert_eq!((fetches(&page, 2), fetches(&page, 3)), (vec![], vec!["held"]));
    assert_eq!(fetches(page.seek(held_us), 2), ["held"]);
}

#[test]
fn a_request_that_is_released_into_a_cut_link_is_not_drawn() {
    let mut page = Page::default_run();
    page.act(json!([hold_fetches("two", 2), hold_fetches("three", 3)])).pass_ms(1000);
    page.act(json!([{ "cut": { "from": 2, "to": 1 } }, { "release": { "name": "two" } }]));
    assert!(fetches(page.pass_ms(1), 2).is_empty());
}

#[test]
fn a_dropped_request_is_never_held_and_goes_with_its_sender() {
    let mut page = Page::default_run();
    let drop = json!({ "drop": { "message": "Fetch", "from": 2 } });
    page.act(json!([drop, hold_fetches("three", 3)])).pass_ms(1000);
    assert_eq!((fetches(&page, 2), fetches(&page, 3)), (vec!["dropped"], vec!["held"]));
    page.act(json!([{ "kill": 2 }])).pass_ms(2500);
    assert!(fetches(&page, 2).is_empty());
}

#[test]
fn no_page_of_the_divergence_lesson_draws_a_request_to_the_former_leader() {
    let mut page = Page::open(json!({ "lesson": "diverging-epochs" }));
    let mut checked = 0;
    while page.go("frame", json!({ "at_us": null })).shown["lesson"]["done"] == false {
        if page.frame()["partition"]["leader"] == 2 {
            assert!(fetches(&page, 3).is_empty(), "{}", page.shown["lesson"]["page"]["number"]);
            checked += 1;
        }
        if page.shown["lesson"]["page"]["kind"] == "question" {
            page.go("answer", json!({ "choice": 0 }));
        }
        page.go("continue", json!({}));
    }
    assert!(checked > 0);
}
