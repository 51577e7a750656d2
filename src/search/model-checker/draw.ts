/** Generates random stories, too large to check exhaustively, for the coverage-guided search of the controllers. */
import type { KubeObject } from '#src/api/object.ts';
import type { Prng } from '#src/sim/random.ts';
import type { StoryStep } from '#src/sim/story/steps.ts';
import { ACTOR_FAULT_NAMES, ACTOR_STORY_DEFAULTS, type ActorFaultCounts, type ActorStory } from './story.ts';

const NEVER_READY = 'app:broken';
const labels = { app: 'web' };

const templateOf = (restartPolicy: string) => ({
  metadata: { labels },
  spec: { restartPolicy, containers: [{ name: 'main', image: 'app:1' }] },
});

const SERVICE = {
  apiVersion: 'v1',
  kind: 'Service',
  metadata: { name: 'web' },
  spec: { selector: labels, ports: [{ port: 80 }] },
} as KubeObject;

export function drawActorStory(prng: Prng): ActorStory {
  const pick = <T>(values: readonly T[]): T => values[prng.below(values.length)]!;
  const kind = pick(['Deployment', 'Deployment', 'StatefulSet', 'Job'] as const);
  const { object, edits } = kind === 'Job' ? drawJob(prng, pick) : drawReplicated(kind, prng, pick);
  const isCreated = kind === 'Job' || prng.chance(0.2);
  const steps: StoryStep[] = [
    ...(isCreated ? [{ do: 'apply' as const, objects: [object] }] : []),
    ...edits,
    ...(prng.chance(0.15) ? [{ do: 'delete' as const, target: `${kind}/web` }] : []),
  ];
  const counts = ACTOR_FAULT_NAMES.map((name) => [name, prng.chance(0.4) ? 1 + prng.below(2) : 0]);
  return {
    ...ACTOR_STORY_DEFAULTS,
    name: `a drawn ${kind}`,
    setup: [...(isCreated ? [] : [object]), ...(prng.chance(0.3) ? [SERVICE] : [])],
    steps,
    faults: Object.fromEntries(counts) as ActorFaultCounts,
    nodes: 3,
    pods: pick(['instant', 'stepwise']),
    neverReady: [NEVER_READY],
  };
}

type Choose = <T>(values: readonly T[]) => T;

function drawReplicated(
  kind: 'Deployment' | 'StatefulSet',
  prng: Prng,
  pick: Choose,
): { object: KubeObject; edits: StoryStep[] } {
  const target = `${kind}/web`;
  const rolling = pick([
    {},
    { maxSurge: 0, maxUnavailable: 1 },
    { maxSurge: 2, maxUnavailable: 1 },
    { maxSurge: '100%' },
  ]);
  const own =
    kind === 'StatefulSet'
      ? { serviceName: 'web', podManagementPolicy: pick(['OrderedReady', 'Parallel']) }
      : { strategy: prng.chance(0.3) ? { type: 'Recreate' } : { rollingUpdate: rolling } };
  const spec = {
    replicas: 1 + prng.below(4),
    minReadySeconds: pick([0, 0, 10]),
    selector: { matchLabels: labels },
    template: templateOf('Always'),
    ...own,
  };
  const edits: StoryStep[] = [];
  for (let left = 1 + prng.below(3); left > 0; left -= 1) {
    const canUndo = edits.some((edit) => edit.do === 'image');
    if (prng.chance(0.3)) edits.push({ do: 'scale', target, replicas: prng.below(6) });
    else if (canUndo && prng.chance(0.5)) edits.push({ do: 'undo', target });
    else edits.push({ do: 'image', target, to: pick(['app:2', 'app:2', 'app:3', NEVER_READY]) });
  }
  return { object: { apiVersion: 'apps/v1', kind, metadata: { name: 'web' }, spec } as KubeObject, edits };
}

function drawJob(prng: Prng, pick: Choose): { object: KubeObject; edits: StoryStep[] } {
  const spec = {
    parallelism: 1 + prng.below(3),
    completions: 1 + prng.below(4),
    completionMode: pick(['NonIndexed', 'Indexed']),
    backoffLimit: pick([0, 1, 6]),
    podReplacementPolicy: pick(['TerminatingOrFailed', 'Failed']),
    template: templateOf(pick(['Never', 'OnFailure'])),
  };
  const patches = pick([[], [], [{ parallelism: 1 + prng.below(3) }], [{ suspend: true }, { suspend: false }]]);
  const edits = patches.map((one): StoryStep => ({
    do: 'patch',
    target: 'Job/web',
    patch: JSON.stringify({ spec: one }),
  }));
  return { object: { apiVersion: 'batch/v1', kind: 'Job', metadata: { name: 'web' }, spec } as KubeObject, edits };
}
