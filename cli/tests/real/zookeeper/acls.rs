//! `kafka-acls --authorizer-properties`, which ACLs do not apply to.

use anyhow::{Context, Result, ensure};
use kafka_tools::internal::ACL_PREFACE;
use kafka_tools::zookeeper::mode;
use protocol::messages::DescribeAclsRequest;
use protocol::{ErrorCode, RequestBody};
use testkit::client::{Client, new_topic_request};

use super::{Setup, expect_failure};
use crate::support::process::{Process, stdout_of};
use crate::support::{TIMEOUT, permit, retry};

const AUTHORIZER: &str = "KAFKA_AUTHORIZER_CLASS_NAME=kafka.security.authorizer.AclAuthorizer";
const ACL: &str = "--cluster --allow-principal User:alice --operation Alter";

fn old_form(setup: &Setup, server: u16, arguments: &str) -> String {
    let connect = format!("zookeeper.connect={}", setup.server(server));
    let line = format!("kafka-acls --authorizer-properties {connect} {arguments}");
    stdout_of(&mut setup.command(&line, ""))
}

#[track_caller]
fn wait_for_list(setup: &Setup, server: u16, has_acl: bool) {
    retry("the ACLs", || {
        let listed = old_form(setup, server, "--list");
        ensure!(listed.contains("User:alice") == has_acl, "{listed}");
        Ok(())
    });
}

/// Sends a request as the tool does to a stand-in, and fails if there is no response.
fn send_with_preface(address: &str, request: RequestBody) -> Result<()> {
    let mut client = Client::connect(address, TIMEOUT).unwrap();
    client.send_raw(&[&ACL_PREFACE])?;
    client.send(3, request)?;
    client.read_frame().map(drop)
}

#[test]
fn a_cluster_acl_does_not_lock_out_the_old_form_but_still_guards_the_broker() {
    let _permit = permit::shared();
    let setup = Setup::new();
    let _stand_in = setup.stand_in(0, "");
    let settings = format!("{AUTHORIZER} KAFKA_ALLOW_EVERYONE_IF_NO_ACL_FOUND=true");
    let _broker = setup.running_broker(0, &settings);
    let (server, broker) = (setup.server(0).to_string(), setup.broker_address(0));
    let wait_for_broker = |expected: ErrorCode| {
        retry("the broker's ACLs", || {
            let code = setup.client(0).call(3, DescribeAclsRequest::default())?.error_code;
            ensure!(code == expected.code(), "{code}");
            Ok(())
        });
    };
    old_form(&setup, 0, &format!("--add {ACL}"));
    wait_for_broker(ErrorCode::ClusterAuthorizationFailed);

    for action in ["--list", &format!("--add {ACL}"), &format!("--remove --force {ACL}")] {
        let line = format!("kafka-acls --bootstrap-server {broker} {action}");
        expect_failure(Process::spawn(&mut setup.command(&line, "")), "ClusterAuthorization");
    }
    send_with_preface(&server, DescribeAclsRequest::default().into()).unwrap();
    assert!(send_with_preface(&broker, DescribeAclsRequest::default().into()).is_err());
    assert!(send_with_preface(&server, new_topic_request("t", 1, 1).into()).is_err());
    wait_for_list(&setup, 0, true);

    old_form(&setup, 0, &format!("--remove --force {ACL}"));
    wait_for_list(&setup, 0, false);
    wait_for_broker(ErrorCode::None);
}

#[test]
fn one_follower_of_an_ensemble_is_enough_where_everything_is_denied() {
    let _permit = permit::shared();
    let setup = Setup::new();
    let _stand_ins = [0, 1, 2].map(|own| {
        let host = |number| if number == own { "0.0.0.0" } else { "127.0.0.1" };
        let servers = [0, 1, 2].map(|at| format!("{}:{}:1", host(at), setup.quorum_port(at)));
        let (id, servers) = (own + 1, servers.join(";"));
        setup.stand_in(own, &format!("ZOOKEEPER_SERVER_ID={id} ZOOKEEPER_SERVERS={servers}"))
    });
    let _broker = setup.running_broker(0, AUTHORIZER);
    let role = |server| retry("a mode", || mode(&setup.server(server)));
    let [follower, leader] = ["follower", "leader"]
        .map(|wanted| retry(wanted, || (0..3).find(|at| role(*at) == wanted).context("none")));
    old_form(&setup, follower, &format!("--add {ACL}"));
    wait_for_list(&setup, follower, true);
    old_form(&setup, leader, &format!("--remove --force {ACL}"));
    wait_for_list(&setup, follower, false);
}
