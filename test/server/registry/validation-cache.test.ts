/**
 * Tests of the validation cache, which reuses the results for the previous object of a kind only where both objects are
 * equal.
 */
import test from 'ava';
import { isApiError } from '#src/api/api-error.ts';
import type { KubeObject } from '#src/api/object.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import { sharedContentFingerprintOf } from '#src/server/registry/writes/validation-cache.ts';
import { apiFixture } from '#test/support/api-fixture.ts';
import { tokenKeys } from '#test/support/token-keys.ts';
import { runFor } from '#test/support/virtual.ts';

const PODS = { group: '', version: 'v1', resource: 'pods' };
const POLICIES = { group: 'admissionregistration.k8s.io', version: 'v1', resource: 'validatingadmissionpolicies' };
const namespace = 'default';

const pod = (name: string, image = 'web', labels?: Record<string, string>): Pod => ({
  apiVersion: 'v1',
  kind: 'Pod',
  metadata: { name, namespace, ...(labels && { labels }) },
  spec: { containers: [{ name: 'c', image }] },
});

test('the validation cache lets Pods of one template share managedFields except the time, and still validates a differing label or image', async (t) => {
  const { admin, run, world } = await apiFixture();
  const fieldsOf = async (made: Pod) => {
    const { metadata } = await run(admin.create(PODS, made));
    return (await run(admin.get(PODS, metadata.name ?? '', { namespace }))).metadata?.managedFields?.[0];
  };
  const first = await fieldsOf(pod('a'));
  await runFor(world, 5_000);
  const second = await fieldsOf(pod('b'));
  t.deepEqual(second?.fieldsV1, first?.fieldsV1);
  t.not(second?.time, first?.time);
  const labelled = await fieldsOf(pod('c', 'web', { app: 'x' }));
  t.deepEqual(labelled?.fieldsV1?.['f:metadata'], { 'f:labels': { '.': {}, 'f:app': {} } });
  const refused = await t.throwsAsync(run(admin.create(PODS, pod('d', ''))));
  t.true(isApiError(refused, 'Invalid'), 'what differs is validated');
  const badName = await t.throwsAsync(run(admin.create(PODS, pod('No_Name'))));
  t.true(isApiError(badName, 'Invalid'), 'so is the name of one that is alike');
});

test('a new object gets the same managedFields after a similar one as on a new server', async (t) => {
  const resource = { group: '', version: 'v1', resource: 'configmaps' };
  const shared = await apiFixture();
  const variants = [
    { data: { a: 'x' } },
    { data: { a: 'y' } },
    { data: { b: 'y' } },
    { data: { b: '' } },
    { data: { b: 'y' }, immutable: false },
    { metadata: { finalizers: ['example.com/a'] } },
    { metadata: { finalizers: ['example.com/b'] } },
  ];
  for (const [at, variant] of variants.entries()) {
    const object: KubeObject = { ...variant, metadata: { ...variant.metadata, namespace, name: `map-${at}` } };
    const fieldsOn = async ({ admin, run }: typeof shared) =>
      (await run(admin.create(resource, object))).metadata?.managedFields?.[0]?.fieldsV1;
    t.deepEqual(await fieldsOn(shared), await fieldsOn(await apiFixture()), JSON.stringify(variant));
  }
});

test('the status that the server computes for a new ValidatingAdmissionPolicy is stored with it', async (t) => {
  const { admin, run } = await apiFixture();
  const policy = {
    apiVersion: 'admissionregistration.k8s.io/v1',
    kind: 'ValidatingAdmissionPolicy',
    metadata: { name: 'checked' },
    spec: {
      matchConstraints: {
        resourceRules: [{ operations: ['CREATE'], apiGroups: [''], apiVersions: ['v1'], resources: ['pods'] }],
      },
      validations: [{ expression: 'true' }],
    },
  } as KubeObject;
  await run(admin.create(POLICIES, policy));
  const stored = (await run(admin.get(POLICIES, 'checked'))) as KubeObject & { status?: object };
  t.like(stored.status, { observedGeneration: 1 });
});

test("Pods that differ only in their token volume's name share a cache entry, and no manager owns that volume", async (t) => {
  const { admin, run } = await apiFixture({ tokens: await tokenKeys() });
  const first = await run(admin.create(PODS, pod('a')));
  const second = await run(admin.create(PODS, pod('b')));
  const volumeOf = ({ spec }: Pod): string => spec?.volumes?.[0]?.name ?? '';
  const fieldsOf = ({ metadata }: Pod): string => JSON.stringify(metadata.managedFields);
  t.not(volumeOf(first), volumeOf(second));
  t.is(sharedContentFingerprintOf(first).shape, sharedContentFingerprintOf(second).shape);
  t.false(fieldsOf(first).includes(volumeOf(first)));
  t.is(fieldsOf(second), fieldsOf(first));
});
