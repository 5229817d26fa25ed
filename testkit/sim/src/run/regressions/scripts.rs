//! Event lists of the regression runs, one event per entry. Each script's seed controls only message
//! latencies, elections and crash outcomes.

use std::time::Duration;

use protocol::{ApiKey, NodeId};
use testkit_model::action::Plane::Data;

use crate::disk::{IoFaultKind, IoFaultKind::*, IoOperation, IoOperation::*, OneShotFault};
use crate::network::{MessageClass, MessageClass::*, MessageKind::*};
use crate::run::event::{Action, Action::*, MessageFilter, Target, Target::*};
use crate::{ConsumerSettings, Event, ProducerConfig, Script, TransactionalProducerSettings};

fn ms(millis: u64) -> Duration {
    Duration::from_millis(millis)
}

fn us(micros: u64) -> Duration {
    Duration::from_micros(micros)
}

fn default<T: Default>() -> T {
    T::default()
}

fn filter(class: MessageClass, from: Option<Target>, to: Option<Target>) -> MessageFilter {
    MessageFilter { class, from, to }
}

fn io(call: IoOperation, kind: IoFaultKind, after: u64, selector: u64) -> OneShotFault {
    OneShotFault::new(call, kind, after, selector, "/data/t-")
}

fn owned(properties: &[(&str, &str)]) -> Vec<(String, String)> {
    properties.iter().map(|&(key, value)| (key.into(), value.into())).collect()
}

fn numbered(events: Vec<(Duration, Action)>) -> Vec<Event> {
    (1..).zip(events).map(|(number, (at, action))| Event { number, at, action }).collect()
}

#[rustfmt::skip]
pub(super) fn commit_then_disk_failure() -> Script {
    let events = numbered(vec![
        (ms(0), Produce { partition: 0,
            settings: ProducerConfig { records: 2, tombstone_one_in: 4, ..default() } }),
        (ms(0), Produce { partition: 0, settings: ProducerConfig { acks: 0, idempotent: false, ..default() } }),
        (ms(0), Consume { partition: 0, settings: default() }),
        (us(271_325), JumpClock { target: Node(1), by_ms: -9640 }),
        (us(2_255_368), BreakDisk { target: Leader(0), full: false, lasts: ms(1492) }),
        (us(3_425_962), Isolate { target: Leader(0), plane: Some(Data), lasts: ms(3202) }),
        (us(5_535_142), BreakDisk { target: Leader(0), full: false, lasts: ms(511) }),
    ]);
    Script { seed: 3464, min_isr: 2, latency_max: ms(4), snapshots: None, properties: vec![], events }
}

#[rustfmt::skip]
pub(super) fn isr_expansion_then_disk_failure() -> Script {
    let events = numbered(vec![
        (ms(0), Produce { partition: 0,
            settings: ProducerConfig { records: 2, tombstone_one_in: 4, interval: ms(150), ..default() } }),
        (ms(0), Produce { partition: 0,
            settings: ProducerConfig { idempotent: false, interval: ms(150), ..default() } }),
        (ms(0), Consume { partition: 0, settings: default() }),
        (us(226_463), SlowDisk { target: Node(2), each: ms(50), lasts: ms(2307) }),
        (us(1_527_893), DriftClock { target: Node(1), millionths: 88778, lasts: ms(3459) }),
        (us(2_137_713), Crash { target: Node(1), down: ms(1690) }),
        (us(3_317_104), SlowDisk { target: Follower(0, 1), each: ms(45), lasts: ms(93) }),
        (us(3_396_450), Stop { target: Node(1), down: ms(47) }),
        (us(3_515_280), Reassign { partition: 0, replicas: vec![2, 1, 3] }),
        (us(3_991_280), Elect { partition: 0 }),
        (us(4_467_280), Reassign { partition: 0, replicas: vec![1, 3] }),
        (us(5_092_001), BreakDisk { target: Leader(0), full: false, lasts: ms(3240) }),
        (us(5_461_432), Elect { partition: 0 }),
    ]);
    Script { seed: 5327, min_isr: 2, latency_max: ms(4), snapshots: None, properties: vec![], events }
}

