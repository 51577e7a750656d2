/**
 * Leak test: the same workload runs twice, and resource use must not grow with history. `test:all` runs one round on a
 * server and an agent. `test:long` runs many rounds on three servers and an agent, with each runtime, and waits until
 * the store has dropped its history.
 * To find what grows, set KONTIKI_HEAP_SNAPSHOTS to a folder, and compare the two snapshots of a process in Chrome's
 * DevTools.
 */
import { writeFileSync } from 'node:fs';
import { fileURLToPath } from 'node:url';
import type { ExecutionContext } from 'ava';
import { clusterFileLayoutOf, readLocalTopology } from '#src/local/layout.ts';
import { HTTP_IDLE_TIMEOUTS } from '#src/drivers/http/idle-connections.ts';
import { missingHere } from '#src/volumes/process/devices/device.ts';
import { isLong } from '#test/sim/seeds.ts';
import { hasEngine } from '#test/support/engine.ts';
import { background, canMakeFullLab, createLab, eventually, FULL_LAB, MAIN, type Lab } from '#test/support/lab.ts';
import type { ClusterUse, LifeOptions } from '#test/support/life/play.ts';
import type { ProcessUse } from '#test/support/life/processes.ts';
import { needs } from '#test/support/needs.ts';

const PLAY = fileURLToPath(new URL('../support/life/play.ts', import.meta.url));
const SERVERS = isLong ? 3 : 1;
const AGENT = `n${SERVERS + 1}`;
const ROUNDS = Number(process.env['KONTIKI_LIFE_ROUNDS'] ?? (isLong ? 12 : 1));
const STORE_HISTORY_MS = 5 * 60_000;

/**
 * The margins by which resource use after the second run may exceed that after the first. The heap holds caches that
 * are not full yet. Buffers hold the Raft log since the last snapshot and, in the short run, the store's history. Logs
 * and histories start new files, and a rare status code creates a new metric series.
 */
const PROCESS_MARGINS: ProcessUse = {
  heapKb: isLong ? 4096 : 3072,
  buffersKb: isLong ? 16_384 : 4096,
  descriptors: 2,
  timers: isLong ? 32 : 8,
  children: 0,
};
/**
 * The margin for the timers of all processes together. When the agent's watches expire they may reopen on another
 * server, and take three timers each with them, so a single server's margin is wider.
 */
const TOTAL_TIMERS_MARGIN = 8;
const CLUSTER_MARGINS: ClusterUse['counts'] = {
  files: 3,
  folders: 0,
  series: 300,
  streams: 0,
  links: 0,
  rules: 0,
  mounts: 0,
};

async function startAgent(lab: Lab, runtime: string): Promise<ReturnType<typeof background>> {
  const layout = clusterFileLayoutOf(lab.data);
  const [token] = /kontiki1\.[^@\s]+/.exec((await lab.kontiki('token', 'create', '--role', 'agent')).stdout) ?? [];
  const settings = {
    name: AGENT,
    role: 'agent',
    api: { port: lab.port + 9 },
    peer: { port: lab.port + 1009 },
    join: { server: `https://127.0.0.1:${readLocalTopology(layout).nodes[0]?.apiPort}`, token },
    runtime,
    hostShare: { index: SERVERS, count: SERVERS + 1 },
  };
  writeFileSync(layout.settings(AGENT), JSON.stringify(settings));
  const agent = background(
    lab,
    process.execPath,
    MAIN,
    'agent',
    '--config',
    layout.settings(AGENT),
    '--data',
    layout.data(AGENT),
  );
  await eventually('the agent is ready', 60_000, async () => {
    if (/ Ready /.test((await lab.kubectl('get', 'node', AGENT)).stdout)) return true;
    throw new Error(agent.output());
  });
  return agent;
}

function assertNoGrowth(t: ExecutionContext, first: ClusterUse, second: ClusterUse): void {
  const grown: string[] = [];
  const compare = <T extends Record<keyof T, number>>(name: string, [before, after]: [T, T], margins: T): void => {
    const keys = Object.keys(margins) as (keyof T & string)[];
    t.log(`${name}: ${keys.map((key) => `${key} ${before[key]} → ${after[key]}`).join(', ')}`);
    for (const key of keys) if (after[key] > before[key] + margins[key]) grown.push(`${name}: ${key}`);
  };
  const restarted = Object.entries(second.pids).filter(([name, pid]) => (first.pids[name] ?? pid) !== pid);
  t.deepEqual(restarted, [], 'the same processes have served both lives');
  for (const [name, after] of Object.entries(second.processes))
    compare(name, [first.processes[name] ?? after, after], PROCESS_MARGINS);
  const total = ({ processes }: ClusterUse): { timers: number } => ({
    timers: Object.values(processes).reduce((sum, { timers }) => sum + timers, 0),
  });
  if (isLong) compare('all processes', [total(first), total(second)], { timers: TOTAL_TIMERS_MARGIN });
  compare('cluster', [first.counts, second.counts], CLUSTER_MARGINS);
  const opened = new Set(second.pathsAndDescriptors).difference(new Set(first.pathsAndDescriptors));
  t.deepEqual(grown, [], `new after the second life:\n${[...opened].join('\n')}`);
}

const canRun = canMakeFullLab();
for (const runtime of isLong ? (['process', 'docker'] as const) : (['process'] as const))
  needs(`${FULL_LAB} and the ${runtime} runtime`, canRun && (runtime === 'process' || hasEngine()), { serial: true })(
    `with the ${runtime} runtime, servers and agents use no more resources after a workload's second run than after its first`,
    async (t) => {
      t.timeout(3_600_000);
      const lab = await createLab({ runtime, nodes: SERVERS, telemetry: true });
      t.teardown(() => lab.close());
      const up = await lab.up();
      t.is(up.code, 0, up.stdout + up.stderr);
      const agent = await startAgent(lab, runtime);
      t.teardown(async () => void (await agent.end('SIGTERM')));
      const options: LifeOptions = {
        data: lab.data,
        apiPorts: readLocalTopology(clusterFileLayoutOf(lab.data)).nodes.map(({ apiPort }) => apiPort),
        nodes: ['n1', AGENT],
        rounds: ROUNDS,
        restMs: isLong ? STORE_HISTORY_MS + 30_000 : HTTP_IDLE_TIMEOUTS.pingMs + 1000,
        hasReplicatedVolumes: missingHere() === undefined,
        snapshots: process.env['KONTIKI_HEAP_SNAPSHOTS'],
      };
      const played = await lab.exec(process.execPath, PLAY, JSON.stringify(options));
      t.is(played.code, 0, played.stderr);
      assertNoGrowth(t, ...(JSON.parse(played.stdout) as [ClusterUse, ClusterUse]));
    },
  );
