//! Finds the brokers behind `--zookeeper`, which only Highwater's ZooKeeper stand-in can report.

use anyhow::{Context, Result, anyhow, ensure};

use crate::error::transient;
use crate::zookeeper::{ConnectString, send_command};

/// The advertised addresses of the live brokers, on all their listeners.
pub(super) fn brokers(connect: &ConnectString) -> Result<Vec<String>> {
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
                    return Ok(addresses);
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
