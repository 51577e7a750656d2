/**
 * Stock clients against a cluster: kubectl by its transcripts, those of other languages by a list of checks that each runs inside the
 * lab. One node is enough for them, and costs a fifth of three; the loss of a leader is in dashboard/pages.test.ts.
 * `clients/prepare` brings those that come from other registries; docs/reference/clients.md names all.
 */
import { existsSync, readFileSync } from 'node:fs';
import { execFileSync } from 'node:child_process';
import { fileURLToPath } from 'node:url';
import test, { type ExecutionContext } from 'ava';
import { canMakeNetns, createLab, eventually, isRoot, kubectlPath, type Lab } from '#test/support/lab.ts';
import { needs } from '#test/support/needs.ts';
import { isLong } from '../lab/sim/seeds.ts';
import { podCases } from './conformance/pods.ts';
import { transcripts } from './kubectl.ts';

const PYTHON = '/usr/bin/python3';
const SCRIPTS = fileURLToPath(new URL('clients/', import.meta.url));
const PREPARED = fileURLToPath(new URL('../../.cache/clients/', import.meta.url));
/** A fifth of what .ci/run gives it, since `eventually` is patient. */
const PREPARED_WITHIN_MS = 100_000;
const canRun = isRoot && canMakeNetns();

function hasPythonClient(): boolean {
  if (!existsSync(PYTHON)) return false;
  try {
    execFileSync(PYTHON, ['-c', 'import kubernetes'], { stdio: 'ignore' });
    return true;
  } catch {
    return false; // Not installed: the test says so.
  }
}

/** One for all, since each client works in a namespace of its own. */
let lab: Lab | undefined;

test.after.always('the cluster ends', async () => {
  await lab?.close();
});

async function cluster(t: ExecutionContext): Promise<Lab> {
  t.timeout(1_200_000);
  if (lab === undefined) {
    lab = await createLab({ runtime: 'process', nodes: 1 });
    const up = await lab.up();
    t.is(up.code, 0, up.stdout + up.stderr);
  }
  return lab;
}

// The first one: it has looked at every object of the cluster before others come and go.
needs('root, network namespaces and kubectl', canRun && kubectlPath !== undefined, { serial: true })(
  'each verb of each kubectl does what it does with Kubernetes',
  async (t) => await transcripts(t, await cluster(t)),
);

async function checks(t: ExecutionContext, command: (lab: Lab) => [string, ...string[]]): Promise<void> {
  const shared = await cluster(t);
  const { code, stdout, stderr } = await shared.exec(...command(shared));
  const lines = stdout.split('\n').filter((line) => /^(?:not )?ok /.test(line));
  t.is(code, 0, stdout + stderr);
  t.true(lines.length > 3, stdout + stderr);
  t.log(`${lines.length} checks`);
  t.deepEqual(
    lines.filter((line) => line.startsWith('not ok')),
    [],
  );
}

needs('root and network namespaces', canRun, { serial: true })('plain HTTP/1.1 and HTTP/2', (t) =>
  checks(t, () => [process.execPath, `${SCRIPTS}plain.ts`]),
);

// A whole test run has the same checks by the newest release of this client, below.
if (isLong)
  needs("root, network namespaces and Debian's python3-kubernetes", canRun && hasPythonClient(), { serial: true })(
    'python3-kubernetes',
    (t) => checks(t, () => [PYTHON, `${SCRIPTS}python_client.py`]),
  );

const java = (part: string, program: string): [string, [string, ...string[]]] => [
  part,
  [
    'java',
    '-Xmx256m',
    '-XX:+UseSerialGC',
    '-XX:TieredStopAtLevel=1',
    '-cp',
    `${PREPARED}${part}/*`,
    `${SCRIPTS}java/${program}.java`,
  ],
];

const FROM_REGISTRIES = [
  ['python', [`${PREPARED}python/bin/python`, `${SCRIPTS}python_client.py`, `${SCRIPTS}kopf_operator.py`]],
  ['helm', [process.execPath, `${SCRIPTS}helm.ts`, `${PREPARED}helm/helm/helm`]],
  java('fabric8', 'Fabric8'),
  // It reads no object without the fields that Kubernetes always writes: as-written.test.ts has them in each run.
  ...(isLong ? [java('official', 'Official')] : []),
] satisfies [string, [string, ...string[]]][];

/** CI brings them while other tests run. */
async function prepared(part: string): Promise<void> {
  const ready = `${PREPARED}${part}.ready`;
  const missing = `${PREPARED}${part}.missing`;
  const isOver = (): Promise<boolean> => Promise.resolve(existsSync(ready) || existsSync(missing));
  await eventually(`'test/compat/clients/prepare ${part}'`, PREPARED_WITHIN_MS, isOver);
  if (!existsSync(ready)) throw new Error(readFileSync(missing, 'utf8'));
}

for (const [part, command] of FROM_REGISTRIES) {
  const name = command.flatMap((arg) => (arg.startsWith(SCRIPTS) ? [arg.slice(SCRIPTS.length)] : [])).join(', ');
  const isThere = canRun && (process.env['CI'] !== undefined || existsSync(`${PREPARED}${part}.ready`));
  needs(`root, and what 'test/compat/clients/prepare ${part}' brings`, isThere, { serial: true })(name, async (t) => {
    t.timeout(1_200_000);
    await prepared(part);
    await checks(t, () => command);
  });
}

// In one process, since it takes longer to load this client than to use it.
needs('root and network namespaces', canRun, { serial: true })(
  '@kubernetes/client-node: its streams, and all else',
  (t) =>
    checks(t, ({ data }) => [
      process.execPath,
      `--import=${SCRIPTS}client-node-streams.ts`,
      `${SCRIPTS}client-node.ts`,
      data,
    ]),
);

// The last one: it has webhooks for all namespaces.
needs('root, network namespaces and kubectl', canRun && kubectlPath !== undefined, { serial: true })(
  'with a Pod behind a Service as the webhook, the converter and the other API server',
  async (t) => await podCases(t, await cluster(t)),
);
