//! Says in one sentence what is happening to a partition, and why.
//!
//! Each method recognizes one situation. The first one that applies, in the order of
//! [`Scene::explain`], is what a viewer most needs to know.

use testkit::model::Role;

use super::scene::{Moment, Scene};
use super::types::{Counters, Explanation, Tone};
use crate::recording::replica::ReplicaState;
use crate::text::{brokers, capitalized, count, duration, offsets, plural, set};

impl Explanation {
    pub(super) fn new(tone: Tone, text: String) -> Self {
        Self { text, detail: None, tone, nodes: Vec::new(), rule: None }
    }

    pub(super) fn because(self, rule: &'static str, detail: impl Into<String>) -> Self {
        Self { rule: Some(rule), detail: Some(detail.into()), ..self }
    }

    fn about(self, nodes: &[i32]) -> Self {
        Self { nodes: nodes.to_vec(), ..self }
    }

    pub(super) fn without_partition(moment: Moment<'_>) -> Self {
        let text = match moment.cluster.lacks_quorum {
            true => "There is no active controller yet, so no topic can be created.",
            false => "The cluster has no topic yet, so there is nothing to replicate.",
        };
        Self::new(Tone::Info, text.to_owned())
    }
}

const NEEDS_MAJORITY: &str = "Only the active controller elects leaders and changes ISRs, and it needs a majority of the controllers.";

