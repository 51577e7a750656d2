/**
 * `npm run bench -- kubernetes` runs the same load first on a real Kubernetes control plane (three etcd members, no
 * rate limits) and then on three Kontiki servers. Deployments of 100 Pods, each with a Service, start on fake nodes and
 * are replaced while another client writes. It prints results and asserts nothing.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import type { Node } from '#src/api/objects/node.ts';
import { connect, type Connection } from '#test/kubernetes/connection.ts';
import { CONFIG_MAPS } from './api-cluster.ts';
import { credentialsOf } from './credentials.ts';
import { FAKE_LABEL, startFakeNodes, type FakeNodes } from './fake-nodes.ts';
import { closedLoop, percentile, row, titles } from './load.ts';
import { startOtherWriter } from './other-writer.ts';
import { patientSender, type Send } from './patient-sender.ts';
import { onPlane, type Plane, SIDES } from './planes.ts';
import { cpuOf, familyOf, memoryOf } from './processes.ts';

const NAMESPACE = 'density';
const DEPLOYMENTS = `/apis/apps/v1/namespaces/${NAMESPACE}/deployments`;
const PODS_A_DEPLOYMENT = 100;
const PHASE_MS_MAX = 900_000;
const LOOK_MS = 50;
const PROGRESS_MS = 20_000;
const CONNECTIONS = 100;
const ROWS = ['run', 'replace', 'creates'];

interface Load {
  nodes: number;
  pods: number;
  createsMs: number;
  rows: string[];
  /** Kontiki's setting `controllers.process`. */
  controllerProcess: string;
  /**
   * The number of Kontiki servers. A single server has the machine to itself, as it would on separate machines, but
   * replicates nothing.
   */
  servers: number;
}

/** The cells of one column, keyed by row title. */
type Figures = Map<string, string | number>;

/**
 * Runs the benchmark. `only` selects control planes and rows. If it names no control plane, all control planes are run,
 * and likewise for rows.
 */
export async function kubernetesBench({ only, ...size }: Omit<Load, 'rows'> & { only: string[] }): Promise<void> {
  const { nodes, pods } = size;
  if (!(pods > 0 && pods % PODS_A_DEPLOYMENT === 0))
    throw new Error(`--pods is ${pods}; give a multiple of ${PODS_A_DEPLOYMENT}`);
  // A rollout temporarily has 25% more Pods, and a node holds at most 110.
  const nodesMin = Math.ceil((1.25 * pods) / 110);
  if (!(Number.isInteger(nodes) && nodes >= nodesMin))
    throw new Error(`--nodes is ${nodes}; ${pods} Pods need at least ${nodesMin}`);
  const sides = SIDES.map((name) => name.toLowerCase());
  const unknown = only.find((one) => ![...sides, ...ROWS].includes(one));
  if (unknown !== undefined) throw new Error(`--only has '${unknown}'; give some of ${[...sides, ...ROWS].join()}`);
  const chosen = (all: string[]): string[] => (all.some((one) => only.includes(one)) ? only : all);
  const planes = SIDES.filter((name) => chosen(sides).includes(name.toLowerCase()));
  const load = { ...size, rows: chosen(ROWS) };
  const columns: Figures[] = [];
  for (const name of planes) {
    console.error(`${name} starts`);
    columns.push(await onPlane(name, load, (plane) => measure(plane, load)));
  }
  titles([`${pods} Pods on ${nodes} nodes`, ...planes]);
  for (const title of new Set(columns.flatMap((column) => [...column.keys()])))
    row([title, ...columns.map((column) => column.get(title) ?? 'not measured')]);
}

