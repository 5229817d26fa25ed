//! The rules for records that are duplicated, reordered or changed, mostly by being sent again.

use std::time::Duration;

use protocol::ApiKey;
use scenarios::output::{Difference, Violation};
use testkit::model::journal::ProgramChange;

use super::history::{Attempt, Call, History, Redelivery, event};
use super::lost::{offsets_outside_transaction, premature_commit};
use super::sources::Source;
use super::{Cause, MAX_TRIED_RECORDS, Match, share};

/// Two copies of a record, with the attempts that wrote them.
struct Copies<'h, 'a> {
    history: &'h History<'a>,
    record: String,
    source: Option<&'h Source>,
    first: Attempt<'a>,
    second: Attempt<'a>,
}

/// The attempt that appended a record at `location`.
fn writer<'a>(
    history: &History<'a>,
    difference: &Difference,
    location: (i32, i64),
) -> Option<Attempt<'a>> {
    let there = history.attempts(&difference.record).iter().filter(|it| it.location() == location);
    // An earlier copy at this offset was truncated, unless the broker recognized the later one.
    let is_repeated =
        |it: &Attempt<'_>| it.batch.partition.retry && it.batch.partition.sequence.is_some();
    there.copied().reduce(|earlier, later| if is_repeated(&later) { earlier } else { later })
}

pub(super) fn duplicated(history: &History<'_>, difference: &Difference) -> Option<Match> {
    let mut writers: Vec<Attempt<'_>> =
        difference.found.iter().filter_map(|at| writer(history, difference, *at)).collect();
    writers.sort_by_key(|it| it.call.started());
    // Where the program writes a record several times anyway, the extra copy follows a failure.
    let pairs =
        writers.windows(2).filter(|pair| difference.expected == 1 || !pair[0].call.succeeded());
    pairs.into_iter().find_map(|pair| {
        let (record, source) =
            (history.name(&difference.record), history.source(&difference.record));
        let copies = Copies { history, record, source, first: pair[0], second: pair[1] };
        match copies.first.call.transactional_id {
            Some(_) => copies.in_transactions(),
            None => copies.without_transactions(),
        }
    })
}

impl Copies<'_, '_> {
    fn evidence(&self, more: impl IntoIterator<Item = usize>) -> Vec<usize> {
        [self.first.call.position, self.second.call.position].into_iter().chain(more).collect()
    }

    /// A clause on where the copies are.
    fn locations(&self) -> String {
        let (first, second) = (self.first, self.second);
        if first.batch.has_partition_of(second.batch) {
            format!(
                "{} is at offsets {} and {} of {}",
                self.record, first.offset, second.offset, first.batch
            )
        } else {
            format!("{} is in both {} and {}", self.record, first.batch, second.batch)
        }
    }