impl Scene<'_> {
    pub(super) fn explain(&self, counters: Counters) -> Explanation {
        if self.decided.is_forgotten {
            let text = "The active controller does not know this partition, so it can never replace its leader.";
            let detail =
                "The metadata log is lost once every controller that had it loses its disk.";
            return Explanation::new(Tone::Danger, text.to_owned()).because("Q08", detail);
        }
        let Some(id) = self.decided.leader else { return self.no_leader() };
        if let Some(explanation) = self.leader_unavailable(id).or_else(|| self.two_leaders(id)) {
            return explanation;
        }
        let Some((_, leader)) = self.leader() else { return self.leader_uninformed(id) };
        let election = self.losing_election();
        let loss = self.lost_records(id, counters, election.as_ref());
        (loss.clone().filter(|_| election.is_some_and(|it| it.is_recent(self.moment.at_us))))
            .or_else(|| self.stuck(id, leader))
            .or_else(|| self.below_min_isr(leader))
            .or_else(|| self.no_controller())
            .or_else(|| self.leader_cut_off(id))
            // A loss is permanent, so it must not hide what is happening now.
            .or_else(|| self.diverged().filter(|it| self.trouble(it.nodes[0]).is_none()))
            .or_else(|| self.open_transaction(leader))
            .or_else(|| self.troubled_member())
            .or(loss)
            .or_else(|| self.diverged())
            .or_else(|| self.out_of_sync(leader))
            .or_else(|| self.duplicates(counters))
            .or_else(|| self.steady(id, leader))
            .or_else(|| self.followers_uninformed(leader))
            .unwrap_or_else(|| self.healthy(id, leader))
    }

    fn no_leader(&self) -> Explanation {
        let (moment, decided) = (self.moment, self.decided);
        let danger = |text| Explanation::new(Tone::Danger, text);
        if moment.cluster.lacks_quorum {
            let text = "There is no leader, and no active controller to elect one.".to_owned();
            return danger(text).because("Q03", NEEDS_MAJORITY);
        }
        let all = decided.replicas.iter().copied();
        let usable = |node: &i32| {
            moment.is_running(*node) && self.replica(*node).role != Some(Role::Offline)
        };
        let running: Vec<i32> = all.filter(usable).collect();
        let eligible: Vec<i32> = decided.isr.iter().chain(&decided.elr).copied().collect();
        let unknown_loss = self.unknown_loss(&eligible).unwrap_or_default();
        if running.is_empty() {
            let text =
                "There is no leader: no replica is available, so nothing can be written or read.";
            return danger(text.to_owned()).about(&decided.replicas).because(
                "C04",
                match eligible.is_empty() {
                    true => "Start a broker to bring the partition back.".to_owned(),
                    false => format!(
                        "The controller expects every committed record on {}.{unknown_loss}",
                        brokers(&eligible)
                    ),
                },
            );
        }
        if self.allows_unclean_election() {
            let text = format!(
                "There is no leader: the controller is about to elect one from {}.",
                brokers(&running)
            );
            let detail = "Unclean election is on, so the new leader may lack committed records.";
            return danger(text).about(&running).because("C05", detail);
        }
        let behind: Vec<i32> =
            running.iter().copied().filter(|it| !eligible.contains(it)).collect();
        if eligible.is_empty() {
            let text = "There is no leader: no replica is known to have every committed record.";
            let detail = "The controller waits for the last known leader. If that may have lost data, it waits for every replica and compares their logs.";
            return danger(text.to_owned()).because("C09", detail);
        }
        let text = format!(
            "There is no leader: waiting for {}, which should have every committed record.",
            brokers(&eligible)
        );
        danger(text).about(&eligible).because(
            "C06",
            match behind.is_empty() {
                true => "An eligible replica is elected once the controller unfences its broker."
                    .to_owned(),
                false => format!(
                    "{} may lack some, and unclean election is off.{unknown_loss}",
                    capitalized(&brokers(&behind))
                ),
            },
        )
    }

    fn leader_unavailable(&self, id: i32) -> Option<Explanation> {
        let is_offline = self.replica(id).role == Some(Role::Offline);
        let outage =
            self.moment.outage(id).or(is_offline.then_some("has a failed log directory"))?;
        let (rule, rest, detail) = match self.moment.fenced_in_ms(id) {
            _ if self.moment.cluster.lacks_quorum => {
                ("Q03", "there is no active controller to replace it".to_owned(), NEEDS_MAJORITY)
            }
            _ if self.moment.is_running(id) => (
                "C08",
                "the controller is about to replace it".to_owned(),
                "A broker reports a failed log directory with its next heartbeat.",
            ),
            left => (
                "C01",
                match left {
                    Some(ms) => format!("the controller notices in {}", duration(ms)),
                    None => "the controller has not noticed yet".to_owned(),
                },
                "Nothing can be written until its session expires and another replica is elected.",
            ),
        };
        let text = format!("The leader, broker {id}, {outage}: {rest}.");
        Some(Explanation::new(Tone::Danger, text).about(&[id]).because(rule, detail))
    }

    /// Every handover has a moment with two leaders. It lasts only if the old one is out of touch.
    fn two_leaders(&self, id: i32) -> Option<Explanation> {
        let (zombie, _) = self.zombie()?;
        let epoch = self.decided.leader_epoch;
        let text = format!(
            "Broker {zombie} still believes that it leads, but the controller has elected broker {id} in epoch {epoch}."
        );
        let detail = "Its followers have moved on, so it cannot commit: a write that it accepts with acks=1 will be lost.";
        let tone = if self.moment.misses_controller(zombie) { Tone::Danger } else { Tone::Waiting };
        Some(Explanation::new(tone, text).about(&[zombie]).because("C01", detail))
    }

    fn leader_uninformed(&self, id: i32) -> Explanation {
        let epoch = self.decided.leader_epoch;
        let text =
            format!("Broker {id} is the leader for epoch {epoch}, but has not learned of it yet.");
        let detail = "Brokers learn of the controller's decisions by reading its metadata log.";
        Explanation::new(Tone::Waiting, text).about(&[id]).because("C04", detail)
    }

    /// The followers that have not fetched beyond the high watermark.
    fn awaited(&self, id: i32, leader: &ReplicaState) -> Vec<i32> {
        let own = &leader.leadership;
        let isr = if own.isr.is_empty() { &self.decided.isr } else { &own.isr };
        let mut awaited: Vec<i32> =
            isr.iter().chain(own.pending_isr.iter().flatten()).copied().collect();
        awaited.retain(|node| {
            *node != id
                && leader.follower(*node).and_then(|it| it.log_end) <= Some(leader.high_watermark)
        });
        awaited.sort_unstable();
        awaited.dedup();
        if awaited.is_empty() { own.awaited.clone() } else { awaited }
    }

    /// The leader has records that it cannot commit yet.
    fn stuck(&self, id: i32, leader: &ReplicaState) -> Option<Explanation> {
        let (high_watermark, own) = (leader.high_watermark, &leader.leadership);
        if high_watermark >= leader.log_end {
            return None;
        }
        let waiting = |rest: String| {
            Explanation::new(Tone::Waiting, format!("High watermark is {high_watermark}: {rest}."))
        };
        let uncommitted = offsets(high_watermark, leader.log_end);
        if let Some(min) = self.min_isr().filter(|min| self.decided.isr.len() < *min) {
            let rest = format!(
                "the ISR has {}, but min.insync.replicas is {min}",
                count(self.decided.isr.len() as i64, "member")
            );
            let detail = format!(
                "Until a follower rejoins, acks=all writes are rejected, and since KIP-966 the high watermark cannot pass {uncommitted}."
            );
            return Some(
                Explanation { tone: Tone::Danger, ..waiting(rest) }
                    .about(&self.outside_isr())
                    .because("H06", detail),
            );
        }
        let awaited = self.awaited(id, leader);
        let troubled: Vec<i32> =
            awaited.iter().copied().filter(|it| self.trouble(*it).is_some()).collect();
        let leaving = own.pending_isr.as_ref().map(|pending| {
            awaited.iter().copied().filter(|node| !pending.contains(node)).collect::<Vec<_>>()
        });
        if let Some(leaving) = leaving.filter(|leaving| !leaving.is_empty()) {
            let who = brokers(&leaving);
            let rest = match (self.moment.cluster.lacks_quorum, self.moment.misses_controller(id)) {
                (true, _) => format!("there is no active controller to remove {who} from the ISR"),
                (_, true) => {
                    format!("the leader cannot reach the controller to remove {who} from the ISR")
                }
                _ => format!("waiting for the controller to remove {who} from the ISR"),
            };
            let detail = "Until the change is confirmed, the controller could elect any member of the old ISR.";
            return Some(waiting(rest).about(&leaving).because("H03", detail));
        }
        if awaited.is_empty() && self.decided.is_unclean {
            let rest = "the leader is recovering from an unclean election".to_owned();
            let detail = "It commits its own log once the controller confirms its recovery.";
            return Some(waiting(rest).because("C05", detail));
        }
        let is_routine = troubled.is_empty() && !self.is_overdue(leader);
        if is_routine && self.is_busy(leader) {
            return None;
        }
        if awaited.is_empty() {
            let rest = format!("the leader has not committed {uncommitted} yet");
            return Some(waiting(rest).because(
                "H04",
                "It re-evaluates the high watermark after each fetch and ISR change.",
            ));
        }
        if is_routine {
            return Some(self.replicating(leader, &awaited));
        }
        let blamed = if troubled.is_empty() { &awaited } else { &troubled };
        let left =
            blamed.iter().try_fold(0, |ms, node| Some(self.lag(*node)?.remaining_ms.max(ms)));
        let until = left.map_or(String::new(), |ms| {
            format!(
                ", which {} the ISR in {}",
                plural(blamed.len(), "leaves", "leave"),
                duration(ms.max(1))
            )
        });
        let causes = blamed.iter().take(3).map(|node| {
            format!("Broker {node} {}. ", self.trouble(*node).unwrap_or("has not caught up"))
        });
        let detail = causes.collect::<String>()
            + "A record is committed only when every in-sync replica (ISR) has it.";
        Some(
            waiting(format!("waiting for {}{until}", brokers(blamed)))
                .about(blamed)
                .because("H09", detail),
        )
    }

    /// Healthy replication, which takes two fetches.
    fn replicating(&self, leader: &ReplicaState, awaited: &[i32]) -> Explanation {
        let high_watermark = leader.high_watermark;
        let lacks = |node: &i32| self.replica(*node).log_end <= high_watermark;
        let lacking: Vec<i32> = awaited.iter().copied().filter(lacks).collect();
        let (text, detail) = match lacking.is_empty() {
            false => (
                format!(
                    "waiting for {} to fetch {}",
                    brokers(&lacking),
                    offsets(high_watermark, leader.log_end)
                ),
                "The leader never pushes records: followers pull them with Fetch requests.",
            ),
            true => (
                format!(
                    "{} {} offset {high_watermark}, but the leader does not know it yet",
                    brokers(awaited),
                    plural(awaited.len(), "has", "have")
                ),
                "A follower's next fetch offset tells the leader what it has.",
            ),
        };
        let text = format!("High watermark is {high_watermark}: {text}.");
        Explanation::new(Tone::Info, text).about(awaited).because("H01", detail)
    }

    fn outside_isr(&self) -> Vec<i32> {
        self.followers().map(|(node, _)| node).filter(|it| !self.decided.isr.contains(it)).collect()
    }

    fn below_min_isr(&self, leader: &ReplicaState) -> Option<Explanation> {
        let min = self.min_isr().filter(|min| self.decided.isr.len() < *min)?;
        let isr = set(&self.decided.isr);
        let text = format!(
            "Writes with acks=all are rejected: the ISR is {isr}, but min.insync.replicas is {min}."
        );
        let detail = format!(
            "Since KIP-966, the high watermark also stays at {} until a follower rejoins.",
            leader.high_watermark
        );
        Some(Explanation::new(Tone::Danger, text).about(&self.outside_isr()).because("H06", detail))
    }

    fn no_controller(&self) -> Option<Explanation> {
        let text = "There is no active controller: replication continues, but a failed broker cannot be replaced.";
        let explanation = Explanation::new(Tone::Waiting, text.to_owned());
        self.moment.cluster.lacks_quorum.then(|| explanation.because("Q03", NEEDS_MAJORITY))
    }

    fn leader_cut_off(&self, id: i32) -> Option<Explanation> {
        let when = self
            .moment
            .fenced_in_ms(id)
            .map_or("when its session expires".to_owned(), |ms| format!("in {}", duration(ms)));
        let text = format!(
            "The leader, broker {id}, cannot reach the controller, which replaces it {when}."
        );
        let detail = "Nobody can tell it so, and it will go on acting as the leader.";
        let explanation = Explanation::new(Tone::Waiting, text).about(&[id]);
        self.moment.misses_controller(id).then(|| explanation.because("C01", detail))
    }

    fn diverged(&self) -> Option<Explanation> {
        let (node, replica, from) =
            self.followers().find_map(|(node, it)| Some((node, it, self.divergence(it)?)))?;
        let records = offsets(from, replica.log_end);
        let text = format!(
            "Broker {node} has diverged: the leader does not have its {} at {records}.",
            plural((replica.log_end - from) as usize, "record", "records")
        );
        let explanation = Explanation::new(Tone::Waiting, text).about(&[node]);
        // A difference below the high watermark survives the old rule, and is left to the fetch.
        if self.moment.recording.truncates_to_high_watermark && replica.high_watermark <= from {
            let detail = "Under the rule from before KIP-101, it truncates to its own high watermark without asking the leader.";
            return Some(explanation.because("T01", detail));
        }
        let detail = match self.trouble(node) {
            Some(trouble) => format!(
                "It {trouble}. Its next fetch will reveal that, and it will truncate its log to offset {from}."
            ),
            None => format!(
                "The leader's fetch response says where their last common epoch ends, and it truncates to offset {from}."
            ),
        };
        Some(explanation.because("T05", detail))
    }

    fn open_transaction(&self, leader: &ReplicaState) -> Option<Explanation> {
        let (stable, high_watermark) = (self.last_stable(leader), leader.high_watermark);
        let tone = match self.is_recent_transaction(stable) {
            true if self.is_busy(leader) => return None,
            true => Tone::Info,
            false => Tone::Waiting,
        };
        let text = format!(
            "Last stable offset is {stable}: the transaction that starts there is still open."
        );
        let detail = format!(
            "A read_committed consumer stops there, although the high watermark is {high_watermark}."
        );
        (stable < high_watermark).then(|| Explanation::new(tone, text).because("X03", detail))
    }

    /// An ISR member has a fault, but there is nothing to replicate.
    fn troubled_member(&self) -> Option<Explanation> {
        let mut members = self.followers().filter(|(node, _)| self.decided.isr.contains(node));
        let (node, trouble) = members.find_map(|(node, _)| {
            let is_silent =
                self.moment.misses_controller(node).then_some("cannot reach the controller");
            Some((node, self.trouble(node).or(is_silent)?))
        })?;
        let (rule, detail) = match self.moment.fenced_in_ms(node) {
            Some(ms) => (
                "C01",
                format!(
                    "The controller fences it in {}, which removes it from the ISR.",
                    duration(ms)
                ),
            ),
            None => (
                "H09",
                "It has every record, so it stays until the next write. Its lag then counts from its last caught-up fetch.".to_owned(),
            ),
        };
        let text = format!("Broker {node} {trouble}, but is still in the ISR.");
        Some(Explanation::new(Tone::Waiting, text).about(&[node]).because(rule, detail))
    }

    fn out_of_sync(&self, leader: &ReplicaState) -> Option<Explanation> {
        let outside = self.outside_isr();
        let node = outside.iter().copied().min_by_key(|node| self.trouble(*node).is_some())?;
        let behind = leader.log_end - self.replica(node).log_end;
        let is_proposed =
            leader.leadership.pending_isr.as_ref().is_some_and(|isr| isr.contains(&node));
        let (rule, text) = match self.trouble(node) {
            _ if is_proposed => (
                "H03",
                "has caught up: the leader has asked the controller to add it to the ISR"
                    .to_owned(),
            ),
            Some(trouble) => (
                "H09",
                format!("{trouble} and is out of the ISR, so records are committed without it"),
            ),
            None if self.moment.is_fenced(node) => (
                "H10",
                "is fenced, and cannot rejoin the ISR until the controller unfences it".to_owned(),
            ),
            None if behind > 0 => (
                "H05",
                format!(
                    "is {} behind, and rejoins the ISR when it has caught up",
                    count(behind, "record")
                ),
            ),
            None => ("H05", "has every record, and rejoins the ISR with its next fetch".to_owned()),
        };
        let detail = format!(
            "The ISR is {}, and the high watermark is {}.",
            set(&self.decided.isr),
            leader.high_watermark
        );
        Some(
            Explanation::new(Tone::Waiting, format!("Broker {node} {text}."))
                .about(&outside)
                .because(rule, detail),
        )
    }

    fn duplicates(&self, counters: Counters) -> Option<Explanation> {
        let (records, are) = (
            count(counters.duplicated, "record"),
            plural(counters.duplicated as usize, "is", "are"),
        );
        let text = format!(
            "{records} {are} duplicated: a write reached the log without an acknowledgement, and was sent again."
        );
        let detail =
            "An idempotent producer numbers its batches, so that the leader can drop a retry.";
        (counters.duplicated > 0)
            .then(|| Explanation::new(Tone::Waiting, text).because("X01", detail))
    }

    /// Healthy traffic in a live cluster. It names no offset, which would change with each record.
    fn steady(&self, id: i32, leader: &ReplicaState) -> Option<Explanation> {
        let text = match self.replicas.len() {
            1 => format!("Broker {id} is the only replica, so it commits each record at once."),
            _ => format!(
                "Replication is keeping up: broker {id} leads, and every replica is in sync."
            ),
        };
        let detail = "Consumers read up to the high watermark, or with read_committed up to the last stable offset.";
        self.is_busy(leader).then(|| Explanation::new(Tone::Ok, text).because("F03", detail))
    }

    fn followers_uninformed(&self, leader: &ReplicaState) -> Option<Explanation> {
        let high_watermark = leader.high_watermark;
        let behind =
            self.followers().filter(|(_, follower)| follower.high_watermark < high_watermark);
        let behind: Vec<i32> = behind.map(|(node, _)| node).collect();
        let (who, does) = (brokers(&behind), plural(behind.len(), "does", "do"));
        let text = format!(
            "High watermark is {high_watermark} on the leader, but {who} {does} not know it yet."
        );
        let detail = "A follower learns the high watermark from its next fetch response, which waits for new records first.";
        (!behind.is_empty())
            .then(|| Explanation::new(Tone::Info, text).about(&behind).because("H01", detail))
    }

    fn healthy(&self, id: i32, leader: &ReplicaState) -> Explanation {
        let (high_watermark, replicas) = (leader.high_watermark, self.replicas.len());
        let text = match (leader.log_end - leader.log_start, replicas) {
            (0, _) => format!("The log is empty: broker {id} leads and waits for a producer."),
            (_, 2) => format!(
                "High watermark is {high_watermark}: both replicas have every record, so all are committed."
            ),
            (_, 1) => format!(
                "High watermark is {high_watermark}: broker {id} is the only replica, so it commits each record at once."
            ),
            _ => format!(
                "High watermark is {high_watermark}: all {replicas} replicas have every record, so all are committed."
            ),
        };
        let (rule, detail) = match self.decided.is_unclean {
            true => (
                "C09",
                "This leader was elected from outside the ISR, so records of earlier leaders may be gone.",
            ),
            false => ("F03", "Consumers can read the records below the high watermark."),
        };
        Explanation::new(Tone::Ok, text).because(rule, detail)
    }
}
