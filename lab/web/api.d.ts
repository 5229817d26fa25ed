// The JSON contract between the lab page and its sources.
//
// The simulator and a live cluster answer `POST /api`, and the WebAssembly simulator answers in a
// Web Worker. Each takes one `Request` and returns one `Response`. An offline file embeds an
// `Archive` instead. All replication logic is behind this contract: the page only draws frames.
//
// A position in a run is a time in microseconds (`_us`). The page owns the cursor, and a source
// never pushes. Every string is plain text, and may come from a user's record or file.

// Requests

/** The arguments and the result of each operation. */
export interface Operations {
  /** Describes the source. */
  hello: { request: {}; response: Hello };
  /** Starts a run. A live source returns its only run. */
  open: { request: Open & { view?: View }; response: Shown };
  /** Frees a run. A source keeps `Limits.runs` runs, and drops the least recently used. */
  close: { request: { run: RunId }; response: {} };
  /**
   * Returns the frame at a time, or the newest one if `at_us` is omitted. A simulator runs on if the
   * time is beyond `RunInfo.end_us`. One request does a bounded amount of work, so the frame may be
   * earlier than requested: repeat while `Shown.busy` is set.
   */
  frame: { request: { run: RunId; at_us?: number; view?: View }; response: Shown };
  /**
   * Moves the cursor by `elapsed_ms` of real time, times `speed` (default 1). Messages take about a
   * millisecond, so with `slow_motion` (default true) time slows while a major one is in flight.
   */
  play: {
    request: Cursor & { elapsed_ms: number; speed?: number; slow_motion?: boolean };
    response: Shown;
  };
  /**
   * Moves to the next or previous meaningful moment of the viewed partition. Going forward, a
   * simulator runs for up to 30 s to find one, and otherwise sets `Shown.notice`.
   */
  step: { request: Cursor & { direction: 1 | -1 }; response: Shown };
  /**
   * Starts actions at the cursor and returns at once. Their effects, such as a produce error, appear
   * in later frames. A rejected action is an error and changes nothing. Acting in the past or in a
   * lesson forks: the result then has another run id, and the original run is kept.
   *
   * `produce` and `consume` go to the current leader, and `consume` continues from its position.
   */
  act: { request: Cursor & { actions: Action[] }; response: Shown };
  /** Copies a run up to the cursor. */
  fork: { request: Cursor; response: Shown };
  /**
   * Replays a run's actions with one change, as a new run. Show both at the same `at_us`. Actions
   * sent to the new run get the same change.
   */
  vary: { request: Cursor & { change: Change }; response: Shown };
  /** Opens both runs of an entry in `Hello.comparisons`, at their start. */
  compare: { request: { id: string; view?: View }; response: { left: Shown; right: Shown } };
  /**
   * Returns a URL-safe string for `open`, which restores the run and the cursor. In a lesson it has
   * the whole file and `page` (default: the current one), and in a challenge also the user's actions
   * up to the cursor. It never has answers.
   */
  share: { request: Cursor & { page?: number }; response: { link: string } };
  /** Returns the run up to the cursor as a scenario file that passes `highwater scenario run`. */
  export: { request: Cursor; response: { file_name: string; text: string } };
  /**
   * Returns up to `count` (at most 500) events of the viewed partition and the cluster. `from` is a
   * position in that list. Without it, the page ends with the last event at or before `at_us`.
   */
  events: {
    request: {
      run: RunId;
      view?: View;
      level?: Level;
      from?: number;
      at_us?: number;
      count?: number;
    };
    response: EventPage;
  };
  /** Returns one event with its rule, and the event that led to it. */
  event: { request: { run: RunId; id: number }; response: EventDetail };
  /** Returns the sequence diagram around the cursor. An offline file has none. */
  sequence: { request: Cursor; response: Sequence };
  /** Returns up to 200 notable events, for the scrubber. */
  marks: { request: { run: RunId; view?: View }; response: { marks: Mark[] } };
  /** Returns up to `count` (at most 200) partitions whose name contains `query`. */
  partitions: {
    request: { run: RunId; at_us?: number; query?: string; from?: number; count?: number };
    response: { total: number; from: number; partitions: PartitionSummary[] };
  };
  /** Returns all partitions and groups at a time, or at the newest one if `at_us` is omitted. */
  overview: { request: { run: RunId; at_us?: number }; response: Overview };
  /** Returns the contents of a `Cell` of the viewed partition, which its offset and epoch identify. */
  record: { request: Cursor & { offset: number; epoch: number | null }; response: RecordDetail };
  /** Returns each client's timeline up to `at_us`: all of it, or the last `span_us`. */
  clients: { request: { run: RunId; at_us?: number; span_us?: number }; response: ClientTimelines };
  /** Returns a rule, an invariant or a case of Kafka's data loss: `H03`, `INV-I2` or `Case 1`. */
  rule: { request: { id: string }; response: Rule };
  /** Answers the lesson's current question. Call `continue` to run the steps and reveal. */
  answer: { request: Cursor & { choice: number }; response: Shown };
  /**
   * Runs the lesson to its next page. The frame stays at the cursor: play to `RunInfo.end_us`, where
   * `LessonView.ready` is set. If the lesson's next variant starts, the run id changes.
   */
  continue: { request: Cursor; response: Shown };
  /** Starts a challenge again, as a new run. */
  restart: { request: Cursor; response: Shown };
  /** Runs a random fault plan and returns a digest of its trace, to compare builds. */
  digest: { request: { seed: number }; response: { events: number; digest: string } };
}

