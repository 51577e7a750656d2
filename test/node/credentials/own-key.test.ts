/** Tests of rotating the cluster key on full nodes in virtual time, while servers and leaders die. */
import test, { type ExecutionContext } from 'ava';
import type { NodeKeys } from '#src/cluster/identity.ts';
import { clusterKeyIdOf } from '#src/cluster/own-key.ts';
import type { ClusterKeyView } from '#src/cluster/own-key-rotation.ts';
import type { CertificatesView } from '#src/cluster/rotator.ts';
import type { Disk } from '#src/base/ports/disk.ts';
import { Stage } from '#test/cluster/stage.ts';
import { settle } from '#test/support/virtual.ts';

const SERVERS = ['n1', 'n2', 'n3'];
const SECRETS = '/api/v1/namespaces/default/secrets';
const DAY_MS = 86_400_000;

class KeyStage extends Stage {
  async view(node: string): Promise<Required<CertificatesView>> {
    const { status, body } = await this.call(node, 'GET', '/cluster/v1/certificates');
    if (status !== 200) throw new Error(`status ${status}: ${JSON.stringify(body)}`);
    return body as Required<CertificatesView>;
  }

  rotate(node: string, ...roots: string[]): Promise<{ status: number; body: unknown }> {
    return this.call(node, 'POST', '/cluster/v1/certificates', { action: 'rotate', roots });
  }

  async untilKey(node: string, holds: (view: ClusterKeyView) => boolean, withinMs = 60_000): Promise<ClusterKeyView> {
    for (let passedMs = 0; ; passedMs += 500) {
      const { clusterKey } = await this.view(node);
      if (holds(clusterKey)) return clusterKey;
      if (passedMs >= withinMs) throw new Error(`not within ${withinMs} ms: ${JSON.stringify(clusterKey)}`);
      await this.pass(500);
    }
  }

  async keysOn(name: string): Promise<NodeKeys> {
    const { disk } = this.cluster.node(name).process!;
    return JSON.parse(await settle(this.cluster.world, readWhole(disk, 'pki.json'))) as NodeKeys;
  }

  async secret(node: string): Promise<unknown> {
    return ((await this.call(node, 'GET', `${SECRETS}/db`)).body as { data?: { key?: string } }).data?.key;
  }

  async reads(t: ExecutionContext, when: string): Promise<void> {
    for (const node of SERVERS) t.is(await this.secret(node), btoa('of the database'), `${node} ${when}`);
  }
}

async function readWhole(disk: Disk, path: string): Promise<string> {
  const file = await disk.open(path);
  return new TextDecoder().decode(await file.read(0, await file.size()));
}

/** Returns a check that only this server lacks the next key. */
const onlyLacks =
  (name: string) =>
  ({ waitsFor }: ClusterKeyView): boolean =>
    waitsFor.length === 1 && waitsFor[0]?.startsWith(`node ${name}`) === true;

async function begun(seed: number, more: { nodes?: number; agents?: number; late?: number } = {}): Promise<KeyStage> {
  const stage = new KeyStage({ seed, nodes: 3, ...more });
  await stage.cluster.up();
  const object = { apiVersion: 'v1', kind: 'Secret', metadata: { name: 'db' }, stringData: { key: 'of the database' } };
  const { status } = await stage.call('n3', 'POST', SECRETS, object);
  if (status !== 201) throw new Error(`status ${status}`);
  return stage;
}

