/** The fixed limits of a replica, and the settings that an operator may change. */
import type { Clock } from '#src/base/ports/clock.ts';
import { ELECTION_STRETCH_MAX } from '#src/consensus/raft/core.ts';

/** The settings of a replica. Times are in milliseconds unless the name says otherwise. */
export interface ReplicaSettings {
  tickMs: number;
  heartbeatMs: number;
  /**
   * How linearizable reads are confirmed: by one heartbeat round for each turn's reads, or under the leader's lease. A
   * lease relies on clocks that run at about the same speed (`LEADER_LEASE_FRACTION`) and never stop. Real machines' clocks
   * can stop, so they always use a heartbeat round. All members must use the same mode.
   */
  reads: 'index' | 'lease';
  /** The minimum time without a leader before an election starts. */
  electionMs: number;
  /** The maximum random addition to the election timeout, as a multiple of `electionMs`. */
  electionSpread: number;
  /**
   * Slow disks, distant members and load lengthen `electionMs`, and load also `diskHangMs`, up to this factor. It is at
   * most 4, and 1 keeps both as they are set.
   */
  timeoutStretchMax: number;
  /** A leader whose disk write takes longer than this steps down (hashicorp/raft #503). A short spike must not cost the leadership. */
  diskHangMs: number;
  /**
   * After a power failure, how long a node with a torn last write waits for voters that may have the entry, counted
   * while a majority is in contact. It covers the difference in boot time between machines whose power returned together. If the cluster continues without an
   * absent voter, any entry that this disk lost and only that voter has is gone. The wait is bounded anyway, because a
   * disk loses an entry only if it breaks its sync guarantee, whereas a majority without a leader is an outage. etcd
   * does not wait at all.
   */
  doubtMs: number;
  /**
   * How long a call waits for an election. It waits less if no majority that could elect a leader is in contact
   * (consensus/leader-wait.ts).
   */
  leaderWaitMs: number;
  /** How long the event history is retained, unless `retainBytes` is reached first. */
  retainMs: number;
  /** The maximum size of the retained event history. */
  retainBytes: number;
  compactionIntervalMs: number;
  /**
   * A snapshot is taken when the log since the last one exceeds `snapshotEntries`, or exceeds both `snapshotBytes` and
   * the last snapshot's size, so that a large state is not rewritten for a few changes.
   */
  snapshotEntries: number;
  snapshotBytes: number;
  /** The rate limit for sending a snapshot to a member, which leaves disk and network capacity for writes. */
  snapshotBytesPerSecond: number;
  /** The entries and bytes before a snapshot that stay in memory for slightly slow followers. */
  trailingEntries: number;
  trailingBytes: number;
  /**
   * The bytes of log that stay in memory for a member that is catching up, regardless of snapshots. Without this, under
   * sustained writes the member would already be behind the log after each snapshot, and would need new snapshots
   * forever.
   */
  laggingBytes: number;
  /**
   * A session's outcomes are discarded once it has been unused for this long, which is far above any write's deadline.
   */
  sessionIdleMs: number;
  /** The interval at which the replicas' states are compared, unless `checkEntries` is reached first. */
  checkMs: number;
  /** The number of applied entries after which the states are compared. No comparison runs if nothing was applied. */
  checkEntries: number;
  /** The interval at which a hash of all bytes is compared instead of the running hash. */
  deepCheckMs: number;
  /** A leader rejects proposals while this many bytes are uncommitted. */
  uncommittedBytesMax: number;
  /** The maximum size of the entries in one append message. A larger entry is sent alone. */
  appendBytesMax: number;
}

/**
 * The size up to which calls are combined into an entry, and entries into a message. A member hears nothing of its leader
 * while one message is on the link, so that must take less than an election timeout: 0.1 s at 5 Mbit/s.
 */
export const BATCH_BYTES_TARGET = 64 * 1024;

export const DEFAULT_REPLICA_SETTINGS: ReplicaSettings = {
  tickMs: 10,
  heartbeatMs: 50,
  electionMs: 250,
  electionSpread: 1,
  timeoutStretchMax: ELECTION_STRETCH_MAX,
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
  appendBytesMax: BATCH_BYTES_TARGET,
};

/** Returns the memory limits that suit a server with this much memory. From 8 GiB on, they equal the defaults. */
export function replicaLimitsForMemory(memoryBytes: number): Partial<ReplicaSettings> {
  const within = (name: 'retainBytes' | 'trailingBytes' | 'snapshotBytes' | 'laggingBytes', part: number): number =>
    Math.min(DEFAULT_REPLICA_SETTINGS[name], Math.floor(memoryBytes * part));
  return {
    retainBytes: within('retainBytes', 1 / 32),
    trailingBytes: within('trailingBytes', 1 / 64),
    // This limit affects memory too, because startup reads the whole log since the last snapshot.
    snapshotBytes: within('snapshotBytes', 1 / 16),
    laggingBytes: within('laggingBytes', 1 / 16),
  };
}

