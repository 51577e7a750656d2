/**
 * The configurations and steps of the Raft simulation (`--world core`) as plain data, and how a configuration is drawn.
 */
import type { ConfigurationChange, NodeId } from '#src/consensus/raft/types.ts';
import type { Prng } from '#src/sim/random.ts';
import { SHIPPED_SHARE } from '#src/sim/shipped.ts';
import type { DeliverMessageStep } from '../../mail.ts';

/** The optional features of a setup in the simulator's search, beyond elections and messages. */
export const RAFT_SIM_FEATURES = [
  'proposals',
  'heartbeats',
  'changes',
  'snapshots',
  'transfers',
  'reads',
  'crashes',
  /** A write becomes durable in a separate step, alone or batched with others. */
  'slow disks',
  /** Each message carries only one entry. */
  'small messages',
  /** The power can fail in the middle of a write. */
  'torn writes',
  /** One disk, once, loses the last batch that it reported as durable. The start of the batch remains readable. */
  'a lost write',
  /** Disks lose entries, and the member detects this at its next start. */
  'damage',
  'no pre-vote',
  /** Enables the rule `completes`, under which voters send a candidate its missing entries. */
  'missing',
  /** All members share one clock. Otherwise any timer may fire at any moment. */
  'one clock',
  'leases',
] as const;
export type RaftSimFeature = (typeof RAFT_SIM_FEATURES)[number];

export interface RaftSimSetup {
  voters: number;
  learners: number;
  /** The number of members with an empty disk that a leader may add. */
  joiners: number;
  /** The members that run an older release. */
  older: NodeId[];
  features: RaftSimFeature[];
  termMax: number;
  entriesMax: number;
  /** The maximum total number of crashes. */
  crashesMax: number;
  /** The relative effort that the simulator's search spends on this setup (see `effortFor`). The default is 1. */
  effort?: number;
  /** If true, the cores have the timeouts and limits of a release, on a common clock. */
  shipped?: boolean;
}

/** An action on one member. */
export type RaftSimMemberAction = { on: NodeId } & (
  | { do: 'time-out' | 'tick' | 'lose-leader' | 'step-down' | 'propose' | 'snapshot' }
  | { do: 'read'; count?: number }
  | { do: 'sync' | 'sync-all' | 'install' | 'crash' | 'tear-write' | 'lose-write' }
  | { do: 'damage'; entries: number }
  | { do: 'transfer' | 'lose-link'; to: NodeId }
  | { do: 'change'; change: ConfigurationChange }
);

/** A step that ends all faults, after which the group must commit. */
export interface RaftSimHealStep {
  do: 'heal';
  /** If set, only the links to this member work. */
  hub?: NodeId;
  /** These members stay down, if the others are a quorum. */
  down?: NodeId[];
  /** This member is alone at first, for longer than it waits for a silent voter after a torn write. */
  early?: NodeId;
  /** If true, the messages in flight are lost, and only retries replace them. */
  dropsMail?: boolean;
}

/**
 * A step in which a replaced leader receives reads but no messages. It may follow a healing step; no other kind of step
 * follows it.
 */
export interface StaleLeaderReadStep {
  do: 'read-late';
  on: NodeId;
}

export type RaftSimStep = RaftSimMemberAction | DeliverMessageStep | RaftSimHealStep | StaleLeaderReadStep;

export const raftSimMemberIds = ({ voters, learners, joiners }: RaftSimSetup): NodeId[] =>
  Array.from({ length: voters + learners + joiners }, (_, i) => `n${i + 1}`);

/**
 * A theme: an area of the Raft protocol on which a search setup focuses, with the probabilities of its features and the
 * relevant group sizes.
 */
interface Theme {
  chances: Partial<Record<RaftSimFeature, number>>;
  voters: readonly number[];
  terms: readonly number[];
  learners?: readonly number[];
  entries?: readonly number[];
  /** The relative search effort; less than 1 for themes whose bugs are only a few steps deep. */
  effort?: number;
  /** If true, the setup has no other features and no members of the older release. */
  isPure?: boolean;
}

