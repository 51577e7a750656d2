/** The schemas of saved simulator runs, one for each simulated world. */
import { DEFAULT_REPLICA_SETTINGS } from '#src/consensus/replica/settings.ts';
import { FAULT_DESCRIPTIONS } from '#src/lab/faults.ts';
import { DRILL_NAMES } from '../consensus/drills/drills.ts';
import type { ConsensusKnobs } from '../consensus/knobs.ts';
import { VOLUME_LOADS } from '../volumes/pods.ts';
import { VOLUME_FAULTS } from '../volumes/run.ts';
import {
  booleanRule,
  countRule,
  integerRangeRule,
  listRule,
  mapRule,
  nonNegativeRule,
  numberRule,
  objectRule,
  optionalRule,
  recordWithSameValue,
} from './case-fields.ts';
import {
  enumRule,
  positiveRule,
  taggedUnionRule,
  stringRule,
  type SavedCaseSchema,
  type CaseValidator,
  type CaseFieldValidators,
} from './case-fields.ts';
import { CORE_SEARCH_FEATURES, coreSetupMemberIds, type CoreSetup, type CoreStep } from './core/setup.ts';
import { PROPAGATION_SUBJECTS } from './federation/subjects.ts';
import { FEDERATION_SITE_NAMES, type FederationSearchSetup, type FederationStep } from './federation/world.ts';
import type { ReplicasStep } from './replicas.ts';
import type { VolumeSearchStep } from './volume.ts';

/** Builds the validator for steps. The type forces an entry for every kind of step. */
const steps = <Step extends { do: string }>(kinds: Record<Step['do'], CaseFieldValidators>): CaseValidator =>
  taggedUnionRule('do', kinds);

/** At most nine members, because entry names use one digit per member. */
const MEMBERS_MAX = 9;
const READS_MAX = 1000;
const MESSAGES = [
  ...['vote', 'voteReply', 'missing', 'append', 'appendReply', 'heartbeat', 'heartbeatReply'],
  ...['readIndex', 'readIndexReply', 'snapshot', 'timeoutNow'],
];
const member = enumRule(Array.from({ length: MEMBERS_MAX }, (_, i) => `n${i + 1}`));

export const CORE_CASE_SCHEMA: SavedCaseSchema = {
  setup(value, place) {
    objectRule({
      voters: integerRangeRule(1, MEMBERS_MAX),
      ...recordWithSameValue(['learners', 'joiners', 'termMax', 'entriesMax', 'crashesMax'], countRule),
      older: listRule(member),
      features: listRule(enumRule(CORE_SEARCH_FEATURES)),
      effort: optionalRule(positiveRule),
    } satisfies Record<keyof CoreSetup, CaseValidator>)(value, place);
    const { voters, learners, joiners } = value as CoreSetup;
    integerRangeRule(0, MEMBERS_MAX - voters)(learners, `${place}.learners`);
    integerRangeRule(0, MEMBERS_MAX - voters - learners)(joiners, `${place}.joiners`);
  },
  step(setup: CoreSetup) {
    const on = enumRule(coreSetupMemberIds(setup));
    // A step may name a member that is not in the setup, except as the acting member. Such a change is skipped on
    // replay.
    const change = taggedUnionRule('type', {
      ...recordWithSameValue(['addLearner', 'setAddress'], { id: member, address: stringRule }),
      ...recordWithSameValue(['promote', 'demote', 'remove'], { id: member }),
      setVoters: { voters: listRule(member) },
    });
    return steps<CoreStep>({
      ...recordWithSameValue(['time-out', 'tick', 'lose-leader', 'step-down', 'propose', 'snapshot', 'read-late'], {
        on,
      }),
      ...recordWithSameValue(['sync', 'sync-all', 'install', 'crash', 'tear-write', 'lose-write'], { on }),
      ...recordWithSameValue(['transfer', 'lose-link'], { on, to: member }),
      read: { on, count: optionalRule(integerRangeRule(1, READS_MAX)) },
      damage: { on, entries: positiveRule },
      change: { on, change },
      deliver: { on, from: on, type: enumRule(MESSAGES), id: countRule },
      heal: { hub: optionalRule(member), down: optionalRule(listRule(member)), dropsMail: optionalRule(booleanRule) },
    });
  },
};