export type Op = keyof Operations;
export type Request<O extends Op = Op> = { [K in O]: { op: K } & Operations[K]["request"] }[O];
export type Result<O extends Op> = Operations[O]["response"];
export type Response<O extends Op = Op> = Result<O> | Failure;

export interface Failure {
  error: {
    /** `gone`: the run was closed or dropped. `limit`: the input or the run is too large. */
    kind: "invalid" | "rejected" | "unsupported" | "gone" | "limit" | "failed";
    /** The cause and the remedy. Mistakes in a file take several lines of monospaced text. */
    message: string;
  };
}

export type RunId = number;
export type NodeId = number;

export interface Cursor {
  run: RunId;
  at_us: number;
  view?: View;
}

/** The part of a run that a frame shows. */
export interface View {
  /** A partition as `topic-index`. The default is the first one. */
  partition?: string;
  /** The first offset. By default the window follows the log end. */
  from_offset?: number;
  /** The width of the window in offsets, from 1 to 200. The default is 16. */
  columns?: number;
  /** Whether to fill `Frame.panels`. */
  panels?: boolean;
}

/** At most one of `lesson`, `link` and `text`. With none, the default cluster starts. */
export interface Open {
  /** The id of a built-in lesson. */
  lesson?: string;
  /** The result of `share`. */
  link?: string;
  /** A scenario file. One with narration or questions opens as a lesson. */
  text?: string;
  /** The file's name, for messages. */
  name?: string;
  seed?: number;
  /** The page of a lesson, from 1. The one after the last is the summary. It overrides a link's. */
  page?: number;
  /** One entry for each question, in order. Null skips it, and those after `page` are ignored. */
  choices?: (number | null)[];
}

export type Change = { acks: Acks } | { bug: string; on: boolean };
export type Acks = "0" | "1" | "all";

/**
 * An action as in a scenario file (docs/reference/actions.md), for example `"heal"`, `{kill: 1}`,
 * `{cut: {from: 1, to: 3}}`, `{consume: {topic, partition}}`,
 * `{produce: {topic, partition, acks: "all", values: ["a"]}}` or
 * `{"set-config": {topic, config: {"min.insync.replicas": 2}}}`.
 */
export type Action = string | { [name: string]: unknown };

/** A button: send `actions` to `act`. */
export interface Choice {
  label: string;
  /** One sentence on what it does. */
  hint: string;
  actions: Action[];
}