    fn without_transactions(&self) -> Option<Match> {
        let Self { history, first, second, .. } = *self;
        let redelivery = history.redelivery(self.source, Duration::ZERO);
        let is_between = |it: &Redelivery<'_>| {
            (first.call.started()..=second.call.started()).contains(&it.second.call.ended())
        };
        let between = history.redelivery(self.source, first.call.started()).filter(is_between);
        // A frozen instance writes its copy last, although it fetched the input first.
        let was_frozen = history.interruptions.iter().any(|it| it.change == ProgramChange::Frozen);
        if let Some(redelivery) = between.or(redelivery.filter(|_| was_frozen)) {
            let mut found = reprocessing(history, &redelivery, &format!("so {}", self.locations()));
            found.evidence = self.evidence(found.evidence);
            return Some(found);
        }
        if history
            .interruption_after(first.call.started())
            .is_some_and(|it| it.at < second.call.started())
        {
            return None;
        }
        let appended = format!(
            "The Produce of {} was appended at offset {} of {}",
            self.record, first.offset, first.batch
        );
        let appended = match first.batch.is_acknowledged() {
            true => format!("{appended} and acknowledged"),
            false => format!("{appended}, but {}", first.call.outcome()),
        };
        let result =
            format!("so it was appended again at offset {} of {}", second.offset, second.batch);
        Some(sent_again(first, second, &appended, &result, self.evidence([])))
    }

    fn in_transactions(&self) -> Option<Match> {
        let Self { history, first, second, source, .. } = *self;
        let (ending, locations) = (history.ending(first.call)?, self.locations());
        let [id, other_id] = [first, second].map(|it| it.call.request.transactional_id.as_deref());
        let (id, other_id) = (id?, other_id?);
        let interruption = history.interruption_after(first.call.started());
        let interruption = interruption.filter(|it| it.at < second.call.started());
        let mut evidence = self.evidence([ending.position]);
        evidence.extend(interruption.map(|it| it.position));

        let commits = || history.transaction(first.call).filter(|it| it.commit == Some(true));
        let (unknown, was_learned) = (commits().next(), commits().any(|it| it.succeeded()));
        if let Some(unknown) = unknown.filter(|_| interruption.is_none() && !was_learned) {
            evidence.push(unknown.position);
            return Some(Match {
                cause: Cause::RedoAfterCommit,
                title: "A transaction is repeated although it committed",
                text: format!(
                    "The EndTxn of transaction {id} {}, but the transaction committed. The program \
                     did the work again in a new transaction, so {locations}.",
                    unknown.outcome()
                ),
                remedy: Some(
                    "When the outcome of a commit is unknown, retry the commit itself. A consumer \
                     that starts over instead must continue from its committed offsets.",
                ),
                evidence,
            });
        }
        let redelivery = history.redelivery(source, Duration::ZERO)?;
        evidence.push(redelivery.second.call.position);
        if let Some(found) = share::redelivered(&redelivery, &format!("so {locations}")) {
            return Some(Match { evidence, ..found });
        }
        if history.requests(ApiKey::TxnOffsetCommit).next().is_none() {
            let after =
                interruption.map_or("Then".to_owned(), |it| format!("After {},", event(it)));
            let text = format!(
                "Transaction {id} committed its output without the input offsets. {after} the \
                 program fetched {redelivery} again, so {locations}."
            );
            return Some(offsets_outside_transaction(text, evidence));
        }
        let frozen = history.interruptions.iter().find(|it| it.change == ProgramChange::Frozen);
        if let Some(frozen) = frozen.filter(|_| id != other_id) {
            evidence.extend(history.ending(second.call).map(|it| it.position));
            evidence.push(frozen.position);
            return Some(Match {
                cause: Cause::UnfencedZombie,
                title: "A replaced instance can still commit",
                text: format!(
                    "While one instance was frozen, another took over and also fetched {redelivery}. \
                     They use different transactional ids, {id} and {other_id}, and neither was \
                     fenced. Both committed, so {locations}."
                ),
                remedy: Some(
                    "Pass the consumer's group metadata, as it was when you polled the records, to \
                     sendOffsetsToTransaction. Or give the successor the same transactional.id.",
                ),
                evidence,
            });
        }
        let commit = history.commit_before(source, ending.started())?;
        let is_behind = commit.call.api == ApiKey::TxnOffsetCommit
            && history.ending(commit.call)?.position == ending.position
            && commit.offset() <= source?.offset;
        evidence.push(commit.call.position);
        is_behind.then(|| Match {
            cause: Cause::CommitBehind,
            title: "The committed offset is too low",
            text: format!(
                "Transaction {id} wrote the output for offset {} of {commit}, but committed offset \
                 {}. The program fetched {redelivery} again, so {locations}.",
                source.map_or(-1, |it| it.offset),
                commit.offset()
            ),
            remedy: Some(
                "Commit the offset of the next record to read: the last processed one plus 1.",
            ),
            evidence,
        })
    }
}

