/** Tests which federation policy applies to an object, and when a placement must leave a cluster. */
import test from 'ava';
import { findGoverningPropagationPolicy } from '#src/api/policy-selection.ts';
import type { PropagationPolicy, PropagationSpec } from '#src/federation/placement/policy.ts';
import { clusterEvictionTimeMs, isClusterTaintTolerated } from '#src/federation/placement/taints.ts';

const web = {
  apiVersion: 'apps/v1',
  kind: 'Deployment',
  metadata: { name: 'web', namespace: 'shop', labels: { app: 'web' } },
};
const kindOnly = { apiVersion: 'apps/v1', kind: 'Deployment' };

function policy(
  name: string,
  spec: Partial<PropagationSpec> = {},
  namespace: string | undefined = 'shop',
): PropagationPolicy {
  const metadata = { name, uid: name, ...(namespace === '' ? {} : { namespace }) };
  return { metadata, spec: { resourceSelectors: [kindOnly], ...spec } };
}

const CASES: [title: string, policies: PropagationPolicy[], want: string | undefined, holder?: string][] = [
  ['a namespaced policy wins over a cluster-wide policy', [policy('all', { priority: 9 }, ''), policy('own')], 'own'],
  ['a policy of another namespace does not apply', [policy('own', {}, 'other')], undefined],
  ['the higher priority wins', [policy('a'), policy('b', { priority: 1 })], 'b'],
  [
    'with equal priority, the most precise selector wins',
    [policy('a'), policy('b', { resourceSelectors: [{ ...kindOnly, name: 'web' }] })],
    'b',
  ],
  [
    'labels are less precise than a name',
    [
      policy('a', { resourceSelectors: [{ ...kindOnly, labelSelector: { matchLabels: { app: 'web' } } }] }),
      policy('b', { resourceSelectors: [{ ...kindOnly, name: 'web' }] }),
    ],
    'b',
  ],
  ['with equal priority and selectors, the first name wins', [policy('b'), policy('a')], 'a'],
  ['the policy that already governs the object keeps it', [policy('a', { priority: 9 }), policy('b')], 'b', 'b'],
  [
    'a policy with a higher priority and preemption Always takes over the object',
    [policy('a', { priority: 9, preemption: 'Always' }), policy('b')],
    'a',
    'b',
  ],
  ['preemption Always needs a higher priority', [policy('a', { preemption: 'Always' }), policy('b')], 'b', 'b'],
  ['another policy takes over when the governing policy is deleted', [policy('a')], 'a', 'b'],
];
for (const [title, policies, want, holder] of CASES) {
  test(`choosing an object's PropagationPolicy: ${title}`, (t) =>
    t.is(findGoverningPropagationPolicy(web, policies, holder)?.metadata?.name, want));
}

test('no federation policy applies to system objects such as the kube-system Namespace', (t) => {
  const all = [policy('all', { resourceSelectors: [{ apiVersion: 'v1', kind: 'Namespace' }] }, '')];
  const namespace = (name: string) => ({ apiVersion: 'v1', kind: 'Namespace', metadata: { name } });
  t.is(findGoverningPropagationPolicy(namespace('kube-system'), all), undefined);
  t.is(findGoverningPropagationPolicy(namespace('shop'), all)?.metadata?.name, 'all');
});

test('clusterEvictionTimeMs returns the earliest deadline among the NoExecute taints that are not tolerated forever', (t) => {
  const timeAdded = '1970-01-01T00:01:40Z';
  const taints = [{ key: 'down', effect: 'NoExecute', timeAdded } as const];
  t.is(clusterEvictionTimeMs(taints), 100_000);
  t.is(clusterEvictionTimeMs(taints, [{ key: 'down', operator: 'Exists', tolerationSeconds: 30 }]), 130_000);
  t.is(clusterEvictionTimeMs(taints, [{ key: 'down', operator: 'Exists' }]), undefined);
  t.is(clusterEvictionTimeMs([{ key: 'down', effect: 'NoSchedule' }]), undefined);
  t.false(
    isClusterTaintTolerated({ key: 'a', effect: 'NoSchedule' }, [{ operator: 'Equal' }]),
    'an empty key needs Exists',
  );
});
