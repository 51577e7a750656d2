/** The named limits of a replica, and the settings an operator may change. */
import type { Clock } from '#src/base/ports/clock.ts';

/** Milliseconds unless the name says otherwise. */
export interface ReplicaSettings {
  tickMs: number;
  heartbeatMs: number;
  /**
   * How linearizable reads are confirmed: by a round of heartbeats for the reads of each turn, or under the leader's lease. A lease relies
   * on clocks that run at about the same speed (LEASE_OF_ELECTION) and never stop. Clocks of real machines do, and there it is
   * always a round. All members must have the same.
   */
  reads: 'index' | 'lease';
  /** An election starts after this long without a leader, and … */
  electionMs: number;
  /** … a random time of up to this many times `electionMs`. */
  electionSpread: number;
  /** A leader whose disk write takes longer than this steps down (hashicorp/raft #503). A short spike must not cost the leadership. */
  diskHangMs: number;
  /**
   * After a power cut, a node whose last write was cut off waits this long for voters that may have the entry: as long as machines that got
   * their power back together may start apart. When the others continue without an absent voter, entries are lost that only it has and that
   * this disk has lost. But a disk loses an entry only if it breaks its sync promise, and a majority without a leader is an
   * outage: etcd does not wait.
   */
  doubtMs: number;
  /** A call waits this long for an election; less when no majority is in contact that could elect a leader (consensus/ticker.ts). */
  leaderWaitMs: number;
  /** History is kept this long … */
  retainMs: number;
  /** … or this many bytes of events, whichever is less. */
  retainBytes: number;
  compactionIntervalMs: number;
  /**
   * A snapshot is taken when the log since the last one has more entries than this, or more bytes than this and than the last snapshot: a
   * large state is not written again for a few changes.
   */
  snapshotEntries: number;
  snapshotBytes: number;
  /** A snapshot goes to a member at this pace, so that writes keep the disk and the network. */
  snapshotBytesPerSecond: number;
  /** Entries and bytes kept in memory behind a snapshot for followers that are a little slow. */
  trailingEntries: number;
  trailingBytes: number;
  /**
   * Bytes of the log kept in memory for a member that is catching up, whether there is a snapshot or not. Otherwise, under sustained
   * writes, it would come out of each snapshot behind the log, and need another one forever.
   */
  laggingBytes: number;
  /** The outcomes of a session are forgotten when it was not used for this long, far above every deadline of a write. */
  sessionIdleMs: number;
  /** The states of the replicas are compared after this … */
  checkMs: number;
  /** … or after this many entries, whichever is first; not when nothing was applied. */
  checkEntries: number;
  /** All bytes are compared after this, instead of the running hash. */
  deepCheckMs: number;
  /** A leader refuses proposals when this many bytes are not committed yet. */
  uncommittedBytesMax: number;
  /** The size of one message with entries; a single larger entry travels alone. */
  appendBytesMax: number;
}

export const DEFAULT_SETTINGS: ReplicaSettings = {
  tickMs: 10,
  heartbeatMs: 50,
  electionMs: 250,
  electionSpread: 1,
  reads: 'index',
  diskHangMs: 2000,
  doubtMs: 30_000,
  leaderWaitMs: 5000,
  retainMs: 5 * 60_000,
  retainBytes: 32 * 1024 * 1024,
  compactionIntervalMs: 10_000,
  snapshotEntries: 100_000,
  snapshotBytes: 64 * 1024 * 1024,
  snapshotBytesPerSecond: 64 * 1024 * 1024,
  trailingEntries: 5_000,
  trailingBytes: 16 * 1024 * 1024,
  laggingBytes: 512 * 1024 * 1024,
  sessionIdleMs: 10 * 60_000,
  checkMs: 60_000,
  checkEntries: 100_000,
  deepCheckMs: 30 * 60_000,
  uncommittedBytesMax: 64 * 1024 * 1024,
  appendBytesMax: 1024 * 1024,
};

