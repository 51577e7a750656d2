/**
 * Simulates a year of normal operation in virtual time, with certificate renewal, retention and scheduled backups. The
 * cluster must be no larger in December than in June. Simulating every heartbeat of a year would take days, so all
 * nodes are paused between one day's activity and the next.
 */
import { setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';
import test from 'ava';
import { UNLIMITED_RANGE_READ } from '#src/base/store/view.ts';
import type { Disk } from '#src/base/ports/disk.ts';
import type { CertificatesView } from '#src/cluster/rotator.ts';
import { SimApiClient } from '#src/sim/api-client.ts';
import { newestStoreView } from '#src/sim/node.ts';
import { Stage } from '#test/cluster/stage.ts';
import { isLong } from '#test/sim/seeds.ts';
import {
  Act,
  breakPod,
  defineKind,
  guardNamespace,
  hostTenant,
  type LifeApi,
  MARK,
  nameOf,
  serveSite,
} from '#test/support/life/acts.ts';
import { runFor, settle } from '#test/support/virtual.ts';

const DAY_MS = 86_400_000;
/** The days between simulated days. `test:all` simulates one day every two months, on one server. */
const DAYS_PER_STEP = isLong ? 1 : 62;
const STEPS = Math.ceil(370 / DAYS_PER_STEP);
const BACKUPS_KEPT = 3;

function apiOf({ cluster }: Stage): LifeApi {
  const client = new SimApiClient(cluster, 'tenant');
  return {
    send: (method, path, body) => client.send(method, path, body),
    pause: (ms) => new Promise((resolve) => cluster.world.after(ms, resolve)),
  };
}

async function standStill(stage: Stage, ms: number): Promise<void> {
  const clocks = [...stage.cluster.nodes, ...stage.cluster.agents].map(({ process }) => process!.clock);
  for (const clock of clocks) clock.pause();
  await runFor(stage.cluster.world, ms);
  for (const clock of clocks) clock.resume();
}

async function filesOn(disk: Disk, directory = ''): Promise<string[]> {
  const paths = (await disk.list(directory)).map((name) => (directory === '' ? name : `${directory}/${name}`));
  return [...paths, ...(await Promise.all(paths.map((path) => filesOn(disk, path)))).flat()];
}

function heapKb(): number {
  setFlagsFromString('--expose-gc');
  (runInNewContext('gc') as () => void)();
  return process.memoryUsage().heapUsed >> 10;
}

async function measure(stage: Stage) {
  const { world, nodes, agents } = stage.cluster;
  const all = [...nodes, ...agents];
  const { items } = newestStoreView(nodes)!.range({ from: '', to: '\uffff', ...UNLIMITED_RANGE_READ });
  const files = await settle(world, Promise.all(all.map(({ process }) => filesOn(process!.disk))));
  let series = 0;
  for (const { name } of nodes) series += (await stage.text(name, '/metrics')).split('\n').length;
  // Drop the log lines and committed entries that the simulator retains for its own checks, so that they do not count
  // as growth.
  for (const { process } of all) process!.log.lines.length = 0;
  stage.cluster.forgetCheckedEntries();
  return {
    keys: items.map(({ key }) => key),
    counts: {
      keys: items.length,
      storedKb: items.reduce((sum, { value }) => sum + value.bytes.length, 0) >> 10,
      files: files.flat().length,
      timers: world.size(),
      series,
      sandboxes: all.reduce((sum, { engine }) => sum + engine.sandboxes.size, 0),
    },
    heapKb: isLong ? heapKb() : 0,
  };
}

test('after a simulated year, the store, disks, timers and metric series are no larger than after half a year', async (t) => {
  t.timeout(3_600_000);
  const stage = new Stage({ seed: 81, nodes: isLong ? 3 : 1, agents: 1, replica: { snapshotEntries: 500 } });
  const { cluster } = stage;
  await cluster.up();
  const api = apiOf(stage);
  const text = `schedule: '@daily'\nnode: n1\ndirectory: /backups\nkeep: ${BACKUPS_KEPT}\n`;
  const settings = { metadata: { name: 'backups' }, data: { 'backups.yaml': text } };
  await settle(cluster.world, new Act(api, '').call('POST', '/api/v1/namespaces/kube-system/configmaps', settings));
  const certificates = async (): Promise<CertificatesView['nodes']> =>
    ((await stage.call('n1', 'GET', '/cluster/v1/certificates')).body as CertificatesView).nodes;
  await stage.pass(5000);
  const firstEndMs = (await certificates()).find(({ node }) => node === 'n1')!.notAfterMs;

  const uses = [];
  for (let step = 1; step <= STEPS; step += 1) {
    await standStill(stage, DAYS_PER_STEP * DAY_MS);
    const node = step % 2 === 0 ? 'a1' : 'n1';
    const acts = [
      hostTenant,
      defineKind,
      guardNamespace,
      (act: Act) => breakPod(act, node),
      async (act: Act) => void (await serveSite(act, node)),
    ];
    await settle(
      cluster.world,
      Promise.all(acts.map((steps, serial) => new Act(api, nameOf(step, serial)).play(steps))),
    );
    await stage.pass(20_000);
    if (step === Math.floor(STEPS / 2) || step === STEPS) uses.push(await measure(stage));
  }

  const june = uses[0]!;
  const december = uses[1]!;
  t.log({ june: { ...june.counts, heapKb: june.heapKb }, december: { ...december.counts, heapKb: december.heapKb } });
  const old = december.keys.filter((key) => Number(new RegExp(`${MARK}(\\d+)x`).exec(key)?.[1]) < STEPS - 1);
  t.deepEqual(old, [], 'no object of an earlier day is stored');
  for (const [name, count] of Object.entries(december.counts)) {
    const before = june.counts[name as keyof typeof june.counts];
    t.true(count <= before * 1.1, `${name}: ${before} in June, ${count} in December`);
  }
  t.true(december.heapKb <= june.heapKb * 1.1);

  const nowMs = cluster.client('clock').clock.wallMs();
  t.true(firstEndMs < nowMs, 'the first certificates have ended');
  for (const { node, notAfterMs } of await certificates()) t.true(notAfterMs > nowMs, node);
  const backups = await settle(cluster.world, cluster.node('n1').directories.get('/backups')!.list(''));
  t.is(backups.length, BACKUPS_KEPT);
  t.true(
    backups.some((name) => name.includes(new Date(nowMs).toISOString().slice(0, 10).replaceAll('-', ''))),
    backups.join(' '),
  );
  t.deepEqual(
    cluster.nodes.flatMap(({ name }) => stage.status(name)?.problems ?? []),
    [],
  );
  t.deepEqual(
    [...cluster.nodes, ...cluster.agents].flatMap(({ fatals }) => fatals),
    [],
  );
  // The simulated client reports every status 500 as a violation, including the expected one from the dead webhook.
  t.deepEqual(
    cluster.violations.filter(({ message }) => !message.includes('failed calling webhook')),
    [],
  );
});
