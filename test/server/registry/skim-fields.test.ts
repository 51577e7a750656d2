/**
 * Tests that a field selector evaluated on stored bytes gives the same result as on the decoded object, without
 * decoding.
 */
import test from 'ava';
import fc, { runs } from '#test/support/fast-check.ts';
import { convertToStorageVersion } from '#src/api/convert.ts';
import { BUILT_IN_KINDS, type ApiKind } from '#src/api/kinds.ts';
import type { KubeObject } from '#src/api/object.ts';
import {
  selectorFieldValue,
  parseFieldSelector,
  type FieldMatcher,
  type FieldSelectorTerm,
} from '#src/api/selectors.ts';
import { decodeStoredObject, splitAroundRevision } from '#src/server/registry/bytes.ts';
import { isServedAsStored, storedRawObject } from '#src/server/registry/reads/raw.ts';
import { parseObjectSelection } from '#src/server/registry/reads/read.ts';
import { createRawBytesFieldMatcher } from '#src/server/registry/reads/skim-fields.ts';
import type { StoredValue } from '#src/base/store/command.ts';
import { arbitraryObject } from '../../api/arbitrary-object.ts';

type Json = Record<string, unknown>;

function stored(object: KubeObject): StoredValue {
  const { head, tail } = splitAroundRevision(object);
  const bytes = new Uint8Array([...head, 0x37, ...tail]);
  return { bytes, revisionAt: head.length, revisionLength: 1, modRevision: 7, createRevision: 7 };
}

function matcherOf(terms: FieldSelectorTerm[]): FieldMatcher {
  return {
    everything: false,
    terms,
    exact: () => undefined,
    matches: (object) =>
      terms.every(({ path, value, equal }) => (selectorFieldValue(object, path) === value) === equal),
  };
}

const fieldsOf = (kind: ApiKind): string[] => [
  ...kind.selectableFields,
  'metadata.name',
  ...(kind.namespaced ? ['metadata.namespace'] : []),
];

for (const kind of BUILT_IN_KINDS.filter((one) => one.verbs.includes('list') && isServedAsStored(one))) {
  test(`${kind.apiVersion} ${kind.kind}: a field selector on stored bytes matches the same objects as on decoded ones`, async (t) => {
    const objects = await fc.sample(arbitraryObject(kind.typeName), { numRuns: 12, seed: 11 });
    const meta = (object: Json): Json => ({ ...(object['metadata'] as Json | undefined), name: 'a', namespace: 'b' });
    const values = objects.map((object) =>
      stored(
        convertToStorageVersion(kind, {
          ...object,
          apiVersion: kind.apiVersion,
          kind: kind.kind,
          metadata: meta(object),
        } as KubeObject),
      ),
    );
    for (const path of fieldsOf(kind)) {
      const seen = values.map((value) => selectorFieldValue(decodeStoredObject(value), path));
      for (const wanted of new Set([...seen, '', '0', 'false', 'true', 'Running', 'a'])) {
        for (const equal of [true, false]) {
          const fields = matcherOf([{ path, equal, value: wanted }]);
          const skim = createRawBytesFieldMatcher(fields);
          const want = seen.map((value) => (value === wanted) === equal);
          t.deepEqual(values.map(skim), want, `${path} ${equal ? '=' : '!='} ${wanted}`);
        }
      }
    }
  });
}

test('a field selector with several terms gives the same result on stored bytes as on the decoded object, for any content', async (t) => {
  const name = fc.constantFrom('a', 'b', 'status', 'phase', 'metadata');
  const leaf = fc.constantFrom<unknown>(
    'x',
    '',
    '1',
    1,
    1.5,
    -0,
    1e21,
    true,
    false,
    null,
    'a"\\',
    'é',
    [],
    {},
    ['x'],
    [1],
  );
  const { tree } = fc.letrec((tie) => ({
    tree: fc.oneof({ maxDepth: 4 }, leaf, fc.jsonValue(), fc.dictionary(name, tie('tree'), { maxKeys: 4 })),
  }));
  const path = fc.array(name, { minLength: 1, maxLength: 3 }).map((steps) => steps.join('.'));
  const text = fc.constantFrom(
    'x',
    '',
    '1',
    '1.5',
    '0',
    '1e+21',
    'true',
    'false',
    'null',
    'a"\\',
    'é',
    '[]',
    '{}',
    '["x"]',
  );
  const term = fc.record({ path, equal: fc.boolean(), value: text });
  await fc.assert(
    fc.property(fc.dictionary(name, tree), fc.array(term, { minLength: 1, maxLength: 3 }), (object, terms) => {
      const metadata = object['metadata'];
      const isMeta = typeof metadata === 'object' && metadata !== null && !Array.isArray(metadata);
      const value = stored({ ...object, apiVersion: 'v1', kind: 'X', metadata: isMeta ? metadata : {} } as KubeObject);
      const fields = matcherOf(terms);
      t.is(createRawBytesFieldMatcher(fields)(value), fields.matches(decodeStoredObject(value)));
    }),
    { numRuns: runs(2000) },
  );
});

const PODS = BUILT_IN_KINDS.find(({ kind, apiVersion }) => kind === 'Pod' && apiVersion === 'v1') as ApiKind;
const pod = (nodeName: string, labels: Record<string, string> = {}): KubeObject =>
  ({
    apiVersion: 'v1',
    kind: 'Pod',
    metadata: { name: 'p', namespace: 'default', labels },
    spec: { nodeName, containers: [{ name: 'spec.nodeName', args: ['"nodeName":"n1"'] }] },
    status: { phase: 'Running' },
  }) as KubeObject;

for (const [fieldSelector, labelSelector, want] of [
  ['spec.nodeName=n1', '', true],
  ['spec.nodeName=n2', '', false],
  ['spec.nodeName!=n1', '', false],
  ['spec.nodeName=,status.phase=Running', '', false],
  ['status.phase!=Pending,spec.schedulerName=', '', true],
  ['spec.nodeName=n1', 'app=web', true],
  ['spec.nodeName=n1', 'app=db', false],
] as const) {
  test(`the field selector ${fieldSelector} with labels "${labelSelector}" is evaluated without decoding`, (t) => {
    const raw = storedRawObject(PODS, stored(pod('n1', { app: 'web' })));
    const selection = parseObjectSelection(PODS, { fieldSelector, labelSelector });
    const decode = (): never => {
      throw new Error('decoded');
    };
    t.is(selection.selects(raw, { decode }), want);
  });
}

test("createRawBytesFieldMatcher does not match a field's text inside a string or at a deeper level", (t) => {
  const skim = createRawBytesFieldMatcher(parseFieldSelector(PODS, 'spec.nodeName=n1'));
  t.false(skim(stored(pod('n2'))));
  const deeper = { ...pod('n2'), status: { nodeName: 'n1', spec: { nodeName: 'n1' } } } as KubeObject;
  t.false(skim(stored(deeper)));
});

test('createRawBytesFieldMatcher gives up on bytes that are not in the stored layout, so that they are decoded instead', (t) => {
  const bytes = new TextEncoder().encode('{"spec": {"nodeName": "n1"} , "status":{"nodeName":"n1"}}');
  const value: StoredValue = { bytes, revisionAt: 0, revisionLength: 1, modRevision: 7, createRevision: 7 };
  t.is(createRawBytesFieldMatcher(parseFieldSelector(PODS, 'spec.nodeName=n1'))(value), undefined);
});