#[rustfmt::skip]
pub(super) fn append_then_disk_failure_with_transactions() -> Script {
    let events = numbered(vec![
        (ms(0), Produce { partition: 0,
            settings: ProducerConfig { records: 2, tombstone_one_in: 4, ..default() } }),
        (ms(0), Produce { partition: 0,
            settings: ProducerConfig { idempotent: false, retries: 2, ..default() } }),
        (ms(0), Consume { partition: 0, settings: default() }),
        (ms(0), Consume { partition: 0, settings: ConsumerSettings { committed: true, ..default() } }),
        (ms(0), Transact { partitions: vec![0],
            settings: TransactionalProducerSettings { id: "tx0".into(), timeout: ms(1917), batches: 4,
            tries: 2, interval: ms(70), ..default() } }),
        (ms(0), Transact { partitions: vec![0],
            settings: TransactionalProducerSettings { id: "tx1".into(), raises_epoch: true, timeout: ms(4176),
            batches: 4, records: 1, tries: 2, interval: ms(291), ..default() } }),
        (us(711_201), Crash { target: Follower(0, 1), down: ms(3939) }),
        (ms(1174), FailIo { target: Follower(0, 0),
            fault: io(Write, Fails, 0, 1358775403250539651), lasts: ms(800) }),
        (ms(1397), Renew { which: 47, hangs: true, replaced: true }),
        (ms(2129), Slow { messages: filter(Of(Response(ApiKey::EndTxn)), None, None), by: ms(199),
            lasts: ms(2344) }),
        (ms(3007), FailIo { target: Leader(0), fault: io(Read, Fails, 2, 16629942084377976873), lasts: ms(1774) }),
        (ms(4167), Slow { messages: filter(Of(Request(ApiKey::Produce)), None, None), by: ms(206),
            lasts: ms(4133) }),
        (ms(4452), FailIo { target: Follower(0, 1),
            fault: io(Open, Fails, 2, 13905738606278592354), lasts: ms(2771) }),
        (us(4_572_201), Crash { target: Leader(0), down: ms(2565) }),
        (us(4_572_201), Hold { messages: filter(Of(Response(ApiKey::Fetch)), None, Some(Follower(0, 1))),
            limit: usize::MAX, arrives: true, lasts: ms(3907) }),
        (ms(5220), FailIo { target: Follower(0, 0),
            fault: io(Read, FlipsABit, 30, 2011214778048817545), lasts: ms(1499) }),
    ]);
    Script { seed: 10816, min_isr: 1, latency_max: ms(4), snapshots: None, properties: vec![], events }
}

#[rustfmt::skip]
pub(super) fn append_then_disk_failure_with_racks() -> Script {
    let events = numbered(vec![
        (ms(0), Produce { partition: 0,
            settings: ProducerConfig { records: 2, tombstone_one_in: 4, interval: ms(3000), ..default() } }),
        (ms(0), Produce { partition: 0,
            settings: ProducerConfig { acks: 1, idempotent: false, retries: 2, interval: ms(3000),
            ..default() } }),
        (ms(0), Consume { partition: 0, settings: default() }),
        (ms(0), Consume { partition: 0, settings: ConsumerSettings { near: Some(NodeId(2)), ..default() } }),
        (ms(0), Consume { partition: 0,
            settings: ConsumerSettings { near: Some(NodeId(3)), validates: true, ..default() } }),
        (us(1_225_335), Elect { partition: 0 }),
        (ms(1836), FailIo { target: Leader(0),
            fault: io(Rename, Fails, 16, 11060044958878816936), lasts: ms(2140) }),
        (us(2_104_460), Reassign { partition: 0, replicas: vec![1, 2] }),
        (ms(2401), FailIo { target: Node(3), fault: io(Rename, Fails, 32, 17826942803074425861), lasts: ms(215) }),
        (us(2_578_171), Crash { target: Leader(0), down: ms(2563) }),
        (ms(3535), FailIo { target: Leader(0), fault: io(Rename, Fails, 0, 452742951557171686), lasts: ms(2907) }),
        (ms(5844), FailIo { target: Node(1), fault: io(Read, Fails, 2, 11788894558950864073), lasts: ms(2955) }),
        (us(6_057_171), Crash { target: Leader(0), down: ms(3519) }),
        (us(8_454_171), Crash { target: Leader(0), down: ms(1997) }),
    ]);
    Script { seed: 10942, min_isr: 1, latency_max: ms(4), snapshots: None, properties: vec![], events }
}

