/** The data directory of a server `a` in a cluster of three voters, whose answers a test delays or withholds. */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { ExecutionContext } from 'ava';
import { type ClusterFileLayout, clusterFileLayoutOf } from '#src/local/layout.ts';
import { createCrypto } from '#src/drivers/crypto/crypto.ts';
import { createDisk } from '#src/drivers/disk/disk.ts';
import { loopback } from '#test/support/loopback.ts';

type Script = (path: string) => object | undefined | Promise<object>;

export const STATUS = '/cluster/v1/status';
export const NO_ANSWER = new Promise<object>(() => undefined);
export const IDENTITY = { nodeName: 'a', clusterId: 'c1', incarnation: 1 };

/** The status of `a`. The leader has not heard from the voters in `down` for a minute. */
export function statusOfA({ leader = 'a', down = [] as string[] } = {}): object {
  const voters = ['a', 'b', 'c'];
  const progress = Object.fromEntries(
    voters.map((id) => [id, { matchIndex: 1, lastContactMs: down.includes(id) ? 60_000 : 10, caughtUp: true }]),
  );
  const role = leader === 'a' ? 'leader' : 'follower';
  const replica = { self: 'a', role, leader, voters, learners: [], votersOutgoing: [], progress, alarms: [] };
  return { name: 'a', version: '1', clusterId: IDENTITY.clusterId, ready: true, replica };
}

/** Starts the node. This process holds the directory, as a running node does. `requests` has `METHOD PATH` of each. */
export async function startScriptedMachine(
  t: ExecutionContext,
  answer: Script,
  /** The answers of `b`, which the kubeconfig then names too. */
  answerOfB?: Script,
): Promise<{ layout: ClusterFileLayout; requests: string[]; stop: () => Promise<void> }> {
  const directory = mkdtempSync(join(tmpdir(), 'kt-scripted-'));
  const requests: string[] = [];
  const server = await loopback(t, ({ method, url }) => {
    requests.push(`${method} ${url}`);
    return answer(url);
  });
  const base64 = (text: string): string => Buffer.from(text).toString('base64');
  const client = await createCrypto().createAuthority({ commonName: 'client', validityDays: 1 });
  const user = {
    'client-certificate-data': base64(client.certificatePem),
    'client-key-data': base64(client.privateKeyPem),
  };
  const urls = { a: server.url, ...(answerOfB && { b: (await loopback(t, ({ url }) => answerOfB(url))).url }) };
  const clusters = Object.entries(urls).map(([name, url]) => ({
    name: `kontiki-${name}`,
    cluster: { server: url, 'certificate-authority-data': base64(server.authorityPem) },
  }));
  writeFileSync(join(directory, 'kubeconfig'), JSON.stringify({ clusters, users: [{ user }] }));
  writeFileSync(join(directory, 'identity.json'), JSON.stringify(IDENTITY));
  const disk = createDisk(directory);
  await disk.lock();
  t.teardown(async () => {
    await disk.unlock();
    rmSync(directory, { recursive: true });
  });
  const stop = async (): Promise<void> => {
    await server.stop();
    await disk.unlock();
  };
  return { layout: clusterFileLayoutOf(directory), requests, stop };
}
