/** The schemas of simulator runs that are saved for replay, one for each simulated system under test. */
import { DEFAULT_REPLICA_SETTINGS } from '#src/consensus/replica/settings.ts';
import { FAULT_DESCRIPTIONS } from '#src/sim/fault-kinds.ts';
import { CONSENSUS_DRILL_NAMES } from '#src/sim/consensus/drills/drills.ts';
import type { ConsensusSimParams } from '#src/sim/consensus/knobs.ts';
import { VOLUME_LOAD_PATTERN_NAMES } from './worlds/volumes/pods.ts';
import { VOLUME_FAULTS } from './worlds/volumes/run.ts';
import {
  booleanValidator,
  integerRangeValidator,
  listValidator,
  mapValidator,
  objectValidator,
  optionalValidator,
} from '#src/base/validators.ts';
import { nonNegativeValidator, numberValidator, recordWithSameValue, wholeNumberValidator } from './case-fields.ts';
import {
  enumValidator,
  taggedUnionValidator,
  stringValidator,
  type Validator,
  type FieldValidators,
} from '#src/base/validators.ts';
import { positiveNumberValidator, type SimCaseFileSchema } from './case-fields.ts';
import { RAFT_SIM_FEATURES, raftSimMemberIds, type RaftSimSetup, type RaftSimStep } from './worlds/core/setup.ts';
import { PROPAGATION_TEST_FIXTURES } from './worlds/federation/subjects.ts';
import { FEDERATION_SITE_NAMES, type FederationSimSetup, type FederationSimStep } from './worlds/federation/world.ts';
import type { ReplicaSimStep } from './worlds/replicas.ts';
import type { VolumeSimStep } from './worlds/volume.ts';

/** Builds the validator for steps. The type forces an entry for every kind of step. */
const steps = <Step extends { do: string }>(kinds: Record<Step['do'], FieldValidators>): Validator =>
  taggedUnionValidator('do', kinds);

/** At most nine members, because entry names use one digit per member. */
const MEMBERS_MAX = 9;
const READS_MAX = 1000;
const MESSAGES = [
  ...['vote', 'voteReply', 'missing', 'append', 'appendReply', 'heartbeat', 'heartbeatReply'],
  ...['readIndex', 'readIndexReply', 'snapshot', 'timeoutNow'],
];
const member = enumValidator(Array.from({ length: MEMBERS_MAX }, (_, i) => `n${i + 1}`));

export const RAFT_CORE_SIM_CASE_SCHEMA: SimCaseFileSchema = {
  setup(value, place) {
    objectValidator({
      voters: integerRangeValidator(1, MEMBERS_MAX),
      ...recordWithSameValue(['learners', 'joiners', 'termMax', 'entriesMax', 'crashesMax'], wholeNumberValidator),
      older: listValidator(member),
      features: listValidator(enumValidator(RAFT_SIM_FEATURES)),
      effort: optionalValidator(positiveNumberValidator),
      shipped: optionalValidator(booleanValidator),
    } satisfies Record<keyof RaftSimSetup, Validator>)(value, place);
    const { voters, learners, joiners } = value as RaftSimSetup;
    integerRangeValidator(0, MEMBERS_MAX - voters)(learners, `${place}.learners`);
    integerRangeValidator(0, MEMBERS_MAX - voters - learners)(joiners, `${place}.joiners`);
  },
  step(setup: RaftSimSetup) {
    const on = enumValidator(raftSimMemberIds(setup));
    // A step may name a member that is not in the setup, except as the acting member. Such a change is skipped on
    // replay.
    const change = taggedUnionValidator('type', {
      ...recordWithSameValue(['addLearner', 'setAddress'], { id: member, address: stringValidator }),
      ...recordWithSameValue(['promote', 'demote', 'remove'], { id: member }),
      setVoters: { voters: listValidator(member) },
    });
    return steps<RaftSimStep>({
      ...recordWithSameValue(['time-out', 'tick', 'lose-leader', 'step-down', 'propose', 'snapshot', 'read-late'], {
        on,
      }),
      ...recordWithSameValue(['sync', 'sync-all', 'install', 'crash', 'tear-write', 'lose-write'], { on }),
      ...recordWithSameValue(['transfer', 'lose-link'], { on, to: member }),
      read: { on, count: optionalValidator(integerRangeValidator(1, READS_MAX)) },
      damage: { on, entries: positiveNumberValidator },
      change: { on, change },
      deliver: { on, from: on, type: enumValidator(MESSAGES), id: wholeNumberValidator },
      heal: {
        hub: optionalValidator(member),
        early: optionalValidator(member),
        down: optionalValidator(listValidator(member)),
        dropsMail: optionalValidator(booleanValidator),
      },
    });
  },
};

const settings = objectValidator({
  ...recordWithSameValue(Object.keys(DEFAULT_REPLICA_SETTINGS), optionalValidator(nonNegativeValidator)),
  ...recordWithSameValue(['tickMs', 'heartbeatMs', 'electionMs'], optionalValidator(positiveNumberValidator)),
  reads: optionalValidator(enumValidator(['index', 'lease'])),
});