#[rustfmt::skip]
pub(super) fn compaction_with_bit_flip() -> Script {
    let events = numbered(vec![
        (ms(0), Produce { partition: 0,
            settings: ProducerConfig { records: 2, keys: 8, tombstone_one_in: 4, interval: ms(700),
            ..default() } }),
        (ms(0), Produce { partition: 0,
            settings: ProducerConfig { acks: 1, idempotent: false, keys: 8, interval: ms(700), ..default() } }),
        (ms(0), Consume { partition: 0, settings: default() }),
        (ms(0), JoinClassic),
        (ms(0), JoinClassic),
        (us(112_628), Reassign { partition: 0, replicas: vec![2, 3, 1] }),
        (us(841_098), FlipBit { target: Follower(0, 0), selector: 16335737813476964619, lasts: ms(1170) }),
        (ms(1046), FailIo { target: Leader(0), fault: io(Sync, Fails, 1, 4899685594581710253), lasts: ms(1288) }),
        (us(1_822_409), Isolate { target: Leader(0), plane: Some(Data), lasts: ms(4124) }),
        (ms(3140), FailIo { target: Leader(0), fault: io(Rename, Fails, 2, 6755753118457385530), lasts: ms(422) }),
        (ms(3815), FailIo { target: Leader(0), fault: io(Read, Fails, 0, 12548990629776673111), lasts: ms(1256) }),
        (us(4_298_489), Stop { target: Node(1), down: ms(2036) }),
        (us(4_477_223), Slow { messages: filter(Of(CallResponse(ApiKey::AlterPartition)), Some(Leader(0)), None),
            by: ms(204), lasts: ms(2072) }),
        (ms(4705), FailIo { target: Leader(0),
            fault: io(Write, IsTorn, 22, 9173588160874749270), lasts: ms(1593) }),
        (us(5_183_781), DriftClock { target: Node(3), millionths: 196684, lasts: ms(3729) }),
        (ms(5744), FailIo { target: Node(1), fault: io(Read, Fails, 29, 2169122578936507458), lasts: ms(1856) }),
    ]);
    let properties = owned(&[
        ("log.cleaner.min.cleanable.ratio", "0.01"),
        ("log.roll.ms", "169"),
        ("log.cleaner.backoff.ms", "313"),
        ("log.cleaner.delete.retention.ms", "1180"),
        ("log.cleaner.dedupe.buffer.size", "1048576"),
        ("log.cleaner.io.buffer.size", "2622"),
        ("log.cleaner.io.max.bytes.per.second", "344487"),
        ("log.cleaner.threads", "1"),
    ]);
    Script { seed: 189, min_isr: 2, latency_max: ms(1), snapshots: Some((2, 4)), properties, events }
}

