/** Tests of override policies, which make the copies of a propagated object differ between clusters. */
import test from 'ava';
import { applyImageOverride, type ImageOverrider } from '#src/federation/placement/image-overrider.ts';
import type { OverridePolicyOverriders } from '#src/federation/placement/overriders.ts';
import { applyOverridePolicies, type OverridePolicy } from '#src/federation/placement/overrides.ts';
import { isKontikiError } from '#src/base/errors.ts';
import { member } from './members.ts';

const web = {
  apiVersion: 'apps/v1',
  kind: 'Deployment',
  metadata: { name: 'web', namespace: 'shop', labels: { a: '1' } },
  spec: { replicas: 2, template: { spec: { containers: [{ name: 'c', image: 'nginx:1.25', args: ['-q', '-v'] }] } } },
};

const policy = (
  name: string,
  overriders: OverridePolicyOverriders,
  more: object = {},
  namespace = 'shop',
): OverridePolicy => ({
  metadata: { name, ...(namespace === '' ? {} : { namespace }) },
  spec: { overrideRules: [{ overriders, ...more }] },
});

const IMAGES: [image: string, change: ImageOverrider, want: string][] = [
  ['nginx:1.25', { component: 'Registry', operator: 'add', value: 'own.example:5000' }, 'own.example:5000/nginx:1.25'],
  ['a.example/b/c', { component: 'Registry', operator: 'remove' }, 'b/c'],
  ['a.example/b/c', { component: 'Registry', operator: 'add', value: '.cn' }, 'a.example.cn/b/c'],
  ['a.example:5000/b', { component: 'Repository', operator: 'replace', value: 'x/y' }, 'a.example:5000/x/y'],
  ['b/c:1', { component: 'Tag', operator: 'add', value: '-slim' }, 'b/c:1-slim'],
  ['b/c', { component: 'Tag', operator: 'add', value: '2' }, 'b/c:2'],
  ['b/c:1', { component: 'Tag', operator: 'replace', value: 'sha256:ab' }, 'b/c@sha256:ab'],
  ['b/c@sha256:ab', { component: 'Tag', operator: 'remove' }, 'b/c'],
];
for (const [image, change, want] of IMAGES) {
  test(`the image override ${change.operator} ${change.component} ${change.value ?? ''} turns ${image} into ${want}`, (t) =>
    t.is(applyImageOverride(image, change), want));
}

test("each kind of overrider changes the cluster's copy and leaves the original object unchanged", (t) => {
  const before = structuredClone(web);
  const copy = applyOverridePolicies(
    web,
    [
      policy('all', {
        plaintext: [{ path: '/spec/replicas', operator: 'replace', value: 5 }],
        argsOverrider: [{ containerName: 'c', operator: 'remove', value: ['-q'] }],
        commandOverrider: [{ containerName: 'c', operator: 'add', value: ['run'] }],
        labelsOverrider: [
          { operator: 'add', value: { b: '2' } },
          { operator: 'replace', value: { a: '3', absent: '4' } },
        ],
        imageOverrider: [{ component: 'Tag', operator: 'replace', value: '1.26' }],
      }),
    ],
    member('a'),
  );
  t.deepEqual(web, before);
  t.deepEqual(copy.metadata.labels as object, { a: '3', b: '2' });
  t.deepEqual(copy.spec as object, {
    replicas: 5,
    template: { spec: { containers: [{ name: 'c', image: 'nginx:1.26', args: ['-v'], command: ['run'] }] } },
  });
});

test('a fieldOverrider changes one field inside a YAML string in a ConfigMap', (t) => {
  const map = {
    apiVersion: 'v1',
    kind: 'ConfigMap',
    metadata: { name: 'm', namespace: 'shop' },
    data: { 'a.yaml': 'x: 1\ny: 2\n' },
  };
  const yaml = [{ subPath: '/x', operator: 'replace', value: 7 } as const];
  const copy = applyOverridePolicies(
    map,
    [policy('p', { fieldOverrider: [{ fieldPath: '/data/a.yaml', yaml }] })],
    member('a'),
  );
  t.is(copy.data['a.yaml'], 'x: 7\ny: 2\n');
});

test('a fieldOverrider preserves the meaning of the other YAML fields for kubectl and for YAML 1.2 parsers', (t) => {
  const kept =
    'mode: 0400\ncountry: "no"\non: off\n"y": 1.10\nid: 12345678901234567890\nlist:\n  - -1\n  - null\n  - a\n';
  const map = { apiVersion: 'v1', kind: 'ConfigMap', metadata: { name: 'm', namespace: 'shop' }, data: { a: kept } };
  const yaml = [{ subPath: '/new', operator: 'add', value: { n: 'yes', b: true, c: null, d: '1', e: 1.5 } } as const];
  const copy = applyOverridePolicies(
    map,
    [policy('p', { fieldOverrider: [{ fieldPath: '/data/a', yaml }] })],
    member('a'),
  );
  t.is(copy.data.a, `${kept}new:\n  "n": "yes"\n  b: true\n  c: null\n  d: "1"\n  e: 1.5\n`);
});

test('the most specific OverridePolicy of the namespace wins, but only in its target clusters', (t) => {
  const replicas = (value: number): OverridePolicyOverriders => ({
    plaintext: [{ path: '/spec/replicas', operator: 'replace', value }],
  });
  const precise = policy('a', replicas(3), { targetCluster: { clusterNames: ['a'] } });
  precise.spec.resourceSelectors = [{ apiVersion: 'apps/v1', kind: 'Deployment', name: 'web' }];
  const policies = [
    precise,
    policy('z', replicas(4)),
    policy('everywhere', replicas(5), {}, ''),
    policy('o', replicas(6), {}, 'other'),
  ];
  t.is(applyOverridePolicies(web, policies, member('a')).spec.replicas, 3);
  t.is(applyOverridePolicies(web, policies, member('b')).spec.replicas, 4);
});

test('an override that cannot be applied fails with an error that names the policy, the overrider and the object', (t) => {
  const wrong = policy('p', { plaintext: [{ path: '/spec/none/x', operator: 'replace', value: 1 }] });
  const error = t.throws(() => applyOverridePolicies(web, [wrong], member('a')));
  t.true(isKontikiError(error) && error.code === 'FEDERATION_OVERRIDE');
  t.regex(error.message, /^OverridePolicy shop\/p, plaintext, cannot change Deployment web: /);
});
