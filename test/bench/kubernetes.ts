/**
 * `npm run bench -- kubernetes`: the same load on a real Kubernetes control plane (three members of etcd, no rate limits) and on
 * three servers of Kontiki, one after the other. Deployments of 100 Pods with a Service each start on fake nodes and are replaced,
 * while another client writes. Shows; asserts nothing.
 */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { clusterStatus } from '#src/cli/commands/status.ts';
import { connect } from '#test/kubernetes/connection.ts';
import { findPrograms, startControlPlane } from '#test/kubernetes/control-plane.ts';
import { CONFIG_MAPS } from './api-cluster.ts';
import { FAKE_LABEL, patientSender, startFakeNodes, type FakeNodes, type Send } from './fake-nodes.ts';
import { startKontiki } from './kontiki.ts';
import { closedLoop, percentile, row, titles } from './load.ts';
import { cpuOf, familyOf, memoryOf } from './processes.ts';

/** Below the ports that the kernel gives to outgoing connections. */
const PORT = 26_443;
const NAMESPACE = 'density';
const DEPLOYMENTS = `/apis/apps/v1/namespaces/${NAMESPACE}/deployments`;
const PODS_A_DEPLOYMENT = 100;
const PHASE_MS_MAX = 900_000;
const PROBE_PAUSE_MS = 100;

interface Load {
  nodes: number;
  pods: number;
  createsMs: number;
}

interface Plane {
  kubeconfig: string;
  pids: number[];
  /** Absent where it is not measured. */
  term?: () => Promise<number>;
  stop(): Promise<void>;
}

/** The cells of one column, by the titles of their rows. */
type Figures = Map<string, string | number>;

const PLANES: Record<string, (directory: string) => Promise<Plane>> = {
  async Kubernetes(directory) {
    const plane = await startControlPlane(findPrograms(), directory, PORT, { isBenchmark: true });
    return { ...plane, pids: plane.pids ?? [] };
  },
  async Kontiki(directory) {
    const cluster = await startKontiki(directory, PORT + 100);
    const { layout, shape } = cluster;
    const term = async (): Promise<number> => (await clusterStatus(layout, shape)).term ?? NaN;
    return { kubeconfig: layout.kubeconfig, pids: cluster.pids(), term, stop: cluster.close };
  },
};

export async function kubernetesBench({ only, ...load }: Load & { only: string }): Promise<void> {
  const { nodes, pods } = load;
  if (!(pods > 0 && pods % PODS_A_DEPLOYMENT === 0))
    throw new Error(`--pods is ${pods}; give a multiple of ${PODS_A_DEPLOYMENT}`);
  // A rollout has a quarter more Pods for a while, and a node takes 110.
  const nodesMin = Math.ceil((1.25 * pods) / 110);
  if (!(Number.isInteger(nodes) && nodes >= nodesMin))
    throw new Error(`--nodes is ${nodes}; ${pods} Pods need at least ${nodesMin}`);
  const planes = Object.entries(PLANES).filter(([name]) => only === '' || only === name.toLowerCase());
  if (planes.length === 0) throw new Error(`--only is '${only}'; give kubernetes or kontiki`);
  const columns: Figures[] = [];
  // The servers of Kontiki are detached, and would outlive this program.
  const interrupted = new Promise<never>((_, reject) => {
    for (const signal of ['SIGINT', 'SIGTERM']) process.on(signal, () => reject(new Error(`ended by ${signal}`)));
  });
  interrupted.catch(() => undefined); // A start is finished first, so that there is something to stop.
  for (const [name, start] of planes) {
    console.error(`${name} starts`);
    const directory = mkdtempSync(join(tmpdir(), 'kontiki-bench-'));
    let plane: Plane | undefined;
    try {
      plane = await start(directory);
      columns.push(await Promise.race([interrupted, measure(plane, load)]));
    } finally {
      await plane?.stop();
      rmSync(directory, { recursive: true, force: true });
    }
  }
  titles([`${pods} Pods on ${nodes} nodes`, ...planes.map(([name]) => name)]);
  for (const title of new Set(columns.flatMap((column) => [...column.keys()])))
    row([title, ...columns.map((column) => column.get(title) ?? 'not measured')]);
}

