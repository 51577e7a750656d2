/**
 * The cases of Kubernetes' conformance tests for admission webhooks. They run against both an in-process server and a
 * real cluster.
 */
import type { ExecutionContext } from 'ava';
import { patchOf, type Review } from '#test/support/webhook-server.ts';
import type { Json } from './asked.ts';
import type { WEBHOOK_ROWS } from './rows-more.ts';

export const API = '/apis/admissionregistration.k8s.io/v1';
export const VALIDATING = `${API}/validatingwebhookconfigurations`;
export const MUTATING = `${API}/mutatingwebhookconfigurations`;
export const SPACE = '/api/v1/namespaces/default';
export const MAPS = `${SPACE}/configmaps`;
export const CRDS = '/apis/apiextensions.k8s.io/v1/customresourcedefinitions';
const FOOS = '/apis/example.com/v1/namespaces/default/foos';
export const MERGE = { 'content-type': 'application/merge-patch+json' };
const DEADLINE_SECONDS = 1;

/** An API server to send requests to, together with the webhook of one test case. */
export interface Hooked {
  /** Tries to attach to a Pod and returns the rejection message. */
  attach(): Promise<string>;
  call(
    method: string,
    url: string,
    body?: unknown,
    headers?: Record<string, string>,
  ): Promise<{ status: number; object: Json; text: string }>;
  done(method: string, url: string, body?: unknown): Promise<Json>;
  /** Registers a webhook configuration. `webhooks` needs only the fields that differ from the shared defaults. */
  register(url: string, name: string, webhooks: object[], labels?: Record<string, string>): Promise<Json>;
}

export type Answer = (review: Review) => Record<string, unknown> | undefined;

/** Builds the request helpers that both kinds of server share. `client` gives the webhook's location. */
export function askedWith(
  t: ExecutionContext,
  call: Hooked['call'],
  client: () => object,
): Pick<Hooked, 'done' | 'register'> {
  const done: Hooked['done'] = async (method, url, body) => {
    const { status, object, text } = await call(method, url, body, method === 'PATCH' ? MERGE : {});
    t.true(status === 200 || status === 201, `${method} ${url}: ${status} ${text}`);
    return object;
  };
  return {
    done,
    register: async (url, name, webhooks, labels = {}) =>
      await done('POST', url, {
        apiVersion: 'admissionregistration.k8s.io/v1',
        kind: url === MUTATING ? 'MutatingWebhookConfiguration' : 'ValidatingWebhookConfiguration',
        metadata: { name, labels },
        webhooks: webhooks.map((webhook) => ({
          name: `${name}.example.com`,
          clientConfig: client(),
          rules: rules('configmaps'),
          sideEffects: 'None',
          admissionReviewVersions: ['v1'],
          ...webhook,
        })),
      }),
  };
}

export const rules = (resource: string, operations = ['*']): object[] => [
  { operations, apiGroups: ['*'], apiVersions: ['*'], resources: [resource] },
];
const map = (name: string, data: Record<string, string> = {}): object => ({
  apiVersion: 'v1',
  kind: 'ConfigMap',
  metadata: { name },
  data,
});
const foo = (name: string, rest: object = {}): object => ({
  apiVersion: 'example.com/v1',
  kind: 'Foo',
  metadata: { name },
  ...rest,
});
const ANYTHING = { type: 'object', 'x-kubernetes-preserve-unknown-fields': true };
const definition = (schema: object): object => ({
  apiVersion: 'apiextensions.k8s.io/v1',
  kind: 'CustomResourceDefinition',
  metadata: { name: 'foos.example.com' },
  spec: {
    group: 'example.com',
    scope: 'Namespaced',
    names: { plural: 'foos', kind: 'Foo' },
    versions: [{ name: 'v1', served: true, storage: true, schema: { openAPIV3Schema: schema } }],
  },
});
const HERE = { matchLabels: { 'kubernetes.io/metadata.name': 'default' } };
export const deny = (): Record<string, unknown> => ({ allowed: false, status: { message: 'the webhook says no' } });
export const addStage = (stage: string): Record<string, unknown> =>
  patchOf({ op: 'add', path: `/data/${stage}`, value: 'yes' });