/** Returns the settings with their defaults. Lease reads are disabled unless the clock never stops. */
export function resolveReplicaSettings(clock: Clock, given: Partial<ReplicaSettings> = {}): ReplicaSettings {
  const settings = { ...DEFAULT_REPLICA_SETTINGS, ...given };
  return clock.neverStops === true ? settings : { ...settings, reads: 'index' };
}

/**
 * The factor by which the heartbeat interval grows while the cluster is idle. Heartbeats are most of what wakes an idle
 * node.
 */
export const IDLE_HEARTBEAT_FACTOR = 4;

/**
 * The duration of a leader lease, as a fraction of the shortest election timeout. The remaining quarter allows for
 * clock drift.
 */
export const LEADER_LEASE_FRACTION = 0.75;

/** A large log entry. Earlier releases combined calls up to this size. */
export const RAFT_ENTRY_BYTES_MAX = 1024 * 1024;
/**
 * The maximum size of one `propose` call; larger ones fail with REPLICA_TOO_LARGE. Objects are at most 1.5 MiB, as with
 * etcd.
 */
export const PROPOSAL_BYTES_MAX = 2 * 1024 * 1024;
/**
 * The maximum number of transactions in one batch item. It bounds the results that are stored for one sequence number.
 */
export const BATCH_ITEM_TRANSACTIONS_MAX = 1024;
/**
 * The maximum number and total size of this node's pending write calls, including those in flight. Further calls fail
 * with REPLICA_OVERLOADED.
 */
export const PROPOSAL_QUEUE_CALLS_MAX = 20_000;
export const PROPOSAL_QUEUE_BYTES_MAX = 64 * 1024 * 1024;
/**
 * The maximum number of batch items in flight. It is far below the session's window of 1024 sequence numbers, and
 * small, so that waiting calls are batched.
 */
export const IN_FLIGHT_BATCH_ITEMS_MAX = 64;
/**
 * The average transaction size from which a `propose` call is considered large. A large call is sent only if this node
 * has no other in flight, or if together they stay within IN_FLIGHT_LARGE_BYTES_MAX. The log is applied in order, so
 * this bounds how long a small write has to wait.
 */
export const LARGE_TRANSACTION_BYTES = 32 * 1024;
export const IN_FLIGHT_LARGE_BYTES_MAX = 1024 * 1024;
/**
 * The maximum distance between the newest and oldest sequence number in flight, so that an item stuck in retries does
 * not fall out of the session's window.
 */
export const IN_FLIGHT_SEQUENCE_SPAN_MAX = 512;
/**
 * The maximum number of transactions in flight. It is far below the number of results that a session remembers
 * (SESSION_RESULTS_MAX).
 */
export const IN_FLIGHT_TRANSACTIONS_MAX = 8192;
/**
 * The maximum bytes of entries that the leader has proposed but not yet applied. Above it, members' proposals fail with
 * REPLICA_OVERLOADED.
 */
export const UNAPPLIED_BYTES_MAX = 32 * 1024 * 1024;
/** The maximum bytes of waiting writes that are sent together with a new leader's first entry. */
export const NEW_LEADER_FIRST_BATCH_BYTES_MAX = 256 * 1024;
/**
 * The timeout for forwarding a proposal to the leader. The leader acknowledges it immediately, so this much silence
 * means a lost link.
 */
export const PROPOSAL_FORWARD_TIMEOUT_MS = 1000;
/**
 * That timeout grows by the time in which a link of this rate, 1 Mbit/s, carries the proposal. A large one would
 * otherwise be sent again while it is still on its way.
 */
export const SLOWEST_LINK_BYTES_PER_MS = 125;
/** A link that has brought this many bytes of entries within that timeout is busy, and not lost. */
export const BUSY_LINK_BYTES = 16 * 1024;
/** The delay before a retry after a rejection or a lost message. */
export const REPLICA_RETRY_DELAY_MS = 20;
/** The time that the leader has to answer a ReadIndex request. */
export const READ_INDEX_TIMEOUT_MS = 1000;
/** The maximum number of ReadIndex rounds in flight from this node. Later readers wait for the next round. */
export const READ_INDEX_ROUNDS_MAX = 4;
/** The maximum number of pending reads on this node. */
export const PENDING_READS_MAX = 20_000;
/** The time after which applying entries yields to other work. */
export const RAFT_APPLY_TIME_SLICE_MS = 8;
/**
 * The fraction of a small disk that the event history may use. The history is part of each snapshot, and two snapshots
 * must fit next to the log.
 */
