/** Tests managedFields: how writes record field ownership, and server-side apply with its conflicts. */
import test from 'ava';
import fc, { runs } from '#test/support/fast-check.ts';
import { isApiError } from '#src/api/api-error.ts';
import { findKindByName, type ApiKind } from '#src/api/kinds.ts';
import { managedFieldsAfterUpdate, serverSideApply } from '#src/api/managed-fields/managed-fields.ts';
import {
  fieldSetDifference,
  emptyFieldSet,
  fromFieldsV1,
  insertFieldPath,
  fieldSetIntersection,
  fieldSetPaths,
  formatFieldPath,
  toFieldsV1,
  fieldSetUnion,
  type FieldSet,
} from '#src/api/managed-fields/field-set.ts';
import { fieldSetOfValue } from '#src/api/managed-fields/walk.ts';
import type { KubeObject } from '#src/api/object.ts';

const DEPLOYMENT = findKindByName('apps/v1', 'Deployment') as ApiKind;
const CONFIGMAP = findKindByName('v1', 'ConfigMap') as ApiKind;
const POD = findKindByName('v1', 'Pod') as ApiKind;
const AT = '2026-11-23T10:00:00Z';
const LATER = '2026-11-23T11:00:00Z';

const writer = (manager: string, extra: { force?: boolean; time?: string; subresource?: string } = {}) => ({
  manager,
  subresource: '',
  time: AT,
  force: false,
  ...extra,
});
const plain = (value: unknown): unknown => JSON.parse(JSON.stringify(value));

/** Updates managedFields for a write in the same way as the registry. */
function updated(kind: typeof POD, live: KubeObject | undefined, object: KubeObject, by = writer('kubectl-create')) {
  const { managedFields: _old, ...metadata } = object.metadata ?? {};
  const bare = { ...object, metadata };
  return { ...bare, metadata: { ...metadata, managedFields: managedFieldsAfterUpdate(kind, live, bare, by) } };
}

function fieldsOf(object: KubeObject, manager: string): unknown {
  return plain(object.metadata?.managedFields?.find((entry) => entry.manager === manager)?.fieldsV1 ?? null);
}

const deployment = (spec: object): KubeObject =>
  ({ apiVersion: 'apps/v1', kind: 'Deployment', metadata: { name: 'web', namespace: 'default' }, spec }) as KubeObject;
const configMap = (data: Record<string, string>): KubeObject =>
  ({ apiVersion: 'v1', kind: 'ConfigMap', metadata: { name: 'c', namespace: 'default' }, data }) as KubeObject;
const dataOf = (object: KubeObject): unknown => plain((object as { data?: unknown }).data ?? null);

test('creating an object records its creator in managedFields, in the same form as Kubernetes', (t) => {
  const object = updated(
    DEPLOYMENT,
    undefined,
    deployment({
      replicas: 2,
      selector: { matchLabels: { app: 'web' } },
      strategy: { type: 'RollingUpdate', rollingUpdate: { maxSurge: '25%' } },
      template: {
        metadata: { labels: { app: 'web' } },
        spec: {
          containers: [
            {
              name: 'web',
              image: 'nginx',
              ports: [{ containerPort: 80, protocol: 'TCP' }],
              resources: {},
              env: [{ name: 'A', value: '1' }],
            },
          ],
          nodeSelector: { disk: 'ssd' },
        },
      },
    }),
  );
  t.deepEqual(plain(object.metadata.managedFields), [
    {
      manager: 'kubectl-create',
      operation: 'Update',
      apiVersion: 'apps/v1',
      time: AT,
      fieldsType: 'FieldsV1',
      fieldsV1: {
        'f:spec': {
          'f:replicas': {},
          'f:selector': {},
          'f:strategy': { 'f:rollingUpdate': { '.': {}, 'f:maxSurge': {} }, 'f:type': {} },
          'f:template': {
            'f:metadata': { 'f:labels': { '.': {}, 'f:app': {} } },
            'f:spec': {
              'f:containers': {
                'k:{"name":"web"}': {
                  '.': {},
                  'f:env': { '.': {}, 'k:{"name":"A"}': { '.': {}, 'f:name': {}, 'f:value': {} } },
                  'f:image': {},
                  'f:name': {},
                  'f:ports': {
                    '.': {},
                    'k:{"containerPort":80,"protocol":"TCP"}': { '.': {}, 'f:containerPort': {}, 'f:protocol': {} },
                  },
                  'f:resources': {},
                },
              },
              'f:nodeSelector': {},
            },
          },
        },
      },
    },
  ]);
});

