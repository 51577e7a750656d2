/**
 * Validates messages from other members before they are used. The peer links prove who sent a message, not that it is
 * well formed. A malformed message from another release, from broken memory or from an attacker is rejected
 * (REPLICA_MESSAGE) and does not stop this node. Only the form is checked: Raft does not tolerate a member that sends
 * well-formed lies.
 */
import { MEMBERS_MAX, REASON_LENGTH_MAX, REMOVED_MAX } from '#src/consensus/raft/configuration.ts';
import type { RaftMessage, SnapshotMeta } from '#src/consensus/raft/types.ts';
import { errorMessageOf, KontikiError } from '#src/base/errors.ts';
import {
  type FieldChecks,
  findInvalidField,
  isBytes,
  isBooleanValue,
  boundedListCheck,
  boundedMapCheck,
  isNonNegativeInteger,
  boundedStringCheck,
  objectShapeCheck,
  oneOfCheck,
  optionalCheck,
} from '#src/base/shape.ts';
import { checkEncodedBatchItem, type CommandVersionRange } from '#src/consensus/store/codec.ts';
import type { StoreCommandVersion } from '#src/base/store/command.ts';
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
export type DivergenceCheckMessage =
  | { type: 'report'; index: number; term: number; hash: string }
  | { type: 'diverged'; index: number; term: number; hash: string; expected: string };

/** A member's `replica.propose` request to the leader: encoded batch items, or a session to open. */
export type ProposalMessage = {
  items: Uint8Array[];
  open?: string;
  /** The highest command version that an item needs; 1 when absent. */
  version?: StoreCommandVersion;
};

/**
 * The command versions that a member supports. `hold` is set if an operator has lowered the version, so that this
 * member blocks any higher one.
 */
export type SupportedCommandVersions = { commands: CommandVersionRange; hold?: number };

/** The header of a snapshot stream. */
export type RaftSnapshotHeader = { term: number; meta: SnapshotMeta } & SnapshotOffer;
/** The header of a request for the leader's state, which must include the entries up to `atLeast`. */
export type StateResyncHeader = { atLeast: number };

const ENTRY: FieldChecks = {
  index: isNonNegativeInteger,
  term: isNonNegativeInteger,
  type: oneOfCheck('noop', 'command', 'configuration'),
  data: isBytes,
};

const NAMES = boundedListCheck(boundedStringCheck(NAME_MAX), MEMBERS_MAX);

const RAFT: Readonly<Record<RaftMessage['type'], FieldChecks>> = {
  vote: {
    term: isNonNegativeInteger,
    preVote: isBooleanValue,
    lastLogIndex: isNonNegativeInteger,
    lastLogTerm: isNonNegativeInteger,
    transfer: isBooleanValue,
    commitIndex: optionalCheck(isNonNegativeInteger),
    inquiry: optionalCheck(isNonNegativeInteger),
  },
  voteReply: {
    term: isNonNegativeInteger,
    preVote: isBooleanValue,
    granted: isBooleanValue,
    inquiry: optionalCheck(isNonNegativeInteger),
    lastLogIndex: optionalCheck(isNonNegativeInteger),
    lastLogTerm: optionalCheck(isNonNegativeInteger),
    voters: optionalCheck(NAMES),
    configuration: optionalCheck(objectShapeCheck({ voters: NAMES, votersOutgoing: NAMES })),
  },
  missing: {
    term: isNonNegativeInteger,
    prevIndex: isNonNegativeInteger,
    prevTerm: isNonNegativeInteger,
    entries: boundedListCheck(objectShapeCheck(ENTRY), ITEMS_MAX),
    lastLogIndex: isNonNegativeInteger,
    lastLogTerm: isNonNegativeInteger,
  },
  append: {
    term: isNonNegativeInteger,
    prevIndex: isNonNegativeInteger,
    prevTerm: isNonNegativeInteger,
    entries: boundedListCheck(objectShapeCheck(ENTRY), ITEMS_MAX),
    commitIndex: isNonNegativeInteger,
    generation: optionalCheck(isNonNegativeInteger),
    commitOnly: optionalCheck(isBooleanValue),
  },
  appendReply: {
    term: isNonNegativeInteger,
    rejected: isBooleanValue,
    index: isNonNegativeInteger,
    hintIndex: isNonNegativeInteger,
    hintTerm: isNonNegativeInteger,
    generation: optionalCheck(isNonNegativeInteger),
    impaired: optionalCheck(isBooleanValue),
  },
  heartbeat: {
    term: isNonNegativeInteger,
    commitIndex: isNonNegativeInteger,
    commitTerm: optionalCheck(isNonNegativeInteger),
    context: isNonNegativeInteger,
    restTicks: optionalCheck(isNonNegativeInteger),
  },
  heartbeatReply: { term: isNonNegativeInteger, context: isNonNegativeInteger, stalled: optionalCheck(isBooleanValue) },
  timeoutNow: { term: isNonNegativeInteger },
  readIndex: { term: isNonNegativeInteger, id: isNonNegativeInteger },
  readIndexReply: { term: isNonNegativeInteger, id: isNonNegativeInteger, index: isNonNegativeInteger },
};

