/** Repeats the checks of Kubernetes' conformance tests for custom resources. */
import test, { type ExecutionContext } from 'ava';
import { asked, settled, type Asked, type Json } from './asked.ts';
import { CUSTOM_ROWS } from './rows-more.ts';

const API = '/apis/apiextensions.k8s.io/v1';
const CRDS = `${API}/customresourcedefinitions`;
const FOOS = '/apis/example.com/v1/namespaces/default/foos';
const ANYTHING = { type: 'object', 'x-kubernetes-preserve-unknown-fields': true };
const SCHEMA = {
  type: 'object',
  properties: {
    spec: {
      type: 'object',
      required: ['bars'],
      properties: {
        bars: {
          type: 'array',
          items: {
            type: 'object',
            required: ['name'],
            properties: { name: { type: 'string' }, age: { type: 'string' } },
          },
        },
      },
    },
  },
};

function conformance(row: keyof typeof CUSTOM_ROWS, body: (t: ExecutionContext, f: Asked) => Promise<void>): void {
  test(CUSTOM_ROWS[row].name, async (t) => body(t, await asked(t)));
}

const version = (name: string, schema: object, rest: object = {}): object => ({
  name,
  served: true,
  storage: name === 'v1',
  schema: { openAPIV3Schema: schema },
  ...rest,
});

function definition(versions: object[], { plural = 'foos', group = 'example.com', labels = {} } = {}): object {
  const kind = `${plural.charAt(0).toUpperCase()}${plural.slice(1, -1)}`;
  return {
    apiVersion: 'apiextensions.k8s.io/v1',
    kind: 'CustomResourceDefinition',
    metadata: { name: `${plural}.${group}`, labels },
    spec: { group, scope: 'Namespaced', names: { plural, kind }, versions },
  };
}

const foo = (name: string, rest: object = {}): object => ({
  apiVersion: 'example.com/v1',
  kind: 'Foo',
  metadata: { name },
  ...rest,
});
const define = async (f: Asked, schema: object): Promise<Json> =>
  await f.done('POST', CRDS, definition([version('v1', schema)]));
const schemas = async (f: Asked, path: string): Promise<string[]> => {
  const { status, object } = await f.call('GET', `/openapi/v3/apis/${path}`);
  return status === 200
    ? Object.keys((object as unknown as { components: { schemas: object } }).components.schemas)
    : [];
};
/** Returns the example.com kinds that OpenAPI v2 publishes. */
const swagger = async (f: Asked): Promise<string[]> => {
  const { definitions } = (await f.done('GET', '/openapi/v2')) as unknown as { definitions: object };
  return Object.keys(definitions)
    .filter((name) => /^com\.example\.v\d\.Foo$/.test(name))
    .toSorted();
};
const applied = async (f: Asked, body: unknown) =>
  await f.call('PATCH', `${FOOS}/a?fieldManager=e2e&fieldValidation=Strict`, body, {
    'content-type': 'application/apply-patch+yaml',
  });

conformance('watch', async (t, f) => {
  await define(f, ANYTHING);
  const watch = f.watch(FOOS);
  await settled(f);
  await f.done('POST', FOOS, foo('a'));
  await f.merge(`${FOOS}/a`, { dummy: 'test' });
  await f.done('DELETE', `${FOOS}/a`);
  await settled(f);
  t.deepEqual(
    watch.events().map(({ type, object }) => `${type} ${object.metadata.name}`),
    ['ADDED a', 'MODIFIED a', 'DELETED a'],
  );
});

conformance('create', async (t, f) => {
  await define(f, ANYTHING);
  t.is((await f.call('GET', FOOS)).status, 200);
  await f.done('DELETE', `${CRDS}/foos.example.com`);
  const { status, object } = await f.call('GET', `${CRDS}/foos.example.com`);
  // The CRD may remain, because its finalizer is removed only when a controller has deleted its objects.
  t.true(status === 404 || object.metadata['deletionTimestamp'] !== undefined);
});

conformance('status', async (t, f) => {
  await define(f, ANYTHING);
  const url = `${CRDS}/foos.example.com/status`;
  interface Status {
    status: { conditions: { type: string; message?: string }[] };
  }
  const current = (await f.done('GET', url)) as unknown as Status & Json;
  const condition = { type: 'StatusUpdate', status: 'True', reason: 'E2E', message: 'Set from an e2e test' };
  const updated = await f.done('PUT', url, {
    ...current,
    status: { ...current.status, conditions: [...current.status.conditions, condition] },
  });
  t.true((updated as unknown as Status).status.conditions.some(({ type }) => type === 'StatusUpdate'));
  const conditions = (updated as unknown as Status).status.conditions.map((one) =>
    one.type === 'StatusUpdate' ? { ...one, message: 'patched' } : one,
  );
  await f.merge(url, { status: { conditions } });
  const read = (await f.done('GET', `${CRDS}/foos.example.com`)) as unknown as Status;
  t.is(read.status.conditions.find(({ type }) => type === 'StatusUpdate')?.message, 'patched');
});

