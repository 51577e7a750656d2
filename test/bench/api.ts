/**
 * `npm run bench -- api [--quick] [--only work,verbs,lists,large,watchers,deletes,workers]` benchmarks the API server
 * over HTTPS, with three nodes on one machine. The same run measures a plain HTTPS server that returns the same number
 * of precomputed bytes, so the ratio shows what the API costs beyond the transport. It prints results and asserts
 * nothing. Creates are measured by `kubernetes`, and linearizable GETs by `summary`.
 * Read next: api-lists.ts, api-watchers.ts.
 */
import { spawn, type ChildProcess } from 'node:child_process';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { createCrypto } from '#src/drivers/crypto/crypto.ts';
import { configMap, CONFIG_MAPS, startApiCluster, type ApiCluster } from './api-cluster.ts';
import { massDeletes } from './api-deletes.ts';
import { largeObjects, longLists } from './api-lists.ts';
import { apiWork } from './api-work.ts';
import { watchers } from './api-watchers.ts';
import { apiWorkers } from './api-workers.ts';
import { Http1Connection } from './http1.ts';
import { closedLoop, row, titles } from './load.ts';

const PORT = 28_443;
const ECHO_PORT = 28_999;
const OBJECT_BYTES = 1200;

export async function apiBench({ quick, only }: { quick: boolean; only?: string[] | undefined }): Promise<void> {
  const wants = (part: string): boolean => only?.includes(part) ?? true;
  if (wants('work')) await apiWork();
  const directory = mkdtempSync(join(tmpdir(), 'kt-bench-api-'));
  if (wants('workers')) await apiWorkers(join(directory, 'workers'), PORT, quick);
  if (only?.every((part) => part === 'work' || part === 'workers') === true) {
    rmSync(directory, { recursive: true, force: true });
    return;
  }
  const api = await startApiCluster(directory, PORT);
  try {
    if (wants('verbs')) await verbs(api, quick ? 2000 : 5000);
    if (wants('watchers')) for (const count of quick ? [200, 1000] : [1000, 5000]) await watchers(api, count);
    if (wants('large')) await largeObjects(api);
    if (wants('deletes')) await massDeletes(api, 10_000);
    if (wants('lists')) await longLists(api, quick ? [10_000] : [10_000, 100_000]);
  } finally {
    await api.close();
    rmSync(directory, { recursive: true, force: true });
  }
}

async function startEcho(): Promise<ChildProcess> {
  const crypto = createCrypto();
  const authority = await crypto.createAuthority({ commonName: 'echo', validityDays: 1 });
  const keys = await crypto.generateKeyPair();
  const cert = await crypto.issueCertificate(authority, {
    publicKeyPem: keys.publicKeyPem,
    commonName: 'echo',
    ipAddresses: ['127.0.0.1'],
    usages: ['server'],
    validityDays: 1,
  });
  const child = spawn(process.execPath, [fileURLToPath(new URL('echo.ts', import.meta.url))], {
    stdio: ['pipe', 'pipe', 'inherit'],
  });
  child.stdin.end(JSON.stringify({ key: keys.privateKeyPem, cert, port: ECHO_PORT, bytes: OBJECT_BYTES }));
  await new Promise<void>((resolve, reject) => {
    child.stdout.once('data', () => resolve());
    child.once('exit', () => reject(new Error('the echo server ended')));
  });
  return child;
}

type Verb = (connection: Http1Connection, client: number, n: number) => Promise<void>;

async function verbs(api: ApiCluster, roundMs: number): Promise<void> {
  const echo = await startEcho();
  console.log(
    `\n## ConfigMaps of 256 B at the leader's API, 100 clients on kept connections; echo: ${OBJECT_BYTES} ready bytes\n`,
  );
  titles(['verb', 'ops/s', 'p50 ms', 'p99 ms', 'failed', 'of echo', 'CPU ms/op: leader', 'all three', 'load']);
  let bare = 0;
  const show = async (verb: string, connect: () => Http1Connection, run: Verb): Promise<void> => {
    const connections = Array.from({ length: 100 }, connect);
    await closedLoop(100, roundMs / 2, (id, n) => run(connections[id] as Http1Connection, id, -1 - n));
    const before = api.cpu();
    const load = process.cpuUsage();
    const result = await closedLoop(100, roundMs, (id, n) => run(connections[id] as Http1Connection, id, n));
    const after = api.cpu();
    const { user, system } = process.cpuUsage(load);
    for (const connection of connections) connection.close();
    if (verb === 'echo') bare = result.perSecond;
    row([
      verb,
      result.perSecond,
      result.p50Ms,
      result.p99Ms,
      String(result.failed),
      result.perSecond / bare,
      ((after.leader - before.leader) * 1000) / result.done,
      ((after.all - before.all) * 1000) / result.done,
      (user + system) / 1000 / result.done,
    ]);
  };
  try {
    for (let at = 0; at < 100; at += 1) await api.send('POST', CONFIG_MAPS, configMap(`base-${at}`));
    await show(
      'echo',
      () => new Http1Connection(ECHO_PORT, { ...api.tls, ca: Buffer.alloc(0) }),
      (connection, id, n) => connection.send('GET', `/${id}/${n}`),
    );
    await show('patch', api.connection, (connection, id, n) =>
      connection.send('PATCH', `${CONFIG_MAPS}/base-${id}`, `{"data":{"n":"${n}"}}`),
    );
    const cached = `${CONFIG_MAPS}/base-1?resourceVersion=0`;
    await show('get, resourceVersion=0', api.connection, (connection) => connection.send('GET', cached));
  } finally {
    echo.kill();
  }
}