#[rustfmt::skip]
pub(super) fn latent_disk_fault_then_power_loss() -> Script {
    let events = numbered(vec![
        (ms(0), Produce { partition: 0,
            settings: ProducerConfig { records: 2, tombstone_one_in: 4, interval: ms(1500), ..default() } }),
        (ms(0), Produce { partition: 0,
            settings: ProducerConfig { acks: 1, idempotent: false, retries: 1, interval: ms(1500),
            ..default() } }),
        (ms(0), Consume { partition: 0, settings: default() }),
        (us(309_295), SlowDisk { target: Follower(0, 0), each: ms(23), lasts: ms(718) }),
        (us(1_695_691), Elect { partition: 0 }),
        (us(1_999_299), Reassign { partition: 0, replicas: vec![3, 1] }),
        (us(2_092_299), Elect { partition: 0 }),
        (us(2_185_299), Reassign { partition: 0, replicas: vec![2, 1] }),
        (us(2_269_806), BreakDisk { target: Node(2), full: false, lasts: ms(1588) }),
        (us(2_615_834), Stop { target: Node(2), down: ms(255) }),
        (us(2_849_218), Elect { partition: 0 }),
        (us(3_530_195), Hold { messages: filter(Of(MetadataResponse), None, Some(Leader(0))), limit: usize::MAX,
            arrives: true, lasts: ms(4371) }),
        (us(5_784_089), PowerLoss { target: Node(1), down: ms(33) }),
        (us(5_896_626), Hold { messages: filter(Of(MetadataResponse), None, Some(Follower(0, 0))),
            limit: usize::MAX, arrives: true, lasts: ms(2624) }),
    ]);
    Script { seed: 4881, min_isr: 2, latency_max: ms(1), snapshots: None, properties: vec![], events }
}

#[rustfmt::skip]
pub(super) fn shutdown_during_handover() -> Script {
    let events = numbered(vec![
        (ms(0), Produce { partition: 0,
            settings: ProducerConfig { records: 2, tombstone_one_in: 4, interval: ms(1500), ..default() } }),
        (ms(0), Produce { partition: 0,
            settings: ProducerConfig { idempotent: false, retries: 1, interval: ms(1500), ..default() } }),
        (ms(0), Consume { partition: 0, settings: default() }),
        (us(513_107), Crash { target: Follower(0, 0), down: ms(2468) }),
        (us(2_748_107), When { messages: filter(Of(Call(ApiKey::AlterPartition)), Some(Leader(0)), None),
            then: Box::new(Hold { messages: filter(Of(CallResponse(ApiKey::AlterPartition)), None,
            Some(Leader(0))), limit: usize::MAX, arrives: true, lasts: ms(4402) }) }),
        (us(2_748_107), When { messages: filter(Of(Call(ApiKey::AlterPartition)), Some(Leader(0)), None),
            then: Box::new(Hold { messages: filter(Of(MetadataResponse), None, Some(Leader(0))),
            limit: usize::MAX, arrives: true, lasts: ms(4402) }) }),
        (us(2_748_107), When { messages: filter(Of(Call(ApiKey::AlterPartition)), Some(Leader(0)), None),
            then: Box::new(Hold { messages: filter(Of(Request(ApiKey::Fetch)), Some(Follower(0, 0)),
            Some(Leader(0))), limit: usize::MAX, arrives: true, lasts: ms(1594) }) }),
        (us(5_979_237), Stop { target: Node(1), down: ms(44) }),
    ]);
    Script { seed: 1293, min_isr: 2, latency_max: ms(4), snapshots: None, properties: vec![], events }
}

#[rustfmt::skip]
pub(super) fn shutdown_during_handover_variant() -> Script {
    let events = numbered(vec![
        (ms(0), Produce { partition: 0,
            settings: ProducerConfig { records: 2, tombstone_one_in: 4, interval: ms(3000), ..default() } }),
        (ms(0), Produce { partition: 0,
            settings: ProducerConfig { idempotent: false, interval: ms(3000), ..default() } }),
        (ms(0), Consume { partition: 0, settings: default() }),
        (us(122_055), Crash { target: Follower(0, 0), down: ms(2133) }),
        (ms(2001), FailIo { target: Node(2),
            fault: io(Write, FlipsABit, 0, 8815659677036438092), lasts: ms(1256) }),
        (us(2_239_055), Crash { target: Leader(0), down: ms(3577) }),
        (us(2_239_055), Slow { messages: filter(Of(Response(ApiKey::Fetch)), None, Some(Follower(0, 0))),
            by: ms(323), lasts: ms(2886) }),
        (ms(2937), FailIo { target: Node(3), fault: io(Open, Fails, 0, 2063490390782589884), lasts: ms(2454) }),
        (ms(3381), FailIo { target: Node(3),
            fault: io(Write, FlipsABit, 0, 11732715014240317649), lasts: ms(2397) }),
        (us(3_835_553), Freeze { target: Follower(0, 1), lasts: ms(677) }),
        (ms(4078), FailIo { target: Follower(0, 1),
            fault: io(Write, FlipsABit, 26, 11101386784660010304), lasts: ms(2132) }),
        (us(5_108_348), Stop { target: Follower(0, 1), down: ms(3551) }),
        (us(5_630_155), DriftClock { target: Follower(0, 0), millionths: 167025, lasts: ms(248) }),
    ]);
    Script { seed: 1768, min_isr: 1, latency_max: ms(15), snapshots: None, properties: vec![], events }
}