async function measure(plane: Plane, { nodes: count, pods, createsMs }: Load): Promise<Figures> {
  const figures: Figures = new Map();
  const connection = connect(plane.kubeconfig);
  let repeated = 0;
  const send = patientSender(connection, () => void (repeated += 1));
  let nodes: FakeNodes | undefined;

  async function rollOut(title: string, version: string, change: (app: string) => Promise<unknown>): Promise<void> {
    console.error(`  waiting until ${title}`);
    const beganMs = performance.now();
    const cpuBefore = cpuOf(familyOf(plane.pids));
    await Promise.all(Array.from({ length: pods / PODS_A_DEPLOYMENT }, (_, at) => change(`app-${at}`)));
    const waitsMs = await probeUntil(send, () => {
      const running = nodes?.running();
      return running?.size === pods && running.values().every((one) => one === version);
    });
    figures.set(`${title}, s`, (performance.now() - beganMs) / 1000);
    figures.set(`${title}: processor time, s`, cpuOf(familyOf(plane.pids)) - cpuBefore);
    const waits = [0.5, 0.99].map((share) => percentile(waitsMs, share).toFixed(0));
    figures.set(`${title}: another write meanwhile, p50 / p99 ms`, waits.join(' / '));
  }

  try {
    await send('POST', '/api/v1/namespaces', { metadata: { name: NAMESPACE } });
    await send('POST', CONFIG_MAPS, { metadata: { name: 'probe' } });
    nodes = await startFakeNodes({ connection, send, count, namespace: NAMESPACE });
    // Controllers make the namespace's ServiceAccount, and remove the taints of new nodes.
    await sleep(8000);
    const termBefore = await plane.term?.();
    await rollOut('all run', '1', (app) => createApp(send, app));
    const patch = { spec: { template: { metadata: { labels: { version: '2' } } } } };
    await rollOut('all are replaced', '2', (app) => send('PATCH', `${DEPLOYMENTS}/${app}`, patch));
    figures.set('memory of all processes, MB', memoryOf(familyOf(plane.pids)));
    for (const clients of [1, 100]) {
      const { perSecond, failed } = await closedLoop(clients, createsMs, async (client, n) => {
        await send('POST', CONFIG_MAPS, {
          metadata: { name: `c-${clients}-${client}-${n}` },
          data: { a: 'x'.repeat(1000) },
        });
      });
      if (failed > 0) throw new Error(`${failed} creates failed`);
      figures.set(`creates a second, ${clients} at once`, perSecond);
    }
    const { body } = await connection.send(
      'GET',
      '/api/v1/events?fieldSelector=reason=NodeNotReady,involvedObject.kind=Node',
    );
    figures.set('nodes that became NotReady', String((body as { items: unknown[] }).items.length));
    figures.set('requests that had to be repeated', String(repeated));
    if (plane.term && termBefore !== undefined) figures.set('elections', String((await plane.term()) - termBefore));
    return figures;
  } finally {
    nodes?.stop();
    connection.close();
  }
}

/** Returns how long each small write took until then. */
async function probeUntil(send: Send, isDone: () => boolean): Promise<number[]> {
  const waitsMs: number[] = [];
  for (const endMs = performance.now() + PHASE_MS_MAX; !isDone(); await sleep(PROBE_PAUSE_MS)) {
    const askedMs = performance.now();
    if (askedMs > endMs) throw new Error(`the Pods do not all run after ${PHASE_MS_MAX / 1000} s`);
    await send('PATCH', `${CONFIG_MAPS}/probe`, { data: { at: String(askedMs) } });
    waitsMs.push(performance.now() - askedMs);
  }
  return waitsMs;
}

async function createApp(send: Send, app: string): Promise<void> {
  const metadata = { name: app };
  await send('POST', `/api/v1/namespaces/${NAMESPACE}/services`, {
    metadata,
    spec: { selector: { app }, ports: [{ port: 80 }] },
  });
  const containers = [{ name: 'c', image: 'x', resources: { requests: { cpu: '100m', memory: '64Mi' } } }];
  const template = { metadata: { labels: { app, version: '1' } }, spec: { nodeSelector: FAKE_LABEL, containers } };
  await send('POST', DEPLOYMENTS, {
    metadata,
    spec: { replicas: PODS_A_DEPLOYMENT, selector: { matchLabels: { app } }, template },
  });
}