test("an update takes ownership of the fields it changes, and removed fields leave every manager's entry", (t) => {
  const first = updated(CONFIGMAP, undefined, configMap({ a: '1', b: '1', c: '1' }));
  const second = updated(CONFIGMAP, first, configMap({ a: '2', b: '1' }), writer('editor', { time: LATER }));
  t.deepEqual(fieldsOf(second, 'kubectl-create'), { 'f:data': { '.': {}, 'f:b': {} } });
  t.deepEqual(fieldsOf(second, 'editor'), { 'f:data': { 'f:a': {} } });
  const third = updated(CONFIGMAP, second, configMap({ a: '2', b: '1' }), writer('idle', { time: LATER }));
  t.is(fieldsOf(third, 'idle'), null, 'who changes nothing manages nothing');
  const gone = updated(CONFIGMAP, second, configMap({ a: '3', b: '3' }), writer('editor', { time: LATER }));
  t.deepEqual(fieldsOf(gone, 'kubectl-create'), { 'f:data': {} });
});

test('a status write gets its own managedFields entry with the subresource status', (t) => {
  const live = updated(POD, undefined, {
    apiVersion: 'v1',
    kind: 'Pod',
    metadata: { name: 'p' },
    spec: { containers: [{ name: 'a', image: 'x' }] },
  } as KubeObject);
  const next = { ...live, status: { phase: 'Running', conditions: [{ type: 'Ready', status: 'True' }] } };
  const written = updated(POD, live, next, writer('kubelet', { subresource: 'status' }));
  t.deepEqual(plain(written.metadata.managedFields.find(({ manager }) => manager === 'kubelet')), {
    manager: 'kubelet',
    operation: 'Update',
    apiVersion: 'v1',
    time: AT,
    fieldsType: 'FieldsV1',
    fieldsV1: {
      'f:status': {
        'f:conditions': { '.': {}, 'k:{"type":"Ready"}': { '.': {}, 'f:status': {}, 'f:type': {} } },
        'f:phase': {},
      },
    },
    subresource: 'status',
  });
});

test('beyond ten managers, the oldest managedFields updates are merged into ancient-changes', (t) => {
  let object = updated(CONFIGMAP, undefined, configMap({ k0: '0' }), writer('m0'));
  for (let i = 1; i < 15; i += 1) {
    const data = { ...(dataOf(object) as Record<string, string>), [`k${i}`]: '0' };
    object = updated(CONFIGMAP, object, configMap(data), writer(`m${i}`, { time: `2026-11-23T10:00:${10 + i}Z` }));
  }
  const managers = object.metadata.managedFields.map(({ manager }) => manager);
  t.is(managers.length, 10);
  t.true(managers.includes('ancient-changes'));
  t.deepEqual(fieldsOf(object, 'ancient-changes'), {
    'f:data': { '.': {}, 'f:k0': {}, 'f:k1': {}, 'f:k2': {}, 'f:k3': {}, 'f:k4': {}, 'f:k5': {} },
  });
});

test('server-side apply creates and changes fields, and removes those that are no longer applied', (t) => {
  const one = serverSideApply(CONFIGMAP, undefined, configMap({ a: '1', b: '1' }), writer('ci'));
  t.deepEqual(plain(one.metadata?.managedFields), [
    {
      manager: 'ci',
      operation: 'Apply',
      apiVersion: 'v1',
      time: AT,
      fieldsType: 'FieldsV1',
      fieldsV1: { 'f:data': { 'f:a': {}, 'f:b': {} } },
    },
  ]);
  const two = serverSideApply(CONFIGMAP, one, configMap({ a: '2' }), writer('ci', { time: LATER }));
  t.deepEqual(dataOf(two), { a: '2' });
  t.is(serverSideApply(CONFIGMAP, two, configMap({ a: '2' }), writer('ci')), two, 'the same again changes nothing');
});