// Sources and runs

export interface Hello {
  source: "simulator" | "live" | "trace";
  capabilities: {
    /** `act`. */
    act: boolean;
    /** `open` with arguments, `fork`, `vary`, `compare`, `share`, `export`, lessons and `digest`. */
    simulate: boolean;
    /** Time passes by itself: poll `frame` without `at_us`. */
    follow: boolean;
  };
  /** In teaching order. A teacher's own come first, and have no `number` or `track`. */
  lessons: {
    id: string;
    title: string;
    summary: string;
    kind: "lesson" | "challenge";
    number?: number;
    /** The title of an entry of `tracks`. */
    track?: string;
  }[];
  tracks: { title: string; summary: string }[];
  /** `open` without arguments opens a file that the user named. */
  opens_file?: boolean;
  comparisons: { id: string; title: string; summary: string }[];
  bugs: { name: string; origin: string; summary: string }[];
  limits: Limits;
}

export interface Limits {
  runs: number;
  /** The size of a scenario file. */
  file_bytes: number;
  /** The length of a link. */
  link_bytes: number;
  /** The simulated time of a run. */
  run_us: number;
  /** The events that a run keeps. Older history is dropped, and `RunInfo.start_us` advances. */
  events: number;
}

/** A frame, and the run that it belongs to. */
export interface Shown {
  run: RunInfo;
  frame: Frame;
  /** The requested time has not been reached yet. Send `frame` with this time. */
  busy: { target_us: number } | null;
  /** A short message about this request, such as "Nothing happens in the next 30 s." */
  notice: string | null;
  lesson: LessonView | null;
}

export interface RunInfo {
  id: RunId;
  title: string;
  description: string | null;
  /** What sets this run apart in a comparison, such as "acks=1". */
  variant: string | null;
  seed: number | null;
  /** `highwater`, `kafka`, or names of single differences. Null outside the simulator. */
  rules: string | null;
  bugs: string[];
  /** The earliest time that can be shown. Booting the cluster comes before it. */
  start_us: number;
  /** The latest recorded time. */
  end_us: number;
  /** Whether time can pass beyond `end_us`. If not, pause there. */
  open_ended: boolean;
  /** Whether steps of an opened file or comparison have yet to run. */
  scripted: boolean;
  /** Why the run cannot continue, such as a failed step or a limit. It can still be forked. */
  halted: string | null;
  /** A line that names the file's configuration keys that the simulator ignores. */
  ignored: string | null;
  /** Grows with every event. Reload `events` and `marks` when it changes. */
  event_count: number;
}

export interface LessonView {
  title: string;
  page: LessonPage;
  /** Whether the cursor has reached the page's moment. Until then, play and hide its text. */
  ready: boolean;
  /** The choice that was sent to `answer`. */
  chosen: number | null;
  /** The choice for each question so far, as `open` takes them. */
  choices: (number | null)[];
  /** Whether the lesson is over. `page` is then its last page. */
  done: boolean;
  score: { right: number; asked: number };
  /** The run of the previous variant, to show side by side. */
  previous_run: RunId | null;
  /** Set on a challenge's page, also once the lesson is done. */
  challenge: Challenge | null;
}

/**
 * Time runs freely in a challenge, and `act` stays in it, also when it forks. `fork` and `vary` leave
 * it, and `continue` ends it.
 */
export interface Challenge {
  goal: string;
  hint: string | null;
  /** The names of the actions that `act` accepts. A frame's own buttons are filtered already. */
  controls: string[];
  /** Whether the condition has held at or before the cursor. */
  solved: boolean;
  /** Null until it is solved. */
  success: string | null;
  /** The page's moment. An action at an earlier cursor starts here. */
  start_us: number;
}

