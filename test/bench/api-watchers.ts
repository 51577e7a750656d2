/** Benchmarks many watches on one node: their idle cost, and how soon all of them see an event. */
import { connect, type ClientHttp2Session } from 'node:http2';
import { setTimeout as sleep } from 'node:timers/promises';
import { configMap, CONFIG_MAPS, type ApiCluster } from './api-cluster.ts';
import { cpuSeconds, memoryMb, percentile, row, titles } from './load.ts';

const WATCHES_A_SESSION = 100;
const EVENTS = 20;
const IDLE_MS = 3000;

export async function watchers(api: ApiCluster, count: number): Promise<void> {
  const { pid, port, tls, send } = api;
  const { metadata } = JSON.parse(String(await send('GET', `${CONFIG_MAPS}?limit=1`))) as {
    metadata: { resourceVersion: string };
  };
  const path = `${CONFIG_MAPS}?watch=true&labelSelector=fan%3Dout&resourceVersion=${metadata.resourceVersion}`;
  const memory = memoryMb(pid);
  const sessions: ClientHttp2Session[] = [];
  let heads = 0;
  let seen: { mark: Buffer; times: number[] } = { mark: Buffer.alloc(1), times: [] };
  for (let at = 0; at < count; at += 1) {
    if (at % WATCHES_A_SESSION === 0) {
      const session = connect(`https://127.0.0.1:${port}`, tls);
      session.on('error', () => undefined); // Errors are expected when the sessions are closed at the end.
      sessions.push(session);
    }
    const stream = sessions.at(-1)?.request({ ':path': path });
    stream?.on('error', () => undefined);
    stream?.on('response', () => void (heads += 1));
    // The object's name is in the first bytes of an event, so it is never split across chunks.
    stream?.on('data', (chunk: Buffer) => void (chunk.includes(seen.mark) && seen.times.push(performance.now())));
    if (at % WATCHES_A_SESSION === WATCHES_A_SESSION - 1) await sleep(20);
  }
  for (let tries = 0; heads < count && tries < 1000; tries += 1) await sleep(10);
  if (heads < count) console.log(`only ${heads} of ${count} watches began`);
  await sleep(1000);
  const perWatcherKb = ((memoryMb(pid) - memory) * 1024) / count;
  const idle = cpuSeconds(pid);
  await sleep(IDLE_MS);
  const idlePercent = ((cpuSeconds(pid) - idle) * 100_000) / IDLE_MS;
  await api.longestTurnMs();
  const cpu = cpuSeconds(pid);
  const load = process.cpuUsage();
  const lags: number[] = [];
  for (let at = 0; at < EVENTS; at += 1) {
    const name = `fan-${count}-${at}`;
    const times: number[] = [];
    seen = { mark: Buffer.from(`"name":"${name}"`), times };
    const began = performance.now();
    await send('POST', CONFIG_MAPS, configMap(name, 3000, { fan: 'out' }));
    for (let tries = 0; times.length < count && tries < 500; tries += 1) await sleep(10);
    lags.push(...times.map((time) => time - began));
    if (times.length < count) console.log(`only ${times.length} of ${count} watchers saw ${name}`);
  }
  const spentMs = ((cpuSeconds(pid) - cpu) * 1000) / EVENTS;
  const { user, system } = process.cpuUsage(load);
  console.log(`\n## A 3 KB event to ${count} watchers of one node, ${EVENTS} times (from the create's first byte)\n`);
  titles([
    'p50 ms',
    'p99 ms',
    'CPU ms an event',
    'longest turn, CPU ms',
    'load CPU ms an event',
    'KB a watcher',
    'idle CPU, % of a core',
  ]);
  row([
    percentile(lags, 0.5),
    percentile(lags, 0.99),
    spentMs,
    await api.longestTurnMs(),
    (user + system) / 1000 / EVENTS,
    perWatcherKb,
    idlePercent,
  ]);
  for (const session of sessions) session.destroy();
  await sleep(500);
}
