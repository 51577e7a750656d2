/**
 * The data that crosses the borders of the consensus core: what is stored and what is sent. Plain objects of numbers, strings, booleans and
 * bytes, which msgpack carries as they are. Indexes and terms are integers below 2^53; index 0 and term 0 mean "before the first entry".
 */
export type NodeId = string;

export type Entry = {
  index: number;
  term: number;
  /** `configuration` entries hold an encoded Configuration and take effect on append (Ongaro thesis §4.1). */
  type: 'noop' | 'command' | 'configuration';
  data: Uint8Array;
};

/** Durable before any reply that depends on it leaves (Raft §5.2, figure 2). */
export type HardState = {
  currentTerm: number;
  votedFor: NodeId | undefined;
  /** Highest index known committed; a hint after restart, and the line between torn tail and corruption. */
  commitIndex: number;
};

/** Joint consensus (Raft §6): while `votersOutgoing` is not empty both majorities are needed. */
export type Configuration = {
  voters: NodeId[];
  votersOutgoing: NodeId[];
  learners: NodeId[];
  /** Peer addresses (host:port) by id, of every member. */
  addresses: Record<NodeId, string>;
  /** The human-readable reason for the change that made it. */
  reason?: string;
  /** The ids of removed members, oldest first. They may not come back: a copy of their disk would vote twice (A3.12). */
  removed?: NodeId[];
};

export type SnapshotMeta = {
  /** The last entry the snapshot replaces. */
  index: number;
  term: number;
  configuration: Configuration;
  /** Index of the entry that made `configuration`. */
  configurationIndex: number;
};

/** The messages between nodes. Each of them names the sender's term. */
export type Message =
  | {
      type: 'vote';
      term: number;
      preVote: boolean;
      lastLogIndex: number;
      lastLogTerm: number;
      transfer: boolean;
      /** Up to here the sender's log equals that of the receiver. Absent: the sender does not take the message `missing`. */
      commitIndex?: number;
      /** In a pre-vote: the sender does not campaign, it wants to know where the log ends (doubt.ts). */
      inquiry?: number;
    }
  | {
      type: 'voteReply';
      term: number;
      preVote: boolean;
      granted: boolean;
      inquiry?: number;
      /** The answer to an inquiry; absent when this member does not know what it had. */
      lastLogIndex?: number;
      lastLogTerm?: number;
      /** With that answer: the members that may vote according to this log. Older releases leave it out. */
      voters?: NodeId[];
    }
  /** From a voter, in the place of a refusal: the entries behind `prevIndex` that the candidate lacks (elections.ts). */
  | {
      type: 'missing';
      term: number;
      prevIndex: number;
      prevTerm: number;
      entries: Entry[];
      /** Where the sender's log ends. */
      lastLogIndex: number;
      lastLogTerm: number;
    }
  | {
      type: 'append';
      term: number;
      prevIndex: number;
      prevTerm: number;
      entries: Entry[];
      commitIndex: number;
      /** How often the leader had restarted sending to this member; the answer repeats it. */
      generation?: number;
    }
  | {
      type: 'appendReply';
      term: number;
      rejected: boolean;
      /** Accepted: the follower's log equals the leader's up to here, durably. Rejected: the prevIndex that did not fit. */
      index: number;
      /** Rejected: where the logs may still agree (the follower's last index of at most that term). */
      hintIndex: number;
      hintTerm: number;
      /** From the append that is answered; without one the answer is about the log as it is. */
      generation?: number;
      /** Rejected by a member that has lost acknowledged entries: what the leader knew of its log no longer holds. */
      impaired?: boolean;
    }
  /** `context` is the newest ReadIndex round; an answer confirms all rounds up to it. */
  | {
      type: 'heartbeat';
      term: number;
      commitIndex: number;
      /** The term of the entry at `commitIndex`: a member with another entry there has a disk that lost what it had acknowledged. */
      commitTerm?: number;
      context: number;
      /** While nothing happens the next heartbeat comes after this many ticks, unless something does. */
      restTicks?: number;
    }
  /** `stalled`: the member's disk hangs. The replica sets and reads it. */
  | { type: 'heartbeatReply'; term: number; context: number; stalled?: boolean }
  | { type: 'timeoutNow'; term: number }
  | { type: 'readIndex'; term: number; id: number }
  | { type: 'readIndexReply'; term: number; id: number; index: number };

export type Role = 'follower' | 'preCandidate' | 'candidate' | 'leader';

export type ConfigurationChange = (
  | { type: 'addLearner'; id: NodeId; address: string }
  | { type: 'promote'; id: NodeId }
  | { type: 'demote'; id: NodeId }
  | { type: 'remove'; id: NodeId }
  | { type: 'setAddress'; id: NodeId; address: string }
  /** Exactly these vote afterwards; the other voters become learners. All at once, through one joint configuration (Raft §6). */
  | { type: 'setVoters'; voters: NodeId[] }
) & {
  /** Kept in the log with the change; at most REASON_LENGTH_MAX characters. */
  reason?: string;
};

/** The work that the caller has to do now. Readies are persisted in the order in which they were given. */
export type Ready = {
  /** To be given to `persisted`; ascending. */
  id: number;
  /** Present when term, vote or entries have to be durable; carries the commit index along. */
  hardState: HardState | undefined;
  /** Entries to append. Where the log has an entry at such an index already, it is cut there first. */
  entries: Entry[];
  /** Messages that may leave at once, before this member's disk has synced. */
  messages: { to: NodeId; message: Message }[];
  /** Messages that may leave only when this ready and all before it are durable. */
  messagesAfterPersist: { to: NodeId; message: Message }[];
  /** Entries to apply, in order; call `applied` afterwards. */
  committed: Entry[];
  /** Reads that are confirmed: answer them once `index` is applied. */
  reads: { id: number; index: number }[];
  /** Members that need entries which are compacted away: send them a snapshot, then call `snapshotSent`. */
  snapshotsFor: NodeId[];
  /** Present when role, leader or term have changed. */
  soft: { role: Role; leader: NodeId | undefined; term: number } | undefined;
};
