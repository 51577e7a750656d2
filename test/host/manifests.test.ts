/** Tests of the default objects of every cluster, which each new leader checks for. */
import test from 'ava';
import type { KubeObject } from '#src/api/object.ts';
import { manifestToJsonLines, readManifests } from '#src/host/manifests.ts';

test('readManifests identifies each default object by its header and fully parses only the missing ones', async (t) => {
  const all = await readManifests();
  t.true(all.length > 40);
  const heads: KubeObject[] = [];
  const missing = await readManifests(async (head) => heads.push(head) !== 3);
  t.deepEqual(missing, [all[2]]);
  t.deepEqual(
    heads.map(({ apiVersion, kind, metadata }) => [apiVersion, kind, metadata?.name]),
    all.map(({ apiVersion, kind, metadata }) => [apiVersion, kind, metadata?.name]),
  );
});

test('packaged manifest lines begin with type, name and namespace, so that an object is identified without parsing it all', (t) => {
  const [role, binding, ...others] = manifestToJsonLines(
    `# A comment.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: { name: reader, namespace: kube-system }
rules: []
---
apiVersion: v1
kind: Namespace
metadata:
  name: x
`,
  ).split('\n');
  const type = '"apiVersion":"rbac.authorization.k8s.io/v1","kind":"Role"';
  t.is(role, `{${type},"metadata":{"name":"reader","namespace":"kube-system"},"rules":[]}`);
  t.is(binding, '{"apiVersion":"v1","kind":"Namespace","metadata":{"name":"x"}}');
  t.deepEqual(others, ['']);
});