/** The bounds on memory that a server with this much of it can afford. From 8 GiB on they are the defaults. */
export function settingsForMemory(memoryBytes: number): Partial<ReplicaSettings> {
  const within = (name: 'retainBytes' | 'trailingBytes' | 'snapshotBytes' | 'laggingBytes', part: number): number =>
    Math.min(DEFAULT_SETTINGS[name], Math.floor(memoryBytes * part));
  return {
    retainBytes: within('retainBytes', 1 / 32),
    trailingBytes: within('trailingBytes', 1 / 64),
    // A start reads the whole log since the last snapshot.
    snapshotBytes: within('snapshotBytes', 1 / 16),
    laggingBytes: within('laggingBytes', 1 / 16),
  };
}

/** The settings, as far as this clock allows them. */
export function settingsFor(clock: Clock, given: Partial<ReplicaSettings> = {}): ReplicaSettings {
  const settings = { ...DEFAULT_SETTINGS, ...given };
  return clock.neverStops === true ? settings : { ...settings, reads: 'index' };
}

/** While nothing happens heartbeats are this many times further apart: an idle node wakes for little else. */
export const RESTING_HEARTBEATS = 4;

/** A lease lasts this part of the shortest election timeout: a quarter of it for clocks that drift. */
export const LEASE_OF_ELECTION = 0.75;

/** The size of one entry; a single larger transaction travels alone. */
export const ENTRY_BYTES_MAX = 1024 * 1024;
/** The size of one `propose` call; above it REPLICA_TOO_LARGE. Objects are at most 1.5 MiB, as with etcd. */
export const PROPOSAL_BYTES_MAX = 2 * 1024 * 1024;
/** The number of transactions in one item. It bounds the results that one sequence stores. */
export const ITEM_TRANSACTIONS_MAX = 1024;
/** The number of calls, and their bytes, that wait on this node, with those in flight; above it REPLICA_OVERLOADED. */
export const QUEUE_CALLS_MAX = 20_000;
export const QUEUE_BYTES_MAX = 64 * 1024 * 1024;
/** The number of items in flight: far below the session's window of 1024 sequences, and few, so that waiting calls are joined. */
export const IN_FLIGHT_ITEMS_MAX = 64;
/**
 * Calls whose transactions have this many bytes on average are large. They enter the log only while those of this node that are in
 * flight stay within IN_FLIGHT_LARGE_BYTES_MAX, or alone. The log is applied in order, so that is all a small write may find before it.
 */
export const LARGE_TRANSACTION_BYTES = 32 * 1024;
export const IN_FLIGHT_LARGE_BYTES_MAX = 1024 * 1024;
/** Newest minus oldest sequence in flight; an item stuck in retries must not fall out of the session's window. */
export const IN_FLIGHT_SPAN_MAX = 512;
/** The number of transactions in flight: far below the results that a session remembers (SESSION_RESULTS_MAX). */
export const IN_FLIGHT_TRANSACTIONS_MAX = 8192;
/** Bytes of entries that this leader has proposed and not yet applied; above it proposals of other members get REPLICA_OVERLOADED. */
export const UNAPPLIED_BYTES_MAX = 32 * 1024 * 1024;
/** At most this many bytes of waiting writes go with the first entry of a new leader. */
export const FIRST_WRITES_BYTES_MAX = 256 * 1024;
/** The leader acknowledges a proposal of another member at once, so silence for this long means a lost link. */
export const FORWARD_TIMEOUT_MS = 1000;
/** After a refusal or a loss, try again after this. */
export const RETRY_PAUSE_MS = 20;
/** The leader has this long to answer a round of reads. */
export const READ_INDEX_TIMEOUT_MS = 1000;
/** The number of rounds of reads under way from this node; later readers wait for the next. */
export const READ_ROUNDS_MAX = 4;
/** The number of readers that wait on this node. */
export const READERS_MAX = 20_000;
/** Applying yields to other work after this. */
export const APPLY_SLICE_MS = 8;
/** On a small disk the history may take this part of the space: it goes into each snapshot, two of which have to fit alongside the log. */
export const RETAIN_PART_OF_SCARCE = 1 / 32;
export const RETAIN_BYTES_MIN = 1024 * 1024;
/** Under load the leader checks whether to compact each time that this part of `retainBytes` has been written. */
export const RETAIN_SLACK = 1 / 8;
/** Retention samples, one a second, cover the longest retention. */
export const SAMPLE_INTERVAL_MS = 1000;
export const SAMPLES_MAX = 3600;
/** The shortest timer delay: a shorter one could vanish when added to the time, and the timer would refire forever. */
export const REST_MS = 0.1;
/** When a member was silent for this long, the log that it needs may have left the memory, and it gets a snapshot. */
export const AWAY_MS = 60_000;
/** The log never grows beyond this without a snapshot, however big the state. */
export const LOG_BYTES_MAX = 512 * 1024 * 1024;
/** Bytes of a received snapshot that are checked, decoded and written in one turn: a few ms of work. */
export const SNAPSHOT_TURN_BYTES = 256 * 1024;
/**
 * A start reads the snapshot and then the log. When little has been written for SNAPSHOT_IDLE_MS, and the log is longer
 * than SNAPSHOT_IDLE_BYTES and this part of the last snapshot, there is time to make the next start short.
 */
