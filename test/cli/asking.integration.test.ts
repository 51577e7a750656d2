/** Tests how CLI commands query a cluster's nodes, using fake nodes of which some respond late or not at all. */
import { execFile } from 'node:child_process';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import test, { type ExecutionContext } from 'ava';
import { FIRST_NODE_PROBE_TIMEOUT_MS, requestWithFailover } from '#src/local/admin.ts';
import { clusterFileLayoutOf, readClusterTopology } from '#src/local/layout.ts';
import { createCrypto } from '#src/drivers/crypto/crypto.ts';
import { loopback } from '#test/support/loopback.ts';

const MAIN = fileURLToPath(new URL('../../src/main.ts', import.meta.url));
const base64 = (text: string): string => Buffer.from(text).toString('base64');

const replica = {
  self: 'n1.1',
  role: 'leader',
  leader: 'n1.1',
  term: 3,
  commitIndex: 9,
  appliedIndex: 9,
  commandVersion: 1,
  voters: ['n1.1'],
  learners: [],
  removed: [],
  alarms: [],
  progress: {},
};
const status = {
  name: 'n1',
  pid: 1,
  version: '1',
  clusterId: 'c',
  ready: true,
  replica,
  peers: [],
  survival: 'it survives none',
  apis: {},
  decisions: [],
  absent: [],
  zones: {},
  held: [],
};
const leaderless = { ...status, replica: { ...replica, role: 'follower', leader: undefined } };

type Answer = Parameters<typeof loopback>[1] extends (...given: never) => infer Said ? Said : never;

/** Starts fake nodes with these responses. Returns the cluster's directory and the paths that each node received. */
async function clusterOf(
  t: ExecutionContext,
  ...answers: ((path: string) => Answer)[]
): Promise<{ directory: string; asked: string[][] }> {
  const asked = answers.map((): string[] => []);
  const directory = mkdtempSync(join(tmpdir(), 'kt-asking-'));
  t.teardown(() => rmSync(directory, { recursive: true }));
  const authorities: string[] = [];
  const nodes = [];
  for (const [at, answer] of answers.entries()) {
    const { url, authorityPem } = await loopback(t, ({ url: path }) => {
      asked[at]?.push(path);
      return answer(path);
    });
    authorities.push(authorityPem);
    nodes.push({ name: `n${at + 1}`, apiPort: Number(new URL(url).port), peerPort: 1 });
  }
  const client = await createCrypto().createAuthority({ commonName: 'client', validityDays: 1 });
  const user = {
    'client-certificate-data': base64(client.certificatePem),
    'client-key-data': base64(client.privateKeyPem),
  };
  const cluster = { 'certificate-authority-data': base64(authorities.join('')) };
  const shape = { version: 1, sharedPort: 1, runtime: 'auto', nodes };
  writeFileSync(join(directory, 'cluster.json'), JSON.stringify(shape));
  writeFileSync(join(directory, 'kubeconfig'), JSON.stringify({ clusters: [{ cluster }], users: [{ user }] }));
  return { directory, asked };
}

test("`kontiki status` falls back to the node's own status when the overview times out", async (t) => {
  const { directory, asked } = await clusterOf(t, (path) => {
    if (path === '/cluster/v1/status') return status;
    return path === '/cluster/v1/overview' ? new Promise(() => undefined) : undefined;
  });
  // Runs the command in its own process, where an unhandled rejection would show as a stack trace.
  const ended = await new Promise<{ code: unknown; told: string; errors: string }>((resolve) => {
    execFile(process.execPath, [MAIN, 'status', '--data', directory], (error, told, errors) =>
      resolve({ code: error?.code ?? 0, told, errors }),
    );
  });
  t.is(ended.errors, '');
  t.is(ended.code, 0);
  t.regex(ended.told, /^leader n1, term 3\n[^]*it survives none/);
  t.is(asked[0]?.filter((path) => path === '/cluster/v1/overview').length, 1, 'it is asked once');
});

const ask = async (directory: string): Promise<unknown> => {
  const layout = clusterFileLayoutOf(directory);
  return await requestWithFailover(layout, readClusterTopology(layout), {
    method: 'GET',
    path: '/x',
    body: undefined,
    timeoutMs: 10_000,
  });
};
const telling =
  (said: object) =>
  (path: string): Answer =>
    path === '/cluster/v1/status' ? said : { said: 'x' };

test('the CLI sends its request to the first node that knows a leader, without contacting the others', async (t) => {
  const { directory, asked } = await clusterOf(t, telling(status), telling(status));
  const begun = performance.now();
  t.deepEqual(await ask(directory), { said: 'x' });
  t.false(asked[1]?.includes('/x'));
  // On a busy machine the first node may respond late, in which case the CLI does query the others.
  if (performance.now() - begun < FIRST_NODE_PROBE_TIMEOUT_MS) t.deepEqual(asked[1], []);
});

test('the CLI tries a node without a leader last', async (t) => {
  const { directory, asked } = await clusterOf(t, telling(leaderless), telling(status));
  t.deepEqual(await ask(directory), { said: 'x' });
  t.false(asked[0]?.includes('/x'));
  t.true(asked[1]?.includes('/x'));
});