const dataOf = (object: Json): Record<string, string> => (object['data'] ?? {}) as Record<string, string>;
const start = { start: 'yes' };

export interface Case {
  row: keyof typeof WEBHOOK_ROWS;
  answer: Answer;
  body: (t: ExecutionContext, h: Hooked) => Promise<void>;
}

export const CASES: Case[] = [];

function conformance(row: Case['row'], answer: Answer, body: Case['body']): void {
  CASES.push({ row, answer, body });
}

for (const [row, url, answer] of [
  ['listMutating', MUTATING, () => addStage('stage')],
  ['listValidating', VALIDATING, deny],
] as const) {
  conformance(row, answer, async (t, h) => {
    for (let at = 0; at < 10; at += 1) await h.register(url, `hook-${at}`, [{}], { e2e: 'yes' });
    const by = `${url}?labelSelector=e2e%3Dyes`;
    t.is(((await h.done('GET', by))['items'] as unknown[]).length, 10);
    const acts = async (name: string): Promise<boolean> => {
      const { status, object } = await h.call('POST', MAPS, map(name, start));
      return status !== 201 || dataOf(object)['stage'] === 'yes';
    };
    t.true(await acts('a'));
    await h.done('DELETE', by);
    t.deepEqual((await h.done('GET', by))['items'], []);
    t.false(await acts('b'));
  });
}

for (const [row, url, answer] of [
  ['updateMutating', MUTATING, () => addStage('stage')],
  ['updateValidating', VALIDATING, deny],
] as const) {
  conformance(row, answer, async (t, h) => {
    const made = await h.register(url, 'hook', [{}]);
    const acts = async (name: string): Promise<boolean> => {
      const { status, object } = await h.call('POST', MAPS, map(name, start));
      return status !== 201 || dataOf(object)['stage'] === 'yes';
    };
    const [webhook] = made['webhooks'] as object[];
    await h.done('PUT', `${url}/hook`, { ...made, webhooks: [{ ...webhook, rules: rules('configmaps', ['UPDATE']) }] });
    t.false(await acts('a'));
    await h.done('PATCH', `${url}/hook`, { webhooks: [{ ...webhook, rules: rules('configmaps', ['CREATE']) }] });
    t.true(await acts('b'));
  });
}

for (const [row, bad, url] of [
  ['mutatingConditions', 'badMutatingConditions', MUTATING],
  ['validatingConditions', 'badValidatingConditions', VALIDATING],
] as const) {
  const conditions = (expression: string): object[] => [{ name: 'expression-1', expression }];
  conformance(row, deny, async (t, h) => {
    const made = await h.register(url, 'hook', [
      { matchConditions: conditions("object.metadata.namespace == 'production'") },
    ]);
    const [webhook] = made['webhooks'] as object[];
    t.like(webhook, { matchConditions: conditions("object.metadata.namespace == 'production'") });
    const matchConditions = conditions("object.metadata.namespace == 'staging'");
    await h.done('PUT', `${url}/hook`, { ...made, webhooks: [{ ...webhook, matchConditions }] });
    t.like(((await h.done('GET', `${url}/hook`))['webhooks'] as object[])[0], { matchConditions });
  });
  conformance(bad, deny, async (t, h) => {
    const made = await h.register(url, 'good', [{}]);
    const [webhook] = made['webhooks'] as object[];
    const body = {
      ...made,
      metadata: { name: 'bad' },
      webhooks: [{ ...webhook, matchConditions: conditions('... [] bad expression') }],
    };
    const { status, text } = await h.call('POST', url, body);
    t.is(status, 422);
    t.regex(text, /compilation failed/);
  });
}

conformance('denyAttach', deny, async (t, h) => {
  await h.register(VALIDATING, 'hook', [{ rules: rules('pods/attach', ['CONNECT']) }]);
  t.regex(await h.attach(), /denied the request: the webhook says no/);
});