export interface LessonPage {
  kind: "narration" | "question" | "reveal" | "challenge";
  /** Counted from 1, up to `count`. */
  number: number;
  count: number;
  variant: string | null;
  restarted: boolean;
  /** The steps that ran since the previous page. */
  steps: string[];
  /** Blank lines separate paragraphs, here and in definitions, feedback and a `Challenge`. */
  text: string;
  terms: { term: string; definition: string }[];
  choices: string[];
  /** The panel that the text refers to. */
  panel: PanelId | "sequence" | "clients" | "overview" | null;
  reveal: {
    question: string;
    chosen: number | null;
    answer: number;
    correct: boolean;
    /** What the run showed. */
    observed: string;
    /** The same, and it names partition 0 if the topic has others. */
    caption: string;
    feedback: string | null;
  } | null;
  /** The elements (docs/reference/lesson-files.md) and node ids to leave out. Never `all`. */
  hidden: string[];
  /** Those to draw attention to. None of them is hidden. */
  spotlight: string[];
}

// Frames

export type Tone = "ok" | "info" | "waiting" | "danger";

/** Everything that the page draws at one moment. */
export interface Frame {
  at_us: number;
  explanation: Explanation;
  /** The counts of the viewed partition. */
  counters: {
    acknowledged: number;
    committed: number;
    lost: number;
    duplicated: number;
    /** Whether events were dropped, so that every count but `committed` may be too low. */
    incomplete: boolean;
    /** Why a count could not be checked in full. It is then a lower bound, and 0 means unknown. */
    unchecked?: { acknowledged?: string; lost?: string; duplicated?: string };
    /** Set if duplicates were looked for only in this many of the last offsets. */
    searched_offsets?: number;
  };
  /** The invariants violated so far, oldest first. */
  violations: Violation[];
  /** Null until a topic exists. */
  partition: PartitionView | null;
  /** Set on a lesson's page that shows the whole topic in place of `partition`. */
  topic?: TopicView;
  partition_count: number;
  /** All nodes, sorted by id. */
  nodes: NodeView[];
  quorum: { leader: NodeId | null; epoch: number | null; text: string; tone: Tone };
  clients: ClientView[];
  /** Messages in flight, parked or held, and the last request and response of each pair. */
  arrows: Arrow[];
  faults: FaultView[];
  /** The last few major events of this partition and the cluster, oldest first. */
  recent: EventView[];
  /** What to try next, best first. Empty if the source cannot act, and during a lesson. */
  suggestions: Choice[];
  panels: Panel[] | null;
}

export interface Explanation {
  /** One sentence. */
  text: string;
  /** A second sentence with background, or null. */
  detail: string | null;
  tone: Tone;
  /** The nodes that the sentence blames or waits for. */
  nodes: NodeId[];
  rule: string | null;
}

export interface Violation {
  at_us: number;
  /** For `rule`, such as `INV-I2`. */
  id: string;
  title: string;
  /** What is wrong, in plain words. */
  headline: string;
  text: string;
}

/** A partition. The leader, ISR and ELR are the controller's. */
export interface PartitionView {
  /** `topic-index`. */
  name: string;
  topic: string;
  index: number;
  leader: NodeId | null;
  leader_epoch: number;
  isr: NodeId[];
  elr: NodeId[];
  /** The ISR that the leader has proposed and the controller has not confirmed. */
  pending_isr: NodeId[] | null;
  min_isr: number | null;
  unclean_election: boolean;
  /** Cells cover `from <= offset < to`. Records and ghosts exist in `first <= offset < last`. */
  window: { from: number; to: number; first: number; last: number };
  /** In assignment order, which does not change with the leader. */
  replicas: ReplicaView[];
}

