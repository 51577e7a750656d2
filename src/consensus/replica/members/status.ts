/** The status of a replica, for display and for the voter manager (src/cluster). Pure. */
import type { Raft } from '#src/consensus/raft/raft.ts';
import type { Configuration, NodeId } from '#src/consensus/raft/types.ts';
import type { Store } from '#src/consensus/store/store.ts';
import { confirmedAgoMs } from '../reads/reads.ts';

export interface ReplicaStatus {
  self: NodeId;
  role: 'leader' | 'follower' | 'candidate' | 'preCandidate' | 'learner' | 'stopped';
  term: number;
  leader: NodeId | undefined;
  commitIndex: number;
  appliedIndex: number;
  lastIndex: number;
  revision: number;
  compactedRevision: number;
  voters: NodeId[];
  /** While voters are being changed: the voters before the change, of which a majority must agree, too. */
  votersOutgoing: NodeId[];
  learners: NodeId[];
  /** Members that leave when the change under way is committed. Until then each may be needed for that, and is let in. */
  leaving: NodeId[];
  addresses: Record<NodeId, string>;
  /** The disk has lost acknowledged entries. Until the leader has refilled this member, it votes only for members that have all of them. */
  impaired: boolean;
  /** The reason of the last change of members, and the ids of members that were removed and may not come back. */
  reason: string | undefined;
  removed: NodeId[];
  /** Only on the leader, by member: its matchIndex, whether that is enough to become a voter, and ms since it last answered. */
  progress: Record<NodeId, { matchIndex: number; caughtUp: boolean; lastContactMs: number }>;
  /** Monotonic ms since a quorum last confirmed this state (leader: contact; follower: heartbeat). */
  confirmedAgoMs: number | undefined;
  /**
   * Problems that an operator must know, in sentences that begin with a stable name. `diverged`: this node's own state is not to
   * be trusted.
   */
  alarms: string[];
  diverged: boolean;
  /** Why the log of this node takes nothing now. It cannot follow, and clients should ask another node. This is among the alarms, too. */
  stalled: string | undefined;
  /** The disk is full, and the log continues only in files that it has already. Nodes report it; a replica alone does not know. */
  isDiskFull?: true;
  /** While nobody leads: why this node may be of no help in an election. */
  hindered?: string | undefined;
  /** After this silence the node asks for votes at the earliest: as configured, or stretched for slow disks and links. */
  electionMs: number;
  /** The slowest of the last writes to this node's disk; absent from earlier releases. */
  slowestSyncMs?: number;
  /** The usual one; absent from earlier releases, and until there were some writes. */
  usualSyncMs?: number;
  /** From here to the slowest member of the quickest majority of voters and back; absent from earlier releases. */
  roundTripMs?: number;
  /** The cluster's command version, and the versions that this program can apply. */
  commandVersion: number;
  commands: { min: number; max: number };
}

/**
 * A learner this close behind has caught up (docs/developers/raft-traps.md A3.11). The number of entries alone says little: one may hold a megabyte.
 */
const CAUGHT_UP_ENTRIES = 64;
const CAUGHT_UP_BYTES = 8 * 1024 * 1024;

export function statusOf(options: {
  raft: Raft;
  store: Store;
  appliedIndex: number;
  tickMs: number;
  slowestSyncMs: number;
  usualSyncMs: number | undefined;
  roundTripMs: number;
  stopped: boolean;
  stalled: string | undefined;
  /** Why this node's own state is in doubt. */
  ownAlarm: string | undefined;
  /** The differences between the states of the members, as far as this leader knows. */
  alarm: string | undefined;
  /** Why this leader cannot give other members the snapshot that they need. */
  withholds: string | undefined;
}): ReplicaStatus {
  const { raft, store, tickMs } = options;
  const { configuration } = raft;
  const doubt = doubtOf(raft);
  const progress: ReplicaStatus['progress'] = {};
  for (const [id, { matchIndex }] of raft.progress) {
    progress[id] = {
      matchIndex,
      caughtUp: hasCaughtUp(raft, matchIndex),
      lastContactMs: raft.contactTicks(id) * tickMs,
    };
  }
  return {
    self: raft.id,
    role: options.stopped ? 'stopped' : roleOf(raft),
    term: raft.currentTerm,
    leader: raft.leader,
    commitIndex: raft.commitIndex,
    appliedIndex: options.appliedIndex,
    lastIndex: raft.log.lastIndex,
    revision: store.revision,
    compactedRevision: store.compactedRevision,
    voters: [...configuration.voters],
    votersOutgoing: [...configuration.votersOutgoing],
    learners: [...configuration.learners],
    leaving: leavingOf(configuration),
    addresses: { ...configuration.addresses },
    impaired: raft.impaired,
    reason: configuration.reason,
    removed: [...(configuration.removed ?? [])],
    progress,
    confirmedAgoMs: confirmedAgoMs(raft, tickMs),
    alarms: [options.ownAlarm, options.stalled, options.withholds, options.alarm, doubt].filter(
      (one) => one !== undefined,
    ),
    stalled: options.stalled,
    hindered: raft.leader === undefined ? (options.stalled ?? damageOf(raft) ?? doubt) : undefined,
    diverged: options.ownAlarm !== undefined,
    electionMs: raft.electionTicks * tickMs,
    slowestSyncMs: options.slowestSyncMs,
    roundTripMs: options.roundTripMs,
    ...(options.usualSyncMs === undefined ? {} : { usualSyncMs: options.usualSyncMs }),
    commandVersion: store.commandVersion,
    commands: { ...store.commands },
  };
}

/** A quorum may be there and elect nobody for as long as the member with the missing entries is away. */
function damageOf(raft: Raft): string | undefined {
  if (!raft.impaired) return undefined;
  return (
    'its log was damaged, and until a leader has refilled it, it votes only for members that have all it may have lost; ' +
    'start the voters that are away'
  );
}

/** A quorum may be there and elect nobody for minutes: the status must not say that a leader is about to be elected. */
function doubtOf(raft: Raft): string | undefined {
  if (raft.leader !== undefined || raft.doubt === undefined) return undefined;
  return (
    'LAST_WRITE_TORN: this node votes only for members that have its last write, until the other voters have shown that nothing ' +
    'hangs on it, or times.powerCutWaitMs is over; start those that are away'
  );
}

function leavingOf({ voters, votersOutgoing, learners }: Configuration): NodeId[] {
  return votersOutgoing.filter((id) => !voters.includes(id) && !learners.includes(id));
}

function hasCaughtUp({ log, commitIndex }: Raft, matchIndex: number): boolean {
  // It has never answered. In a young cluster it would get a vote all the same, and take the majority with it if it never does.
  if (matchIndex === 0) return false;
  if (matchIndex + CAUGHT_UP_ENTRIES < commitIndex || matchIndex < log.firstIndex - 1) return false;
  let bytes = 0;
  for (let index = matchIndex + 1; index <= commitIndex; index += 1) bytes += log.entryAt(index)?.data.length ?? 0;
  return bytes <= CAUGHT_UP_BYTES;
}

function roleOf(raft: Raft): ReplicaStatus['role'] {
  const isLearner = raft.configuration.learners.includes(raft.id);
  return raft.role === 'follower' && isLearner ? 'learner' : raft.role;
}