conformance('list', async (t, f) => {
  await define(f, ANYTHING);
  for (let at = 0; at < 10; at += 1) {
    await f.done(
      'POST',
      CRDS,
      definition([version('v1', ANYTHING)], { plural: `bar${'abcdefghij'[at] ?? ''}s`, labels: { e2e: 'yes' } }),
    );
  }
  const by = 'labelSelector=e2e%3Dyes';
  t.is((await f.items(`${CRDS}?${by}`)).length, 10);
  await f.done('DELETE', `${CRDS}?${by}`);
  const left = await f.items(CRDS);
  t.true(
    left.every(({ metadata }) => metadata['deletionTimestamp'] !== undefined || metadata.name === 'foos.example.com'),
  );
  t.is(left.find(({ metadata }) => metadata.name === 'foos.example.com')?.metadata['deletionTimestamp'], undefined);
});

conformance('defaulting', async (t, f) => {
  const withDefaults = (a: object, b: object) => ({
    type: 'object',
    properties: { a: { type: 'string', ...a }, b: { type: 'string', ...b } },
  });
  await define(f, withDefaults({}, {}));
  t.is((await f.done('POST', FOOS, foo('first')))['a'], undefined);
  const redefine = async (schema: object) =>
    await f.merge(`${CRDS}/foos.example.com`, { spec: { versions: [version('v1', schema)] } });
  await redefine(withDefaults({ default: 'A' }, {}));
  t.is((await f.done('GET', `${FOOS}/first`))['a'], 'A');
  t.is((await f.done('POST', FOOS, foo('second')))['a'], 'A');
  await redefine(withDefaults({}, { default: 'B' }));
  // `second` was created while the default of `a` was 'A', so it keeps that value.
  t.like(await f.done('GET', `${FOOS}/second`), { a: 'A', b: 'B' });
  t.is((await f.done('GET', `${FOOS}/first`))['b'], 'B');
});

conformance('discovery', async (t, { done }) => {
  const named = (list: unknown, name: string): boolean => (list as { name: string }[]).some((one) => one.name === name);
  t.true(named((await done('GET', '/apis'))['groups'], 'apiextensions.k8s.io'));
  const group = (await done('GET', '/apis/apiextensions.k8s.io'))['versions'] as { groupVersion: string }[];
  t.true(group.some(({ groupVersion }) => groupVersion === 'apiextensions.k8s.io/v1'));
  t.true(named((await done('GET', API))['resources'], 'customresourcedefinitions'));
});

conformance('notServed', async (t, f) => {
  const both = [version('v1', SCHEMA), version('v2', SCHEMA)];
  await f.done('POST', CRDS, definition(both));
  t.true((await schemas(f, 'example.com/v1')).includes('com.example.v1.Foo'));
  t.true((await schemas(f, 'example.com/v2')).includes('com.example.v2.Foo'));
  t.deepEqual(await swagger(f), ['com.example.v1.Foo', 'com.example.v2.Foo']);
  await f.merge(`${CRDS}/foos.example.com`, {
    spec: { versions: [both[0], version('v2', SCHEMA, { served: false })] },
  });
  t.true((await schemas(f, 'example.com/v1')).includes('com.example.v1.Foo'));
  t.false((await schemas(f, 'example.com/v2')).includes('com.example.v2.Foo'));
  t.deepEqual(await swagger(f), ['com.example.v1.Foo']);
});

conformance('renamed', async (t, f) => {
  await f.done('POST', CRDS, definition([version('v1', SCHEMA), version('v3', SCHEMA)]));
  await f.merge(`${CRDS}/foos.example.com`, { spec: { versions: [version('v1', SCHEMA), version('v4', SCHEMA)] } });
  t.true((await schemas(f, 'example.com/v4')).includes('com.example.v4.Foo'));
  t.deepEqual(await schemas(f, 'example.com/v3'), []);
  t.deepEqual(await swagger(f), ['com.example.v1.Foo', 'com.example.v4.Foo']);
  t.true((await schemas(f, 'example.com/v1')).includes('com.example.v1.Foo'));
});