export interface ReplicaView {
  node: NodeId;
  /** The role that the replica believes it has, or had when its node stopped. */
  role: "leader" | "follower" | "offline" | "unknown";
  leader_epoch: number | null;
  /** Whether the node is down or frozen, so that this is its last known state. */
  stale: boolean;
  in_isr: boolean;
  in_elr: boolean;
  /** The time until the leader proposes to remove it from the ISR. */
  lag: Countdown | null;
  /** Its fetch is waiting in the leader's purgatory. */
  parked: Countdown | null;
  log_start: number;
  /** Set if it is above `log_start`. The records in between are only in the remote tier. */
  local_log_start?: number;
  /** Set while its log is damaged: the first offset that is affected. */
  damaged_from?: number;
  last_stable: number;
  high_watermark: number;
  log_end: number;
  /** Its log end as the leader knows it, from its last fetch. */
  leader_knows: number | null;
  /** The records in the window, by offset. */
  cells: Cell[];
  /** The truncated records in the window. A ghost can share its offset with a cell. */
  ghosts: Cell[];
  /** How its view differs from the controller's, as a sentence. */
  disagreement: string | null;
}

export interface Countdown {
  remaining_ms: number;
  total_ms: number;
}

export interface Cell {
  offset: number;
  /** The leader epoch, or null if the source does not know it. */
  epoch: number | null;
  /** At most 64 characters, or null if unknown. A trace file has no values. */
  value: string | null;
  /** Whether it is below this replica's high watermark. For a ghost, whether it was. */
  committed: boolean;
  /** Whether the broker acknowledged the write to its producer. */
  acknowledged: boolean;
  /** Whether it was acknowledged and the partition no longer has it. */
  lost: boolean;
  /** Set on a ghost that a crash destroyed. The replica truncated the others. */
  destroyed?: true;
  /** `commit` and `abort` are markers. The others are the state of the record's transaction. */
  transaction: "open" | "committed" | "aborted" | "commit" | "abort" | null;
  /** At most 64 characters of the key, in a compacted topic. */
  key?: string;
  /** Set if it deletes `key`. */
  tombstone?: true;
  /** Set if compaction has left a gap here in this replica. Only the simulator knows. */
  compacted?: true;
  /** Set if this replica has it only in the remote tier. */
  tiered?: true;
  /** The sequence number of an idempotent producer, outside a transaction. */
  sequence?: number;
}

export interface NodeView {
  id: NodeId;
  /** "Broker 1" or "Controller 3000". */
  label: string;
  broker: boolean;
  controller: boolean;
  /** Its rack, if it has one. */
  rack?: string;
  state: "running" | "frozen" | "down";
  /** Whether the controller has fenced the broker. */
  fenced: boolean;
  /** Whether it is cut off from all other nodes. */
  isolated: boolean;
  quorum_role: "leader" | "follower" | "prospective" | "candidate" | "observer" | null;
  quorum_epoch: number | null;
  /** Short remarks, such as "disk full". */
  notes: string[];
  /** How its view of the quorum or of itself differs from the controller's, as a sentence. */
  disagreement: string | null;
  /** The faults and repairs that apply in its state. Empty if the source cannot act. */
  menu: Choice[];
}

export interface ClientView {
  /** Unique in the frame, and used by arrows. */
  id: string;
  kind: "producer" | "consumer";
  label: string;
  /** The broker that it last used. */
  node: NodeId | null;
  /** The next offset that a consumer reads. */
  position: number | null;
  read_committed: boolean;
  /** Whether it has closed its connections, and so comes last, or is a scripted member that its group has removed. */
  exited: boolean;
  /** Such as "Waiting for offset 3 to be committed (acks=all)". */
  text: string;
  tone: Tone;
  /** Its request is waiting in a purgatory. */
  parked: Countdown | null;
}

/** A node id, or the id of a client. */
export type Endpoint = NodeId | string;

export interface Arrow {
  /** The same in every frame. */
  id: number;
  from: Endpoint;
  to: Endpoint;
  kind: "request" | "response";
  /** The API, such as "Fetch". */
  api: string;
  /** A few words, such as "Fetch from 3". */
  label: string;
  /** `parked`: delivered, and the broker delays its response. `held`: stopped by a fault. */
  state: "flying" | "delivered" | "parked" | "held" | "dropped";
  sent_us: number;
  /** Equal to `sent_us` if the source does not know the latency, and null if it never arrives. */
  arrives_us: number | null;
  /** From 0 to 1. */
  progress: number;
  parked: Countdown | null;
  /** False for idle traffic, such as an empty fetch. */
  major: boolean;
  tone: Tone;
  /** The decoded message. */
  fields: [name: string, value: string][];
  /** The first few of the partition's records in a produce request or a fetch response. */
  records: ArrowRecord[];
  record_count: number;
}

