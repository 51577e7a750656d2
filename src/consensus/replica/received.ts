/**
 * Validates messages from other members before they are used. The peer links prove who sent a message, not that it is
 * well formed. A malformed message from another release, from broken memory or from an attacker is rejected
 * (REPLICA_MESSAGE) and does not stop this node. Only the form is checked: Raft does not tolerate a member that sends
 * well-formed lies.
 */
import { MEMBERS_MAX, REASON_LENGTH_MAX, REMOVED_MAX } from '#src/consensus/raft/configuration.ts';
import type { Message, SnapshotMeta } from '#src/consensus/raft/types.ts';
import { Fault, messageOf } from '#src/base/fault.ts';
import {
  isBytes,
  isCount,
  isFlag,
  isListOf,
  isMapOf,
  isOneOf,
  isShaped,
  isText,
  misfit,
  optional,
  type Shape,
} from '#src/base/shape.ts';
import { checkItem, type CommandRange } from '#src/consensus/store/codec.ts';
import type { CommandVersion } from '#src/base/store/command.ts';
import type { SnapshotOffer } from '#src/consensus/wal/wal.ts';

/** The maximum length of a node or session name, in characters. */
const NAME_MAX = 253;
const HASH_MAX = 128;
/** The maximum length of a list in a message. A single frame cannot hold this many items. */
const ITEMS_MAX = 65_536;

/**
 * A message of the state comparison. `report` goes to the leader; `diverged` goes to a member whose state at the index
 * differs from the majority's.
 */
export type CheckMessage =
  | { type: 'report'; index: number; term: number; hash: string }
  | { type: 'diverged'; index: number; term: number; hash: string; expected: string };

/** A member's `replica.propose` request to the leader: encoded batch items, or a session to open. */
export type ProposalMessage = {
  items: Uint8Array[];
  open?: string;
  /** The highest command version that an item needs; 1 when absent. */
  version?: CommandVersion;
};

/**
 * The command versions that a member supports. `hold` is set if an operator has lowered the version, so that this
 * member blocks any higher one.
 */
export type Release = { commands: CommandRange; hold?: number };

/** The header of a snapshot stream. */
export type SnapshotHeader = { term: number; meta: SnapshotMeta } & SnapshotOffer;
/** The header of a request for the leader's state, which must include the entries up to `atLeast`. */
export type RefillHeader = { atLeast: number };

const ENTRY: Shape = {
  index: isCount,
  term: isCount,
  type: isOneOf('noop', 'command', 'configuration'),
  data: isBytes,
};

const RAFT: Readonly<Record<Message['type'], Shape>> = {
  vote: {
    term: isCount,
    preVote: isFlag,
    lastLogIndex: isCount,
    lastLogTerm: isCount,
    transfer: isFlag,
    commitIndex: optional(isCount),
    inquiry: optional(isCount),
  },
  voteReply: {
    term: isCount,
    preVote: isFlag,
    granted: isFlag,
    inquiry: optional(isCount),
    lastLogIndex: optional(isCount),
    lastLogTerm: optional(isCount),
    voters: optional(isListOf(isText(NAME_MAX), MEMBERS_MAX)),
  },
  missing: {
    term: isCount,
    prevIndex: isCount,
    prevTerm: isCount,
    entries: isListOf(isShaped(ENTRY), ITEMS_MAX),
    lastLogIndex: isCount,
    lastLogTerm: isCount,
  },
  append: {
    term: isCount,
    prevIndex: isCount,
    prevTerm: isCount,
    entries: isListOf(isShaped(ENTRY), ITEMS_MAX),
    commitIndex: isCount,
    generation: optional(isCount),
  },
  appendReply: {
    term: isCount,
    rejected: isFlag,
    index: isCount,
    hintIndex: isCount,
    hintTerm: isCount,
    generation: optional(isCount),
    impaired: optional(isFlag),
  },
  heartbeat: {
    term: isCount,
    commitIndex: isCount,
    commitTerm: optional(isCount),
    context: isCount,
    restTicks: optional(isCount),
  },
  heartbeatReply: { term: isCount, context: isCount, stalled: optional(isFlag) },
  timeoutNow: { term: isCount },
  readIndex: { term: isCount, id: isCount },
  readIndexReply: { term: isCount, id: isCount, index: isCount },
};

const CHECK: Readonly<Record<CheckMessage['type'], Shape>> = {
  report: { index: isCount, term: isCount, hash: isText(HASH_MAX) },
  diverged: { index: isCount, term: isCount, hash: isText(HASH_MAX), expected: isText(HASH_MAX) },
};

const RELEASE: Shape = { commands: isShaped({ min: isCount, max: isCount }), hold: optional(isCount) };

const PROPOSAL: Shape = {
  items: isListOf((item) => item instanceof Uint8Array && item.length > 0, ITEMS_MAX),
  open: optional(isText(NAME_MAX)),
  version: optional(isOneOf(1, 2)),
};

const NAMES = isListOf(isText(NAME_MAX), MEMBERS_MAX);
const CONFIGURATION: Shape = {
  voters: NAMES,
  votersOutgoing: NAMES,
  learners: NAMES,
  addresses: isMapOf(isText(NAME_MAX + 6), MEMBERS_MAX),
  reason: optional(isText(REASON_LENGTH_MAX)),
  removed: optional(isListOf(isText(NAME_MAX), REMOVED_MAX)),
};

const SNAPSHOT: Shape = {
  term: isCount,
  meta: isShaped({
    index: isCount,
    term: isCount,
    configuration: isShaped(CONFIGURATION),
    configurationIndex: isCount,
  }),
  bytes: isCount,
  sha256: (value) => typeof value === 'string' && /^[0-9a-f]{64}$/.test(value),
};

function refuse(what: string, field: string): never {
  throw new Fault(
    'REPLICA_MESSAGE',
    `${what} is malformed: field '${field}' is missing or not what it must be`,
    'never',
  );
}

function judged<T>(what: string, value: unknown, shape: Shape): T {
  const field = misfit(value, shape);
  if (field !== undefined) refuse(what, field);
  return value as T;
}

/** Validates a value against the field checks for its `type`. */
function judgedBy<T>(what: string, value: unknown, shapes: Readonly<Record<string, Shape>>): T {
  const type = typeof value === 'object' && value !== null ? (value as { type?: unknown }).type : undefined;
  const shape = typeof type === 'string' && Object.hasOwn(shapes, type) ? shapes[type] : undefined;
  if (shape === undefined) refuse(what, 'type');
  return judged(`${what} '${String(type)}'`, value, shape);
}

export const checkedRaft = (value: unknown): Message => judgedBy('a message of consensus', value, RAFT);
export const checkedCheck = (value: unknown): CheckMessage => judgedBy('a message about states', value, CHECK);

/**
 * Validates a proposal, including its items. A committed entry that cannot be decoded would stop every member, and
 * would do so again at every restart.
 */
export function checkedProposal(value: unknown): ProposalMessage {
  const message = judged<ProposalMessage>('a proposal', value, PROPOSAL);
  try {
    for (const item of message.items) checkItem(item, message.version ?? 1);
  } catch (error) {
    throw new Fault('REPLICA_MESSAGE', `an item of a proposal is malformed: ${messageOf(error)}`, 'never', error);
  }
  return message;
}

export const checkedSnapshot = (value: unknown): SnapshotHeader => judged('the offer of a snapshot', value, SNAPSHOT);
export const checkedRelease = (value: unknown): Release => judged('the answer about a release', value, RELEASE);
export const checkedRefill = (value: unknown): RefillHeader =>
  judged('the request for a state', value, { atLeast: isCount });