test('cluster key rotation waits through leader changes for a server that is down for weeks, and then re-encrypts everything', async (t) => {
  const stage = await begun(21, { agents: 1 });
  const first = await stage.keysOn('n1');
  const before = (await stage.view('n3')).clusterKey;
  t.like(before, { id: clusterKeyIdOf(first.clusterKey), state: 'stable', waitsFor: [] });
  t.is(typeof before.madeMs, 'number');

  const away = stage.followers.find((name) => name !== 'n3')!;
  stage.cluster.crash(away, 'power');
  await stage.pass(1000);
  const asked = await stage.rotate('n3', 'clusterKey', 'peer');
  t.is(asked.status, 200, JSON.stringify(asked.body));
  const again = await stage.rotate('n3', 'clusterKey');
  t.regex((again.body as { message: string }).message, /clusterKey is already being rotated/);
  const isOneLeft = onlyLacks(away);
  await stage.untilKey('n3', isOneLeft);
  t.like((await stage.view('n3')).roots[0], { name: 'peer', state: 'spreading', others: [] }, 'it comes after the key');

  // Briefly crash the leader that generated the key, so that two of the three servers are down.
  const leader = stage.leader!.name;
  stage.cluster.crash(leader, 'power');
  await stage.pass(3000);
  stage.cluster.start(leader);
  await stage.until('led again', () => stage.leader !== undefined);
  await stage.untilKey('n3', isOneLeft);
  // Wait longer than the absent server's certificate is valid. The other nodes are turned off meanwhile, because weeks
  // without running nodes take no time to simulate.
  for (const name of [...SERVERS, 'a1']) if (name !== away) stage.cluster.crash(name, 'power');
  await stage.pass(40 * DAY_MS);
  for (const name of [...SERVERS, 'a1']) if (name !== away) stage.cluster.start(name);
  await stage.until('led after weeks', () => stage.leader !== undefined && stage.status('n3') !== undefined);
  await stage.untilKey('n3', isOneLeft);
  t.is((await stage.view('n3')).clusterKey.id, before.id, 'the first one seals until all have the next');

  stage.cluster.start(away);
  const after = await stage.untilKey('n3', ({ state }) => state === 'stable');
  t.not(after.id, before.id);
  await stage.reads(t, 'after the change');
  await stage.pass(3000);
  for (const node of SERVERS) {
    const { clusterKey, nextClusterKey, formerClusterKeys } = await stage.keysOn(node);
    t.deepEqual([clusterKeyIdOf(clusterKey), nextClusterKey], [after.id, undefined], node);
    t.true(formerClusterKeys?.includes(first.clusterKey), `${node} opens older backups`);
  }
  t.like(await stage.keysOn('a1'), { clusterKey: '', nextClusterKey: undefined, formerClusterKeys: undefined });

  for (const name of SERVERS) stage.cluster.crash(name, 'power');
  for (const name of SERVERS) stage.cluster.start(name);
  await stage.until('led after a power cut', () => stage.leader !== undefined && stage.members === 'n1 n2 n3');
  await stage.reads(t, 'after a power cut');
  t.is((await stage.view('n3')).clusterKey.id, after.id);
});

test('removing a server during cluster key rotation replaces the next key that the server had already received', async (t) => {
  const stage = await begun(22, { nodes: 5, late: 1 });
  await stage.until('a standby', () => /^n\d n\d n\d \+ n\d$/.test(stage.members));
  const away = stage.leader!.replica.learners[0]!;
  const asks = stage.leader!.name;
  const gone = stage.followers[0]!;
  stage.cluster.crash(away, 'process');
  await stage.rotate(asks, 'clusterKey');
  await stage.untilKey(asks, onlyLacks(away));
  const known = (await stage.keysOn(gone)).nextClusterKey;
  t.is(typeof known, 'string');
  const removed = await stage.ask(asks, 'remove', gone, { force: true });
  t.is(removed.status, 200, removed.message);
  await stage.pass(3000);
  stage.cluster.start(away);
  const { id } = await stage.untilKey(asks, ({ state }) => state === 'stable');
  t.not(id, clusterKeyIdOf(known!));
  t.is(await stage.secret(away), btoa('of the database'));

  // A server that joins now gets the current key.
  stage.cluster.start('n5');
  await stage.until('n5 is a member', () => stage.members.includes('n5'));
  await stage.pass(2000);
  t.is(clusterKeyIdOf((await stage.keysOn('n5')).clusterKey), id);
  t.is(await stage.secret('n5'), btoa('of the database'));
});

test('cluster key rotation completes whenever the leader dies during it', async (t) => {
  const stage = await begun(23);
  for (const afterMs of [300, 1300, 2300]) {
    const { id } = (await stage.view('n3')).clusterKey;
    await stage.rotate('n3', 'clusterKey');
    await stage.pass(afterMs);
    const { name } = stage.leader!;
    stage.cluster.crash(name, 'power');
    await stage.pass(2000);
    stage.cluster.start(name);
    await stage.until('led again', () => stage.leader !== undefined && stage.status(name) !== undefined);
    const after = await stage.untilKey('n3', ({ state }) => state === 'stable');
    t.not(after.id, id, `${afterMs} ms`);
    await stage.reads(t, `${afterMs} ms`);
  }
});
