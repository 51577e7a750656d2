/**
 * Runs stock clients against a cluster: kubectl through its transcripts, and the clients of other languages through a
 * list of checks that each runs inside the lab. One node is enough, and costs a fifth as much as three. The loss of a
 * leader is tested in dashboard/pages.e2e.test.ts. `clients/prepare` downloads the clients that come from other registries,
 * and docs/reference/clients.md lists them all.
 */
import { existsSync } from 'node:fs';
import { execFileSync } from 'node:child_process';
import { fileURLToPath } from 'node:url';
import test, { type ExecutionContext } from 'ava';
import { canMakeFullLab, canMakeNetns, createLab, FULL_LAB, isRoot, type Lab } from '#test/support/lab.ts';
import { needs } from '#test/support/needs.ts';
import { isLong } from '#test/sim/seeds.ts';
import { podCases } from './conformance/pods.ts';
import { transcripts } from './kubectl.ts';

const PYTHON = '/usr/bin/python3';
const SCRIPTS = fileURLToPath(new URL('clients/', import.meta.url));
const PREPARED = fileURLToPath(new URL('../../.cache/clients/', import.meta.url));
const canRun = isRoot && canMakeNetns();

function hasPythonClient(): boolean {
  if (!existsSync(PYTHON)) return false;
  try {
    execFileSync(PYTHON, ['-c', 'import kubernetes'], { stdio: 'ignore' });
    return true;
  } catch {
    return false; // The client is not installed, which the test reports.
  }
}

/** The cluster that all tests share, since each client works in its own namespace. */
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

// This test runs first, because it lists every object of the cluster and other tests create and delete objects.
needs(FULL_LAB, canMakeFullLab(), { serial: true })(
  'every verb of every supported kubectl behaves as it does with Kubernetes',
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

needs('root and network namespaces', canRun, { serial: true })(
  'the API works over plain HTTP/1.1 and HTTP/2 without a client library',
  (t) => checks(t, () => [process.execPath, `${SCRIPTS}plain.ts`]),
);

// Only long runs use Debian's package. A normal run has the same checks with the newest release of this client, below.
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
  // The official Java client rejects objects that lack the fields Kubernetes always writes. as-written.test.ts checks
  // those fields in every run.
  ...(isLong ? [java('official', 'Official')] : []),
] satisfies [string, [string, ...string[]]][];

for (const [part, command] of FROM_REGISTRIES) {
  const name = command.flatMap((arg) => (arg.startsWith(SCRIPTS) ? [arg.slice(SCRIPTS.length)] : [])).join(', ');
  const isThere = canRun && existsSync(`${PREPARED}${part}.ready`);
  needs(`root, and what 'test/compat/clients/prepare ${part}' brings`, isThere, { serial: true })(name, async (t) => {
    t.timeout(1_200_000);
    await checks(t, () => command);
  });
}

// Both scripts run in one process, because loading this client takes longer than using it.
needs('root and network namespaces', canRun, { serial: true })(
  '@kubernetes/client-node passes its stream checks and its API checks',
  (t) =>
    checks(t, ({ data }) => [
      process.execPath,
      `--import=${SCRIPTS}client-node-streams.ts`,
      `${SCRIPTS}client-node.ts`,
      data,
    ]),
);

// This test runs last, because its webhooks apply to all namespaces.
needs(FULL_LAB, canMakeFullLab(), { serial: true })(
  'a Pod behind a Service works as an admission webhook, a conversion webhook and an aggregated API server',
  async (t) => await podCases(t, await cluster(t)),
);