test('applying a field that another manager owns is a conflict naming that manager, and force takes ownership', (t) => {
  const live = updated(CONFIGMAP, undefined, configMap({ a: '1', b: '1' }));
  const error = t.throws(() => serverSideApply(CONFIGMAP, live, configMap({ a: '2' }), writer('ci')));
  t.true(isApiError(error, 'Conflict'));
  t.is(error?.message, 'Apply failed with 1 conflict: conflict with "kubectl-create" using v1: .data.a');
  t.deepEqual((error as unknown as { details: { causes: unknown } }).details.causes, [
    { reason: 'FieldManagerConflict', message: 'conflict with "kubectl-create" using v1', field: '.data.a' },
  ]);
  const both = t.throws(() => serverSideApply(CONFIGMAP, live, configMap({ a: '2', b: '2' }), writer('ci')));
  t.is(both?.message, 'Apply failed with 2 conflicts: conflicts with "kubectl-create" using v1:\n- .data.a\n- .data.b');
  const same = serverSideApply(CONFIGMAP, live, configMap({ a: '1' }), writer('ci'));
  t.deepEqual(fieldsOf(same, 'ci'), { 'f:data': { 'f:a': {} } }, 'the same value is shared, not a conflict');
  const forced = serverSideApply(CONFIGMAP, live, configMap({ a: '2' }), writer('ci', { force: true }));
  t.deepEqual(dataOf(forced), { a: '2', b: '1' });
  t.deepEqual(fieldsOf(forced, 'kubectl-create'), { 'f:data': { '.': {}, 'f:b': {} } });
});

test('a field shared by two appliers is removed only when both have stopped applying it', (t) => {
  const one = serverSideApply(CONFIGMAP, undefined, configMap({ a: '1' }), writer('x'));
  const two = serverSideApply(CONFIGMAP, one, configMap({ a: '1' }), writer('y'));
  const three = serverSideApply(CONFIGMAP, two, configMap({}), writer('x'));
  t.deepEqual(dataOf(three), { a: '1' });
  const four = serverSideApply(CONFIGMAP, three, configMap({}), writer('y'));
  t.deepEqual(dataOf(four) ?? {}, {});
});

test('a field that is no longer applied remains if another manager updated it, such as replicas set by an autoscaler', (t) => {
  const deployment = (spec: object): KubeObject =>
    ({ apiVersion: 'apps/v1', kind: 'Deployment', metadata: { name: 'd' }, spec }) as KubeObject;
  const specOf = (object: KubeObject): unknown => plain((object as unknown as { spec: unknown }).spec);
  const made = serverSideApply(DEPLOYMENT, undefined, deployment({ replicas: 1, paused: true }), writer('ci'));
  const scaled = updated(
    DEPLOYMENT,
    made,
    deployment({ replicas: 3, paused: true }),
    writer('hpa', { subresource: 'scale' }),
  );
  // For a while the applier and the autoscaler set the same value and share the field.
  const shared = serverSideApply(DEPLOYMENT, scaled, deployment({ replicas: 3, paused: true }), writer('ci'));
  const left = serverSideApply(DEPLOYMENT, shared, deployment({}), writer('ci'));
  t.deepEqual(specOf(left), { replicas: 3 });
  t.deepEqual(fieldsOf(left, 'hpa'), { 'f:spec': { 'f:replicas': {} } });
});