async function measure(plane: Plane, { nodes: count, pods, createsMs, rows }: Load): Promise<Figures> {
  const figures: Figures = new Map();
  const connection = connect(plane.kubeconfig);
  let repeated = 0;
  const target = { port: plane.port, tls: credentialsOf(plane.kubeconfig) };
  const { send, close } = patientSender(target, { connections: CONNECTIONS, repeated: () => void (repeated += 1) });
  let nodes: FakeNodes | undefined;

  async function rollOut(title: string, version: string, change: (app: string) => Promise<unknown>): Promise<void> {
    const endWriter = await startOtherWriter({ ...target, path: `${CONFIG_MAPS}/probe` });
    console.error(`  waiting until ${title}`);
    const cpuBefore = cpuOf(familyOf(plane.pids));
    const beganMs = performance.now();
    const progress = setInterval(() => console.error(`    ${nodes?.running()} Pods run`), PROGRESS_MS).unref();
    await Promise.all(Array.from({ length: pods / PODS_A_DEPLOYMENT }, (_, at) => change(`app-${at}`)));
    for (; nodes?.areRunning(pods, version) !== true; await sleep(LOOK_MS))
      if (performance.now() - beganMs > PHASE_MS_MAX)
        throw new Error(`the Pods do not all run after ${PHASE_MS_MAX / 1000} s`);
    clearInterval(progress);
    note(`${title}, s`, (performance.now() - beganMs) / 1000);
    note(`${title}: processor time, s`, cpuOf(familyOf(plane.pids)) - cpuBefore);
    const { waitsMs, repeated: byWriter } = await endWriter();
    repeated += byWriter;
    const waits = [0.5, 0.99, 1].map((share) => percentile(waitsMs, share).toFixed(0));
    note(`${title}: another write, p50 / p99 / most ms`, waits.join(' / '));
  }

  /** Records a figure and prints it at once, so that a long run shows progress. */
  function note(title: string, figure: string | number): void {
    figures.set(title, figure);
    console.error(`    ${title}: ${typeof figure === 'number' ? figure.toFixed(1) : figure}`);
  }

  try {
    await send('POST', '/api/v1/namespaces', { metadata: { name: NAMESPACE } });
    await send('POST', CONFIG_MAPS, { metadata: { name: 'probe' } });
    nodes = await startFakeNodes({ connection, send, count, namespace: NAMESPACE });
    await untilSettled(connection);
    const termBefore = await plane.term();
    if (rows.includes('run') || rows.includes('replace')) await rollOut('all run', '1', (app) => createApp(send, app));
    const patch = { spec: { template: { metadata: { labels: { version: '2' } } } } };
    if (rows.includes('replace'))
      await rollOut('all are replaced', '2', (app) => send('PATCH', `${DEPLOYMENTS}/${app}`, patch));
    note('memory of all processes, MB', memoryOf(familyOf(plane.pids)));
    note('memory of the largest process, MB', Math.max(...familyOf(plane.pids).map((pid) => memoryOf([pid]))));
    for (const clients of rows.includes('creates') ? [1, CONNECTIONS] : []) {
      const { perSecond, failed } = await closedLoop(clients, createsMs, async (client, n) => {
        await send('POST', CONFIG_MAPS, {
          metadata: { name: `c-${clients}-${client}-${n}` },
          data: { a: 'x'.repeat(1000) },
        });
      });
      if (failed > 0) throw new Error(`${failed} creates failed`);
      note(`creates a second, ${clients} at once`, perSecond);
    }
    const { body } = await connection.send(
      'GET',
      '/api/v1/events?fieldSelector=reason=NodeNotReady,involvedObject.kind=Node',
    );
    note('nodes that became NotReady', String((body as { items: unknown[] }).items.length));
    note('requests that had to be repeated', String(repeated));
    note('elections', String((await plane.term()) - termBefore));
    return figures;
  } finally {
    nodes?.stop();
    close();
    connection.close();
  }
}

/** Waits until the controllers have created the namespace's ServiceAccount and removed the taints of new nodes. */
async function untilSettled(connection: Connection): Promise<void> {
  for (const endMs = performance.now() + PHASE_MS_MAX; performance.now() < endMs;) {
    await sleep(2000);
    const account = await connection.send('GET', `/api/v1/namespaces/${NAMESPACE}/serviceaccounts/default`);
    const { items } = (await connection.send('GET', '/api/v1/nodes')).body as { items?: Node[] };
    if (account.code === 200 && items?.every(({ spec }) => (spec?.taints ?? []).length === 0)) return;
  }
  throw new Error(`the nodes are still tainted after ${PHASE_MS_MAX / 1000} s`);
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
