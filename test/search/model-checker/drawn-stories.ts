/** Draws stories that both the search and whole nodes take, and that come to an end. */
import type { KubeObject } from '#src/api/object.ts';
import { ACTOR_STORY_DEFAULTS, type ActorStory } from '#src/search/model-checker/story.ts';
import { createPrng } from '#src/sim/random.ts';
import type { StoryStep } from '#src/sim/story/steps.ts';
import { patchStep, workloadWith } from './support.ts';

type Choose = <const T>(...values: T[]) => T;
/** `lastsSeconds` is the time after the last step within which all its timers have fired. */
type Drawn = Partial<ActorStory> & { lastsSeconds?: number };

const HOST = 'kubernetes.io/hostname';
const labelSelector = { matchLabels: { app: 'web' } };
const required = { requiredDuringSchedulingIgnoredDuringExecution: [{ labelSelector, topologyKey: HOST }] };
const spread = { labelSelector, maxSkew: 1, topologyKey: HOST, whenUnsatisfiable: 'DoNotSchedule' };
const ONE_PER_NODE: object[] = [
  { pod: { affinity: { podAntiAffinity: required } } },
  { container: { ports: [{ containerPort: 80, hostPort: 8000 }] } },
  { container: { resources: { requests: { cpu: '5' } } } },
];
const RUNNING = [
  ...ONE_PER_NODE,
  {},
  { pod: { nodeSelector: { [HOST]: 'node-2', 'kubernetes.io/arch': 'amd64' } } },
  { pod: { affinity: { podAffinity: required } } },
  { pod: { topologySpreadConstraints: [{ ...spread, nodeTaintsPolicy: 'Honor' }] } },
];
const WAITING = [
  { container: { envFrom: [{ secretRef: { name: 'none' } }] } },
  { pod: { readinessGates: [{ conditionType: 'mine' }] } },
  { pod: { schedulingGates: [{ name: 'mine' }] } },
];

export const applyStep = (...objects: KubeObject[]): StoryStep => ({ do: 'apply', objects });
export const objectWith = (apiVersion: string, kind: string, spec: object): KubeObject =>
  ({ apiVersion, kind, metadata: { name: 'web' }, spec }) as KubeObject;
export const budgetWith = (spec: object): KubeObject =>
  objectWith('policy/v1', 'PodDisruptionBudget', { selector: labelSelector, ...spec });
export const taintStep = (node: string, ...effects: string[]): StoryStep =>
  patchStep(node, { spec: { taints: effects.map((effect) => ({ key: effect, effect })) } });
const rollout = (kind: string): StoryStep => ({ do: 'image', target: `${kind}/web`, to: 'app:2' });
const scale = (kind: string, replicas: number): StoryStep => ({ do: 'scale', target: `${kind}/web`, replicas });
const anyNode = (pick: Choose): string => pick('Node/node-1', 'Node/node-2');