#[rustfmt::skip]
pub(super) fn exit_with_pending_transaction() -> Script {
    let events = numbered(vec![
        (ms(0), Produce { partition: 0,
            settings: ProducerConfig { records: 2, keys: 8, tombstone_one_in: 4, interval: ms(700),
            ..default() } }),
        (ms(0), Produce { partition: 0,
            settings: ProducerConfig { acks: 1, idempotent: false, keys: 8, interval: ms(700), ..default() } }),
        (ms(0), Consume { partition: 0, settings: default() }),
        (ms(0), Consume { partition: 0, settings: ConsumerSettings { committed: true, ..default() } }),
        (ms(0), Transact { partitions: vec![0],
            settings: TransactionalProducerSettings { id: "tx0".into(), raises_epoch: true, timeout: ms(4953),
            batches: 4, interval: ms(73), ..default() } }),
        (ms(0), Transact { partitions: vec![0],
            settings: TransactionalProducerSettings { id: "tx1".into(), raises_epoch: true, timeout: ms(3977),
            batches: 3, records: 1, interval: ms(296), ..default() } }),
        (ms(206), Renew { which: 59, hangs: false, replaced: true }),
        (us(799_602), FlipBit { target: Follower(0, 0), selector: 12518889562015769447, lasts: ms(2406) }),
        (us(1_126_209), Stop { target: Node(1), down: ms(4484) }),
        (us(1_587_551), Hold { messages: filter(Of(MetadataResponse), None, Some(Node(2))), limit: usize::MAX,
            arrives: false, lasts: ms(2569) }),
        (ms(1662), Renew { which: 62, hangs: false, replaced: false }),
        (ms(2408), FailIo { target: Follower(0, 0),
            fault: io(Write, IsTorn, 38, 1049872658846925192), lasts: ms(2871) }),
        (ms(2410), Freeze { target: Coordinator, lasts: ms(5377) }),
        (ms(3130), FailIo { target: Leader(0), fault: io(Open, Fails, 1, 899112792548258095), lasts: ms(1930) }),
        (us(3_143_169), FlipBit { target: Node(3), selector: 2495364117432384874, lasts: ms(1927) }),
        (us(3_453_448), Hold { messages: filter(Of(MetadataResponse), None, Some(Controller)), limit: usize::MAX,
            arrives: false, lasts: ms(4269) }),
        (ms(4132), Slow { messages: filter(Of(Request(ApiKey::EndTxn)), None, None), by: ms(156),
            lasts: ms(4628) }),
        (ms(4784), FailIo { target: Follower(0, 0),
            fault: io(Sync, Fails, 0, 14808035693508075559), lasts: ms(2556) }),
        (us(5_276_360), Hold { messages: filter(Of(Request(ApiKey::Fetch)), Some(Follower(0, 1)), None),
            limit: 1, arrives: true, lasts: ms(1073) }),
        (us(5_601_460), Stop { target: Node(1), down: ms(354) }),
    ]);
    let properties = owned(&[
        ("log.cleaner.min.cleanable.ratio", "0.01"),
        ("log.roll.ms", "359"),
        ("log.cleaner.backoff.ms", "77"),
        ("log.cleaner.delete.retention.ms", "144"),
        ("log.cleaner.dedupe.buffer.size", "1000"),
        ("log.cleaner.io.buffer.size", "2461"),
        ("log.cleaner.io.max.bytes.per.second", "281981"),
        ("log.cleaner.threads", "1"),
    ]);
    Script { seed: 10415, min_isr: 2, latency_max: ms(1), snapshots: None, properties, events }
}

