/** Tests the planner for Namespace deletion and the conditions that it reports. */
import test from 'ava';
import { namespaceConditions, planNamespace } from '#actors/namespace/plan.ts';

const deleted = { name: 'x', deletionTimestamp: '2026-01-01T00:00:00Z' };
const held = { finalizers: ['kubernetes'] };
const sweep = { remaining: { pods: 1 }, finalizers: {}, failures: [], undiscovered: [], ageMs: 10 };

for (const [state, metadata, spec, found] of [
  ['active', { name: 'x' }, held, undefined],
  ['emptying', deleted, held, undefined],
  ['emptying', deleted, held, { ...sweep, ageMs: 5_000 }],
  ['waiting', deleted, held, sweep],
  ['waiting', deleted, held, { ...sweep, remaining: {}, failures: ['no'] }],
  ['waiting', deleted, held, { ...sweep, remaining: {}, undiscovered: ['metrics.k8s.io/v1beta1'] }],
  ['finalizing', deleted, held, { ...sweep, remaining: {} }],
  ['finalized', deleted, {}, undefined],
] as const) {
  test(`planNamespace returns the state ${state} for ${JSON.stringify({ metadata, spec, found })}`, (t) => {
    t.is(planNamespace({ namespace: { metadata, spec } as never, sweep: found as never }, { nowMs: 0 }).state, state);
  });
}

test("a Namespace's conditions report why its content could not all be deleted or discovered", (t) => {
  const namespace = { apiVersion: 'v1', kind: 'Namespace', metadata: { name: 'x' } } as const;
  const found = { ...sweep, remaining: {}, failures: ['no'], undiscovered: ['a/v1'] };
  const conditions = namespaceConditions(namespace, found, 0) ?? [];
  t.like(
    conditions.find(({ type }) => type === 'NamespaceDeletionContentFailure'),
    {
      status: 'True',
      reason: 'ContentDeletionFailed',
      message: 'Failed to delete all resource types, 1 remaining: no',
    },
  );
  t.like(
    conditions.find(({ type }) => type === 'NamespaceDeletionDiscoveryFailure'),
    {
      status: 'True',
      reason: 'DiscoveryFailed',
      message:
        'Discovery failed for some groups, 1 failing: unable to retrieve the complete list of server APIs: a/v1: stale GroupVersion discovery: a/v1',
    },
  );
});
