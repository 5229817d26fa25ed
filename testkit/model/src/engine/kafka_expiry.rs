//! Lets Apache Kafka's own timeouts expire members and transactions, because no request fires them.

use std::collections::BTreeSet;
use std::time::Duration;

use protocol::ErrorCode;
use protocol::messages::{
    ConsumerGroupDescribeRequest, DescribeGroupsRequest, ShareGroupDescribeRequest,
};

use super::Run;
use super::coordinators::{Key, ONGOING, check_code};
use super::state::Observed;
use crate::NodeId;
use crate::driver::Expiry;
use crate::error::{Error, Result};
use crate::text::{list, quote};

/// These timeouts last seconds.
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// The first version of DescribeGroups that rejects a group of another type.
const DESCRIBE_GROUPS_VERSION: i16 = 6;

/// A member or an ongoing transaction.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Expiring {
    id: String,
    /// Tells a transaction from the next one with its id.
    start_time_ms: i64,
}

#[derive(Default)]
struct Member {
    id: String,
    instance_id: Option<String>,
    client_id: String,
}

impl Run<'_> {
    /// Withholds the requests that would prevent the expiry, until it has happened. Returns the ids.
    pub(super) fn await_expiry(
        &mut self,
        node: NodeId,
        expiry: &Expiry,
    ) -> Result<Observed<Vec<String>>> {
        let (key, setting) = match expiry {
            Expiry::Members { group, .. } => (Key::Group(group), "session.timeout.ms"),
            Expiry::Transaction(id) => (Key::Transaction(id), "transaction.timeout.ms"),
            _ => return Err(Error::wrong_state("Apache Kafka has no such timeout")),
        };
        let expiring = observed!(self.expiring(node, expiry)?);
        if expiring.is_empty() {
            return Ok(Ok(Vec::new()));
        }
        let ids = Vec::from_iter(expiring.iter().map(|one| one.id.clone()));
        let names = list(&Vec::from_iter(ids.iter().map(|id| quote(id))));
        self.driver.withhold(&ids)?;
        let what = format!("Kafka to expire {names} after its {setting}");
        let expired = self.wait_until(&what, self.driver.timeout(), |run| {
            // Finding the coordinator again takes a snapshot, which costs the JVMs much more.
            let left = match run.expiring(node, expiry)? {
                Err(_) => run.at_coordinator(key, |run, node| run.expiring(node, expiry))?,
                left => left,
            };
            if left.as_ref().is_ok_and(|left| left.is_disjoint(&expiring)) {
                return Ok(Ok(()));
            }
            run.driver.sleep(POLL_INTERVAL)?;
            Ok(left.and(Err("the timeout has not passed".to_owned())))
        });
        self.driver.withhold(&[])?;
        expired.map(|()| Ok(ids))
    }

    fn expiring(&mut self, node: NodeId, expiry: &Expiry) -> Result<Observed<BTreeSet<Expiring>>> {
        let mut expiring = BTreeSet::new();
        if let Expiry::Transaction(id) = expiry {
            let state = observed!(self.transaction_on(node, id)?);
            let (id, start_time_ms) = (id.clone(), state.transaction_start_time_ms);
            expiring.extend(
                (state.transaction_state == ONGOING).then_some(Expiring { id, start_time_ms }),
            );
        } else if let Expiry::Members { group, member: name, client_id } = expiry {
            for member in observed!(self.members_on(node, group)?) {
                let is_named = name.as_ref().is_none_or(|name| {
                    *name == member.id || member.instance_id.as_ref() == Some(name)
                });
                if is_named && client_id.as_ref().is_none_or(|id| *id == member.client_id) {
                    expiring.insert(Expiring { id: member.id, start_time_ms: 0 });
                }
            }
        }
        Ok(Ok(expiring))
    }

    /// Each type of group has its own API, which finds no group of another type.
    fn members_on(&mut self, node: NodeId, group: &str) -> Result<Observed<Vec<Member>>> {
        macro_rules! describe {
            ($version:expr, $request:ident { $ids:ident }, $member:ident => $instance_id:expr) => {
                let request = $request { $ids: vec![group.to_owned()], ..Default::default() };
                let found = observed!(self.try_call(node, $version, request)).groups.pop();
                let found = found.unwrap_or_default();
                let error = ErrorCode::from_code(found.error_code);
                if !matches!(error, ErrorCode::GroupIdNotFound | ErrorCode::UnsupportedVersion) {
                    observed!(check_code(node, found.error_code)?);
                }
                if !found.members.is_empty() {
                    let members = found.members.into_iter().map(|$member| Member {
                        instance_id: $instance_id,
                        id: $member.member_id,
                        client_id: $member.client_id,
                    });
                    return Ok(Ok(members.collect()));
                }
            };
        }
        describe!(DESCRIBE_GROUPS_VERSION, DescribeGroupsRequest { groups }, member => member.group_instance_id);
        describe!(0, ConsumerGroupDescribeRequest { group_ids }, member => member.instance_id);
        describe!(1, ShareGroupDescribeRequest { group_ids }, member => None);
        Ok(Ok(Vec::new()))
    }
}