conformance(
  'denyCustom',
  ({ object, operation }) => (operation === 'DELETE' || object?.['data'] === 'bad' ? deny() : { allowed: true }),
  async (t, h) => {
    await h.done('POST', CRDS, definition(ANYTHING));
    await h.register(VALIDATING, 'hook', [{ rules: rules('foos') }]);
    t.is((await h.call('POST', FOOS, foo('bad', { data: 'bad' }))).status, 400);
    await h.done('POST', FOOS, foo('good'));
    t.is((await h.call('PATCH', `${FOOS}/good`, { data: 'bad' }, MERGE)).status, 400);
    t.is((await h.call('DELETE', `${FOOS}/good`)).status, 400);
  },
);

conformance(
  'denyPods',
  ({ object }) => {
    if (object?.metadata?.name === 'hang') return undefined;
    return JSON.stringify(object).includes('offensive') ? deny() : { allowed: true };
  },
  async (t, h) => {
    const namespaceSelector = { matchExpressions: [{ key: 'skip', operator: 'NotIn', values: ['yes'] }] };
    await h.register(VALIDATING, 'hook', [
      { namespaceSelector },
      {
        name: 'pods.example.com',
        rules: rules('pods'),
        namespaceSelector: HERE,
        objectSelector: { matchExpressions: [{ key: 'hang', operator: 'DoesNotExist' }] },
      },
      {
        name: 'hang.example.com',
        rules: rules('pods'),
        namespaceSelector: HERE,
        objectSelector: { matchLabels: { hang: 'yes' } },
        timeoutSeconds: DEADLINE_SECONDS,
      },
    ]);
    const pod = {
      apiVersion: 'v1',
      kind: 'Pod',
      metadata: { name: 'p' },
      spec: { containers: [{ name: 'offensive', image: 'i' }] },
    };
    t.is((await h.call('POST', `${SPACE}/pods`, pod)).status, 400);
    const hung = await h.call('POST', `${SPACE}/pods`, { ...pod, metadata: { name: 'hang', labels: { hang: 'yes' } } });
    t.is(hung.status, 500);
    t.regex(hung.text, /failed calling webhook/);
    t.is((await h.call('POST', MAPS, map('a', { k: 'offensive' }))).status, 400);
    const good = await h.done('POST', MAPS, map('a'));
    t.is((await h.call('PUT', `${MAPS}/a`, { ...good, data: { k: 'offensive' } })).status, 400);
    t.is((await h.call('PATCH', `${MAPS}/a`, { data: { k: 'offensive' } }, MERGE)).status, 400);
    await h.done('POST', '/api/v1/namespaces', {
      apiVersion: 'v1',
      kind: 'Namespace',
      metadata: { name: 'other', labels: { skip: 'yes' } },
    });
    t.is((await h.call('POST', '/api/v1/namespaces/other/configmaps', map('a', { k: 'offensive' }))).status, 201);
  },
);

conformance('denyDefinition', deny, async (t, h) => {
  await h.register(VALIDATING, 'hook', [{ rules: rules('customresourcedefinitions', ['CREATE']) }]);
  t.is((await h.call('POST', CRDS, definition(ANYTHING))).status, 400);
});

conformance('discovery', deny, async (t, h) => {
  const groups = (await h.done('GET', '/apis'))['groups'] as { name: string }[];
  t.true(groups.some(({ name }) => name === 'admissionregistration.k8s.io'));
  const resources = (await h.done('GET', API))['resources'] as { name: string }[];
  for (const wanted of ['mutatingwebhookconfigurations', 'validatingwebhookconfigurations'])
    t.true(resources.some(({ name }) => name === wanted));
});

