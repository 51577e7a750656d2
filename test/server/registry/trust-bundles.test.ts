/** ClusterTrustBundles: their validation, the permission to attest, and the file that a node makes of them. */
import test from 'ava';
import type { ClusterTrustBundle } from '#src/api/objects/access.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import { CLUSTER_ROLE_BINDINGS, CLUSTER_ROLES, CLUSTER_TRUST_BUNDLES as BUNDLES, PODS } from '#src/api/resources.ts';
import { readTrustBundleFile } from '#src/kubelet/volumes/trust-bundles.ts';
import { apiFixture } from '#test/support/api-fixture.ts';
import { FIRST_CA, NOT_A_CA, SECOND_CA } from '#test/support/trust-anchors.ts';

const bundle = (name: string, trustBundle: string, signerName?: string): ClusterTrustBundle => ({
  metadata: { name, labels: { live: String(!name.endsWith('old')) } },
  spec: { trustBundle, ...(signerName === undefined ? {} : { signerName }) },
});

for (const [title, object, message] of [
  ['no certificate', bundle('a', 'text'), /at least one certificate/],
  ['a certificate without the CA bit', bundle('a', FIRST_CA + NOT_A_CA), /entry 1 must have the CA bit/],
  ['a duplicate', bundle('a', FIRST_CA + FIRST_CA), /entry 1 is a duplicate/],
  ['a key', bundle('a', FIRST_CA.replaceAll('CERTIFICATE', 'PRIVATE KEY')), /entry 0 must be an X.509/],
  ["a signer's prefix but no signer", bundle('a.io:ca:v1', FIRST_CA), /unless spec.signerName is set/],
  ["another signer's prefix", bundle('b.io:ca:v1', FIRST_CA, 'a.io/ca'), /must begin with a.io:ca:/],
] as const)
  test(`a ClusterTrustBundle with ${title} is rejected`, async (t) => {
    const f = await apiFixture();
    await t.throwsAsync(f.run(f.admin.create(BUNDLES, object)), { message });
  });

test("only a user who may attest for a signer can create that signer's bundle", async (t) => {
  const f = await apiFixture();
  const apiGroups = ['certificates.k8s.io'];
  const rules = [
    { apiGroups, resources: ['clustertrustbundles'], verbs: ['create'] },
    { apiGroups, resources: ['signers'], resourceNames: ['a.io/*'], verbs: ['attest'] },
  ];
  const apiGroup = 'rbac.authorization.k8s.io';
  const role = { metadata: { name: 'jane' }, rules };
  const roleRef = { apiGroup, kind: 'ClusterRole', name: 'jane' };
  const binding = { metadata: role.metadata, roleRef, subjects: [{ apiGroup, kind: 'User', name: 'jane' }] };
  await f.run(f.admin.create(CLUSTER_ROLES, role));
  await f.run(f.admin.create(CLUSTER_ROLE_BINDINGS, binding));
  const jane = f.registry.clientFor({ user: 'jane', groups: ['system:authenticated'] });
  await f.run(jane.create(BUNDLES, bundle('a.io:ca:v1', FIRST_CA, 'a.io/ca')));
  await t.throwsAsync(f.run(jane.create(BUNDLES, bundle('b.io:ca:v1', FIRST_CA, 'b.io/ca'))), {
    message: /not permitted to attest for signerName "b.io\/ca"/,
  });
});

test('a node reads a bundle by name, or merges those that a signer and labels select', async (t) => {
  const f = await apiFixture();
  await f.run(f.admin.create(BUNDLES, bundle('a.io:ca:new', `a comment\n${FIRST_CA}`, 'a.io/ca')));
  await f.run(f.admin.create(BUNDLES, bundle('a.io:ca:old', FIRST_CA + SECOND_CA, 'a.io/ca')));
  await f.run(f.admin.create(BUNDLES, bundle('other', SECOND_CA)));
  const node = f.registry.clientFor({ user: 'system:node:n1', groups: ['system:nodes', 'system:authenticated'] });
  const read = (source: object) => f.run(readTrustBundleFile(node, { path: 'ca.pem', ...source }));
  t.is(await read({ name: 'other' }), SECOND_CA);
  t.is(await read({ signerName: 'a.io/ca', labelSelector: { matchLabels: { live: 'true' } } }), FIRST_CA);
  t.is(await read({ signerName: 'a.io/ca', labelSelector: {} }), [FIRST_CA, SECOND_CA].toSorted().join(''));
  t.is(await read({ name: 'missing', optional: true }), '');
  await t.throwsAsync(read({ signerName: 'a.io/ca' }), { message: /no clustertrustbundle of the signer/ });
  await t.throwsAsync(read({ name: 'other', path: 'a/../../ca.pem' }), { message: /inside the volume/ });
});

test('a projection needs a name or a signer, and a path inside its volume', async (t) => {
  const f = await apiFixture();
  const volumes = [{ name: 'v', projected: { sources: [{ clusterTrustBundle: { path: '../ca.pem' } }] } }];
  const pod: Pod = {
    metadata: { namespace: 'default', name: 'p' },
    spec: { containers: [{ name: 'c', image: 'i' }], volumes },
  };
  await t.throwsAsync(f.run(f.admin.create(PODS, pod)), {
    message: /must not contain '..'.*either name or signerName/,
  });
});
