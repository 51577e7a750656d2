/** A Pod starts only with what it needs, and the verdict names what the search ignores. */
import test from 'ava';
import type { KubeObject } from '#src/api/object.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import { decideStoryVerdict } from '#src/lab/story/verdict.ts';
import { patchStep, searchStory, workloadWith } from './support.ts';

const objectOf = (apiVersion: string, kind: string, fields: object): KubeObject => ({
  apiVersion,
  kind,
  metadata: { name: 'a' },
  ...fields,
});
const SECRET = objectOf('v1', 'Secret', { stringData: { k: 'v' } });
const MAP = objectOf('v1', 'ConfigMap', { data: { k: 'v' } });
const variable = (secretKeyRef: object) => ({ container: { env: [{ name: 'A', valueFrom: { secretKeyRef } }] } });
const mounting = (volume: object) => ({
  pod: { volumes: [{ name: 'v', ...volume }] },
  container: { volumeMounts: [{ name: 'v', mountPath: '/v' }] },
});

const NEEDS: [string, object, KubeObject][] = [
  ['a variable', variable({ name: 'a', key: 'k' }), SECRET],
  ['envFrom', { container: { envFrom: [{ configMapRef: { name: 'a' } }] } }, MAP],
  ['a volume', mounting({ secret: { secretName: 'a' } }), SECRET],
  ['a projected volume', mounting({ projected: { sources: [{ configMap: { name: 'a' } }] } }), MAP],
];
for (const [name, fields, source] of NEEDS)
  test.serial(`a Pod starts only once the source of ${name} exists`, async (t) => {
    const apply = (object: KubeObject) => ({ do: 'apply', objects: [object] }) as const;
    const steps = [apply(workloadWith(fields)), apply(source)];
    const missing = new RegExp(`^converges: .* waits: there is no ${source.kind}/a$`);
    t.regex((await searchStory({ steps: steps.slice(0, 1) })).result, missing);
    t.is((await searchStory({ steps: steps.toReversed() })).result, 'holds');
  });

test.serial('a missing source of a volume that no container uses stops nothing', async (t) => {
  const { pod } = mounting({ secret: { secretName: 'a' } });
  t.is((await searchStory({ setup: [workloadWith({ pod })] })).result, 'holds');
});

test.serial('a missing key stops a Pod, unless it is optional', async (t) => {
  const resultOf = async (optional: boolean) =>
    (await searchStory({ setup: [SECRET, workloadWith(variable({ name: 'a', key: 'other', optional }))] })).result;
  t.regex(await resultOf(false), /Secret\/a has no key other/);
  t.is(await resultOf(true), 'holds');
});

test.serial('a readiness gate keeps a Pod from being ready until its condition is true', async (t) => {
  const setup = [workloadWith({ kind: 'StatefulSet', pod: { readinessGates: [{ conditionType: 'mine' }] } })];
  t.regex((await searchStory({ setup })).result, /^converges: .*readiness gate/);
  const open = {
    ...patchStep('Pod/web-0', { status: { conditions: [{ type: 'mine', status: 'True' }] } }),
    subresource: 'status',
  };
  const until = (status: string) =>
    ({
      do: 'wait',
      target: 'Pod/web-0',
      until: JSON.stringify({ status: { conditions: [{ type: 'Ready', status }] } }),
    }) as const;
  const steps = [until('False'), open, until('True')];
  t.is((await searchStory({ setup, steps, waive: ['converges', 'maxUnavailable'] })).result, 'holds');
});