#[rustfmt::skip]
pub(super) fn late_duplicate_with_compaction() -> Script {
    let events = numbered(vec![
        (ms(0), Produce { partition: 0,
            settings: ProducerConfig { records: 2, keys: 8, tombstone_one_in: 4, interval: ms(150),
            ..default() } }),
        (ms(0), Produce { partition: 0,
            settings: ProducerConfig { idempotent: false, retries: 1, keys: 8, interval: ms(150),
            ..default() } }),
        (ms(0), Consume { partition: 0, settings: default() }),
        (ms(0), Consume { partition: 0, settings: ConsumerSettings { committed: true, ..default() } }),
        (ms(0), Transact { partitions: vec![0],
            settings: TransactionalProducerSettings { id: "tx0".into(), raises_epoch: true, timeout: ms(2497),
            batches: 3, interval: ms(136), ..default() } }),
        (ms(0), Transact { partitions: vec![0],
            settings: TransactionalProducerSettings { id: "tx1".into(), raises_epoch: true, timeout: ms(4123),
            batches: 4, interval: ms(223), ..default() } }),
        (us(180_208), Freeze { target: Node(3), lasts: ms(2294) }),
        (us(561_286), BlockLink { from: Leader(0), to: Follower(0, 1), both_ways: true, plane: Some(Data),
            lasts: ms(3358) }),
        (us(561_286), When { messages: filter(Of(Call(ApiKey::AlterPartition)), None, None),
            then: Box::new(Crash { target: Follower(0, 1), down: ms(1202) }) }),
        (ms(1175), Hold { messages: filter(Of(Request(ApiKey::WriteTxnMarkers)), None, None), limit: 1,
            arrives: false, lasts: ms(3064) }),
        (ms(1943), Hold { messages: filter(Of(Request(ApiKey::Produce)), None, None), limit: usize::MAX,
            arrives: true, lasts: ms(4562) }),
        (ms(2683), Slow { messages: filter(Of(Response(ApiKey::EndTxn)), None, None), by: ms(1397),
            lasts: ms(5283) }),
        (ms(4176), Renew { which: 36, hangs: true, replaced: true }),
        (ms(4632), Hold { messages: filter(Of(Request(ApiKey::Produce)), None, None), limit: usize::MAX,
            arrives: false, lasts: ms(3363) }),
        (us(4_799_742), Elect { partition: 0 }),
    ]);
    let properties = owned(&[
        ("log.cleaner.min.cleanable.ratio", "0.01"),
        ("log.roll.ms", "513"),
        ("log.cleaner.backoff.ms", "306"),
        ("log.cleaner.delete.retention.ms", "1272"),
        ("log.cleaner.dedupe.buffer.size", "1000"),
        ("log.cleaner.io.buffer.size", "3155"),
        ("log.cleaner.io.max.bytes.per.second", "168107"),
        ("log.cleaner.threads", "1"),
    ]);
    Script { seed: 10739, min_isr: 2, latency_max: ms(1), snapshots: None, properties, events }
}