conformance(
  'timeout',
  () => ({ allowed: true, delayMs: 1_500 }),
  async (t, h) => {
    await h.register(VALIDATING, 'hook', [{ timeoutSeconds: DEADLINE_SECONDS, failurePolicy: 'Fail' }]);
    const refused = await h.call('POST', MAPS, map('a'));
    t.is(refused.status, 500);
    t.regex(refused.text, /failed calling webhook/);
    const [webhook] = (await h.done('GET', `${VALIDATING}/hook`))['webhooks'] as object[];
    const set = async (changed: object): Promise<void> =>
      void (await h.done('PATCH', `${VALIDATING}/hook`, { webhooks: [{ ...webhook, ...changed }] }));
    await set({ failurePolicy: 'Ignore' });
    t.is((await h.call('POST', MAPS, map('a'))).status, 201);
    // This timeout is longer than the webhook takes, as is the default of 10 s.
    await set({ timeoutSeconds: 5 });
    t.is((await h.call('POST', MAPS, map('b'))).status, 201);
    await set({ timeoutSeconds: undefined });
    t.is((await h.call('POST', MAPS, map('c'))).status, 201);
  },
);

conformance(
  'mutateInOrder',
  ({ object }) => {
    const data = (object?.['data'] ?? {}) as Record<string, string>;
    return data['one'] === 'yes' ? addStage('two') : data['start'] === 'yes' ? addStage('one') : { allowed: true };
  },
  async (t, h) => {
    await h.register(MUTATING, 'hook', [{ name: 'first.example.com' }, { name: 'second.example.com' }]);
    t.deepEqual(dataOf(await h.done('POST', MAPS, map('a', start))), { start: 'yes', one: 'yes', two: 'yes' });
  },
);

for (const [row, schema, kept] of [
  ['mutateCustom', ANYTHING, { start: 'yes', stage: 'yes' }],
  [
    'mutatePruned',
    { type: 'object', properties: { data: { type: 'object', properties: { start: { type: 'string' } } } } },
    { start: 'yes' },
  ],
] as const) {
  conformance(
    row,
    () => addStage('stage'),
    async (t, h) => {
      await h.done('POST', CRDS, definition(schema));
      await h.register(MUTATING, 'hook', [{ rules: rules('foos') }]);
      t.deepEqual(dataOf(await h.done('POST', FOOS, foo('a', { data: start }))), { ...kept });
    },
  );
}

conformance(
  'mutateNamed',
  () => addStage('stage'),
  async (t, h) => {
    await h.register(MUTATING, 'hook', [
      { matchConditions: [{ name: 'skip-me', expression: "object.metadata.name != 'skip-me'" }] },
    ]);
    t.deepEqual(dataOf(await h.done('POST', MAPS, map('skip-me', start))), start);
    t.deepEqual(dataOf(await h.done('POST', MAPS, map('other', start))), { ...start, stage: 'yes' });
  },
);

conformance(
  'mutateDefaults',
  () => patchOf({ op: 'add', path: '/spec/initContainers', value: [{ name: 'added', image: 'i' }] }),
  async (t, h) => {
    await h.register(MUTATING, 'hook', [{ rules: rules('pods', ['CREATE']) }]);
    const pod = {
      apiVersion: 'v1',
      kind: 'Pod',
      metadata: { name: 'p' },
      spec: { containers: [{ name: 'c', image: 'i' }] },
    };
    const { spec } = (await h.done('POST', `${SPACE}/pods`, pod)) as unknown as { spec: { initContainers: object[] } };
    t.like(spec.initContainers[0], { name: 'added', terminationMessagePolicy: 'File' });
  },
);

conformance(
  'notItself',
  ({ operation }) => (operation === 'DELETE' ? deny() : addStage('stage')),
  async (t, h) => {
    await h.register(VALIDATING, 'no', [{ rules: rules('*') }]);
    await h.register(MUTATING, 'change', [{ rules: rules('*') }]);
    const made = await h.register(VALIDATING, 'dummy', [{}]);
    t.is(made['data'], undefined);
    for (const [url, name] of [
      [VALIDATING, 'dummy'],
      [MUTATING, 'change'],
      [VALIDATING, 'no'],
    ] as const)
      await h.done('DELETE', `${url}/${name}`);
  },
);

conformance('failClosed', deny, async (t, h) => {
  const service = { namespace: 'default', name: 'not-there', path: '/' };
  await h.register(VALIDATING, 'hook', [{ clientConfig: { service }, failurePolicy: 'Fail' }]);
  const { status, text } = await h.call('POST', MAPS, map('a'));
  t.is(status, 500);
  t.regex(text, /failed calling webhook/);
});