/** A record in a message. In a produce request, it has no offset or epoch yet. */
export interface ArrowRecord {
  offset: number | null;
  /** As in `Cell`. From the log of a compacted topic, it is `key=value`. */
  value: string | null;
  epoch: number | null;
  /** Set if the record is a transaction marker. */
  marker: "commit" | "abort" | null;
}

/** A network or client fault. Process and disk faults are in `NodeView`. */
export interface FaultView {
  kind: "cut" | "slow" | "hold" | "drop" | "client";
  /** Null matches every node. */
  from: NodeId | null;
  to: NodeId | null;
  both_ways: boolean;
  /** The only kind of traffic that it affects, if there is one. */
  plane: "data" | "control" | null;
  label: string;
  /** The actions that remove it. Empty if the source cannot act. */
  remove: Action[];
}

export type PanelId = "messages" | "epochs" | "purgatory" | "sessions";

export interface Panel {
  id: PanelId;
  title: string;
  /** One sentence on what the table shows. */
  caption: string;
  columns: string[];
  rows: string[][];
  /** Shown if there are no rows. */
  empty: string;
}

// The sequence diagram

export interface Sequence {
  /** The cursor. */
  at_us: number;
  /** From left to right: the replicas, and whoever else has a row. */
  lifelines: Lifeline[];
  /** In order of time: at most 80 up to the cursor, and 20 after it. Idle fetches are left out. */
  rows: SequenceRow[];
  /** Whether the run goes back further than the rows. */
  earlier: boolean;
  /** Whether the messages are derived from responses, so that lost ones are missing. */
  derived: boolean;
}

export interface Lifeline {
  /** Dedicated controllers share the lifeline `controller`. */
  id: Endpoint;
  label: string;
  /** The lesson element that hides it. */
  element: string;
  replica: boolean;
  /** Whether it leads the partition at the cursor. */
  leader: boolean;
}

export type SequenceRow = {
  at_us: number;
  /** A message's sender and receiver, or an event's node. An event without one spans the diagram. */
  lifelines: Endpoint[];
  /** The lesson elements that hide it, besides those of its lifelines. */
  elements: string[];
  /** The nodes that are down or frozen at that time. */
  down: NodeId[];
} & (
  | {
      /** Its `state` is that at the cursor. `progress` and `parked` have no meaning here. */
      message: Arrow;
      /** How often it was sent up to the cursor, with no key event in between. */
      count: number;
      /** How long a produce was parked, once it has ended, if that was long. */
      waited_ms: number | null;
    }
  | {
      event: EventView;
      /** A few words to show instead of the event's sentence. */
      label: string | null;
    }
);

// Events

/**
 * `major` omits idle traffic and bookkeeping. `notable` also omits requests, appends and moves of
 * the high watermark, which leaves the events that `marks` samples.
 */
export type Level = "notable" | "major" | "all";

export interface EventView {
  id: number;
  at_us: number;
  /** The node that emitted it, or null for a user's action. */
  node: NodeId | null;
  /** The trace event's name, or `Action`. */
  kind: string;
  partition: string | null;
  /** One sentence. */
  text: string;
  /** Why it happened. */
  cause: string;
  rule: string | null;
  tone: Tone;
  major: boolean;
}

export interface EventPage {
  total: number;
  /** The position of the first event in `events`. */
  from: number;
  /** The number of events at or before `at_us`. */
  reached: number;
  events: EventView[];
}

export interface EventDetail {
  event: EventView;
  rule: Rule | null;
  caused_by: EventView | null;
}

