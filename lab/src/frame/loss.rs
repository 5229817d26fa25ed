//! Explains lost records by the election that lost them, as the trace reports it.

use replication::trace::{Event, Why};

use super::scene::Scene;
use super::types::{Counters, Explanation, Tone};
use crate::recording::What;
use crate::text::{brokers, capitalized, count, offsets, plural};

/// How many events back the election is looked for.
const MAX_SEARCH: usize = 5000;
/// For this long after that election, the loss is what a viewer most needs to know.
const RECENT_US: u64 = 2_000_000;

/// The election of the first leader that lacked a lost record.
pub(super) struct Election {
    at_us: u64,
    leader: i32,
    epoch: i32,
    why: Why,
    /// The brokers that have truncated the record since.
    truncated: Vec<i32>,
    /// Whether a high watermark had passed the record. A restart can make every replica forget that.
    follows_commit: bool,
}

impl Scene<'_> {
    pub(super) fn lost_records(
        &self,
        id: i32,
        counters: Counters,
        election: Option<&Election>,
    ) -> Option<Explanation> {
        let lost = self.lost();
        let (from, end) = (lost.first()?.0, lost.iter().map(|(_, end, _)| *end).max()?);
        let (records, are) = (
            count(counters.lost, "acknowledged record"),
            plural(counters.lost as usize, "is", "are"),
        );
        let position = if end - from == counters.lost {
            offsets(from, end)
        } else {
            format!("offset {from} and later")
        };
        let text = format!(
            "{records} {are} lost: the leader, broker {id}, does not have what was written at {position}."
        );
        let was_committed = self.replicas.iter().any(|(_, replica)| {
            replica
                .ghosts
                .iter()
                .any(|ghost| ghost.from <= from && from < ghost.high_watermark.min(ghost.end))
                || self.divergence(replica).is_some_and(|offset| offset < replica.high_watermark)
        });
        let explanation = Explanation::new(Tone::Danger, text);
        if let Some(election) = election
            && (was_committed || election.follows_commit)
        {
            let (rule, detail) = election.describe();
            return Some(explanation.because(rule, detail));
        }
        let violations = &self.moment.recording.violations;
        let (rule, detail) = match was_committed {
            _ if violations.iter().any(|violation| violation.at_us <= self.moment.at_us) => {
                ("INV-I2", "A broker broke the replication rules; see the violated invariant.")
            }
            true => (
                "C05",
                "The new leader lacked committed records, which takes an unclean election or a lost disk.",
            ),
            false => (
                "H07",
                "With acks=1 the leader acknowledges a write before any follower has it; acks=all waits for the ISR.",
            ),
        };
        Some(explanation.because(rule, detail))
    }

    /// A further sentence if one of these brokers has lost data, and has not registered since.
    pub(super) fn unknown_loss(&self, nodes: &[i32]) -> Option<String> {
        nodes.iter().find_map(|node| {
            let fault = self.moment.cluster.node(*node)?.data_loss?;
            Some(format!(" Broker {node} {fault}, which the controller does not know."))
        })
    }

    pub(super) fn losing_election(&self) -> Option<Election> {
        let (offset, _, written_in) = *self.lost().first()?;
        let events = &self.moment.recording.events;
        let past = events.range(..events.partition_point(|it| it.at_us <= self.moment.at_us));
        let own = past.rev().take(MAX_SEARCH).filter(|it| it.partition == Some(self.index));
        let (mut election, mut lacking_epoch, mut truncated) = (None::<Election>, None, Vec::new());
        // The events run backwards, so the last match is the first such leader.
        for recorded in own {
            let What::Trace { node, event, .. } = &recorded.what else { continue };
            match event {
                Event::Truncated { from, to, .. } if (to.get()..from.get()).contains(&offset) => {
                    truncated.retain(|other| other != node);
                    truncated.insert(0, *node);
                }
                Event::BecameLeader { leader_epoch, epoch_start, .. }
                    if leader_epoch.get() > written_in && epoch_start.get() <= offset =>
                {
                    lacking_epoch = Some(*leader_epoch);
                }
                Event::LeaderElected { to, leader_epoch, why, .. }
                    if lacking_epoch == Some(*leader_epoch) =>
                {
                    election = Some(Election {
                        at_us: recorded.at_us,
                        leader: to.get(),
                        epoch: leader_epoch.get(),
                        why: *why,
                        truncated: truncated.clone(),
                        follows_commit: false,
                    });
                }
                Event::HighWatermarkMoved { to, .. } if to.get() > offset => {
                    election.iter_mut().for_each(|election| election.follows_commit = true);
                }
                _ => {}
            }
        }
        election
    }
}

impl Election {
    pub(super) fn is_recent(&self, now_us: u64) -> bool {
        now_us < self.at_us + RECENT_US
    }

    /// The rule that elected the leader, and what followed.
    fn describe(&self) -> (&'static str, String) {
        let Self { leader, epoch, why, truncated, .. } = self;
        let (rule, reason) = match why {
            Why::LastKnownLeader | Why::UncleanElection => (why.rule(), why.text()),
            Why::MostCompleteLog => (why.rule(), "it had the best of the logs that were compared"),
            _ => ("INV-I3", "it was still in the ISR or the ELR, whose members must have it"),
        };
        let mut text =
            format!("Broker {leader} won epoch {epoch} without the record, because {reason}.");
        if !truncated.is_empty() {
            text += &format!(" {} then truncated to match it.", capitalized(&brokers(truncated)));
        }
        (rule, text)
    }
}