const THEMES: Record<string, (pick: Choose) => Drawn> = {
  tolerations(pick) {
    const node = anyNode(pick);
    const tolerations = [
      {
        key: 'NoExecute',
        operator: 'Exists',
        effect: 'NoExecute',
        ...pick({ tolerationSeconds: 8 }, { tolerationSeconds: 1 }, {}),
      },
    ];
    const kind = pick('StatefulSet', 'Deployment', 'DaemonSet');
    const spec = kind === 'DaemonSet' ? {} : { replicas: 2 };
    // Without NoSchedule, the successor could come to the same node, and be evicted again without end.
    const taint = taintStep(node, 'NoExecute', 'NoSchedule');
    const then = pick<StoryStep[]>([], [taintStep(node)], [taintStep(node), taint]);
    const workload = workloadWith({ kind, spec, pod: { tolerations }, ...ONE_PER_NODE[1] });
    const isUp = { status: kind === 'DaemonSet' ? { numberReady: 2 } : { readyReplicas: 2 } };
    const wait = { do: 'wait', target: `${kind}/web`, until: JSON.stringify(isUp) } as const;
    return { steps: [applyStep(workload), wait, taint, ...then], lastsSeconds: 12 };
  },
  'a rollout with placement rules'(pick) {
    const spec = {
      replicas: 2,
      strategy: pick({}, {}, { type: 'Recreate' }, { rollingUpdate: { maxUnavailable: 1 } }),
    };
    const workload = workloadWith({ spec, ...pick(...ONE_PER_NODE, ...RUNNING) });
    return { steps: [applyStep(workload), rollout('Deployment')] };
  },
  'Pod fields and taints'(pick) {
    const spec = { replicas: 2, podManagementPolicy: pick('Parallel', 'OrderedReady') };
    const steps = [applyStep(workloadWith({ kind: 'StatefulSet', spec, ...pick<object>(...RUNNING, ...WAITING) }))];
    const effect = pick('NoSchedule', 'PreferNoSchedule', 'NoExecute');
    for (const node of new Set([anyNode(pick), anyNode(pick)])) steps.splice(pick(0, 1), 0, taintStep(node, effect));
    return { steps };
  },
  'repeated apply'(pick) {
    const how = pick({}, {}, { isServerSide: true });
    const kind = pick('Deployment', 'StatefulSet');
    const manifests = [
      {
        spec: { replicas: 2 },
        container: { env: [{ name: 'A', value: 'a' }] },
        pod: { nodeSelector: { [HOST]: 'node-2' } },
      },
      {
        spec: pick({}, { replicas: 2 }),
        container: pick({}, { env: [{ name: 'B' }] }),
        pod: { nodeSelector: { [HOST]: 'node-1' } },
      },
    ];
    const [first, second] = manifests.map((one) => ({ ...applyStep(workloadWith({ kind, ...one })), ...how }));
    return { steps: [first!, ...pick<StoryStep[]>([], [scale(kind, 3)]), second!] };
  },
  claims(pick) {
    const claim = { accessModes: ['ReadWriteOnce'], resources: { requests: { storage: '1Mi' } } };
    const spec = {
      replicas: 2,
      volumeClaimTemplates: [{ metadata: { name: 'data' }, spec: claim }],
      persistentVolumeClaimRetentionPolicy: {
        whenScaled: pick('Delete', 'Delete', 'Retain'),
        whenDeleted: pick('Delete', 'Retain'),
      },
    };
    const kind = 'StatefulSet';
    // Otherwise a run in which the second claim is never created would end like one in which it goes.
    const wait = { do: 'wait', target: `${kind}/web`, until: '{"status":{"readyReplicas":2}}' } as const;
    const then = pick<StoryStep[]>([], [scale(kind, 2)], [{ do: 'delete', target: `${kind}/web` }]);
    return {
      ...pick({}, { claims: 'stepwise' }),
      steps: [applyStep(workloadWith({ kind, spec, ...ONE_PER_NODE[1] })), wait, scale(kind, 1), ...then],
    };
  },
  'a DaemonSet'(pick) {
    const updateStrategy = pick({}, { type: 'OnDelete' }, { rollingUpdate: { maxSurge: 1, maxUnavailable: 0 } });
    const spec = { updateStrategy, minReadySeconds: pick(0, 3) };
    const fields = pick({}, ONE_PER_NODE[1]!, { pod: { nodeSelector: { [HOST]: 'node-2' } } });
    const steps = [applyStep(workloadWith({ kind: 'DaemonSet', spec, ...fields })), rollout('DaemonSet')];
    const target = anyNode(pick);
    steps.splice(
      pick(0, 1, 2),
      0,
      pick<StoryStep>(taintStep(target, pick('NoSchedule', 'NoExecute')), { do: 'drain', target }),
    );
    return { steps, lastsSeconds: 10 };
  },
  'a drain'(pick) {
    const workload = workloadWith({
      kind: pick('Deployment', 'StatefulSet'),
      spec: { replicas: 2 },
      ...pick(...RUNNING),
    });
    const budget = budgetWith(
      pick({ minAvailable: 1 }, { minAvailable: '51%' }, { maxUnavailable: 1 }, { maxUnavailable: '10%' }),
    );
    const uncordon = pick<StoryStep[]>([], [patchStep('Node/node-1', { spec: { unschedulable: false } })]);
    return {
      steps: [
        applyStep(workload, budget),
        { do: 'drain', target: 'Node/node-1' },
        ...uncordon,
        { do: 'drain', target: 'Node/node-2' },
      ],
    };
  },
  'a CronJob'(pick) {
    const pod = {
      restartPolicy: 'Never',
      nodeSelector: { [HOST]: pick('node-1', 'node-1', 'none') },
      containers: [{ name: 'main', image: 'app:1' }],
    };
    // With these, each run from the first on ends alike.
    const cronJob = objectWith('batch/v1', 'CronJob', {
      schedule: '* * * * *',
      concurrencyPolicy: pick('Forbid', 'Replace'),
      successfulJobsHistoryLimit: pick(0, 1),
      suspend: pick(false, true),
      jobTemplate: { spec: { template: { spec: pod } } },
    });
    return { steps: [applyStep(cronJob), patchStep('CronJob/web', { spec: { suspend: false } })], lastsSeconds: 120 };
  },
  'an autoscaler'(pick) {
    const kind = pick('Deployment', 'StatefulSet');
    const resource = pick(
      { name: 'cpu', target: { type: 'Utilization', averageUtilization: 50 } },
      { name: 'memory', target: { type: 'AverageValue', averageValue: '100Mi' } },
    );
    const autoscaler = objectWith('autoscaling/v2', 'HorizontalPodAutoscaler', {
      scaleTargetRef: { apiVersion: 'apps/v1', kind, name: 'web' },
      minReplicas: pick(1, 2),
      maxReplicas: 3,
      metrics: [{ type: 'Resource', resource }],
      // Without a window it would flap, and have no end.
      behavior: { scaleDown: { stabilizationWindowSeconds: pick(30, 45) } },
    });
    const workload = workloadWith({
      kind,
      container: { resources: { requests: { cpu: '200m' } } },
      pod: { nodeSelector: { [HOST]: 'node-1' } },
    });
    const load = (amount: number): StoryStep => ({
      do: 'load',
      target: `${kind}/web`,
      cpuMillis: amount,
      memoryBytes: amount * 2 ** 20,
    });
    return {
      steps: [applyStep(workload, autoscaler), load(pick(150, 500)), load(pick(50, 150, 250))],
      lastsSeconds: 60,
    };
  },
};

export const THEME_COUNT = Object.keys(THEMES).length;

/** Consecutive seeds take each theme in turn. */
export function drawStory(seed: number): { story: ActorStory; lastsSeconds: number } {
  const prng = createPrng(seed, 'drawn story');
  const [name, draw] = Object.entries(THEMES)[seed % THEME_COUNT]!;
  const { lastsSeconds = 0, ...fields } = draw((...values) => values[prng.below(values.length)]!);
  return { story: { ...ACTOR_STORY_DEFAULTS, name, pods: 'stepwise', ...fields }, lastsSeconds };
}