export const SMALL_DISK_HISTORY_FRACTION = 1 / 32;
export const RETAINED_HISTORY_BYTES_MIN = 1024 * 1024;
/** Under load, the leader checks whether to compact each time that this fraction of `retainBytes` has been written. */
export const COMPACTION_CHECK_FRACTION = 1 / 8;
/** The interval and maximum number of retention samples. Together they cover the longest retention time. */
export const RETENTION_SAMPLE_INTERVAL_MS = 1000;
export const RETENTION_SAMPLES_MAX = 3600;
/** The shortest timer delay: a shorter one could vanish when added to the time, and the timer would refire forever. */
export const TIMER_DELAY_MS_MIN = 0.1;
/**
 * Once a member has been unresponsive for this long, the entries that it needs may be dropped from memory, and it is
 * then sent a snapshot.
 */
export const UNREACHABLE_MEMBER_RETAIN_MS = 60_000;
/** The maximum size of the log without a snapshot, however large the state is. */
export const RAFT_LOG_BYTES_MAX = 512 * 1024 * 1024;
/**
 * The bytes of a received snapshot that are checked, decoded and written in one event-loop turn, which takes a few ms.
 */
export const SNAPSHOT_BYTES_PER_LOOP_TURN = 256 * 1024;
/**
 * Thresholds for taking a snapshot while idle, which shortens the next startup because less log must be replayed. A
 * snapshot is taken if little was written for SNAPSHOT_IDLE_MS, and the log exceeds both SNAPSHOT_IDLE_BYTES and
 * SNAPSHOT_IDLE_FRACTION of the last snapshot.
 */
export const SNAPSHOT_IDLE_MS = 1000;
export const SNAPSHOT_IDLE_BYTES = 8 * 1024 * 1024;
export const SNAPSHOT_IDLE_FRACTION = 1 / 4;
/**
 * Two snapshots must fit on the disk while a new one is written. The log may use this fraction of the remaining space
 * before a snapshot is due; the rest is for writes in the meantime. Free space is checked after every
 * `DISK_SPACE_CHECK_BYTES` of log, or `DISK_SPACE_CHECK_FRACTION` of the last snapshot's size if that is more.
 */
export const LOG_DISK_SPACE_FRACTION = 1 / 4;
export const DISK_SPACE_CHECK_BYTES = 1024 * 1024;
export const DISK_SPACE_CHECK_FRACTION = 1 / 8;
/** The replica counts as idle if fewer than this many bytes are written in SNAPSHOT_IDLE_MS. */
export const IDLE_REPLICA_WRITTEN_BYTES_MAX = 256 * 1024;
/** The pause between snapshot chunks on an idle replica, used instead of `SNAPSHOT_CHUNK_PAUSE_MS`. */
export const SNAPSHOT_IDLE_CHUNK_PAUSE_MS = 1;
/**
 * The pause between two chunks (256 KiB, a few ms of work) of a snapshot that is being taken. The pauses may make a
 * snapshot take seconds, but they keep writes fast.
 */
export const SNAPSHOT_CHUNK_PAUSE_MS = 4;
/**
 * The interval at which the leader asks members for their supported versions, while the cluster's command version is
 * below its own.
 */
export const COMMAND_VERSION_POLL_MS = 2000;
export const COMMAND_VERSION_QUERY_TIMEOUT_MS = 1000;
/** The interval at which the leader checks for expired store leases. LEASE_TTL_MS_MIN is a few of these intervals. */
export const LEASE_EXPIRY_CHECK_MS = 200;
/** The maximum number of leases that one proposal revokes. The next check revokes more. */
export const LEASE_REVOKES_MAX = 256;
export const LEASE_REVOKE_DEADLINE_MS = 2000;
/** The deadline for writing the per-kind compaction floors (store/floors.ts) before the history is compacted. */
export const COMPACTION_FLOORS_DEADLINE_MS = 5000;
/** How long a state comparison waits for the members' reports. */
export const DIVERGENCE_CHECK_TIMEOUT_MS = 10_000;
/** The maximum number of state comparisons in progress, and of remembered reports. */
export const DIVERGENCE_CHECKS_MAX = 8;
/** The pause between two chunks while hashing the whole state. */
export const FULL_STATE_HASH_PAUSE_MS = 15;
/** The delay before a diverged member requests the leader's state again. */
export const STATE_RESYNC_RETRY_MS = 200;
/**
 * How long a diverged member that has received the leader's state waits for its own log to reach that state's index.
 */
export const STATE_RESYNC_TIMEOUT_MS = 60_000;
/**
 * The timeout for a snapshot stream that makes no progress. The receiver's final response, which comes once everything
 * is on its disk, has a longer timeout. The timeouts are needed because a link can die unnoticed, and a member that
 * waits on that link rejects every other snapshot.
 */
export const SNAPSHOT_STALL_MS = 10_000;
export const SNAPSHOT_ACK_TIMEOUT_MS = 60_000;
/** The maximum size of a received snapshot. Only one is received at a time. */
export const SNAPSHOT_BYTES_MAX = 4 * 1024 * 1024 * 1024;
/**
 * The delay after the second consecutive failure to send a member a snapshot. It doubles with each further failure, up
 * to the maximum.
 */
export const SNAPSHOT_RETRY_MS = 50;
export const SNAPSHOT_RETRY_MS_MAX = 2000;
