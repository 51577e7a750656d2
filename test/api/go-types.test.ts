/** Compares the type tables with the recorded Go types of Kubernetes. .build/generators/kubernetes-types.ts records them. */
import { isDeepStrictEqual } from 'node:util';
import test from 'ava';
import { decodeObject } from '#src/api/decode.ts';
import { findTypeSchema } from '#src/api/facts/facts.ts';
import { decodeProtobuf } from '#src/api/protobuf.ts';
import { encodeProtobufObject, protobufTypeOf } from '#src/api/protobuf-encode.ts';
import { ADDED_FIELDS } from '#src/api/versions/additions.ts';
import { DISABLED_FIELDS } from '#src/api/versions/disabled-fields.ts';
import { KUBERNETES_VERSION } from '#src/base/kubernetes-version.ts';
import { describeDifference, unexplainedDifferences } from '#test/compat/go-types/compare.ts';
import { type GoField, type GoTypes, readRecordedGoTypes } from '#test/compat/go-types/go-types.ts';
import { updateTypeTable } from '#test/compat/go-types/write-tables.ts';

const recorded = readRecordedGoTypes();
/** Protobuf has a duration as a number, which we spell in seconds. */
const plain = (value: unknown): unknown => JSON.parse(JSON.stringify(value).replaceAll('"90s"', '"1m30s"'));

test('the type tables and served kinds equal the Go types of the version that we claim', (t) => {
  t.is(recorded.version, KUBERNETES_VERSION, 'run node .build/generators/kubernetes-types.ts --write');
  t.deepEqual(unexplainedDifferences(recorded).map(describeDifference), []);
});

test('an object of every kind with every field set is read from the JSON and the protobuf of Go without loss', (t) => {
  const known = recorded.kinds.filter(({ type }) => findTypeSchema(type) !== undefined);
  t.true(known.length > 130, `${known.length} kinds`);
  // AVA's own comparison would take seconds for these objects, so it only shows a difference.
  const check = (ours: unknown, theirs: unknown, title: string) =>
    isDeepStrictEqual(ours, theirs) || t.deepEqual(ours, theirs, title);
  for (const { apiVersion, kind, type, json, protobuf } of known) {
    const strictly = (value: unknown) => plain(decodeObject(value, type, { fieldValidation: 'Strict' }).object);
    check(strictly(json), json, `${type} as JSON`);
    if (protobufTypeOf(apiVersion, kind) === undefined) continue;
    check(strictly(decodeProtobuf(Uint8Array.fromBase64(protobuf)).object), json, `${type} as protobuf`);
    check(strictly(decodeProtobuf(encodeProtobufObject(json)!).object), json, `${type} as our protobuf`);
  }
});

test('the tables of disabled and added fields name only fields that exist', (t) => {
  const missing = Object.keys({ ...DISABLED_FIELDS, ...ADDED_FIELDS }).filter((key) => {
    const dot = key.lastIndexOf('.');
    return findTypeSchema(`io.k8s.api.${key.slice(0, dot)}`)?.byName.has(key.slice(dot + 1)) !== true;
  });
  t.deepEqual(missing, []);
});

test('a version with a new kind, field, type, number and patch key is listed, and what is mechanical is written', (t) => {
  const NODE = 'io.k8s.api.node.v1';
  const [nodeSelector, tolerations] = recorded.structs[`${NODE}.Scheduling`] as [GoField, GoField];
  const zones: GoField = { name: 'zones', number: 3, type: `${NODE}.Zone`, shape: 'list', omitEmpty: true };
  const zone = { ...recorded.kinds[0]!, apiVersion: 'node.k8s.io/v1', kind: 'Zone', type: `${NODE}.Zone` };
  const next: GoTypes = {
    ...recorded,
    kinds: [...recorded.kinds, zone, { ...zone, kind: 'ZoneList', type: `${NODE}.ZoneList` }],
    structs: {
      ...recorded.structs,
      [`${NODE}.Scheduling`]: [
        { ...nodeSelector, number: 9 },
        zones,
        { ...tolerations, patchStrategy: 'merge', mergeKey: 'key' },
      ],
      [`${NODE}.Zone`]: [{ name: 'size', number: 1, type: 'int32', shape: 'single', omitEmpty: true, pointer: true }],
    },
  };
  const differences = unexplainedDifferences(next);
  t.deepEqual(differences.map(describeDifference), [
    'kind     node.k8s.io/v1 Zone',
    'changed  node.v1.Scheduling.nodeSelector: number is 9, not 1',
    'field    node.v1.Scheduling.zones #3',
    'changed  node.v1.Scheduling.tolerations: patchStrategy is merge, not undefined; mergeKey is key, not undefined',
    'type     node.v1.Zone: size',
    'type     node.v1.ZoneList: ',
  ]);
  t.is(
    updateTypeTable('x = `\nScheduling nodeSelector:{}string#1? tolerations:[]T#2?@atomic\n`;', differences),
    'x = `\nScheduling nodeSelector:{}string#1? zones:[]Zone#3?@atomic tolerations:[]T#2?@atomic^merge:key\n' +
      'Zone size:int32#1?*\nZoneList\n`;',
  );
});
