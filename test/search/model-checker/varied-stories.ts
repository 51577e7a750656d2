/** Draws unusual but sound stories: the objects of a shipped one, with other edits, faults and any lag. */
import type { KubeObject } from '#src/api/object.ts';
import { ACTOR_FAULT_NAMES, type ActorStory, NO_ACTOR_FAULTS } from '#src/search/model-checker/story.ts';
import type { Prng } from '#src/sim/random.ts';
import { manifestsOfStory, type StoryStep, titleOfObject } from '#src/sim/story/steps.ts';
import { patchStep } from './support.ts';

const each = (field: string, ...values: unknown[]): object[] => values.map((value) => ({ [field]: value }));

const OF_WORKLOADS = [
  ...each('minReadySeconds', 0, 7),
  ...['app:1', 'app:2', 'app:stuck'].map((image) => ({
    template: { spec: { containers: [{ name: 'main', image }] } },
  })),
];
const OF_SETS = [...OF_WORKLOADS, ...each('replicas', 0, 1, 2)];

/** For each kind, patches of its spec. */
const EDITS: Readonly<Record<string, readonly object[]>> = {
  ReplicaSet: OF_SETS,
  Deployment: [
    ...OF_SETS,
    ...each('paused', true, true, false),
    ...each('revisionHistoryLimit', 0, 1),
    ...each('progressDeadlineSeconds', 20, 2 ** 31 - 1),
    ...each('strategy', { type: 'Recreate', rollingUpdate: null }, { type: 'RollingUpdate' }),
  ],
  StatefulSet: [
    ...OF_SETS,
    ...each('revisionHistoryLimit', 0),
    ...each('ordinals', { start: 1 }),
    ...each('updateStrategy', { type: 'OnDelete', rollingUpdate: null }),
    ...[0, 1].map((partition) => ({ updateStrategy: { type: 'RollingUpdate', rollingUpdate: { partition } } })),
    ...each('persistentVolumeClaimRetentionPolicy', { whenScaled: 'Delete' }, { whenDeleted: 'Delete' }, null),
  ],
  DaemonSet: [...OF_WORKLOADS, ...each('revisionHistoryLimit', 0)],
  Job: [
    ...each('suspend', true, false),
    ...each('parallelism', 0, 1, 2),
    ...each('activeDeadlineSeconds', 5, null),
    ...each('backoffLimit', 0, 1),
  ],
  Service: [
    ...each('selector', null, { app: 'web' }, { app: 'other' }),
    ...each('publishNotReadyAddresses', true, false),
    ...each('trafficDistribution', 'PreferClose', null),
  ],
};

export function varyStory(story: ActorStory, prng: Prng): ActorStory {
  const pick = <T>(from: readonly T[]): T => from[prng.below(from.length)]!;
  const editOf = (object: KubeObject): StoryStep[] =>
    prng.below(8) === 0
      ? [
          { do: 'delete', target: titleOfObject(object) },
          { do: 'apply', objects: [structuredClone(object)] },
        ]
      : [patchStep(titleOfObject(object), { spec: pick(EDITS[object.kind!]!) })];
  const editable = manifestsOfStory(story).filter(({ kind = '' }) => kind in EDITS);
  const kept = story.steps.filter((step) => step.do === 'apply' || (step.do !== 'wait' && prng.below(2) === 0));
  const edits = Array.from({ length: editable.length === 0 ? 0 : prng.below(4) }, () => editOf(pick(editable)));
  const { lag: _lag, require: _require, ...rest } = story;
  return {
    ...rest,
    steps: [...kept.filter((step) => step.do !== 'undo' && step.do !== 'delete'), ...edits.flat()],
    neverReady: [...story.neverReady, 'app:stuck'],
    pods: pick(['instant', 'stepwise'] as const),
    faults: { ...NO_ACTOR_FAULTS, [pick(ACTOR_FAULT_NAMES)]: 1, [pick(ACTOR_FAULT_NAMES)]: 1, crashes: prng.below(3) },
  };
}
