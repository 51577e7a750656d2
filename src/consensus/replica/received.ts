/**
 * Checks what other members send before it is used. The wire proves who has sent a message, not that it makes sense. A message of a member
 * with another release, with broken memory, or in the hands of an attacker is refused (REPLICA_MESSAGE) and does not stop this node. Only
 * the form is checked: Raft does not withstand a member that keeps to it and lies.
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

/** The length of a name of a node or session, in characters. */
const NAME_MAX = 253;
const HASH_MAX = 128;
/** One frame of the wire holds fewer items. */
const ITEMS_MAX = 65_536;

/** Between members that compare their states. `report`: to the leader. `diverged`: to a member whose state at the index is not the majority's. */
export type CheckMessage =
  | { type: 'report'; index: number; term: number; hash: string }
  | { type: 'diverged'; index: number; term: number; hash: string; expected: string };

/** The request of a member to the leader, by `replica.propose`: encoded items, or a session to open. */
export type ProposalMessage = {
  items: Uint8Array[];
  open?: string;
  /** The highest command version that an item needs; 1 when absent. */
  version?: CommandVersion;
};

/** What a member can apply. `hold`: an operator has lowered the version, so this member wants no higher one. */
export type Release = { commands: CommandRange; hold?: number };

/** The header of the stream of a snapshot. */
export type SnapshotHeader = { term: number; meta: SnapshotMeta } & SnapshotOffer;
/** The header of the request for a state, which must have at least these entries. */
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

/** Check the value by the shape for its `type`. */
function judgedBy<T>(what: string, value: unknown, shapes: Readonly<Record<string, Shape>>): T {
  const type = typeof value === 'object' && value !== null ? (value as { type?: unknown }).type : undefined;
  const shape = typeof type === 'string' && Object.hasOwn(shapes, type) ? shapes[type] : undefined;
  if (shape === undefined) refuse(what, 'type');
  return judged(`${what} '${String(type)}'`, value, shape);
}

export const checkedRaft = (value: unknown): Message => judgedBy('a message of consensus', value, RAFT);
export const checkedCheck = (value: unknown): CheckMessage => judgedBy('a message about states', value, CHECK);

/**
 * Check a proposal. An entry that cannot be decoded would stop every member, and again at each start, so its items are checked here first.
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
