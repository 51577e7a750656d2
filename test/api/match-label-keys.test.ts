import test from 'ava';
import { mergeMatchLabelKeys } from '#src/api/match-label-keys.ts';
import type { Pod } from '#src/api/objects/pod.ts';

test("matchLabelKeys and mismatchLabelKeys add the Pod's own label values to its label selectors", (t) => {
  const keys = { matchLabelKeys: ['version', 'none'], mismatchLabelKeys: ['tenant'] };
  const term = { topologyKey: 'zone', labelSelector: { matchLabels: { app: 'web' } }, ...keys };
  const spread = { maxSkew: 1, topologyKey: 'zone', whenUnsatisfiable: 'DoNotSchedule' };
  const pod: Pod = {
    metadata: { name: 'p', labels: { version: '2', tenant: 'a' } },
    spec: {
      containers: [],
      affinity: {
        podAffinity: { requiredDuringSchedulingIgnoredDuringExecution: [structuredClone(term)] },
        podAntiAffinity: {
          preferredDuringSchedulingIgnoredDuringExecution: [{ weight: 1, podAffinityTerm: structuredClone(term) }],
        },
      },
      topologySpreadConstraints: [
        { ...spread, labelSelector: {}, matchLabelKeys: ['version'] },
        { ...spread, matchLabelKeys: ['version'] },
      ],
    },
  };
  mergeMatchLabelKeys(pod);
  const own = { key: 'version', operator: 'In', values: ['2'] };
  const labelSelector = {
    matchLabels: { app: 'web' },
    matchExpressions: [own, { key: 'tenant', operator: 'NotIn', values: ['a'] }],
  };
  const { podAffinity, podAntiAffinity } = pod.spec?.affinity ?? {};
  t.deepEqual(podAffinity?.requiredDuringSchedulingIgnoredDuringExecution?.[0]?.labelSelector, labelSelector);
  const [preferred] = podAntiAffinity?.preferredDuringSchedulingIgnoredDuringExecution ?? [];
  t.deepEqual(preferred?.podAffinityTerm.labelSelector, labelSelector);
  const selectors = pod.spec?.topologySpreadConstraints?.map((one) => one.labelSelector);
  t.deepEqual(selectors, [{ matchExpressions: [own] }, undefined], 'without a selector nothing is selected');
});
