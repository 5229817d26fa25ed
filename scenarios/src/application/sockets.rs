//! Finds the process that holds the client's end of a connection to a local broker.

use std::collections::BTreeMap;
use std::fs;
use std::process::{Command, Stdio};
use std::time::Duration;

const RETRY_DELAYS: [Duration; 2] = [Duration::from_millis(10), Duration::from_millis(100)];

/// The broker's port and the client's.
pub(super) type Ports = (u16, u16);

/// Who holds a connection.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Holder {
    /// A process in this group.
    Member(u32),
    /// A process that descends from this group, but has left it.
    Descendant(u32),
    /// Another process, or one in a container.
    Other,
    /// This system cannot say.
    Unavailable,
    /// The connection has closed.
    Unknown,
}

/// The holder of each connection, in terms of these process groups.
pub(super) fn holders(connections: &[Ports], groups: &[u32]) -> Vec<Holder> {
    // The system's tables change while they are read, and a process that exits gives up its files
    // before its sockets close. Either can make a connection look like another's for a moment.
    let mut found = likely_holders(connections, groups);
    for delay in RETRY_DELAYS {
        if found.contains(&Holder::Other) {
            std::thread::sleep(delay);
            let again = found.iter_mut().zip(likely_holders(connections, groups));
            again.filter(|(old, _)| **old == Holder::Other).for_each(|(old, new)| *old = new);
        }
    }
    found
}

/// Like [`holders`], but may mistake a connection for another process's.
pub(super) fn likely_holders(connections: &[Ports], groups: &[u32]) -> Vec<Holder> {
    if !cfg!(target_os = "linux") {
        return connections.iter().map(|ports| from_lsof("lsof", *ports, groups)).collect();
    }
    let (table, held) = (established(), sockets_of(groups));
    // A socket that closed between those two reads is in no process, but is not another's either.
    let mut later = None;
    let holder = |&(broker, client): &Ports| {
        let inode = table.get(&(client, broker));
        match inode.and_then(|inode| held.get(inode)) {
            Some(holder) => *holder,
            None if later.get_or_insert_with(established).contains_key(&(broker, client)) => {
                Holder::Other
            }
            None => Holder::Unknown,
        }
    };
    connections.iter().map(holder).collect()
}

/// The inode of each established socket, by its own port and its peer's.
fn established() -> BTreeMap<(u16, u16), String> {
    let port = |address: &str| u16::from_str_radix(address.rsplit(':').next()?, 16).ok();
    let row = |line: &str| match Vec::from_iter(line.split_whitespace())[..] {
        [_, own, peer, "01", _, _, _, _, _, inode, ..] => {
            Some(((port(own)?, port(peer)?), format!("socket:[{inode}]")))
        }
        _ => None,
    };
    let tables =
        ["/proc/net/tcp", "/proc/net/tcp6"].map(|it| fs::read_to_string(it).unwrap_or_default());
    tables.iter().flat_map(|table| table.lines().filter_map(row)).collect()
}

/// The open files of the processes in or below these groups.
fn sockets_of(groups: &[u32]) -> BTreeMap<String, Holder> {
    let list = |directory: &str| fs::read_dir(directory).into_iter().flatten().flatten();
    let parent_and_group = |entry: fs::DirEntry| {
        let pid: u32 = entry.file_name().to_str()?.parse().ok()?;
        let stat = fs::read_to_string(entry.path().join("stat")).ok()?;
        // These fields follow the state, which follows the program's name in parentheses.
        let mut ids = stat.rsplit_once(") ")?.1.split(' ').skip(1).map(|id| id.parse::<u32>().ok());
        Some((pid, (ids.next()??, ids.next()??)))
    };
    let processes: BTreeMap<u32, (u32, u32)> = list("/proc").filter_map(parent_and_group).collect();
    let mut held = BTreeMap::new();
    for (pid, process) in &processes {
        let lineage = std::iter::successors(Some(process), |(parent, _)| processes.get(parent));
        let holder = match lineage.take(processes.len()).find(|(_, group)| groups.contains(group)) {
            Some((_, group)) if *group == process.1 => Holder::Member(*group),
            Some((_, group)) => Holder::Descendant(*group),
            None => continue,
        };
        let files = list(&format!("/proc/{pid}/fd")).filter_map(|it| fs::read_link(it.path()).ok());
        held.extend(files.map(|file| (file.to_string_lossy().into_owned(), holder)));
    }
    held
}

fn from_lsof(program: &str, (broker, client): Ports, groups: &[u32]) -> Holder {
    let mut lsof = Command::new(program);
    lsof.args(["-nP", "-Fgn", "-sTCP:ESTABLISHED", &format!("-iTCP:{client}")]);
    let Ok(printed) = lsof.stderr(Stdio::null()).output() else { return Holder::Unavailable };
    parse_lsof(&String::from_utf8_lossy(&printed.stdout), (broker, client), groups)
}

/// Each process has a line `gGROUP`, and then a line `nHOST:PORT->HOST:PORT` for each socket.
fn parse_lsof(printed: &str, (broker, client): Ports, groups: &[u32]) -> Holder {
    let mut group = None;
    for line in printed.lines() {
        group = line.strip_prefix('g').map_or(group, |id| id.parse().ok());
        if line.contains(&format!(":{client}->")) && line.ends_with(&format!(":{broker}")) {
            return group.filter(|it| groups.contains(it)).map_or(Holder::Other, Holder::Member);
        }
    }
    Holder::Unknown
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn without_lsof_no_connection_is_taken_for_another_process_s() {
        assert_eq!(from_lsof("/no/lsof", (9092, 5000), &[1]), Holder::Unavailable);
    }

    #[test]
    fn lsof_names_the_group_at_the_client_s_end() {
        let printed = "p1\ng1\nf3\nn127.0.0.1:9092->127.0.0.1:5000\np8\ng7\nf4\nn127.0.0.1:5000->127.0.0.1:9092\n";
        assert_eq!(parse_lsof(printed, (9092, 5000), &[1, 7]), Holder::Member(7));
        assert_eq!(parse_lsof(printed, (9092, 5000), &[1]), Holder::Other);
        assert_eq!(parse_lsof(printed, (9092, 5001), &[1, 7]), Holder::Unknown);
    }
}
