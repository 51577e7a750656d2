/** Tests that a claim for an experimental shared volume is accepted with a warning, and no other claim gets one. */
import test from 'ava';
import { requireBuiltInKind } from '#src/server/registry/admission/attributes.ts';
import { ADMIN, apiFixture } from '#test/support/api-fixture.ts';
import { object } from './support.ts';

const CLASSES = requireBuiltInKind('storage.k8s.io', 'v1', 'storageclasses');
const CLAIMS = requireBuiltInKind('', 'v1', 'persistentvolumeclaims');
const STATEFUL_SETS = requireBuiltInKind('apps', 'v1', 'statefulsets');

/** Creates an object in a cluster with a replicated default class and a class of another driver. Returns the warnings. */
async function warningsOf(resource: typeof CLAIMS, spec: object): Promise<readonly string[]> {
  const f = await apiFixture();
  const create = async (kind: typeof CLAIMS, name: string, fields: Record<string, unknown>) => {
    const given = object(kind.apiVersion, kind.kind, name, fields);
    return await f.run(f.registry.verbsFor(ADMIN).write({ verb: 'create', resource: kind, object: given }));
  };
  const metadata = { name: 'precious', annotations: { 'storageclass.kubernetes.io/is-default-class': 'true' } };
  await create(CLASSES, 'precious', { metadata, provisioner: 'replicated.kontiki' });
  await create(CLASSES, 'nfs', { provisioner: 'nfs.csi.k8s.io' });
  return (await create(resource, 'data', { spec })).warnings;
}

const claimSpec = (mode: string, storageClassName: string | undefined): object => ({
  accessModes: [mode],
  resources: { requests: { storage: '1Gi' } },
  ...(storageClassName !== undefined && { storageClassName }),
});
const warning = (mode: string): string =>
  `spec.accessModes: ${mode} volumes of the class "precious" are experimental; use ReadWriteOnce for data that you rely on`;

for (const [mode, storageClass, isWarned] of [
  ['ReadWriteMany', 'precious', true],
  ['ReadOnlyMany', 'precious', true],
  ['ReadWriteMany', undefined, true],
  ['ReadWriteOnce', 'precious', false],
  ['ReadWriteMany', 'nfs', false],
  ['ReadWriteMany', '', false],
] as const)
  test(`a ${mode} claim of the class '${storageClass ?? 'by default'}' gets ${isWarned ? 'a' : 'no'} warning`, async (t) => {
    t.deepEqual(await warningsOf(CLAIMS, claimSpec(mode, storageClass)), isWarned ? [warning(mode)] : []);
  });

test("a StatefulSet gets the warning of its claims' template", async (t) => {
  const labels = { app: 'db' };
  const spec = {
    selector: { matchLabels: labels },
    template: { metadata: { labels }, spec: { containers: [{ name: 'main', image: 'i' }] } },
    volumeClaimTemplates: [
      { metadata: { name: 'own' }, spec: claimSpec('ReadWriteOnce', undefined) },
      { metadata: { name: 'common' }, spec: claimSpec('ReadWriteMany', undefined) },
    ],
  };
  t.deepEqual(await warningsOf(STATEFUL_SETS, spec), [`spec.volumeClaimTemplates[1].${warning('ReadWriteMany')}`]);
});