/// Explains a record that was sent as `first` and again as `second`. `outcome` is a sentence on the
/// first attempt, and `result` a clause on what the second did.
fn sent_again(
    first: Attempt<'_>,
    second: Attempt<'_>,
    outcome: &str,
    result: &str,
    evidence: Vec<usize>,
) -> Match {
    let how = match (first.batch.partition.sequence, second.batch.partition.sequence) {
        (None, None) if !first.batch.is_acknowledged() => {
            let text =
                format!("{outcome}. The producer sent it again without idempotence, {result}.");
            return retry_without_idempotence(text, evidence);
        }
        (None, _) | (_, None) => "",
        _ if first.call.producer_id != second.call.producer_id => " with a new producer id",
        _ if first.call.producer_epoch != second.call.producer_epoch => {
            " with a new producer epoch"
        }
        _ => " with a new sequence number",
    };
    Match {
        cause: Cause::Resend,
        title: "A record is sent again as a new one",
        text: format!("{outcome}. It was sent again as a new record{how}, {result}."),
        remedy: Some(if first.call.producer_epoch < second.call.producer_epoch {
            "Do not send a record again after a timeout or an error. If the program does not, the \
             client library did so after it reset its sequence numbers, which is a bug in it. A \
             transaction avoids both."
        } else if first.batch.partition.sequence.is_none() {
            "Do not send a record again once it has been acknowledged."
        } else {
            "Idempotence covers only the client's own retries. Do not send a record again after a \
             timeout or an error: raise delivery.timeout.ms and wait for its result, or use a transaction."
        }),
        evidence,
    }
}

fn retry_without_idempotence(text: String, evidence: Vec<usize>) -> Match {
    Match {
        cause: Cause::RetryWithoutIdempotence,
        title: "The producer retries without idempotence",
        text,
        remedy: Some(
            "If the client library supports idempotence, enable it (enable.idempotence=true), and leave \
             retries to the client. Without it, a retry can duplicate records, or fall behind a \
             batch that was sent later.",
        ),
        evidence,
    }
}

fn reprocessing(history: &History<'_>, redelivery: &Redelivery<'_>, result: &str) -> Match {
    if let Some(found) = share::redelivered(redelivery, result) {
        return found;
    }
    let (first, second) = (redelivery.first.call, redelivery.second.call);
    let interruption =
        history.interruption_after(first.started()).filter(|it| it.at <= second.ended());
    let rejoin = history.calls.iter().find(|call| {
        let group = call.group.as_ref().and_then(|id| history.clients.groups().get(id));
        call.assignment.is_some()
            && group.is_none_or(|it| it.protocol_type.is_none())
            && (first.ended()..=second.ended()).contains(&call.ended())
    });
    let (when, position) = match (interruption, rejoin) {
        (Some(it), _) => (format!("After {}, the consumer", event(it)), Some(it.position)),
        (None, Some(it)) => ("After a rebalance, the consumer".to_owned(), Some(it.position)),
        (None, None) => ("The consumer".to_owned(), None),
    };
    let evidence = Vec::from_iter([first.position, second.position].into_iter().chain(position));
    if let Some(commit) = history.requests(ApiKey::TxnOffsetCommit).next() {
        return Match {
            cause: Cause::OutputOutsideTransaction,
            title: "Output is written outside the transaction",
            text: format!(
                "{when} fetched {redelivery} again. The program commits its offsets in a \
                 transaction, but writes its output outside it, {result}."
            ),
            remedy: Some(
                "Send the output with the transactional producer that commits the offsets.",
            ),
            evidence: [evidence, vec![commit.position]].concat(),
        };
    }
    Match {
        cause: Cause::Reprocessing,
        title: "Input is processed twice without a transaction",
        text: format!(
            "{when} fetched {redelivery} again. The program writes without transactions, {result}."
        ),
        remedy: Some(
            "Write the output and commit the input offsets in one transaction, and keep any state \
             in step with those offsets.",
        ),
        evidence,
    }
}

