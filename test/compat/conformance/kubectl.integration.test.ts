/** The parts of Kubernetes' conformance tests for published CRD schemas that use kubectl. */
import test, { type ExecutionContext } from 'ava';
import { startKubectlServer, type KubectlServer } from '#test/support/kubectl-server.ts';
import { kubectls } from '#test/support/kubectls.ts';
import { needs } from '#test/support/needs.ts';
import { isLong } from '#test/sim/seeds.ts';
import { CUSTOM_ROWS } from './rows-more.ts';

type Run = (args: string, stdin?: unknown) => Promise<string>;

const ANYTHING = { type: 'object', 'x-kubernetes-preserve-unknown-fields': true };
const BAR = {
  type: 'object',
  required: ['name'],
  properties: { name: { type: 'string', description: 'Name of Bar.' }, age: { type: 'string' } },
};
const SCHEMA = {
  type: 'object',
  description: 'Foo CRD for Testing',
  properties: {
    spec: { type: 'object', properties: { bars: { type: 'array', description: 'List of Bars.', items: BAR } } },
  },
};
const EMBEDDED = { type: 'object', properties: { spec: { ...ANYTHING, properties: { b: { type: 'string' } } } } };

const foo = (rest: object) => ({ apiVersion: 'example.com/v1', kind: 'Foo', metadata: { name: 'a' }, ...rest });

/**
 * One shared server per kubectl, because a new server builds the OpenAPI of all built-in kinds before its first
 * response.
 */
const servers = new Map<string, Promise<KubectlServer>>();
test.after.always(async () => {
  for (const server of servers.values()) await (await server).stop();
});

async function withFoos(binary: string, schema: object, body: (run: Run) => Promise<void>): Promise<void> {
  const started = servers.get(binary) ?? startKubectlServer(binary);
  servers.set(binary, started);
  const server = await started;
  const run: Run = async (args, stdin) =>
    await server.kubectl(args, stdin === undefined ? undefined : JSON.stringify(stdin));
  const versions = [{ name: 'v1', served: true, storage: true, schema: { openAPIV3Schema: schema } }];
  await run('apply -f -', {
    apiVersion: 'apiextensions.k8s.io/v1',
    kind: 'CustomResourceDefinition',
    metadata: { name: 'foos.example.com' },
    spec: { group: 'example.com', scope: 'Namespaced', names: { plural: 'foos', kind: 'Foo' }, versions },
  });
  await body(run);
}

const ANY_SPEC = { a: null, b: 'x', unknown: [{ more: 1 }] };

/** Checks that unknown properties are accepted by every kubectl command that writes. */
async function takesAnything(t: ExecutionContext, run: Run): Promise<void> {
  const body = { spec: ANY_SPEC };
  t.regex(await run('create -f -', foo(body)), /foo\.example\.com\/a created/);
  t.regex(await run('replace -f -', foo({ spec: { b: 'y', other: true } })), /foo\.example\.com\/a replaced/);
  t.regex(await run('delete foos a'), /deleted/);
  t.regex(await run('apply -f -', foo(body)), /foo\.example\.com\/a created/);
  t.regex(await run('apply -f -', foo({ spec: { b: 'z' } })), /foo\.example\.com\/a configured/);
  t.regex(await run('explain foos'), /Foo/);
  t.regex(await run('delete foos a'), /deleted/);
}

const CASES: [keyof typeof CUSTOM_ROWS, object, (t: ExecutionContext, run: Run) => Promise<void>][] = [
  ['preservingRoot', ANYTHING, takesAnything],
  [
    'withoutSchema',
    ANYTHING,
    // This is the same CRD as in the previous case, which already tries every kubectl command.
    async (t, run) => {
      t.regex(await run('create -f -', foo({ anything: [{ more: 1 }] })), /foo\.example\.com\/a created/);
      t.regex(await run('apply -f -', foo({ anything: null })), /foo\.example\.com\/a configured/);
      t.regex(await run('delete foos a'), /deleted/);
    },
  ],
  [
    'preservingEmbedded',
    EMBEDDED,
    async (t, run) => {
      if (isLong) return await takesAnything(t, run);
      t.regex(await run('create -f -', foo({ spec: ANY_SPEC })), /foo\.example\.com\/a created/);
      t.regex(await run('explain foos'), /Foo/);
      t.regex(await run('delete foos a'), /deleted/);
    },
  ],
  [
    'withSchema',
    SCHEMA,
    async (t, run) => {
      const good = foo({ spec: { bars: [{ name: 'x', age: '1' }] } });
      for (const verb of ['create', 'apply']) {
        const bad = await run(`${verb} -f -`, foo({ spec: { bars: [{ name: 'x' }], unknown: 1 } }));
        t.regex(bad, /unknown field "(?:spec\.)?unknown"/, verb);
        t.regex(await run(`${verb} -f -`, foo({ spec: { bars: [{ age: '1' }] } })), /required/i, verb);
        t.regex(await run(`${verb} -f -`, good), /foo\.example\.com\/a created/);
        t.regex(await run('delete foos a'), /deleted/);
      }
      t.regex(await run('explain foos'), /DESCRIPTION:\s+Foo CRD for Testing[\s\S]*spec/);
      t.regex(await run('explain foos.spec.bars'), /List of Bars\.[\s\S]*age[\s\S]*name\s+<string> -?required-?/);
      t.regex(await run('explain --recursive foos.spec'), /bars[\s\S]*age/);
      t.regex(await run('explain foos.spec.bars2'), /field "bars2" does not exist/);
    },
  ],
  [
    'aggregatedDiscovery',
    ANYTHING,
    async (t, run) => {
      t.regex(await run('api-resources --api-group=example.com'), /foos\s+example\.com\/v1\s+true\s+Foo/);
    },
  ],
];

for (const [row, schema, body] of CASES) {
  const binaries = kubectls(27)
    .map(({ path }) => path)
    .slice(isLong ? 0 : -1);
  needs('kubectl', binaries.length > 0, { serial: true })(`${CUSTOM_ROWS[row].name}: with kubectl`, async (t) => {
    for (const binary of binaries) await withFoos(binary, schema, async (run) => await body(t, run));
  });
}