#[rustfmt::skip]
pub(super) fn bit_flip_on_sole_copy() -> Script {
    let events = numbered(vec![
        (ms(0), Produce { partition: 0,
            settings: ProducerConfig { records: 2, tombstone_one_in: 4, interval: ms(150), ..default() } }),
        (ms(0), Produce { partition: 0,
            settings: ProducerConfig { acks: 1, idempotent: false, interval: ms(150), ..default() } }),
        (ms(0), Consume { partition: 0, settings: default() }),
        (us(111_960), DriftClock { target: Node(2), millionths: -83682, lasts: ms(2039) }),
        (us(239_359), Isolate { target: Leader(0), plane: Some(Data), lasts: ms(3862) }),
        (us(2_489_837), DriftClock { target: Node(3), millionths: 122932, lasts: ms(372) }),
        (us(2_774_313), Slow { messages: filter(Of(MetadataRead), Some(Node(3)), None), by: ms(313),
            lasts: ms(828) }),
        (us(4_259_184), FlipBit { target: Node(1), selector: 13370085914889826951, lasts: ms(1994) }),
        (us(4_782_773), Reassign { partition: 0, replicas: vec![1, 2] }),
        (us(4_843_773), Elect { partition: 0 }),
        (us(4_904_773), Reassign { partition: 0, replicas: vec![1, 2, 3] }),
    ]);
    Script { seed: 24301, min_isr: 1, latency_max: ms(1), snapshots: None, properties: vec![], events }
}

#[rustfmt::skip]
pub(super) fn late_end_txn() -> Script {
    let events = numbered(vec![
        (ms(0), Produce { partition: 0,
            settings: ProducerConfig { records: 2, tombstone_one_in: 4, interval: ms(150), ..default() } }),
        (ms(0), Produce { partition: 0,
            settings: ProducerConfig { acks: 0, idempotent: false, retries: 2, interval: ms(150),
            ..default() } }),
        (ms(0), Consume { partition: 0, settings: default() }),
        (ms(0), Consume { partition: 0, settings: ConsumerSettings { committed: true, ..default() } }),
        (ms(0), Transact { partitions: vec![0],
            settings: TransactionalProducerSettings { id: "tx0".into(), timeout: ms(4526), batches: 4,
            interval: ms(92), ..default() } }),
        (ms(0), Transact { partitions: vec![0],
            settings: TransactionalProducerSettings { id: "tx1".into(), timeout: ms(4697), interval: ms(166),
            ..default() } }),
        (ms(730), When { messages: filter(Of(Response(ApiKey::AddPartitionsToTxn)), None, None),
            then: Box::new(Crash { target: Coordinator, down: ms(689) }) }),
        (us(1_496_902), Crash { target: Follower(0, 1), down: ms(2300) }),
        (us(1_496_902), When { messages: filter(Of(CallResponse(ApiKey::AlterPartition)), None, None),
            then: Box::new(Crash { target: Follower(0, 1), down: ms(5448) }) }),
        (ms(2962), Renew { which: 19, hangs: false, replaced: true }),
        (ms(4567), Hold { messages: filter(Of(Request(ApiKey::EndTxn)), None, None), limit: 1, arrives: false,
            lasts: ms(3969) }),
        (ms(4754), Hold { messages: filter(Of(Request(ApiKey::Produce)), None, None), limit: usize::MAX,
            arrives: false, lasts: ms(3938) }),
        (us(5_427_156), SlowDisk { target: Follower(0, 0), each: ms(50), lasts: ms(1192) }),
        (us(5_900_480), Reassign { partition: 0, replicas: vec![3, 1, 2] }),
    ]);
    Script { seed: 30187, min_isr: 1, latency_max: ms(4), snapshots: None, properties: vec![], events }
}

#[rustfmt::skip]
pub(super) fn shutdown_during_registration() -> Script {
    let events = numbered(vec![
        (ms(0), Produce { partition: 0,
            settings: ProducerConfig { records: 2, tombstone_one_in: 4, ..default() } }),
        (ms(0), Produce { partition: 0,
            settings: ProducerConfig { idempotent: false, retries: 1, ..default() } }),
        (ms(0), Consume { partition: 0, settings: default() }),
        (us(731_960), SlowDisk { target: Leader(0), each: ms(42), lasts: ms(3207) }),
        (us(1_272_988), Stop { target: Controller, down: ms(15) }),
        (us(2_025_913), Reassign { partition: 0, replicas: vec![3, 2] }),
        (us(3_296_461), Reassign { partition: 0, replicas: vec![1, 3] }),
        (us(3_381_449), Stop { target: Leader(0), down: ms(328) }),
        (us(4_160_241), PowerLoss { target: Node(3), down: ms(134) }),
        (us(4_776_703), Stop { target: Follower(0, 0), down: ms(48) }),
        (us(5_535_451), Crash { target: Node(3), down: ms(21) }),
    ]);
    Script { seed: 232868, min_isr: 2, latency_max: ms(15), snapshots: Some((13, 4)), properties: vec![], events }
}

