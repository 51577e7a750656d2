/**
 * Tests protobuf responses: encoded objects decode to the same value, and the bytes match those of an independent
 * encoder.
 */
import test from 'ava';
import fc from '#test/support/fast-check.ts';
import { decodeObject } from '#src/api/decode.ts';
import { BUILT_IN_KINDS } from '#src/api/kinds.ts';
import { decodeProtobuf } from '#src/api/protobuf.ts';
import { encodeProtobufObject, encodeProtobufWatchEvent } from '#src/api/protobuf-encode.ts';
import { isLong } from '#test/sim/seeds.ts';
import { equal } from '#test/support/equal.ts';
import { arbitraryObject } from './arbitrary-object.ts';

const plain = (value: unknown): unknown => JSON.parse(JSON.stringify(value));

for (const kind of BUILT_IN_KINDS) {
  const { apiVersion } = kind;
  if (kind.group === 'apiextensions.k8s.io') {
    test(`encodeProtobufObject returns undefined for ${apiVersion} ${kind.kind}`, (t) => {
      t.is(encodeProtobufObject({ apiVersion, kind: kind.kind, metadata: { name: 'a' } }), undefined);
    });
    continue;
  }
  test(`a protobuf round trip loses no field of ${apiVersion} ${kind.kind}`, async (t) => {
    await fc.assert(
      fc.property(arbitraryObject(kind.typeName), (random) => {
        const given = { ...random, apiVersion, kind: kind.kind };
        const { object } = decodeObject(given, kind.typeName, { fieldValidation: 'Strict' });
        const bytes = encodeProtobufObject(object) ?? new Uint8Array();
        equal(t, plain(decodeProtobuf(bytes).object), plain(object));
      }),
      { numRuns: isLong ? 60 : 10 },
    );
  });
}

test('a list and a Status are encoded in protobuf as their own types', (t) => {
  const items = [{ metadata: { name: 'a' } }, { metadata: { name: 'b' }, data: { k: 'v' } }];
  const list = {
    kind: 'ConfigMapList',
    apiVersion: 'v1',
    metadata: { resourceVersion: '7', remainingItemCount: 3 },
    items,
  };
  const status = {
    kind: 'Status',
    apiVersion: 'v1',
    metadata: {},
    status: 'Failure',
    message: 'm',
    reason: 'NotFound',
    details: { name: 'x', kind: 'pods', causes: [{ reason: 'R', message: 'c', field: 'f' }] },
    code: 404,
  };
  for (const one of [list, status]) {
    equal(t, plain(decodeProtobuf(encodeProtobufObject(one) ?? new Uint8Array()).object), one);
  }
});

test('a small ConfigMap encodes to the exact expected protobuf bytes', (t) => {
  const bytes = encodeProtobufObject({ kind: 'ConfigMap', apiVersion: 'v1', data: { b: '1', a: '2' } });
  const meta = [0x0a, 15, 0x0a, 2, ...Buffer.from('v1'), 0x12, 9, ...Buffer.from('ConfigMap')];
  const entry = (key: string, value: string) => [0x12, 6, 0x0a, 1, key.charCodeAt(0), 0x12, 1, value.charCodeAt(0)];
  const raw = [...entry('a', '2'), ...entry('b', '1')];
  equal(t, [...(bytes ?? [])], [...Buffer.from('k8s\0'), ...meta, 0x12, raw.length, ...raw]);
});

test('timestamps, negative numbers and durations survive a protobuf round trip', (t) => {
  const cases = [
    { kind: 'Lease', apiVersion: 'coordination.k8s.io/v1', spec: { renewTime: '2026-11-23T09:00:00.000042Z' } },
    { kind: 'Lease', apiVersion: 'coordination.k8s.io/v1', spec: { renewTime: '1969-12-31T23:59:58.500000Z' } },
    { kind: 'PriorityClass', apiVersion: 'scheduling.k8s.io/v1', value: -2_147_483_648 },
    { kind: 'NodeMetrics', apiVersion: 'metrics.k8s.io/v1beta1', timestamp: null, window: '90s' },
  ];
  for (const one of cases) {
    const { object } = decodeProtobuf(encodeProtobufObject(one) ?? new Uint8Array());
    t.like(plain(object), one.kind === 'NodeMetrics' ? { window: '90s' } : one);
  }
  const long = { kind: 'NodeMetrics', apiVersion: 'metrics.k8s.io/v1beta1', window: '1m30.5s' };
  t.like(plain(decodeProtobuf(encodeProtobufObject(long) ?? new Uint8Array()).object), { window: '90.5s' });
});

test('a protobuf watch frame contains its length, the event type and the object', (t) => {
  const object = Uint8Array.of(1, 2, 3);
  equal(
    t,
    [...encodeProtobufWatchEvent('ADDED', object)],
    [...[0, 0, 0, 14], ...[0x0a, 5, ...Buffer.from('ADDED')], ...[0x12, 5, 0x0a, 3, 1, 2, 3]],
  );
});