export interface Rule {
  id: string;
  title: string;
  text: string;
  /** Such as "KIP-101". */
  origin: string | null;
}

export interface Mark {
  id: number;
  at_us: number;
  text: string;
  tone: Tone;
}

export interface PartitionSummary {
  name: string;
  leader: NodeId | null;
  isr: NodeId[];
  replicas: NodeId[];
  /** As in the overview, but "no leader" in place of "offline". */
  health: string;
  tone: Tone;
}

// The overview. Unless a field says otherwise, null means that the source does not know it.

export interface Overview {
  /** Up to 5,000, by topic and index. */
  partitions: PartitionRow[];
  /** Those with members come first. */
  groups: GroupRow[] | null;
  /** Sentences on what is missing or out of date. */
  notes: string[];
}

export interface TopicView {
  name: string;
  partition_count: number;
  /** The first eight partitions. */
  logs: TopicLog[];
  /** The number of the producer that wrote last, if there are several. */
  producer: number | null;
  overview: Overview;
}

export interface TopicLog {
  /** The name of its row in the overview. */
  name: string;
  index: number;
  replicas: NodeId[];
  /** Whether the log has records before `records`. */
  has_older: boolean;
  /** The last four records of the leader, or of the longest log if there is no leader. */
  records: { offset: number; key: string | null; value: string | null; committed: boolean }[];
  /** The last four records of each entry of `replicas`. */
  copies: TopicLog["records"][];
  /** The offsets that the topic's last Produce response acknowledges here, with an exclusive end. */
  written: [number, number] | null;
  /** Likewise, those that a consumer got in the topic's last Fetch response. */
  read: [number, number] | null;
}

export interface PartitionRow {
  name: string;
  internal: boolean;
  /** Null for an offline partition. */
  leader: NodeId | null;
  isr: NodeId[] | null;
  /** The leader's. */
  high_watermark: number | null;
  /** `lag` is the leader's log end minus the follower's last fetch offset. */
  followers: { node: NodeId; lag: number | null; outage: "down" | "frozen" | null }[] | null;
  /**
   * "healthy", "degraded", "follower down", "follower frozen", "under-replicated", "below min ISR",
   * "leader down", "leader frozen" or "offline".
   */
  health: string | null;
  tone: Tone;
}

export interface GroupRow {
  id: string;
  /** Whether it is a share group, which has no committed offsets and so no `partitions`. */
  share: boolean;
  /** As ListGroups names it, such as "Stable". */
  state: string | null;
  tone: Tone;
  /** The generation, or the group epoch (KIP-848). */
  generation: number | null;
  coordinator: NodeId | null;
  /** Whether its coordinator is unavailable, so that this is its last known state. */
  stale: boolean;
  /** Up to 100. `assignment` is such as "orders [0–2, 5]", and empty without partitions. */
  members: { id: string; label: string; assignment: string | null }[];
  member_count: number;
  /** Those that are assigned or have a committed offset. If not all fit, those that lag most. */
  partitions: {
    name: string;
    /** The label of its owner, or null if it has none. */
    member: string | null;
    /** Null before the first commit. */
    committed: number | null;
    high_watermark: number | null;
    /** The high watermark minus the committed offset, and at least 0. */
    lag: number | null;
  }[];
  partition_count: number;
  /** The sum of the known lags. */
  lag: number | null;
  /** Whether the lag of a partition is unknown. */
  lag_incomplete: boolean;
}

// Records

export interface RecordDetail {
  contents: RecordContents | null;
  /** Why there are no contents. */
  unavailable: string | null;
  /** Without contents, the start of the value, if it was seen earlier. */
  excerpt: string | null;
}

/** Null means that the record has none. 64-bit numbers are decimal strings. */
export interface RecordContents {
  timestamp_ms: string | null;
  timestamp_type: "CreateTime" | "LogAppendTime";
  /** The codec of its batch, or "none". */
  compression: string;
  producer_id: string | null;
  producer_epoch: number | null;
  sequence: number | null;
  /** Whether it is a control record, such as a transaction marker. */
  control: boolean;
  key: Bytes | null;
  value: Bytes | null;
  /** The first 100. */
  headers: [name: Bytes, value: Bytes | null][];
  header_count: number;
}

