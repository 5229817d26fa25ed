//! Finds the brokers behind `--zookeeper`, which only Highwater's ZooKeeper stand-in can report, and
//! sends ACL requests to the stand-in itself.

use std::time::Duration;

use anyhow::{Context, Result, anyhow, ensure};
use protocol::{RequestBody, ResponseBody};
use testkit_client::Client;

use crate::error::transient;
use crate::internal::ACL_PREFACE;
use crate::zookeeper::{ConnectString, send_command};

/// Sends an ACL request, which no ACL applies to. The stand-in takes its authorizer from the
/// brokers, so this fails until one has joined.
pub(super) fn exchange(
    connect: &ConnectString,
    request: RequestBody,
    timeout: Duration,
) -> Result<ResponseBody> {
    let (server, _) = brokers(connect)?;
    let key = request.api_key();
    let version = *key.served_versions().end();
    let response = Client::connect(&server, timeout).and_then(|mut client| {
        client.send_raw(&[&ACL_PREFACE])?;
        let correlation_id = client.send(version, request)?;
        let response = client.receive_body(key, version, correlation_id);
        response.context("no response; the stand-in must be of Highwater 0.6.0 or later")
    });
    response.with_context(|| format!("{key} to {server}")).map_err(transient)
}

/// A server that has live brokers, and their advertised addresses on all listeners.
pub(super) fn brokers(connect: &ConnectString) -> Result<(String, Vec<String>)> {
    let mut cause = anyhow!("there is no server");
    for server in &connect.servers {
        let send = |command| {
            send_command(server, command).with_context(|| format!("cannot reach {server}"))
        };
        match send("srvr").and_then(|report| Ok((report, send("dump")?))) {
            Ok((report, dump)) => {
                // A published port accepts and closes connections before its container listens.
                ensure!(
                    report.is_empty() || report.contains("Highwater"),
                    "{server} is not Highwater's ZooKeeper stand-in; use '--bootstrap-server \
                     HOST:PORT' with the address of a broker"
                );
                let addresses = addresses(&dump);
                if !addresses.is_empty() {
                    return Ok((server.to_string(), addresses));
                }
                cause = anyhow!("no live broker has joined {server}");
            }
            Err(error) => cause = error,
        }
    }
    Err(transient(cause))
}

/// Parses lines of `/brokers/ids/ID NAME://HOST:PORT,...`. Old commands have no credentials and
/// usually run in another container, so secured and loopback listeners come last.
fn addresses(dump: &str) -> Vec<String> {
    let brokers =
        dump.lines().filter_map(|line| line.strip_prefix("/brokers/ids/")?.split_once(' '));
    let listeners = brokers.flat_map(|(_, listeners)| listeners.split(','));
    let mut listeners: Vec<_> = listeners.filter_map(|one| one.split_once("://")).collect();
    listeners.sort_by_key(|(name, address)| {
        let is_loopback = ["localhost:", "127.", "[::1]"].iter().any(|it| address.starts_with(it));
        (name.contains("SSL") || name.contains("SASL"), is_loopback)
    });
    listeners.into_iter().map(|(_, address)| address.to_owned()).collect()
}

#[cfg(test)]
mod tests {
    #[test]
    fn plaintext_listeners_for_other_containers_come_first() {
        let dump =
            "/brokers/ids/1 SSL://a:1,HOST://localhost:2,DOCKER://a:3\n/brokers/ids/2 B://b:4\n";
        assert_eq!(super::addresses(dump), ["a:3", "b:4", "localhost:2", "a:1"]);
    }
}