const knobs = objectValidator({
  voters: integerRangeValidator(1, MEMBERS_MAX),
  ...recordWithSameValue(['safetyMs', 'syncMs', 'faultEveryMs', 'faultLastsMs'], nonNegativeValidator),
  ...recordWithSameValue(['rotten', 'liar', 'forgetful'], optionalValidator(stringValidator)),
  replica: settings,
  replicaOf: optionalValidator(mapValidator(settings)),
  walSegmentBytes: positiveNumberValidator,
  quality: objectValidator({
    ...recordWithSameValue(['minMs', 'jitterMs', 'tailChance', 'tailMax', 'chunkMs'], nonNegativeValidator),
    ...recordWithSameValue(['dropChance', 'duplicateChance', 'replayChance'], nonNegativeValidator),
    ...recordWithSameValue(
      ['lateRequestChance', 'breakChance', 'overloadChance'],
      optionalValidator(nonNegativeValidator),
    ),
    reorder: booleanValidator,
  } satisfies Record<keyof ConsensusSimParams['quality'], Validator>),
  clocks: objectValidator({ wallOffsetMs: nonNegativeValidator, driftPpm: nonNegativeValidator }),
  weights: mapValidator(nonNegativeValidator),
  shipped: optionalValidator(booleanValidator),
  losesWrites: optionalValidator(booleanValidator),
  workMs: optionalValidator(nonNegativeValidator),
  clients: objectValidator({
    ...recordWithSameValue(['registers', 'lists', 'bank', 'watchers', 'locks', 'padBytes'], wholeNumberValidator),
    ...recordWithSameValue(['undone', 'failing', 'idleMs', 'watchPauseMs'], optionalValidator(wholeNumberValidator)),
    ...recordWithSameValue(['hurried', 'hotKey'], optionalValidator(booleanValidator)),
    thinkMs: nonNegativeValidator,
  } satisfies Record<keyof ConsensusSimParams['clients'], Validator>),
} satisfies Record<keyof ConsensusSimParams, Validator>);

export const REPLICAS_SIM_CASE_SCHEMA: SimCaseFileSchema = {
  setup: objectValidator({
    seed: wholeNumberValidator,
    knobs,
    completes: booleanValidator,
    walkMs: optionalValidator(nonNegativeValidator),
    atElections: optionalValidator(booleanValidator),
    drills: optionalValidator(wholeNumberValidator),
    checksRules: optionalValidator(booleanValidator),
  }),
  step: () =>
    steps<ReplicaSimStep>({
      pass: { changes: optionalValidator(positiveNumberValidator), ms: nonNegativeValidator },
      ...recordWithSameValue(['await', 'await-leader'], { ms: nonNegativeValidator }),
      fault: {
        kind: enumValidator(Object.keys(FAULT_DESCRIPTIONS)),
        nodes: listValidator(stringValidator),
        lastsMs: nonNegativeValidator,
        amount: numberValidator,
      },
      mend: {},
      drill: { name: enumValidator(CONSENSUS_DRILL_NAMES), seed: wholeNumberValidator },
      heal: {},
    }),
};

export const VOLUME_SIM_CASE_SCHEMA: SimCaseFileSchema = {
  setup: objectValidator({
    seed: wholeNumberValidator,
    faults: listValidator(enumValidator(VOLUME_FAULTS)),
    cuts: booleanValidator,
    load: optionalValidator(enumValidator(VOLUME_LOAD_PATTERN_NAMES)),
  }),
  step: () =>
    steps<VolumeSimStep>({
      pass: { changes: positiveNumberValidator, ms: nonNegativeValidator },
      fault: {
        kind: enumValidator(VOLUME_FAULTS),
        nodes: listValidator(stringValidator, { min: 1 }),
        lastsMs: nonNegativeValidator,
      },
      heal: {},
    }),
};

const site = enumValidator(FEDERATION_SITE_NAMES);

export const FEDERATION_SIM_CASE_SCHEMA: SimCaseFileSchema = {
  setup: taggedUnionValidator(
    'kind',
    Object.fromEntries(
      Object.entries(PROPAGATION_TEST_FIXTURES).map(([kind, subject]) => [
        kind,
        { home: site, fields: listValidator(enumValidator(Object.keys(subject.fields)), { min: 1 }) },
      ]),
    ),
  ),
  step: (setup: FederationSimSetup) =>
    steps<FederationSimStep>({
      change: { site, field: enumValidator(setup.fields), value: stringValidator },
      work: { site, writes: wholeNumberValidator, hears: booleanValidator },
      ...recordWithSameValue(['time-out', 'arrive', 'cut', 'exclude'], { site }),
      'fail-over': { site, rewound: wholeNumberValidator },
      heal: {},
    }),
};