const settings = objectRule({
  ...recordWithSameValue(Object.keys(DEFAULT_REPLICA_SETTINGS), optionalRule(nonNegativeRule)),
  ...recordWithSameValue(['tickMs', 'heartbeatMs', 'electionMs'], optionalRule(positiveRule)),
  reads: optionalRule(enumRule(['index', 'lease'])),
});

const knobs = objectRule({
  voters: integerRangeRule(1, MEMBERS_MAX),
  ...recordWithSameValue(['safetyMs', 'syncMs', 'faultEveryMs', 'faultLastsMs'], nonNegativeRule),
  ...recordWithSameValue(['rotten', 'liar', 'forgetful'], optionalRule(stringRule)),
  replica: settings,
  replicaOf: optionalRule(mapRule(settings)),
  walSegmentBytes: positiveRule,
  quality: objectRule({
    ...recordWithSameValue(['minMs', 'jitterMs', 'tailChance', 'tailMax', 'chunkMs'], nonNegativeRule),
    ...recordWithSameValue(['dropChance', 'duplicateChance', 'replayChance'], nonNegativeRule),
    ...recordWithSameValue(['lateRequestChance', 'breakChance', 'overloadChance'], optionalRule(nonNegativeRule)),
    reorder: booleanRule,
  } satisfies Record<keyof ConsensusKnobs['quality'], CaseValidator>),
  clocks: objectRule({ wallOffsetMs: nonNegativeRule, driftPpm: nonNegativeRule }),
  weights: mapRule(nonNegativeRule),
  losesWrites: optionalRule(booleanRule),
  workMs: optionalRule(nonNegativeRule),
  clients: objectRule({
    ...recordWithSameValue(['registers', 'lists', 'bank', 'watchers', 'locks', 'padBytes'], countRule),
    ...recordWithSameValue(['undone', 'failing', 'idleMs', 'watchPauseMs'], optionalRule(countRule)),
    ...recordWithSameValue(['hurried', 'hotKey'], optionalRule(booleanRule)),
    thinkMs: nonNegativeRule,
  } satisfies Record<keyof ConsensusKnobs['clients'], CaseValidator>),
} satisfies Record<keyof ConsensusKnobs, CaseValidator>);

export const REPLICAS_CASE_SCHEMA: SavedCaseSchema = {
  setup: objectRule({
    seed: countRule,
    knobs,
    completes: booleanRule,
    walkMs: optionalRule(nonNegativeRule),
    atElections: optionalRule(booleanRule),
    drills: optionalRule(countRule),
    checksRules: optionalRule(booleanRule),
  }),
  step: () =>
    steps<ReplicasStep>({
      pass: { changes: optionalRule(positiveRule), ms: nonNegativeRule },
      ...recordWithSameValue(['await', 'await-leader'], { ms: nonNegativeRule }),
      fault: {
        kind: enumRule(Object.keys(FAULT_DESCRIPTIONS)),
        nodes: listRule(stringRule),
        lastsMs: nonNegativeRule,
        amount: numberRule,
      },
      mend: {},
      drill: { name: enumRule(DRILL_NAMES), seed: countRule },
      heal: {},
    }),
};

export const VOLUME_CASE_SCHEMA: SavedCaseSchema = {
  setup: objectRule({
    seed: countRule,
    faults: listRule(enumRule(VOLUME_FAULTS)),
    cuts: booleanRule,
    load: optionalRule(enumRule(VOLUME_LOADS)),
  }),
  step: () =>
    steps<VolumeSearchStep>({
      pass: { changes: positiveRule, ms: nonNegativeRule },
      fault: { kind: enumRule(VOLUME_FAULTS), nodes: listRule(stringRule, 1), lastsMs: nonNegativeRule },
      heal: {},
    }),
};

const site = enumRule(FEDERATION_SITE_NAMES);

export const FEDERATION_CASE_SCHEMA: SavedCaseSchema = {
  setup: taggedUnionRule(
    'kind',
    Object.fromEntries(
      Object.entries(PROPAGATION_SUBJECTS).map(([kind, subject]) => [
        kind,
        { home: site, fields: listRule(enumRule(Object.keys(subject.fields)), 1) },
      ]),
    ),
  ),
  step: (setup: FederationSearchSetup) =>
    steps<FederationStep>({
      change: { site, field: enumRule(setup.fields), value: stringRule },
      work: { site, writes: countRule, hears: booleanRule },
      ...recordWithSameValue(['time-out', 'arrive', 'cut', 'exclude'], { site }),
      'fail-over': { site, rewound: countRule },
      heal: {},
    }),
};