const CHECK: Readonly<Record<DivergenceCheckMessage['type'], FieldChecks>> = {
  report: { index: isNonNegativeInteger, term: isNonNegativeInteger, hash: boundedStringCheck(HASH_MAX) },
  diverged: {
    index: isNonNegativeInteger,
    term: isNonNegativeInteger,
    hash: boundedStringCheck(HASH_MAX),
    expected: boundedStringCheck(HASH_MAX),
  },
};

const RELEASE: FieldChecks = {
  commands: objectShapeCheck({ min: isNonNegativeInteger, max: isNonNegativeInteger }),
  hold: optionalCheck(isNonNegativeInteger),
};

const PROPOSAL: FieldChecks = {
  items: boundedListCheck((item) => item instanceof Uint8Array && item.length > 0, ITEMS_MAX),
  open: optionalCheck(boundedStringCheck(NAME_MAX)),
  version: optionalCheck(oneOfCheck(1, 2)),
};

const CONFIGURATION: FieldChecks = {
  voters: NAMES,
  votersOutgoing: NAMES,
  learners: NAMES,
  addresses: boundedMapCheck(boundedStringCheck(NAME_MAX + 6), MEMBERS_MAX),
  reason: optionalCheck(boundedStringCheck(REASON_LENGTH_MAX)),
  removed: optionalCheck(boundedListCheck(boundedStringCheck(NAME_MAX), REMOVED_MAX)),
};

const SNAPSHOT: FieldChecks = {
  term: isNonNegativeInteger,
  meta: objectShapeCheck({
    index: isNonNegativeInteger,
    term: isNonNegativeInteger,
    configuration: objectShapeCheck(CONFIGURATION),
    configurationIndex: isNonNegativeInteger,
  }),
  bytes: isNonNegativeInteger,
  sha256: (value) => typeof value === 'string' && /^[0-9a-f]{64}$/.test(value),
};

function refuse(what: string, field: string): never {
  throw new KontikiError(
    'REPLICA_MESSAGE',
    `${what} is malformed: field '${field}' is missing or not what it must be`,
    'never',
  );
}

function judged<T>(what: string, value: unknown, shape: FieldChecks): T {
  const field = findInvalidField(value, shape);
  if (field !== undefined) refuse(what, field);
  return value as T;
}

/** Validates a value against the field checks for its `type`. */
function judgedBy<T>(what: string, value: unknown, shapes: Readonly<Record<string, FieldChecks>>): T {
  const type = typeof value === 'object' && value !== null ? (value as { type?: unknown }).type : undefined;
  const shape = typeof type === 'string' && Object.hasOwn(shapes, type) ? shapes[type] : undefined;
  if (shape === undefined) refuse(what, 'type');
  const field = findInvalidField(value, shape);
  if (field !== undefined) refuse(`${what} '${String(type)}'`, field);
  return value as T;
}

export const validateRaftMessage = (value: unknown): RaftMessage => judgedBy('a message of consensus', value, RAFT);
export const validateDivergenceCheckMessage = (value: unknown): DivergenceCheckMessage =>
  judgedBy('a message about states', value, CHECK);

/**
 * Validates a proposal, including its items. A committed entry that cannot be decoded would stop every member, and
 * would do so again at every restart.
 */
export function validateProposalMessage(value: unknown): ProposalMessage {
  const message = judged<ProposalMessage>('a proposal', value, PROPOSAL);
  try {
    for (const item of message.items) checkEncodedBatchItem(item, message.version ?? 1);
  } catch (error) {
    throw new KontikiError(
      'REPLICA_MESSAGE',
      `an item of a proposal is malformed: ${errorMessageOf(error)}`,
      'never',
      error,
    );
  }
  return message;
}

export const validateRaftSnapshotHeader = (value: unknown): RaftSnapshotHeader =>
  judged('the offer of a snapshot', value, SNAPSHOT);
export const validateSupportedVersions = (value: unknown): SupportedCommandVersions =>
  judged('the answer about a release', value, RELEASE);
export const validateStateResyncHeader = (value: unknown): StateResyncHeader =>
  judged('the request for a state', value, { atLeast: isNonNegativeInteger });
