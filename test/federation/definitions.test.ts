/**
 * Tests of the kinds that a cluster gets when it joins a federation. They accept Karmada manifests, and reject fields
 * without effect by name.
 */
import { readFileSync } from 'node:fs';
import test from 'ava';
import type { KubeObject } from '#src/api/object.ts';
import { createMissingObjects } from '#src/server/registry/first-objects.ts';
import { definitions, FILE, fileText } from '../../.build/generators/federation/definitions.ts';
import { apiFixture, type ApiFixture } from '#test/support/api-fixture.ts';

let known: Promise<ApiFixture> | undefined;
async function cluster(): Promise<ApiFixture> {
  const f = await apiFixture();
  await f.run(createMissingObjects(f.admin, definitions()));
  return f;
}

/** Returns the server's error message for an object with this spec, or '' if the server accepts it. */
async function refusalOf(resource: string, spec: object): Promise<string> {
  const f = await (known ??= cluster());
  const kind = resource === 'overridepolicies' ? 'OverridePolicy' : 'PropagationPolicy';
  const object: KubeObject & { spec: object } = {
    apiVersion: 'policy.karmada.io/v1alpha1',
    kind,
    spec,
    metadata: { name: 'x', namespace: 'default' },
  };
  const ref = { group: 'policy.karmada.io', version: 'v1alpha1', resource };
  try {
    await f.run(f.admin.create(ref, object, { namespace: 'default', dryRun: true }));
    return '';
  } catch (error) {
    return (error as Error).message;
  }
}

test("the federation's CRD manifest is up to date (regenerate it with .build/generators/federation/definitions.ts)", (t) => {
  t.is(readFileSync(FILE, 'utf8'), fileText());
});

const resourceSelectors = [{ apiVersion: 'apps/v1', kind: 'Deployment', name: 'nginx' }];
const placed = (placement: object, more: object = {}): object => ({ resourceSelectors, placement, ...more });
const clusterNames = ['member1', 'member2'];
const targetCluster = { clusterNames: ['member1'] };

const PROPAGATION: [title: string, spec: object, refusal: string][] = [
  ['clusters by name', placed({ clusterAffinity: { clusterNames } }), ''],
  [
    'static weights',
    placed({
      replicaScheduling: {
        replicaDivisionPreference: 'Weighted',
        replicaSchedulingType: 'Divided',
        weightPreference: { staticWeightList: [{ targetCluster, weight: 1 }] },
      },
    }),
    '',
  ],
  [
    'groups of affinities with overflow',
    placed({
      clusterAffinities: [
        { affinityName: 'own', clusterNames, overflowAffinities: [{ affinityName: 'b', clusterNames }] },
      ],
    }),
    '',
  ],
  ['spread constraints', placed({ spreadConstraints: [{ spreadByField: 'region', minGroups: 2, maxGroups: 3 }] }), ''],
  [
    'failover of clusters, suspension and dependencies',
    placed(
      {},
      { failover: { cluster: { purgeMode: 'Directly' } }, suspension: { dispatching: true }, propagateDeps: true },
    ),
    '',
  ],
  ['no selector', { resourceSelectors: [] }, 'spec.resourceSelectors: Too few: 0: must have at least 1 item'],
  [
    'two forms of affinity',
    placed({ clusterAffinity: {}, clusterAffinities: [] }),
    'give clusterAffinity or clusterAffinities',
  ],
  ['spreadByLabel', placed({ spreadConstraints: [{ spreadByLabel: 'a' }] }), 'spreadByLabel is not supported'],
  ['workloadAffinity', placed({ workloadAffinity: { affinity: {} } }), 'workloadAffinity is not supported'],
  [
    'failover of applications',
    placed({}, { failover: { application: { decisionConditions: { tolerationSeconds: 120 }, purgeMode: 'Never' } } }),
    '',
  ],
  [
    'gracePeriodSeconds without purgeMode Gracefully',
    placed({}, { failover: { application: { decisionConditions: {}, purgeMode: 'Never', gracePeriodSeconds: 5 } } }),
    'gracePeriodSeconds needs purgeMode Gracefully',
  ],
  ['another scheduler', placed({}, { schedulerName: 'mine' }), 'schedulerName must be default-scheduler'],
  ['the field schedulePriority', placed({}, { schedulePriority: {} }), 'schedulePriority is not supported'],
  [
    'a toleration with the operator Gt',
    placed({ clusterTolerations: [{ key: 'a', operator: 'Gt' }] }),
    'Unsupported value: "Gt"',
  ],
];
for (const [title, spec, refusal] of PROPAGATION) {
  test(`PropagationPolicy validation ${refusal === '' ? 'accepts' : 'rejects'} ${title}`, async (t) => {
    const message = await refusalOf('propagationpolicies', spec);
    t.true(refusal === '' ? message === '' : message.includes(refusal), message);
  });
}

test('an OverridePolicy accepts either overrideRules or top-level overriders, but not both', async (t) => {
  const overriders = { plaintext: [{ path: '/spec/replicas', operator: 'replace', value: 3 }] };
  t.is(await refusalOf('overridepolicies', { resourceSelectors, overrideRules: [{ targetCluster, overriders }] }), '');
  t.is(await refusalOf('overridepolicies', { targetCluster, overriders }), '');
  const mixed = { overrideRules: [{ overriders }], overriders };
  t.regex(await refusalOf('overridepolicies', mixed), /give only one of the two forms/);
});