/** The probability that a search setup gets a feature that its theme does not list. */
const OTHER_CHANCE = 0.12;
const SHALLOW = { voters: [3], terms: [3, 4, 5], effort: 0.12 };
/** The theme for lost writes. These bugs need many steps within one term, and any additional feature hides them. */
const LOST_WRITE: Theme = {
  chances: { 'a lost write': 1, 'slow disks': 1, crashes: 1, 'no pre-vote': 1 },
  voters: [3],
  terms: [2],
  isPure: true,
};
const THEMES: readonly Theme[] = [
  {
    chances: { changes: 1, missing: 0.6, 'no pre-vote': 0.7 },
    voters: [3, 4, 5, 5, 5],
    terms: [2, 2, 3, 4],
    effort: 0.6,
  },
  {
    chances: { changes: 1, missing: 1, 'no pre-vote': 1 },
    voters: [5],
    learners: [0],
    terms: [2],
    entries: [5],
    isPure: true,
  },
  {
    chances: { changes: 1, 'no pre-vote': 0.8 },
    voters: [3],
    learners: [1, 1, 2],
    terms: [4],
    entries: [4, 5],
    isPure: true,
    effort: 0.5,
  },
  {
    chances: { missing: 1, 'small messages': 1, proposals: 1, 'no pre-vote': 0.5 },
    voters: [3],
    terms: [4],
    entries: [5],
    isPure: true,
    effort: 0.6,
  },
  {
    chances: {
      'a lost write': 0.9,
      'slow disks': 0.85,
      crashes: 0.9,
      proposals: 0.9,
      changes: 0.3,
      'no pre-vote': 0.7,
    },
    voters: [3, 3, 3, 5],
    terms: [3, 3, 4],
    effort: 0.4,
  },
  { ...LOST_WRITE, chances: { ...LOST_WRITE.chances, proposals: 1 } },
  { ...LOST_WRITE, chances: { ...LOST_WRITE.chances, changes: 1, 'torn writes': 0.6 }, learners: [1, 1, 2] },
  { ...LOST_WRITE, chances: { 'a lost write': 1, proposals: 1, 'no pre-vote': 1 }, voters: [5], effort: 0.3 },
  // A new leader needs several messages for the entries of an older term, so a member can lose one that is uncommitted.
  {
    ...LOST_WRITE,
    chances: { 'a lost write': 1, 'small messages': 1, proposals: 0.5, 'no pre-vote': 1 },
    terms: [3],
    effort: 0.3,
  },
  {
    chances: {
      missing: 0.6,
      'small messages': 0.6,
      proposals: 0.6,
      heartbeats: 0.6,
      snapshots: 0.3,
      'no pre-vote': 0.3,
    },
    voters: [3, 3, 5],
    terms: [4, 5, 6],
    effort: 0.7,
  },
  {
    chances: {
      reads: 0.6,
      transfers: 0.6,
      crashes: 0.6,
      'slow disks': 0.5,
      proposals: 0.6,
      'one clock': 0.5,
      leases: 0.7,
    },
    voters: [3, 3, 4],
    terms: [3, 4],
    effort: 0.3,
  },
  { chances: { missing: 1, 'no pre-vote': 0.8, 'small messages': 0.4 }, voters: [3], terms: [4, 5], effort: 0.3 },
  { chances: { snapshots: 1, proposals: 1, heartbeats: 0.8, 'slow disks': 0.4 }, ...SHALLOW },
  { chances: { damage: 1, proposals: 1, heartbeats: 0.9, 'no pre-vote': 0.6 }, ...SHALLOW },
  { chances: { 'one clock': 1, leases: 1, transfers: 0.4, crashes: 0.4 }, ...SHALLOW },
  { chances: { reads: 1, crashes: 0.8, heartbeats: 0.5, 'no pre-vote': 0.5 }, ...SHALLOW },
  { chances: { 'slow disks': 1, proposals: 0.7, 'no pre-vote': 0.8 }, ...SHALLOW },
  { chances: { changes: 1, 'no pre-vote': 0.7 }, ...SHALLOW },
  {
    chances: Object.fromEntries(RAFT_SIM_FEATURES.map((name) => [name, 0.5])),
    voters: [3, 4, 5, 6, 7],
    terms: [3, 4, 5, 6],
    effort: 0.5,
  },
];