pub(super) fn reordered(history: &History<'_>, violation: &Violation) -> Option<Match> {
    let pairs = violation.records.as_chunks::<2>().0;
    pairs.iter().take(MAX_TRIED_RECORDS).find_map(|[late, early]| {
        let retry = writer(history, late, *late.found.first()?)?;
        let overtaker = writer(history, early, *early.found.first()?)?;
        let first = *history.attempts(&late.record).first()?;
        let is_interrupted = |since: Duration| {
            history.interruption_after(since).is_some_and(|it| it.at < retry.call.started())
        };
        if first.call.transactional_id.is_some() {
            return None;
        }
        let (late_name, batch) = (history.name(&late.record), retry.batch);
        let key = late.record.key.as_deref()?;
        let key = if history.quotes_records { &format!("key {key}") } else { "the same key" };
        let overtaking = format!(
            "{}, a later record of {key}, was appended at offset {}",
            history.name(&early.record),
            overtaker.offset
        );
        let result = format!("so {late_name} follows at offset {}", retry.offset);
        let mut evidence = [first, overtaker, retry].map(|it| it.call.position).to_vec();
        if first.call.started() <= overtaker.call.started() && !first.batch.is_acknowledged() {
            let outcome = format!("The Produce of {late_name} to {batch} {}, while {overtaking}", first.call.outcome());
            let found = sent_again(first, retry, &outcome, &result, evidence);
            return (!is_interrupted(first.call.started())).then_some(found);
        }
        // A broker never reads the requests behind one whose connection it closes.
        let closed = history.parts(ApiKey::Produce).find(|it| {
            it.call.is_lost()
                && it.has_partition_of(batch)
                && it.call.started() <= overtaker.call.started()
        })?;
        evidence.push(closed.call.position);
        let text = format!(
            "The connection closed during a Produce to {batch}, which also fails the requests in flight \
             behind it. The producer carried on without idempotence: {overtaking}, and {late_name} \
             only at offset {}.",
            retry.offset
        );
        (batch.partition.sequence.is_none() && !is_interrupted(closed.call.started()))
            .then(|| retry_without_idempotence(text, evidence))
    })
}

/// Another instance resumed past a record whose output was still on its way, and overtook that.
pub(super) fn overtaken_after_commit(
    history: &History<'_>,
    violation: &Violation,
) -> Option<Match> {
    let pairs = violation.records.as_chunks::<2>().0;
    pairs.iter().take(MAX_TRIED_RECORDS).find_map(|[late, early]| {
        let source = history.source(&late.record)?;
        let commit = history.commit_past(source)?;
        let delayed = writer(history, late, *late.found.first()?)?;
        let overtaker = writer(history, early, *early.found.first()?)?;
        let is_of_successor =
            |call: Call<'_>| call.entry.sender.instance == overtaker.call.entry.sender.instance;
        let resumed = history.parts(ApiKey::OffsetFetch).find(|it| {
            source.is_in(*it) && it.offset() > source.offset && is_of_successor(it.call)
        })?;
        let was_acknowledged = (history.attempts(&late.record).iter())
            .any(|it| it.batch.is_acknowledged() && it.call.ended() <= commit.call.started());
        // A successor that has fetched the record was not kept from it by the commit.
        let was_fetched =
            history.deliveries(Some(source)).iter().any(|it| is_of_successor(it.call));
        if was_acknowledged || was_fetched {
            return None;
        }
        let text = format!(
            "Group {} committed offset {} of {commit} before the output for offset {} was \
             acknowledged. Another instance resumed at offset {}, and wrote {} to {} before {}.",
            commit.group(),
            commit.offset(),
            source.offset,
            resumed.offset(),
            history.name(&early.record),
            overtaker.batch,
            history.name(&late.record)
        );
        let evidence = [commit.call, resumed.call, overtaker.call, delayed.call];
        Some(premature_commit(text, evidence.map(|it| it.position).to_vec()))
    })
}

/// Input that is processed twice changes the results of a program that has state.
pub(super) fn unexpected(history: &History<'_>, violation: &Violation) -> Option<Match> {
    let redelivery = history.redelivery(None, Duration::ZERO)?;
    let (difference, written) =
        violation.records.iter().take(MAX_TRIED_RECORDS).find_map(|it| {
            let written = writer(history, it, *it.found.first()?)?;
            let is_later = written.call.started() >= redelivery.second.call.ended();
            (is_later && written.call.transactional_id.is_none()).then_some((it, written))
        })?;
    let result = format!(
        "and then wrote {} to {}, which it never writes without faults",
        history.name(&difference.record),
        written.batch
    );
    let mut found = reprocessing(history, &redelivery, &result);
    found.evidence.push(written.call.position);
    // The journal does not show whether the program had processed the first delivery.
    if found.cause == Cause::Reprocessing {
        found.title = "The output changes after input is fetched again";
        found.remedy = Some(
            "Restore any state in memory after a restart or a rebalance, so that it matches the \
             committed offsets. A transaction can commit them together with the output.",
        );
    }
    Some(found)
}
