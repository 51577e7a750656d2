/** Tests that a late or missing answer passes no guard of a command, and ends no restore. See also upgrade/guard.sim.test.ts. */
import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import { createServer as createHttpsServer } from 'node:https';
import { type AddressInfo, createServer } from 'node:net';
import test from 'ava';
import { KontikiError } from '#src/base/errors.ts';
import { observeClusterLiveness } from '#src/cli/commands/cluster/recover-guard.ts';
import { followRestore } from '#src/cli/commands/backup/restore-progress.ts';
import { requireGoodToken } from '#src/cli/commands/cluster/role.ts';
import { describeMoveProgress } from '#src/cli/commands/volume/volume.ts';
import { BACKUP_STATUS_PATH } from '#src/cli/local/backups.ts';
import { assessUninstallRisks } from '#src/cli/uninstall/risks.ts';
import type { StoredNodeIdentity } from '#src/cluster/identity.ts';
import { formatJoinToken } from '#src/cluster/join.ts';
import { createCrypto } from '#src/drivers/crypto/crypto.ts';
import { servedAs } from '#test/support/served-as.ts';
import { IDENTITY, NO_ANSWER, startScriptedMachine, STATUS, statusOfA } from './scripted-machine.ts';

const VOLUMES = '/cluster/v1/volumes';
const healthy = (path: string): object | undefined => ({ [STATUS]: statusOfA(), [VOLUMES]: { volumes: [] } })[path];
const withheld = (late: string) => (path: string) => (path === late ? NO_ANSWER : healthy(path));
const identityWith = (peers: object = {}): StoredNodeIdentity =>
  ({ ...IDENTITY, peers }) as unknown as StoredNodeIdentity;

test('uninstall sees no risk in a healthy cluster that has no backup schedule', async (t) => {
  const { layout } = await startScriptedMachine(t, healthy);
  t.deepEqual((await assessUninstallRisks(layout)).risks, []);
});

test('uninstall counts a late answer about the backups as a risk', async (t) => {
  const { layout } = await startScriptedMachine(t, withheld(BACKUP_STATUS_PATH));
  t.regex((await assessUninstallRisks(layout, 4000)).risks.join('\n'), /^it is unknown whether a writes the scheduled/);
});

test('uninstall stops if the answer about the volumes is late', async (t) => {
  const { layout } = await startScriptedMachine(t, withheld(VOLUMES));
  await t.throwsAsync(assessUninstallRisks(layout, 200), { code: 'CLI_NO_ANSWER' });
});

test('recover does not take a node that answers late for lost', async (t) => {
  const leaderless = { ...statusOfA(), replica: {} };
  const { layout } = await startScriptedMachine(t, () => leaderless, withheld(STATUS));
  t.like(await observeClusterLiveness(layout.directory, identityWith()), { state: 'unknown' });
});

test('recover believes a follower that names a leader which it cannot ask', async (t) => {
  const { layout } = await startScriptedMachine(t, (path) =>
    path === STATUS ? statusOfA({ leader: 'c' }) : undefined,
  );
  t.deepEqual(await observeClusterLiveness(layout.directory, identityWith()), { state: 'running', leader: 'c' });
});

test("with a damaged kubeconfig, recover goes ahead only if the other nodes' ports are closed", async (t) => {
  const { layout } = await startScriptedMachine(t, healthy);
  writeFileSync(layout.kubeconfig, '{');
  const peer = createServer((socket) => socket.destroy()).listen(0, '127.0.0.1');
  await once(peer, 'listening');
  const identity = identityWith({ b: `127.0.0.1:${(peer.address() as AddressInfo).port}` });
  t.like(await observeClusterLiveness(layout.directory, identity), { state: 'unknown' });
  await once(peer.close(), 'close');
  t.like(await observeClusterLiveness(layout.directory, identity), { state: 'lost' });
});

for (const [status, passes] of [
  [503, false],
  [429, false],
  [500, false],
  [401, false],
  [404, true],
] as const)
  test(`role ${passes ? 'goes on' : 'stops'} if the check of its token is answered with ${status}`, async (t) => {
    const { authorityPem, certificatePem, privateKeyPem } = await servedAs();
    const server = createHttpsServer({ cert: certificatePem, key: privateKeyPem }, ({ url }, answer) => {
      if (url?.startsWith('/cluster/v1/ca') === true) answer.end(authorityPem);
      else answer.writeHead(status).end('{"message":"no"}');
    }).listen(0, '127.0.0.1');
    await once(server, 'listening');
    t.teardown(() => server.close());
    const token = formatJoinToken(createCrypto(), authorityPem, 'secret');
    const check = requireGoodToken(
      { server: `https://127.0.0.1:${(server.address() as AddressInfo).port}`, token },
      'agent',
    );
    await (passes ? t.notThrowsAsync(check) : t.throwsAsync(check, { code: 'CLUSTER_JOIN_REFUSED' }));
  });

test('volume move keeps the old copy while the node of the new one does not answer', (t) => {
  const copy = { node: 'b', state: 'whole', isThere: false } as const;
  t.is(describeMoveProgress(copy, true), 'waiting for b, which does not answer');
  t.is(describeMoveProgress({ ...copy, isThere: true }, false), undefined);
});

test('a restore command outlasts a node that misses requests, and says so once', async (t) => {
  const late = new KontikiError('CLI_NO_ANSWER', 'a does not answer', 'later');
  const answers = [{ steps: ['one'] }, late, late, { steps: ['one', 'two'], end: {} }];
  const lines: string[] = [];
  const { end } = await followRestore<{ steps: string[]; end?: object }>({
    request() {
      const answer = answers.shift()!;
      return answer instanceof KontikiError ? Promise.reject(answer) : Promise.resolve(answer);
    },
    print: (line) => lines.push(line.trim()),
  });
  t.deepEqual(end, {});
  t.deepEqual(lines, ['one', 'waiting for the cluster: a does not answer', 'two']);
});
