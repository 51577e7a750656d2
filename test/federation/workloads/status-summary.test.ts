/** Tests of which dependencies are propagated with an object, and of how the statuses of its copies are aggregated. */
import test from 'ava';
import { propagatedDependenciesOf } from '#src/federation/placement/dependencies.ts';
import { propagatedCopyHealth } from '#src/federation/placement/health.ts';
import { aggregateCopyStatuses } from '#src/federation/workloads/status-summary.ts';

test('the objects that a Pod template or an Ingress refers to are listed as dependencies to propagate', (t) => {
  const spec = {
    serviceAccountName: 'runner',
    imagePullSecrets: [{ name: 'pull' }],
    containers: [
      { env: [{ valueFrom: { secretKeyRef: { name: 'db' } } }], envFrom: [{ configMapRef: { name: 'env' } }] },
    ],
    volumes: [
      { persistentVolumeClaim: { claimName: 'data' } },
      { projected: { sources: [{ configMap: { name: 'env' } }, { secret: { name: 'tls' } }] } },
    ],
  };
  const names = (object: object): string[] =>
    propagatedDependenciesOf(object).map(({ kind, name }) => `${kind}/${name}`);
  const want = [
    'ConfigMap/env',
    'PersistentVolumeClaim/data',
    'Secret/db',
    'Secret/pull',
    'Secret/tls',
    'ServiceAccount/runner',
  ];
  t.deepEqual(names({ kind: 'Deployment', spec: { template: { spec } } }), want);
  t.deepEqual(names({ kind: 'CronJob', spec: { jobTemplate: { spec: { template: { spec } } } } }), want);
  t.deepEqual(names({ kind: 'Ingress', spec: { tls: [{ secretName: 'page' }] } }), ['Secret/page']);
  t.deepEqual(names({ kind: 'ConfigMap' }), []);
});

const copy = (cluster: string, status: Record<string, unknown>, isObserved = true) => ({ cluster, status, isObserved });

test("aggregateCopyStatuses adds up a Deployment's replica counts over all clusters", (t) => {
  const copies = [
    copy('a', { replicas: 2, readyReplicas: 1, unavailableReplicas: 1 }),
    copy('b', { replicas: 3, readyReplicas: 3 }),
  ];
  const want = { observedGeneration: 4, replicas: 5, readyReplicas: 4, unavailableReplicas: 1 };
  t.deepEqual(aggregateCopyStatuses('Deployment', copies, 4), want);
  t.is(aggregateCopyStatuses('Deployment', [...copies, copy('c', {}, false)], 4)?.['observedGeneration'], undefined);
  t.is(aggregateCopyStatuses('ConfigMap', copies, 4), undefined);
});

test('a propagated Job is Complete when all its copies are complete, and Failed when one has failed', (t) => {
  const part = (type: string, end?: string) => ({
    succeeded: 1,
    startTime: '2026-01-01T00:00:00Z',
    completionTime: end,
    conditions: [{ type, status: 'True' }],
  });
  const types = (...parts: Record<string, unknown>[]): string[] => {
    const copies = parts.map((one, i) => copy(`m${i}`, one));
    const conditions = aggregateCopyStatuses('Job', copies, 1)?.['conditions'] as { type: string }[] | undefined;
    return (conditions ?? []).map(({ type }) => type);
  };
  t.deepEqual(types(part('Complete', '2026-01-01T00:01:00Z'), part('Complete', '2026-01-01T00:02:00Z')), ['Complete']);
  t.deepEqual(types(part('Complete', '2026-01-01T00:01:00Z'), { active: 1 }), []);
  t.deepEqual(types(part('Complete', '2026-01-01T00:01:00Z'), part('Failed')), ['Failed']);
});

test('healthOf reports a Deployment as Healthy only when its latest generation is rolled out', (t) => {
  const status = { observedGeneration: 2, updatedReplicas: 2, availableReplicas: 2 };
  const deployment = { kind: 'Deployment', metadata: { generation: 2 }, spec: { replicas: 2 }, status };
  t.is(propagatedCopyHealth(deployment), 'Healthy');
  t.is(propagatedCopyHealth({ ...deployment, metadata: { generation: 3 } }), 'Unhealthy');
  t.is(propagatedCopyHealth({ kind: 'ConfigMap' }), 'Unknown');
});