test('server-side apply merges list items by key, in the order of the applied configuration', (t) => {
  const containers = (...list: object[]): KubeObject =>
    ({ apiVersion: 'v1', kind: 'Pod', metadata: { name: 'p' }, spec: { containers: list } }) as KubeObject;
  const live = serverSideApply(
    POD,
    undefined,
    containers({ name: 'a', image: '1' }, { name: 'b', image: '1' }),
    writer('x'),
  );
  const other = serverSideApply(
    POD,
    live,
    containers({ name: 'c', image: '1' }, { name: 'b', image: '1' }),
    writer('y'),
  );
  const names = (object: KubeObject): string[] =>
    (object as unknown as { spec: { containers: { name: string }[] } }).spec.containers.map(({ name }) => name);
  t.deepEqual(names(other), ['a', 'c', 'b']);
  const less = serverSideApply(POD, other, containers({ name: 'b', image: '1' }), writer('x'));
  t.deepEqual(names(less), ['c', 'b'], 'a was only x’s');
  const twice = t.throws(() => serverSideApply(POD, undefined, containers({ name: 'a' }, { name: 'a' }), writer('x')));
  t.regex(twice?.message ?? '', /\.spec\.containers: duplicate entries for key \[name="a"\]/);
});

/** Each row has the live list, the applied list and the merged order that structured-merge-diff produces. */
const ORDERS: [live: string, config: string, merged: string][] = [
  ['a', 'b', 'ab'],
  ['ax', 'an', 'axn'],
  ['xab', 'ba', 'xba'],
  ['axb', 'bna', 'xbna'],
  ['abxc', 'cab', 'xcab'],
  ['xay', 'na', 'xnay'],
  ['', 'ab', 'ab'],
  ['ab', '', 'ab'],
];
for (const [live, config, merged] of ORDERS) {
  test(`server-side apply onto the list ${live || 'nothing'} with the configuration ${config || 'nothing'} gives ${merged}`, (t) => {
    const pod = (names: string): KubeObject =>
      ({
        apiVersion: 'v1',
        kind: 'Pod',
        metadata: { name: 'p' },
        spec: { containers: Array.from(names, (name) => ({ name, image: 'i' })) },
      }) as KubeObject;
    const before = updated(POD, undefined, pod(live), writer('other'));
    const after = serverSideApply(POD, before, pod(config), writer('x')) as unknown as {
      spec: { containers: { name: string }[] };
    };
    t.is(after.spec.containers.map(({ name }) => name).join(''), merged);
    const again = serverSideApply(POD, after as unknown as KubeObject, pod(config), writer('x'));
    t.is(again as unknown, after, 'the same configuration changes nothing');
  });
}

test('kubectl switches from client-side to server-side apply without conflicts on the fields that it set itself', (t) => {
  const sent = configMap({ a: '1', b: '1' });
  const annotations = { 'kubectl.kubernetes.io/last-applied-configuration': JSON.stringify(sent) };
  const withAnnotation = { ...sent, metadata: { ...sent.metadata, annotations } };
  const live = updated(CONFIGMAP, undefined, withAnnotation, writer('kubectl-client-side-apply'));
  const taken = serverSideApply(CONFIGMAP, live, configMap({ a: '2' }), writer('kubectl'));
  t.deepEqual(dataOf(taken), { a: '2', b: '1' });
  t.throws(() => serverSideApply(CONFIGMAP, live, configMap({ a: '2' }), writer('ci')), { message: /1 conflict/ });
  const edited = updated(
    CONFIGMAP,
    live,
    { ...withAnnotation, data: { a: '3', b: '1' } } as KubeObject,
    writer('editor'),
  );
  const refused = t.throws(() => serverSideApply(CONFIGMAP, edited, configMap({ a: '2' }), writer('kubectl')));
  t.is(refused?.message, 'Apply failed with 1 conflict: conflict with "editor" using v1: .data.a');
});

test('fields of an object without managedFields are assigned to before-first-apply on the first apply', (t) => {
  const applied = serverSideApply(CONFIGMAP, configMap({ a: '1', b: '1' }), configMap({ b: '1' }), writer('ci'));
  t.deepEqual(fieldsOf(applied, 'before-first-apply'), { 'f:data': { '.': {}, 'f:a': {}, 'f:b': {} } });
});

// A simple reference implementation, which uses sets of path strings and applies to flat maps.
const path = fc.array(fc.constantFrom('f:a', 'f:b', 'k:{"n":1}', 'v:"x"'), { minLength: 1, maxLength: 3 });
const paths = fc.array(path, { maxLength: 8 });
const setOf = (list: string[][]): FieldSet => {
  const set = emptyFieldSet();
  for (const one of list) insertFieldPath(set, one);
  return set;
};
const texts = (set: FieldSet): string[] =>
  fieldSetPaths(set)
    .map((one) => JSON.stringify(one))
    .toSorted();

