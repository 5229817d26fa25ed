//! Tests that run Apache Kafka or its Java tools. Those that share a fixture with other tests stay
//! next to them and have `live_kafka` in their name, so the same filter selects them all.

mod admin_tools;
mod epoch_start;
mod group_tools;
mod replay;
mod scenario_files;
mod scenarios;
mod share_groups;