export const SNAPSHOT_IDLE_MS = 1000;
export const SNAPSHOT_IDLE_BYTES = 8 * 1024 * 1024;
export const SNAPSHOT_IDLE_PART = 1 / 4;
/**
 * Two snapshots have to fit on the disk while a new one is taken. The log may take this part of the rest before a snapshot is due; the
 * remaining space is for writes meanwhile. The space is looked at after this many bytes of log, or this part of the last snapshot.
 */
export const LOG_PART_OF_SPACE = 1 / 4;
export const SPACE_LOOK_BYTES = 1024 * 1024;
export const SPACE_LOOK_PART = 1 / 8;
/** When fewer bytes than this are written in SNAPSHOT_IDLE_MS, there is time for a snapshot. */
export const SNAPSHOT_IDLE_WRITES = 256 * 1024;
/** Used instead of SNAPSHOT_REST_MS when there is little else to do. */
export const SNAPSHOT_IDLE_REST_MS = 1;
/**
 * The rest between two chunks (256 KiB, a few ms of work) of a snapshot that is being taken. The snapshot may last seconds, a write may
 * not.
 */
export const SNAPSHOT_REST_MS = 4;
/** The leader asks members for their release, while the cluster's command version is below its own. */
export const RELEASE_POLL_MS = 2000;
export const RELEASE_ASK_TIMEOUT_MS = 1000;
/** The leader looks for expired leases; LEASE_TTL_MS_MIN is a few of these. */
export const LEASE_LOOK_MS = 200;
/** The number of leases that one proposal revokes; the next look takes more. */
export const LEASE_REVOKES_MAX = 256;
export const LEASE_REVOKE_DEADLINE_MS = 2000;
/** The deadline for writing the floors of the kinds (store/snapshot-records.ts), before history is given up. */
export const FLOORS_DEADLINE_MS = 5000;
/** A comparison of states waits this long for the reports of the members. */
export const CHECK_ROUND_MS = 10_000;
/** The number of comparisons under way, and of remembered reports. */
export const CHECK_ROUNDS_MAX = 8;
/** Rest between two chunks of a deep hash. */
export const CHECK_REPORT_REST_MS = 15;
/** A diverged member asks for the leader's state again after this. */
export const REFILL_RETRY_MS = 200;
/** The time from the leader's first byte until the own log has everything that the leader's state holds. */
export const REFILL_TIMEOUT_MS = 60_000;
/**
 * The time between two signs of life of a snapshot's stream. A link may be dead without either side noticing, and a member that waits for
 * it refuses every other snapshot. The receiver's last answer comes when its disk has everything.
 */
export const SNAPSHOT_STALL_MS = 10_000;
export const SNAPSHOT_ANSWER_MS = 60_000;
/** The size of a received snapshot. A second one at the same time is refused. */
export const SNAPSHOT_BYTES_MAX = 4 * 1024 * 1024 * 1024;
/** The pause after the second failure in a row to give a member a snapshot. It doubles with each further failure, up to the maximum. */
export const SNAPSHOT_RETRY_MS = 50;
export const SNAPSHOT_RETRY_MS_MAX = 2000;