/** The first 16 KiB of a key, a value or a part of a header. */
export interface Bytes {
  /** `hex` has two digits for each byte, with spaces between bytes. */
  encoding: "text" | "hex";
  data: string;
  shown_bytes: number;
  size_bytes: number;
}

// Client timelines

/** What happened to the clients from `from_us` to `at_us`. explore's report embeds one too. */
export interface ClientTimelines {
  /** The Unix time from which the other times count. Only real clusters have one. */
  origin_unix_us?: number;
  from_us: number;
  at_us: number;
  /** Those that have exited come last. */
  clients: ClientTimeline[];
  marks: ClusterMark[];
  /** What the timelines do not cover, one sentence each. */
  omissions: string[];
}

export interface ClientTimeline {
  id: string;
  /** Its `client.id`. */
  name: string;
  role: "producer" | "consumer" | "client";
  /** Such as "consumer in group billing". */
  description: string;
  status: { state: "stalled" | "active" | "idle" | "exited"; text: string; tone: Tone };
  /** Such as "2 errors", since the client appeared. A kind that did not occur is left out. */
  totals: [kind: ClientItem["kind"], tone: Tone, text: string][];
  items: ClientItem[];
}

/** Something that happened once, or repeatedly from `from_us` to `at_us`. */
export interface ClientItem {
  kind:
    | "error"
    | "retry"
    | "stall"
    | "duplicate"
    | "possible-duplicate"
    | "rewind"
    | "rebalance"
    | "commit"
    | "abort"
    | "write"
    | "read"
    | "outage"
    | "exit"
    | "note"
    | "redelivery"
    | "accept"
    | "release"
    | "reject";
  tone: Tone;
  from_us: number;
  at_us: number;
  text: string;
  detail: string | null;
  /** Whether it explains one of explore's findings. */
  evidence: boolean;
}

export interface ClusterMark {
  at_us: number;
  kind: "action" | "leader" | "program";
  /** What happened to the program. */
  change?: "started" | "killed" | "stopped" | "frozen" | "thawed" | { exited: unknown };
  text: string;
  evidence: boolean;
}

// Offline files

/** A JSON array, compressed with gzip and encoded in base64. */
export type Chunk = string;

/**
 * The recorded responses of a trace. The page answers its own requests by looking them up. Frames
 * have panels and the default window. A long trace keeps a sample of its frames, and says so in
 * `run.description`.
 */
export interface Archive {
  version: 1;
  hello: Hello;
  run: RunInfo;
  /** The number of items in each chunk but the last. */
  chunk_size: number;
  /** For each partition, `rows` has a list of `ArchivedRow` in order of time. */
  overview: { rows: Chunk; notes: string[] };
  /** The first one is the default. */
  partitions: {
    summary: PartitionSummary;
    /** The time of each frame, ascending. Show the last one at or before the cursor. */
    at_us: number[];
    /** Chunks of `Frame`. */
    frames: Chunk[];
    marks: Mark[];
  }[];
  /** Parallel arrays, in order of time. An event's id is its index. */
  events: {
    at_us: number[];
    /** An index into `partitions`, or -1 for an event of the cluster. */
    partition: number[];
    major: (0 | 1)[];
    notable: (0 | 1)[];
    /** Chunks of `EventView`, each with the id of the event that led to it. */
    chunks: Chunk[];
  };
  /** Chunks of `ClientTimelines`, and the time of each. Show the last one up to the cursor. */
  clients: { at_us: number[]; views: Chunk[] };
  rules: Record<string, Rule>;
}

/** A partition's row from a time on. It is null while the partition does not exist. */
export type ArchivedRow = [at_us: number, row: PartitionRow | null];

export type ArchivedEvent = EventView & { caused_by: number | null };
