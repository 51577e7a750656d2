/**
 * Tests the decoding of JSON and protobuf requests: which fields are accepted, dropped or rejected, and with which
 * errors.
 */
import test from 'ava';
import fc, { runs } from '#test/support/fast-check.ts';
import { isApiError } from '#src/api/api-error.ts';
import { decodeObject, type FieldValidation } from '#src/api/decode.ts';
import { BUILT_IN_KINDS, typeNameOf } from '#src/api/kinds.ts';
import { decodeProtobuf } from '#src/api/protobuf.ts';
import { parseStrictJson } from '#src/base/strict-json.ts';
import { encodeProtobuf } from './protobuf-encoder.ts';

const DEPLOYMENT = 'io.k8s.api.apps.v1.Deployment';
const HEAD = '"apiVersion":"apps/v1","kind":"Deployment"';
const plain = (value: unknown): unknown => JSON.parse(JSON.stringify(value));

function decode(text: string, fieldValidation: FieldValidation, typeName = DEPLOYMENT) {
  const { value, duplicates } = parseStrictJson(text);
  return decodeObject(value, typeName, { fieldValidation, duplicates });
}

const wrongTypes: [string, string][] = [
  [
    '"spec":{"replicas":"3"}',
    'json: cannot unmarshal string into Go struct field DeploymentSpec.spec.replicas of type int32',
  ],
  [
    '"spec":{"replicas":1.5}',
    'json: cannot unmarshal number 1.5 into Go struct field DeploymentSpec.spec.replicas of type int32',
  ],
  [
    '"spec":{"replicas":3000000000}',
    'json: cannot unmarshal number 3000000000 into Go struct field DeploymentSpec.spec.replicas of type int32',
  ],
  [
    '"spec":{"paused":"yes"}',
    'json: cannot unmarshal string into Go struct field DeploymentSpec.spec.paused of type bool',
  ],
  ['"spec":[]', 'json: cannot unmarshal array into Go struct field Deployment.spec of type v1.DeploymentSpec'],
  [
    '"metadata":{"labels":{"a":1}}',
    'json: cannot unmarshal number into Go struct field ObjectMeta.metadata.labels of type string',
  ],
  [
    '"metadata":{"finalizers":"x"}',
    'json: cannot unmarshal string into Go struct field ObjectMeta.metadata.finalizers of type []string',
  ],
  [
    '"spec":{"template":{"spec":{"containers":[{"image":1}]}}}',
    'json: cannot unmarshal number into Go struct field Container.spec.template.spec.containers.image of type string',
  ],
  [
    '"spec":{"template":{"spec":{"containers":[{"resources":{"limits":{"cpu":"lots"}}}]}}}',
    "quantities must match the regular expression '^([+-]?[0-9.]+)([eEinumkKMGTP]*[-+]?[0-9]*)$'",
  ],
  [
    '"metadata":{"creationTimestamp":"yesterday"}',
    'parsing time "yesterday" as "2006-01-02T15:04:05Z07:00": cannot parse "yesterday" as "2006"',
  ],
  ['"metadata":{"creationTimestamp":"2026-02-29T00:00:00Z"}', 'parsing time "2026-02-29T00:00:00Z": day out of range'],
  ['"metadata":{"creationTimestamp":"2028-02-29T24:00:00Z"}', 'parsing time "2028-02-29T24:00:00Z": hour out of range'],
];
for (const [fields, problem] of wrongTypes) {
  test(`the decoder rejects a field of the wrong type with Kubernetes' message: ${fields}`, (t) => {
    const error = t.throws(() => decode(`{${HEAD},${fields}}`, 'Ignore'));
    t.true(isApiError(error, 'BadRequest'));
    t.is(error?.message, `Deployment in version "v1" cannot be handled as a Deployment: ${problem}`);
  });
}

const SLIPS = `{${HEAD},"spec":{"replicas":1,"replicas":2,"replica":3,"template":{"spec":{"containers":[{"name":"a","img":"x"}]}}}}`;

test('fieldValidation=Strict refuses unknown and repeated fields with their paths', (t) => {
  const error = t.throws(() => decode(SLIPS, 'Strict'));
  t.true(isApiError(error, 'BadRequest'));
  t.is(
    error?.message,
    'Deployment in version "v1" cannot be handled as a Deployment: strict decoding error: duplicate field "spec.replicas", ' +
      'unknown field "spec.template.spec.containers[0].img", unknown field "spec.replica"',
  );
});

test('fieldValidation=Warn drops unknown and duplicate fields with warnings, and Ignore drops them silently', (t) => {
  const warned = decode(SLIPS, 'Warn');
  t.deepEqual(warned.warnings, [
    'duplicate field "spec.replicas"',
    'unknown field "spec.template.spec.containers[0].img"',
    'unknown field "spec.replica"',
  ]);
  const ignored = decode(SLIPS, 'Ignore');
  t.deepEqual(ignored.warnings, []);
  t.deepEqual(plain(ignored.object), plain(warned.object));
  t.deepEqual((plain(ignored.object) as { spec: unknown }).spec, {
    replicas: 2,
    template: { spec: { containers: [{ name: 'a' }] } },
  });
});