/**
 * Draws a setup with only some features, because a bug that needs three of them is rarely hit when all are enabled
 * (Groce et al., "Swarm testing", 2012).
 */
export function randomRaftSimSetup(prng: Prng): RaftSimSetup {
  const pick = <T>(values: readonly T[]): T => values[prng.below(values.length)]!;
  const theme = pick(THEMES);
  const features = new Set(
    RAFT_SIM_FEATURES.filter((feature) =>
      prng.chance(theme.chances[feature] ?? (theme.isPure === true ? 0 : OTHER_CHANCE)),
    ),
  );
  features.delete(features.has('one clock') ? 'no pre-vote' : 'leases');
  if (features.has('leases')) features.add('reads');
  if (features.has('torn writes')) features.add('slow disks');
  const hasChanges = features.has('changes');
  const voters = pick(theme.voters);
  const learners = hasChanges
    ? Math.min(7 - voters, pick(theme.learners ?? (voters === 3 ? [0, 1, 2, 2] : [0, 0, 0, 0, 1])))
    : 0;
  const joiners = hasChanges && voters + learners < 7 && prng.chance(0.15) ? 1 : 0;
  // The number of members on the older release is limited, because two of them can elect a second leader while the
  // voters change (docs/LIMITS.md).
  const olderCount =
    theme.isPure !== true && prng.chance(0.2) && !features.has('missing')
      ? 1 + prng.below(hasChanges ? 1 : voters - 1)
      : 0;
  const setup: RaftSimSetup = {
    voters,
    learners,
    joiners,
    older: Array.from({ length: olderCount }, (_, i) => `n${i + 1}`),
    features: RAFT_SIM_FEATURES.filter((feature) => features.has(feature)),
    termMax: pick(theme.terms),
    entriesMax: pick(theme.entries ?? (hasChanges ? [5, 5, 6, 8] : [4, 4, 5])),
    crashesMax: pick([2, 4, 8]),
    effort: theme.effort ?? 1,
  };
  return prng.chance(SHIPPED_SHARE) ? withShippedValues(setup) : setup;
}

/** The features that change a rule or a limit of the release. */
const NOT_SHIPPED: readonly RaftSimFeature[] = ['small messages', 'no pre-vote', 'missing', 'leases'];

function withShippedValues(setup: RaftSimSetup): RaftSimSetup {
  const isKept = (one: RaftSimFeature): boolean => setup.features.includes(one) && !NOT_SHIPPED.includes(one);
  const features = RAFT_SIM_FEATURES.filter((one) => one === 'one clock' || isKept(one));
  return { ...setup, older: [], features, shipped: true };
}

export function describeRaftSimSetup({
  voters,
  learners,
  joiners,
  older,
  features,
  termMax,
  entriesMax,
  shipped,
}: RaftSimSetup): string {
  return [
    `${voters} voters`,
    ...(learners > 0 ? [`${learners} learners`] : []),
    ...(joiners > 0 ? [`${joiners} to join`] : []),
    ...(older.length > 0 ? [`${older.join(' and ')} of the older release`] : []),
    `terms up to ${termMax}, logs up to ${entriesMax} entries`,
    ...features,
    ...(shipped === true ? ['shipped values'] : []),
  ].join(', ');
}

export function simplerRaftSimSetups(setup: RaftSimSetup): RaftSimSetup[] {
  const { voters, learners, joiners, older, features } = setup;
  return [
    ...features
      .filter((feature) => setup.shipped !== true || feature !== 'one clock')
      .map((feature) => ({ ...setup, features: features.filter((other) => other !== feature) })),
    ...(older.length > 0 ? [{ ...setup, older: older.slice(0, -1) }] : []),
    ...(joiners > 0 ? [{ ...setup, joiners: joiners - 1 }] : []),
    ...(learners > 0 ? [{ ...setup, learners: learners - 1 }] : []),
    ...(voters > 3 ? [{ ...setup, voters: voters - 1 }] : []),
  ];
}