test.serial('the verdict names the fields and kinds that the search ignores, and no others', async (t) => {
  const notesOf = async (setup: KubeObject[]): Promise<string> => {
    const { story, tally } = (await searchStory({ setup })).model;
    const { notes } = decideStoryVerdict(story, { tally, extent: '' }, 0);
    return notes
      .join(' ')
      .replaceAll(/ +/g, ' ')
      .replace(/ ?no built-in check.*/, '');
  };
  const ports = [{ port: 80 }];
  t.is(await notesOf([workloadWith({}), objectOf('v1', 'Service', { spec: { ports } })]), '');
  const roleRef = { apiGroup: 'rbac.authorization.k8s.io', kind: 'Role', name: 'a' };
  const setup = [
    workloadWith({ pod: { hostPID: true }, container: { readinessProbe: { tcpSocket: { port: 80 } } } }),
    objectOf('v1', 'Service', { spec: { ports, trafficDistribution: 'PreferSameZone' } }),
    objectOf('rbac.authorization.k8s.io/v1', 'RoleBinding', { roleRef }),
    objectOf('networking.k8s.io/v1', 'NetworkPolicy', { spec: { podSelector: {} } }),
  ];
  t.is(
    await notesOf(setup),
    'not modelled: Pod.hostPID, Service.trafficDistribution, container.readinessProbe, the effect of NetworkPolicy, the effect of RoleBinding',
  );
});

test.serial('a wait for a status that nothing writes here is refused', async (t) => {
  const steps = [{ do: 'wait', target: 'Ingress/a', until: '{"status":{}}' }] as const;
  await t.throwsAsync(searchStory({ steps }), { message: /does not write the status/ });
});

test.serial('the verdict names the fields of workloads and the effects of steps that the search lacks', async (t) => {
  const template = { spec: { restartPolicy: 'Never', containers: [{ name: 'main', image: 'app:1' }] } };
  const metrics = [
    { type: 'External', external: { metric: { name: 'queue' }, target: { type: 'Value', value: '1' } } },
  ];
  const scaleTargetRef = { apiVersion: 'apps/v1', kind: 'Deployment', name: 'web' };
  const setup = [
    workloadWith({}),
    objectOf('batch/v1', 'Job', { spec: { template, activeDeadlineSeconds: 5 } }),
    objectOf('autoscaling/v2', 'HorizontalPodAutoscaler', { spec: { scaleTargetRef, maxReplicas: 2, metrics } }),
  ];
  const { model, result } = await searchStory({ setup, nodes: 3, steps: [{ do: 'delete', target: 'Node/node-3' }] });
  t.is(result, 'holds');
  t.deepEqual([...model.tally.unmodelled].sort(), [
    'Job.activeDeadlineSeconds',
    'metric.external',
    'the removal of the Pods of a deleted Node',
  ]);
});

test.serial('a quantity may be a number', async (t) => {
  const resultOf = async (cpu: number) =>
    (await searchStory({ setup: [workloadWith({ container: { resources: { requests: { cpu } } } })] })).result;
  t.is(await resultOf(0.5), 'holds');
  t.regex(await resultOf(9), /Insufficient cpu/);
});

test.serial('an end that waits for a Pod which is never ready is named, and is a finding on request', async (t) => {
  const steps = ['bad', 'app:2'].map((to) => ({ do: 'image', target: 'StatefulSet/web', to }) as const);
  const story = { setup: [workloadWith({ kind: 'StatefulSet' })], steps, neverReady: ['bad'] };
  t.regex([...(await searchStory(story)).model.tally.notes].join(), /^! StatefulSet\/web can end waiting/);
  t.regex((await searchStory({ ...story, require: ['converges'] })).result, /^converges: .*can end waiting/);
});

test.serial("every node is tried if a helper of an invariant reads a Pod's node", async (t) => {
  const isOnFirst = ({ spec }: Pod): boolean => spec?.nodeName !== 'node-2';
  const loadModule = () =>
    Promise.resolve({ default: { first: ({ pods }: { pods: Pod[] }) => pods.every(isOnFirst) } });
  const steps = [{ do: 'apply', objects: [workloadWith({})] }] as const;
  t.regex((await searchStory({ steps, invariants: 'mine' }, { loadModule })).result, /^first: /);
});
