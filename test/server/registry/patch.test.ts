/**
 * Tests of invalid patches and apply configurations, with the errors that kubectl shows: `The request is invalid:
 * patch: …`.
 */
import test from 'ava';
import { isApiError } from '#src/api/api-error.ts';
import { findKindByName } from '#src/api/kinds.ts';
import { validateApplyConfiguration } from '#src/api/managed-fields/typed.ts';
import { GO_VALUE_TEXT_LENGTH_MAX } from '#src/api/patch/go-text.ts';
import { applyPatch } from '#src/server/registry/writes/apply-patch.ts';
import type { Patch } from '#src/client/client.ts';
import { ADMIN, apiFixture } from '#test/support/api-fixture.ts';

const DEPLOYMENT = findKindByName('apps/v1', 'Deployment')!;
const CONFIG_MAP = findKindByName('v1', 'ConfigMap')!;
const current = { apiVersion: 'apps/v1', kind: 'Deployment', metadata: { name: 'web' }, spec: { replicas: 1 } };

const refusals: [why: string, patch: Patch, text: string][] = [
  [
    'a strategic patch with text for a number',
    { type: 'strategic', body: { spec: { replicas: '1', paused: null } } },
    '"map[spec:map[paused:<nil> replicas:1]]": unrecognized type: int32',
  ],
  [
    'a strategic patch with a number for text',
    { type: 'strategic', body: { metadata: { labels: { a: 1 } } } },
    '"map[metadata:map[labels:map[a:1]]]": cannot convert int64 to string',
  ],
  [
    'a strategic patch with text for a list',
    { type: 'strategic', body: { metadata: { finalizers: 'x' } } },
    '"map[metadata:map[finalizers:x]]": cannot restore slice from string',
  ],
  [
    'a strategic patch with a list for an object',
    { type: 'strategic', body: { spec: ['x', true] } },
    '"map[spec:[x true]]": cannot restore struct from: slice',
  ],
  [
    'a strategic patch with a typo, under Strict',
    { type: 'strategic', body: { spec: { replcas: 1 } }, fieldValidation: 'Strict' },
    '"map[spec:map[replcas:1]]": strict decoding error: unknown field "spec.replcas"',
  ],
  [
    'a merge patch, whose result is quoted in the error',
    { type: 'merge', body: { metadata: null, spec: { replicas: '1' } } },
    String.raw`"{\"apiVersion\":\"apps/v1\",\"kind\":\"Deployment\",\"spec\":{\"replicas\":\"1\"}}": json: cannot unmarshal string into Go struct field DeploymentSpec.spec.replicas of type int32`,
  ],
];
for (const [why, patch, text] of refusals) {
  test(`an invalid patch gets status 422 for the field "patch": ${why}`, (t) => {
    const error = t.throws(() => applyPatch(DEPLOYMENT, current, patch));
    t.true(isApiError(error, 'Invalid') && error.status === 422);
    t.is(error?.message, ` "" is invalid: patch: Invalid value: ${text}`);
    t.deepEqual(isApiError(error) && error.details, {
      causes: [{ reason: 'FieldValueInvalid', field: 'patch', message: `Invalid value: ${text}` }],
    });
  });
}

test('the error for an invalid Secret patch reveals no content, since a user who may patch may not be allowed to read', (t) => {
  const secret = { apiVersion: 'v1', kind: 'Secret', metadata: {}, data: { password: 'aHVudGVyMg==' } };
  const type = findKindByName('v1', 'Secret')!;
  for (const patch of ['strategic', 'merge'] as const) {
    const error = t.throws(() => applyPatch(type, secret, { type: patch, body: { data: { other: ['hunter2'] } } }));
    t.regex(error?.message ?? '', /Invalid value: "<secret contents redacted>": /);
    t.notRegex(JSON.stringify(error), /hunter2|aHVudGVyMg/);
  }
});

test('the error for a large invalid patch quotes only part of it', (t) => {
  const body = { metadata: { annotations: { a: 'x'.repeat(1024 * 1024) } }, spec: { replicas: 'x' } };
  for (const type of ['strategic', 'merge'] as const) {
    const error = t.throws(() => applyPatch(DEPLOYMENT, current, { type, body }));
    t.true((error?.message.length ?? 0) < 2 * GO_VALUE_TEXT_LENGTH_MAX);
  }
});

const containers = [{ name: 'c', image: 'i', port: 1, ports: [{ containerPort: 80, prot: 'x' }] }];
const untyped: [unknown, string[]][] = [
  [{ spec: { replcas: 1 } }, ['.spec.replcas: field not declared in schema']],
  [{ spec: { replicas: '1' } }, ['.spec.replicas: expected numeric (int or float), got string']],
  [
    { metadata: { labels: { a: true } } },
    ['.metadata.labels.a: expected string, got &value.valueUnstructured{Value:true}'],
  ],
  [
    { spec: { template: { spec: { containers } } } },
    [
      '.spec.template.spec.containers[name="c"].port: field not declared in schema',
      '.spec.template.spec.containers[name="c"].ports[containerPort=80,protocol="TCP"].prot: field not declared in schema',
    ],
  ],
  [
    {
      spec: {
        template: {
          spec: {
            containers: [
              { name: 'c', env: [{ name: 'A' }, { name: 'A' }], ports: [{ containerPort: 1 }, { containerPort: 1 }] },
              { image: 'i' },
            ],
          },
        },
      },
    },
    [
      '.spec.template.spec.containers: element 1: associative list with keys has an element that omits all key fields ["name"] (and doesn\'t have default values for any key fields)',
      '.spec.template.spec.containers[name="c"].env: duplicate entries for key [name="A"]',
      '.spec.template.spec.containers[name="c"].ports: duplicate entries for key [containerPort=1,protocol="TCP"]',
    ],
  ],
  [{ metadata: { name: 'x', creationTimestamp: null }, spec: { template: { spec: {} } } }, []],
];
for (const [value, problems] of untyped)
  test(`validateApplyConfiguration checks an apply configuration against its schema: ${JSON.stringify(value)}`, (t) => {
    t.deepEqual(validateApplyConfiguration(value, DEPLOYMENT), problems);
  });

test('server-side apply rejects an undeclared field, whatever fieldValidation says', async (t) => {
  const f = await apiFixture();
  const at = { namespace: 'default', name: 'c' };
  const body = { apiVersion: 'v1', kind: 'ConfigMap', metadata: { name: 'c' }, dada: {} };
  const patch: Patch = { type: 'apply', body, fieldValidation: 'Ignore' };
  const error = await t.throwsAsync(
    f.run(
      f.registry.verbsFor(ADMIN).write({ verb: 'patch', resource: CONFIG_MAP, ...at, patch }, { fieldManager: 'm' }),
    ),
  );
  t.true(isApiError(error, '') && error.status === 500);
  t.is(
    error?.message,
    'failed to create typed patch object (default/c; /v1, Kind=ConfigMap): .dada: field not declared in schema',
  );
});