test('the decoder drops null and empty fields according to the Go JSON tags, but keeps a zero that is a real value', (t) => {
  const { object } = decode(
    `{${HEAD},"metadata":{"creationTimestamp":null,"labels":{},"finalizers":[],"name":"x"},"spec":{"replicas":0,"minReadySeconds":0,"paused":false,"strategy":{}},"status":{}}`,
    'Strict',
  );
  t.deepEqual(plain(object), {
    kind: 'Deployment',
    apiVersion: 'apps/v1',
    metadata: { name: 'x' },
    spec: { replicas: 0, strategy: {} },
    status: {},
  });
});

test('the decoder fills in zero values for non-pointer fields without omitempty', (t) => {
  const given = { status: {}, spec: { template: { spec: {} }, selector: null } };
  const { object } = decodeObject(given, 'io.k8s.api.apps.v1.ReplicaSet', { fieldValidation: 'Strict' });
  t.deepEqual(plain(object), { spec: { template: { spec: { containers: [] } } }, status: { replicas: 0 } });
});

test('the decoder converts timestamps and quantities to their canonical form', (t) => {
  const { object } = decode(
    '{"apiVersion":"v1","kind":"Pod","metadata":{"creationTimestamp":"2026-11-23T10:00:00+01:00"},"spec":{"containers":[{"name":"a","resources":{"limits":{"cpu":"1000m","memory":"1024Mi"}}}]}}',
    'Strict',
    'io.k8s.api.core.v1.Pod',
  );
  t.like(plain(object), {
    metadata: { creationTimestamp: '2026-11-23T09:00:00Z' },
    spec: { containers: [{ name: 'a', resources: { limits: { cpu: '1', memory: '1Gi' } } }] },
  });
});

test('request bodies such as DeleteOptions, Eviction, Scale and TokenRequest are decoded from protobuf', (t) => {
  const bodies: [string, string, Record<string, unknown>][] = [
    ['v1', 'DeleteOptions', { gracePeriodSeconds: 0, propagationPolicy: 'Background', preconditions: { uid: 'u' } }],
    ['policy/v1', 'Eviction', { metadata: { name: 'p' }, deleteOptions: { gracePeriodSeconds: 5 } }],
    ['autoscaling/v1', 'Scale', { metadata: { name: 'd' }, spec: { replicas: 3 } }],
    ['batch/v1', 'Job', { spec: { parallelism: 0, template: { spec: { containers: [{ name: 'a' }] } } } }],
    ['authentication.k8s.io/v1', 'TokenRequest', { spec: { audiences: ['x'], expirationSeconds: 600 } }],
    ['authorization.k8s.io/v1', 'SelfSubjectAccessReview', { spec: { resourceAttributes: { verb: 'get' } } }],
  ];
  for (const [apiVersion, kind, body] of bodies) {
    const typeName = typeNameOf(apiVersion, kind) ?? '';
    const decoded = decodeProtobuf(encodeProtobuf(typeName, { apiVersion, kind }, body));
    t.like(plain(decoded.object), { apiVersion, kind, ...body });
  }
});

test('random or corrupted protobuf is either decoded or rejected with 400', async (t) => {
  const whole = encodeProtobuf(
    DEPLOYMENT,
    { apiVersion: 'apps/v1', kind: 'Deployment' },
    {
      metadata: { name: 'x', labels: { a: 'b' }, creationTimestamp: '2026-11-23T09:00:00Z' },
      spec: { replicas: 3, template: { spec: { containers: [{ name: 'a', ports: [{ containerPort: 80 }] }] } } },
    },
  );
  const survives = (bytes: Uint8Array) => {
    try {
      decodeProtobuf(bytes);
    } catch (error) {
      t.true(isApiError(error, 'BadRequest'), String(error));
    }
  };
  await fc.assert(
    fc.property(fc.nat(whole.length - 1), fc.nat(255), (at, byte) => survives(whole.with(at, byte))),
    { numRuns: runs(500) },
  );
  for (let length = 0; length < whole.length; length++) survives(whole.subarray(0, length));
  await fc.assert(
    fc.property(fc.uint8Array({ maxLength: 60 }), (tail) => survives(Uint8Array.of(0x6b, 0x38, 0x73, 0, ...tail))),
    { numRuns: runs(300) },
  );
});

test('random JSON for any kind is either decoded or rejected with 400', async (t) => {
  await fc.assert(
    fc.property(
      fc.constantFrom(...BUILT_IN_KINDS),
      fc.jsonValue(),
      fc.constantFrom('metadata', 'spec', 'status', 'data'),
      (kind, value, key) => {
        for (const given of [value, { apiVersion: kind.apiVersion, kind: kind.kind, [key]: value }]) {
          try {
            decodeObject(given, kind.typeName, { fieldValidation: 'Strict' });
          } catch (error) {
            t.true(isApiError(error, 'BadRequest'), String(error));
          }
        }
      },
    ),
    { numRuns: runs(300) },
  );
});