test('FieldSet union, intersection and difference agree with plain sets, and FieldsV1 round-trips', async (t) => {
  await fc.assert(
    fc.property(paths, paths, (left, right) => {
      const a = setOf(left);
      const b = setOf(right);
      const x = new Set(left.map((one) => JSON.stringify(one)));
      const y = new Set(right.map((one) => JSON.stringify(one)));
      t.deepEqual(texts(fieldSetUnion(a, b)), [...x.union(y)].toSorted());
      t.deepEqual(texts(fieldSetIntersection(a, b)), [...x.intersection(y)].toSorted());
      t.deepEqual(texts(fieldSetDifference(a, b)), [...x.difference(y)].toSorted());
      t.deepEqual(texts(fromFieldsV1(JSON.parse(JSON.stringify(toFieldsV1(a)))) ?? emptyFieldSet()), texts(a));
    }),
  );
  t.is(formatFieldPath(['f:spec', 'k:{"name":"a"}', 'f:image']), '.spec[name="a"].image');
});

type Act = { manager: string; data: Record<string, string>; apply: boolean };
const acts = fc.array(
  fc.record({
    manager: fc.constantFrom('x', 'y', 'z'),
    data: fc.dictionary(fc.constantFrom('a', 'b', 'c', 'd'), fc.constantFrom('1', '2'), { maxKeys: 4 }),
    apply: fc.boolean(),
  }),
  { minLength: 1, maxLength: 8 },
);

/** Applies one write to the reference model, which holds the data and the keys owned by each manager and operation. */
function model(
  state: { data: Map<string, string>; owned: Map<string, Set<string>> },
  { manager, data, apply }: Act,
  hasBooks: boolean,
) {
  // As in Kubernetes, updates are not tracked while managedFields is empty. The next apply starts from the existing
  // data.
  if (!hasBooks && !apply) {
    state.data = new Map(Object.entries(data));
    return;
  }
  if (!hasBooks) state.owned.set('before-first-apply/Update', new Set(state.data.keys()));
  const own = `${manager}/${apply ? 'Apply' : 'Update'}`;
  const last = state.owned.get(own) ?? new Set();
  const before = new Map(state.data);
  if (apply) {
    for (const [key, value] of Object.entries(data)) state.data.set(key, value);
    const others = [...state.owned].filter(([name]) => name !== own);
    for (const key of last) {
      if (!(key in data) && !others.some(([, keys]) => keys.has(key))) state.data.delete(key);
    }
    state.owned.set(own, new Set(Object.keys(data)));
  } else {
    state.data = new Map(Object.entries(data));
    state.owned.set(own, last);
  }
  const changed = [...state.data].filter(([key, value]) => before.get(key) !== value).map(([key]) => key);
  const removed = [...before.keys()].filter((key) => !state.data.has(key));
  for (const [name, keys] of state.owned) {
    for (const key of removed) keys.delete(key);
    if (name === own) {
      if (!apply) for (const key of changed) keys.add(key);
    } else {
      for (const key of changed) keys.delete(key);
    }
  }
}

test('any sequence of forced applies and updates gives the same data and ownership as the reference model', async (t) => {
  await fc.assert(
    fc.property(acts, (series) => {
      const state = { data: new Map<string, string>(), owned: new Map<string, Set<string>>() };
      let live: KubeObject | undefined;
      for (const act of series) {
        model(state, act, live === undefined || (live.metadata?.managedFields ?? []).length > 0);
        const by = writer(act.manager, { force: true });
        live = act.apply
          ? serverSideApply(CONFIGMAP, live, configMap(act.data), by)
          : updated(CONFIGMAP, live, configMap(act.data), by);
        t.deepEqual(Object.fromEntries(state.data), (dataOf(live) as object | null) ?? {});
        for (const [name, keys] of state.owned) {
          const [manager, operation] = name.split('/');
          const entry = live.metadata?.managedFields?.find((e) => e.manager === manager && e.operation === operation);
          const found = fieldSetPaths(fromFieldsV1(entry?.fieldsV1 ?? {}) ?? emptyFieldSet())
            .filter((one) => one.length === 2 && one[0] === 'f:data')
            .map((one) => one[1]?.slice(2));
          t.deepEqual(new Set(found).symmetricDifference(keys), new Set(), name);
        }
      }
    }),
    { numRuns: runs(300) },
  );
});

