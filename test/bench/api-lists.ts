/** Benchmarks long LISTs and large objects: how long they take, and how long they block the event loop. */
import { setTimeout as sleep } from 'node:timers/promises';
import { configMap, CONFIG_MAPS, fill, pod, PODS, type ApiCluster } from './api-cluster.ts';
import { row, titles } from './load.ts';

const LARGE_BYTES = 1_400_000;

/** While `run` executes, another client gets one object every few ms. Returns that client's longest wait in ms. */
async function longestWait(api: ApiCluster, run: () => Promise<void>): Promise<number> {
  const connection = api.connection();
  let longest = 0;
  let isOver = false;
  const asking = (async () => {
    while (!isOver) {
      const began = performance.now();
      await connection.send('GET', '/version');
      longest = Math.max(longest, performance.now() - began);
      await sleep(2);
    }
  })();
  await run();
  isOver = true;
  await asking;
  connection.close();
  return longest;
}

export async function longLists(api: ApiCluster, counts: number[]): Promise<void> {
  let made = 0;
  for (const count of counts) {
    const began = performance.now();
    await fill(api, PODS, { from: made + 1, to: count }, (at) => pod(`many-${at}`));
    const perSecond = ((count - made) * 1000) / (performance.now() - began);
    made = count;
    console.log(`\n## LIST of ${count} Pods over TLS (made at ${perSecond.toFixed(0)}/s)\n`);
    titles(['list', 'MB', 'ms', 'CPU s of the node', 'longest turn, CPU ms', 'longest wait of a GET meanwhile, ms']);
    await sleep(3000);
    const calm = await longestWait(api, () => sleep(500));
    for (const [name, path] of [
      ['all', PODS],
      ['all, again', PODS],
      ['labelSelector, a tenth', `${PODS}?labelSelector=even%3Dtrue`],
      ['fieldSelector, none', `${PODS}?fieldSelector=spec.nodeName%3Dn1`],
      ['limit=500', `${PODS}?limit=500`],
    ] as const) {
      await api.longestTurnMs();
      const before = api.cpu();
      let bytes = 0;
      const start = performance.now();
      const wait = await longestWait(api, async () => void (bytes = (await api.send('GET', path)).length));
      const tookMs = performance.now() - start;
      const spent = api.cpu().leader - before.leader;
      row([name, bytes / 1e6, tookMs, spent, await api.longestTurnMs(), wait]);
    }
    console.log(`\nlongest wait before: ${calm.toFixed(1)} ms`);
  }
}

/** Benchmarks large objects of three shapes: one plain value, one value full of escapes, and many keys. */
export async function largeObjects(api: ApiCluster): Promise<void> {
  console.log('\n## Objects of 1 to 1.4 MiB\n');
  titles([
    'object',
    'verb',
    'bytes',
    'ms',
    'longest turn of the leader, CPU ms',
    'longest wait of a GET meanwhile, ms',
  ]);
  const keys = Object.fromEntries(Array.from({ length: 8500 }, (_, at) => [`key-${at}`, 'y'.repeat(110)]));
  const binary = { value: 'QUFB'.repeat(LARGE_BYTES / 4 - 10_000) };
  const large = (name: string, rest: object): string =>
    JSON.stringify({ apiVersion: 'v1', kind: 'ConfigMap', metadata: { name }, ...rest });
  for (const [what, make] of [
    ['one value', (name: string) => configMap(name, 1_040_000)],
    ['lines of text', (name: string) => large(name, { data: { value: 'a: "b"\n'.repeat(140_000) } })],
    ['binary', (name: string) => large(name, { binaryData: binary })],
    ['8,500 keys', (name: string) => large(name, { data: keys })],
  ] as const) {
    for (const verb of ['create', 'patch', 'get'] as const) {
      await api.longestTurnMs();
      const times: number[] = [];
      let bytes = 0;
      const wait = await longestWait(api, async () => {
        for (let at = 0; at < 5; at += 1) {
          const name = `large-${what.replaceAll(/\W/g, '')}-${at}`;
          const path = verb === 'create' ? CONFIG_MAPS : `${CONFIG_MAPS}/${name}`;
          const body = verb === 'create' ? make(name) : verb === 'patch' ? '{"data":{"n":"1"}}' : undefined;
          const began = performance.now();
          bytes = (await api.send(verb === 'create' ? 'POST' : verb === 'patch' ? 'PATCH' : 'GET', path, body)).length;
          times.push(performance.now() - began);
          await sleep(20);
        }
      });
      const middle = times.toSorted((a, b) => a - b)[2] ?? 0;
      row([what, verb, String(bytes), middle, await api.longestTurnMs(), wait]);
    }
  }
}