#[rustfmt::skip]
pub(super) fn lost_heartbeat_then_power_loss() -> Script {
    let events = numbered(vec![
        (ms(0), Produce { partition: 0,
            settings: ProducerConfig { records: 2, tombstone_one_in: 4, interval: ms(700), ..default() } }),
        (ms(0), Produce { partition: 0,
            settings: ProducerConfig { acks: 0, idempotent: false, retries: 1, interval: ms(700),
            ..default() } }),
        (ms(0), Consume { partition: 0, settings: default() }),
        (us(1_151_490), Crash { target: Node(3), down: ms(53) }),
        (us(1_467_102), BreakDisk { target: Controller, full: true, lasts: ms(228) }),
        (us(1_655_904), PowerLoss { target: Leader(0), down: ms(4359) }),
        (us(2_422_580), BreakDisk { target: Node(1), full: true, lasts: ms(98) }),
        (us(3_081_280), Reassign { partition: 0, replicas: vec![1, 3] }),
        (us(3_330_280), Elect { partition: 0 }),
        (us(3_579_280), Reassign { partition: 0, replicas: vec![1, 2, 3] }),
        (us(4_872_535), Stop { target: Node(2), down: ms(4) }),
        (us(5_342_717), PowerLoss { target: Controller, down: ms(1810) }),
        (us(5_934_216), Stop { target: Node(3), down: ms(2011) }),
        (us(6_421_032), Stop { target: Leader(0), down: ms(5537) }),
        (us(7_705_974), Reassign { partition: 0, replicas: vec![3, 1, 2] }),
        (us(8_456_974), Elect { partition: 0 }),
        (us(9_207_974), Reassign { partition: 0, replicas: vec![3, 2, 1] }),
        (us(9_502_402), Hold { messages: filter(Of(Call(ApiKey::BrokerHeartbeat)), None, Some(Follower(0, 0))),
            limit: usize::MAX, arrives: false, lasts: ms(208) }),
        (us(10_113_584), PowerLoss { target: Leader(0), down: ms(892) }),
        (us(10_209_902), Stop { target: Follower(0, 0), down: ms(1731) }),
        (us(11_703_352), Hold { messages: filter(Of(CallResponse(ApiKey::AlterPartition)), Some(Leader(0)),
            None), limit: 1, arrives: false, lasts: ms(2205) }),
        (us(12_549_162), Reassign { partition: 0, replicas: vec![3, 1] }),
        (us(12_621_405), Hold { messages: filter(Of(Response(ApiKey::Produce)), Some(Node(2)), None), limit: 1,
            arrives: true, lasts: ms(802) }),
        (us(13_407_192), Stop { target: Node(2), down: ms(33) }),
        (us(13_868_851), Reassign { partition: 0, replicas: vec![1, 2] }),
        (us(14_488_687), Hold { messages: filter(Of(Call(ApiKey::BrokerHeartbeat)), None, Some(Node(3))),
            limit: 1, arrives: false, lasts: ms(82) }),
        (us(15_374_072), PowerLoss { target: Follower(0, 0), down: ms(1441) }),
        (us(15_487_231), Reassign { partition: 0, replicas: vec![3, 1, 2] }),
        (us(17_031_845), Stop { target: Node(2), down: ms(160) }),
        (us(17_797_821), PowerLoss { target: Leader(0), down: ms(6) }),
        (us(18_027_418), Reassign { partition: 0, replicas: vec![1, 2, 3] }),
        (us(19_131_418), Elect { partition: 0 }),
        (us(20_235_418), Reassign { partition: 0, replicas: vec![1, 2, 3] }),
    ]);
    Script { seed: 240584, min_isr: 1, latency_max: ms(4), snapshots: None, properties: vec![], events }
}