const withContainer = (container: object): KubeObject =>
  deployment({ template: { spec: { containers: [container] } } });

test('the nested structs of a new list item are owned by its writer, and that ownership is removed with the item', (t) => {
  const first = updated(DEPLOYMENT, undefined, withContainer({ name: 'a', resources: {} }), writer('ann'));
  t.regex(JSON.stringify(fieldsOf(first, 'ann')), /"f:resources":\{\}/);
  const second = updated(DEPLOYMENT, first, withContainer({ name: 'b', resources: {} }), writer('bob'));
  t.is(fieldsOf(second, 'ann'), null);
});

test('a struct that its only applier stops applying is removed together with its defaulted fields', (t) => {
  const strategy = { rollingUpdate: { maxSurge: 1 } };
  const applied = serverSideApply(DEPLOYMENT, undefined, deployment({ replicas: 1, strategy }), writer('ann'));
  const live = {
    ...applied,
    spec: { replicas: 1, strategy: { rollingUpdate: { maxSurge: 1, maxUnavailable: '25%' } } },
  };
  const after = serverSideApply(DEPLOYMENT, live, deployment({ replicas: 1 }), writer('ann'));
  t.like(plain(after), { metadata: { name: 'web' }, spec: { replicas: 1, strategy: undefined } });
});

test('an applier owns a schemaless object itself as well as its members', (t) => {
  const set = fieldSetOfValue({ a: { b: 1 } }, { shape: 'untyped' });
  t.deepEqual(toFieldsV1(set), { 'f:a': { '.': {}, 'f:b': {} } });
});

test('list items with a duplicate key have one manager, and an apply keeps or replaces them together', (t) => {
  const withEnv = (...env: object[]) =>
    ({
      apiVersion: 'v1',
      kind: 'Pod',
      metadata: { name: 'p' },
      spec: { containers: [{ name: 'c', env }] },
    }) as KubeObject;
  const envOf = (object: KubeObject) =>
    plain((object as { spec: { containers: { env: unknown }[] } }).spec.containers[0]?.env);
  const first = { name: 'A', value: '1' };
  const second = { name: 'A', value: '2' };
  const other = { name: 'B' };
  const applied = serverSideApply(POD, undefined, withEnv(first), writer('ann'));
  const twice = updated(POD, applied, withEnv(first, second), writer('bob'));
  t.deepEqual(fieldsOf(twice, 'bob'), {
    'f:spec': { 'f:containers': { 'k:{"name":"c"}': { 'f:env': { 'k:{"name":"A"}': {} } } } },
  });
  t.deepEqual(envOf(serverSideApply(POD, twice, withEnv(other), writer('cy'))), [first, second, other]);
  const replaced = serverSideApply(POD, twice, withEnv({ name: 'A' }), writer('cy', { force: true }));
  t.deepEqual(envOf(replaced), [{ name: 'A' }]);
});

test('a map entry is removed when its last owner stops applying it, even if another manager changed a field in it', (t) => {
  const kind = { ...CONFIGMAP, custom: { managedSchema: { shape: 'untyped' } } } as ApiKind;
  const withRooms = (rooms: object) => ({ metadata: { name: 'x' }, rooms }) as KubeObject;
  const applied = serverSideApply(kind, undefined, withRooms({ a: 1, b: { c: 3 } }), writer('ann'));
  const changed = updated(kind, applied, withRooms({ a: 1, b: { c: 3, d: 4 } }), writer('bob'));
  const result = serverSideApply(kind, changed, withRooms({ a: 1 }), writer('ann'));
  t.deepEqual(plain((result as { rooms?: object }).rooms), { a: 1 });
});