for (const [row, schema, body] of [
  ['preservingRoot', ANYTHING, { a: { unknown: 1 } }],
  [
    'preservingEmbedded',
    { type: 'object', properties: { spec: { ...ANYTHING, properties: { b: { type: 'string' } } } } },
    { spec: { b: 'x', unknown: [1] } },
  ],
  ['withoutSchema', ANYTHING, { spec: { any: 'thing' } }],
] as const) {
  conformance(row, async (t, f) => {
    await define(f, schema);
    t.true((await schemas(f, 'example.com/v1')).includes('com.example.v1.Foo'));
    t.like(await f.done('POST', `${FOOS}?fieldValidation=Strict`, foo('a', body)), body);
    t.like(await f.done('GET', `${FOOS}/a`), body);
  });
}

conformance('withSchema', async (t, f) => {
  await define(f, SCHEMA);
  t.true((await schemas(f, 'example.com/v1')).includes('com.example.v1.Foo'));
  const url = `${FOOS}?fieldValidation=Strict`;
  await f.done('POST', url, foo('good', { spec: { bars: [{ name: 'a', age: '1' }] } }));
  const unknown = await f.call('POST', url, foo('bad', { spec: { bars: [{ name: 'a' }], unknown: 1 } }));
  t.regex(unknown.text, /unknown field \\"spec\.unknown\\"/);
  const missing = await f.call('POST', url, foo('bad', { spec: { bars: [{ age: '1' }] } }));
  t.is(missing.status, 422);
  t.regex(missing.text, /spec\.bars\[0\]\.name: Required value/);
});

for (const [row, one, two, paths] of [
  [
    'groups',
    definition([version('v1', SCHEMA)]),
    definition([version('v1', SCHEMA)], { group: 'other.com' }),
    { 'example.com/v1': 'com.example.v1.Foo', 'other.com/v1': 'com.other.v1.Foo' },
  ],
  [
    'kinds',
    definition([version('v1', SCHEMA)]),
    definition([version('v1', SCHEMA)], { plural: 'bars' }),
    { 'example.com/v1': 'com.example.v1.Bar' },
  ],
] as const) {
  conformance(row, async (t, f) => {
    await f.done('POST', CRDS, one);
    await f.done('POST', CRDS, two);
    for (const [path, name] of Object.entries(paths)) t.true((await schemas(f, path)).includes(name), name);
    t.true((await schemas(f, 'example.com/v1')).includes('com.example.v1.Foo'));
  });
}

conformance('versions', async (t, f) => {
  await f.done('POST', CRDS, definition([version('v1', SCHEMA), version('v2', SCHEMA)]));
  for (const name of ['v1', 'v2'])
    t.true((await schemas(f, `example.com/${name}`)).includes(`com.example.${name}.Foo`));
});

conformance('unknownWithoutSchema', async (t, f) => {
  await define(f, ANYTHING);
  const { status, text } = await applied(f, foo('a', { spec: { any: 1 }, other: true }));
  t.is(status, 201, text);
});

conformance('validWithSchema', async (t, f) => {
  await define(f, SCHEMA);
  const { status, text } = await applied(f, foo('a', { spec: { bars: [{ name: 'x' }] } }));
  t.is(status, 201, text);
});

conformance('extraWithSchema', async (t, f) => {
  await define(f, SCHEMA);
  const { status, text } = await applied(f, foo('a', { spec: { bars: [{ name: 'x' }], extra: 1 } }));
  // As in Kubernetes, a schema error in server-side apply has the generic status 500.
  t.is(status, 500, text);
  t.regex(text, /\.spec\.extra: field not declared in schema/);
});

conformance('duplicates', async (t, f) => {
  await define(f, ANYTHING);
  const body = '{"apiVersion":"example.com/v1","kind":"Foo","metadata":{"name":"a"},"spec":{"x":1,"x":2}}';
  const { status, text } = await f.call('POST', `${FOOS}?fieldValidation=Strict`, body);
  t.is(status, 400);
  t.regex(text, /strict decoding error: duplicate field \\"spec\.x\\"/);
});

for (const [row, formats] of [
  ['aggregatedDiscovery', ['v2']],
  ['rawAggregatedDiscovery', ['v2', 'v2beta1']],
] as const) {
  conformance(row, async (t, f) => {
    await define(f, ANYTHING);
    for (const format of formats) {
      const accept = `application/json;g=apidiscovery.k8s.io;v=${format};as=APIGroupDiscoveryList`;
      const { items } = (await f.done('GET', '/apis', undefined, { accept })) as unknown as {
        items: { metadata: { name: string }; versions: { resources: { resource: string }[] }[] }[];
      };
      const group = items.find(({ metadata }) => metadata.name === 'example.com');
      t.is(group?.versions[0]?.resources[0]?.resource, 'foos', format);
    }
  });
}
