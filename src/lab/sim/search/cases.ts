/** The fields of a saved case, for each world. */
import { DEFAULT_REPLICA_SETTINGS } from '#src/consensus/replica/settings.ts';
import { FAULTS } from '#src/lab/faults.ts';
import { DRILL_NAMES } from '../consensus/drills/drills.ts';
import type { Knobs } from '../consensus/knobs.ts';
import { VOLUME_LOADS } from '../volumes/pods.ts';
import { VOLUME_FAULTS } from '../volumes/run.ts';
import { amount, between, count, each, fields, flag, listOf, mapOf, maybe, number } from './case-fields.ts';
import { oneOf, positive, tagged, text, type CaseRules, type Rule, type Rules } from './case-fields.ts';
import { FEATURES, idsOf, type CoreSetup, type CoreStep } from './core/setup.ts';
import { SUBJECTS } from './federation/subjects.ts';
import { NAMES, type FederationSetup, type FederationStep } from './federation/world.ts';
import type { ReplicasStep } from './replicas.ts';
import type { VolumeStep } from './volume.ts';

/** Builds the validator for steps. The type forces an entry for every kind of step. */
const steps = <Step extends { do: string }>(kinds: Record<Step['do'], Rules>): Rule => tagged('do', kinds);

/** At most nine members, because entry names use one digit per member. */
const MEMBERS_MAX = 9;
const READS_MAX = 1000;
const MESSAGES = [
  ...['vote', 'voteReply', 'missing', 'append', 'appendReply', 'heartbeat', 'heartbeatReply'],
  ...['readIndex', 'readIndexReply', 'snapshot', 'timeoutNow'],
];
const member = oneOf(Array.from({ length: MEMBERS_MAX }, (_, i) => `n${i + 1}`));

export const CORE_CASES: CaseRules = {
  setup(value, place) {
    fields({
      voters: between(1, MEMBERS_MAX),
      ...each(['learners', 'joiners', 'termMax', 'entriesMax', 'crashesMax'], count),
      older: listOf(member),
      features: listOf(oneOf(FEATURES)),
      effort: maybe(positive),
    } satisfies Record<keyof CoreSetup, Rule>)(value, place);
    const { voters, learners, joiners } = value as CoreSetup;
    between(0, MEMBERS_MAX - voters)(learners, `${place}.learners`);
    between(0, MEMBERS_MAX - voters - learners)(joiners, `${place}.joiners`);
  },
  step(setup: CoreSetup) {
    const on = oneOf(idsOf(setup));
    // A step may name a member that is not in the setup, except as the acting member. Such a change is skipped on
    // replay.
    const change = tagged('type', {
      ...each(['addLearner', 'setAddress'], { id: member, address: text }),
      ...each(['promote', 'demote', 'remove'], { id: member }),
      setVoters: { voters: listOf(member) },
    });
    return steps<CoreStep>({
      ...each(['time-out', 'tick', 'lose-leader', 'step-down', 'propose', 'snapshot', 'read-late'], { on }),
      ...each(['sync', 'sync-all', 'install', 'crash', 'tear-write', 'lose-write'], { on }),
      ...each(['transfer', 'lose-link'], { on, to: member }),
      read: { on, count: maybe(between(1, READS_MAX)) },
      damage: { on, entries: positive },
      change: { on, change },
      deliver: { on, from: on, type: oneOf(MESSAGES), id: count },
      heal: { hub: maybe(member), down: maybe(listOf(member)), dropsMail: maybe(flag) },
    });
  },
};

const settings = fields({
  ...each(Object.keys(DEFAULT_REPLICA_SETTINGS), maybe(amount)),
  ...each(['tickMs', 'heartbeatMs', 'electionMs'], maybe(positive)),
  reads: maybe(oneOf(['index', 'lease'])),
});

const knobs = fields({
  voters: between(1, MEMBERS_MAX),
  ...each(['safetyMs', 'syncMs', 'faultEveryMs', 'faultLastsMs'], amount),
  ...each(['rotten', 'liar', 'forgetful'], maybe(text)),
  replica: settings,
  replicaOf: maybe(mapOf(settings)),
  walSegmentBytes: positive,
  quality: fields({
    ...each(['minMs', 'jitterMs', 'tailChance', 'tailMax', 'chunkMs'], amount),
    ...each(['dropChance', 'duplicateChance', 'replayChance'], amount),
    ...each(['lateRequestChance', 'breakChance', 'overloadChance'], maybe(amount)),
    reorder: flag,
  } satisfies Record<keyof Knobs['quality'], Rule>),
  clocks: fields({ wallOffsetMs: amount, driftPpm: amount }),
  weights: mapOf(amount),
  losesWrites: maybe(flag),
  workMs: maybe(amount),
  clients: fields({
    ...each(['registers', 'lists', 'bank', 'watchers', 'locks', 'padBytes'], count),
    ...each(['undone', 'failing', 'idleMs', 'watchPauseMs'], maybe(count)),
    ...each(['hurried', 'hotKey'], maybe(flag)),
    thinkMs: amount,
  } satisfies Record<keyof Knobs['clients'], Rule>),
} satisfies Record<keyof Knobs, Rule>);

export const REPLICAS_CASES: CaseRules = {
  setup: fields({
    seed: count,
    knobs,
    completes: flag,
    walkMs: maybe(amount),
    atElections: maybe(flag),
    drills: maybe(count),
    checksRules: maybe(flag),
  }),
  step: () =>
    steps<ReplicasStep>({
      pass: { changes: maybe(positive), ms: amount },
      ...each(['await', 'await-leader'], { ms: amount }),
      fault: { kind: oneOf(Object.keys(FAULTS)), nodes: listOf(text), lastsMs: amount, amount: number },
      mend: {},
      drill: { name: oneOf(DRILL_NAMES), seed: count },
      heal: {},
    }),
};

export const VOLUME_CASES: CaseRules = {
  setup: fields({ seed: count, faults: listOf(oneOf(VOLUME_FAULTS)), cuts: flag, load: maybe(oneOf(VOLUME_LOADS)) }),
  step: () =>
    steps<VolumeStep>({
      pass: { changes: positive, ms: amount },
      fault: { kind: oneOf(VOLUME_FAULTS), nodes: listOf(text, 1), lastsMs: amount },
      heal: {},
    }),
};

const site = oneOf(NAMES);

export const FEDERATION_CASES: CaseRules = {
  setup: tagged(
    'kind',
    Object.fromEntries(
      Object.entries(SUBJECTS).map(([kind, subject]) => [
        kind,
        { home: site, fields: listOf(oneOf(Object.keys(subject.fields)), 1) },
      ]),
    ),
  ),
  step: (setup: FederationSetup) =>
    steps<FederationStep>({
      change: { site, field: oneOf(setup.fields), value: text },
      work: { site, writes: count, hears: flag },
      ...each(['time-out', 'arrive', 'cut', 'exclude'], { site }),
      'fail-over': { site, rewound: count },
      heal: {},
    }),
};
