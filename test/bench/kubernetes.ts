/**
 * `npm run bench -- kubernetes` runs the same load first on a real Kubernetes control plane (three etcd members, no
 * rate limits) and then on three Kontiki servers. Deployments of 100 Pods, each with a Service, start on fake nodes and
 * are replaced while another client writes. Creates are measured apart from that, in rounds that alternate between the
 * two, each on a new control plane after a warm-up. It prints results and asserts nothing.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import type { Node } from '#src/api/objects/node.ts';
import { connect, type Connection } from '#test/kubernetes/connection.ts';
import { CONFIG_MAPS } from './api-cluster.ts';
import { credentialsOf } from './credentials.ts';
import { FAKE_LABEL, startFakeNodes, type FakeNodes } from './fake-nodes.ts';
import { closedLoop, median, percentile, row, titles } from './load.ts';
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
const CREATING_CLIENTS = [1, CONNECTIONS];
const ROWS = ['run', 'replace', 'creates'];

type Side = (typeof SIDES)[number];

interface Load {
  nodes: number;
  pods: number;
  createsMs: number;
  /** The number of control planes of each kind on which creates are measured. */
  rounds: number;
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
  const { nodes, pods, rounds } = size;
  if (!(pods > 0 && pods % PODS_A_DEPLOYMENT === 0))
    throw new Error(`--pods is ${pods}; give a multiple of ${PODS_A_DEPLOYMENT}`);
  // A rollout temporarily has 25% more Pods, and a node holds at most 110.
  const nodesMin = Math.ceil((1.25 * pods) / 110);
  if (!(Number.isInteger(nodes) && nodes >= nodesMin))
    throw new Error(`--nodes is ${nodes}; ${pods} Pods need at least ${nodesMin}`);
  if (!(Number.isInteger(rounds) && rounds > 0)) throw new Error(`--rounds is ${rounds}; give a whole number from 1`);
  const sides = SIDES.map((name) => name.toLowerCase());
  const unknown = only.find((one) => ![...sides, ...ROWS].includes(one));
  if (unknown !== undefined) throw new Error(`--only has '${unknown}'; give some of ${[...sides, ...ROWS].join()}`);
  const chosen = (all: string[]): string[] => (all.some((one) => only.includes(one)) ? only : all);
  const planes = SIDES.filter((name) => chosen(sides).includes(name.toLowerCase()));
  const load = { ...size, rows: chosen(ROWS) };
  const columns = planes.map((): Figures => new Map());
  if (load.rows.includes('run') || load.rows.includes('replace'))
    for (const [at, name] of planes.entries()) {
      console.error(`${name} starts`);
      columns[at] = await onSettledPlane(name, load, (plane) => measureRollouts(plane, load));
    }
  if (load.rows.includes('creates'))
    for (const [at, figures] of (await measureCreatesInRounds(planes, load)).entries())
      for (const [title, figure] of figures) columns[at]!.set(title, figure);
  titles([`${pods} Pods on ${nodes} nodes`, ...planes]);
  for (const title of new Set(columns.flatMap((column) => [...column.keys()])))
    row([title, ...columns.map((column) => column.get(title) ?? 'not measured')]);
}

/** A new control plane with its fake nodes, whose controllers have nothing left to do. */
interface SettledPlane extends Plane {
  connection: Connection;
  target: { port: number; tls: ReturnType<typeof credentialsOf> };
  send: Send;
  nodes: FakeNodes;
  /** The number of requests that `send` had to repeat. */
  repeated(): number;
}

function onSettledPlane<T>(side: Side, load: Load, use: (plane: SettledPlane) => Promise<T>): Promise<T> {
  return onPlane(side, load, async (plane) => {
    const connection = connect(plane.kubeconfig);
    let repeated = 0;
    const target = { port: plane.port, tls: credentialsOf(plane.kubeconfig) };
    const { send, close } = patientSender(target, { connections: CONNECTIONS, repeated: () => void (repeated += 1) });
    let nodes: FakeNodes | undefined;
    try {
      await send('POST', '/api/v1/namespaces', { metadata: { name: NAMESPACE } });
      await send('POST', CONFIG_MAPS, { metadata: { name: 'probe' } });
      nodes = await startFakeNodes({ connection, send, count: load.nodes, namespace: NAMESPACE });
      await untilSettled(connection);
      return await use({ ...plane, connection, target, send, nodes, repeated: () => repeated });
    } finally {
      nodes?.stop();
      close();
      connection.close();
    }
  });
}

/**
 * Returns the figures of each side. Only one control plane runs at a time, and the side that goes first alternates, so
 * that a change in the machine's speed affects both alike.
 */
async function measureCreatesInRounds(sides: readonly Side[], load: Load): Promise<Figures[]> {
  const rates = new Map(sides.map((side) => [side, [] as number[][]]));
  for (let round = 1; round <= load.rounds; round += 1)
    for (const side of round % 2 === 1 ? sides : sides.toReversed()) {
      const perSecond = await onSettledPlane(side, load, (plane) => measureCreates(plane, load.createsMs));
      console.error(`${side}, round ${round}: ${perSecond.map(Math.round).join(' / ')} creates a second`);
      rates.get(side)!.push(perSecond);
    }
  return [...rates.values()].map((rounds) => {
    const figures: Figures = new Map();
    for (const [at, clients] of CREATING_CLIENTS.entries()) {
      const all = rounds.map((round) => Math.round(round[at]!));
      figures.set(`creates a second, ${clients} at once, median`, median(all));
      figures.set(`creates a second, ${clients} at once, range`, `${Math.min(...all)} to ${Math.max(...all)}`);
    }
    return figures;
  });
}

/** Returns the creates a second for each number in CREATING_CLIENTS. */
async function measureCreates({ send }: SettledPlane, durationMs: number): Promise<number[]> {
  let created = 0;
  const rateOf = async (clients: number): Promise<number> => {
    const { perSecond, failed } = await closedLoop(clients, durationMs, async () => {
      await send('POST', CONFIG_MAPS, { metadata: { name: `c-${(created += 1)}` }, data: { a: 'x'.repeat(1000) } });
    });
    if (failed > 0) throw new Error(`${failed} creates failed`);
    return perSecond;
  };
  // The warm-up opens the connections, and lets the servers compile their code and fill their caches.
  await rateOf(CONNECTIONS);
  const rates: number[] = [];
  for (const clients of CREATING_CLIENTS) rates.push(await rateOf(clients));
  return rates;
}

async function measureRollouts(plane: SettledPlane, { pods, rows }: Load): Promise<Figures> {
  const { connection, target, send, nodes } = plane;
  const figures: Figures = new Map();
  let repeatedByWriter = 0;

  async function rollOut(title: string, version: string, change: (app: string) => Promise<unknown>): Promise<void> {
    const endWriter = await startOtherWriter({ ...target, path: `${CONFIG_MAPS}/probe` });
    console.error(`  waiting until ${title}`);
    const cpuBefore = cpuOf(familyOf(plane.pids));
    const beganMs = performance.now();
    const progress = setInterval(() => console.error(`    ${nodes.running()} Pods run`), PROGRESS_MS).unref();
    await Promise.all(Array.from({ length: pods / PODS_A_DEPLOYMENT }, (_, at) => change(`app-${at}`)));
    for (; !nodes.areRunning(pods, version); await sleep(LOOK_MS))
      if (performance.now() - beganMs > PHASE_MS_MAX)
        throw new Error(`the Pods do not all run after ${PHASE_MS_MAX / 1000} s`);
    clearInterval(progress);
    note(`${title}, s`, (performance.now() - beganMs) / 1000);
    note(`${title}: processor time, s`, cpuOf(familyOf(plane.pids)) - cpuBefore);
    const { waitsMs, repeated: byWriter } = await endWriter();
    repeatedByWriter += byWriter;
    const waits = [0.5, 0.99, 1].map((share) => percentile(waitsMs, share).toFixed(0));
    note(`${title}: another write, p50 / p99 / most ms`, waits.join(' / '));
  }

  /** Records a figure and prints it at once, so that a long run shows progress. */
  function note(title: string, figure: string | number): void {
    figures.set(title, figure);
    console.error(`    ${title}: ${typeof figure === 'number' ? figure.toFixed(1) : figure}`);
  }

  const termBefore = await plane.term();
  await rollOut('all run', '1', (app) => createApp(send, app));
  const patch = { spec: { template: { metadata: { labels: { version: '2' } } } } };
  if (rows.includes('replace'))
    await rollOut('all are replaced', '2', (app) => send('PATCH', `${DEPLOYMENTS}/${app}`, patch));
  note('memory of all processes, MB', memoryOf(familyOf(plane.pids)));
  note('memory of the largest process, MB', Math.max(...familyOf(plane.pids).map((pid) => memoryOf([pid]))));
  const { body } = await connection.send(
    'GET',
    '/api/v1/events?fieldSelector=reason=NodeNotReady,involvedObject.kind=Node',
  );
  note('nodes that became NotReady', String((body as { items: unknown[] }).items.length));
  note('requests that had to be repeated', String(plane.repeated() + repeatedByWriter));
  note('elections', String((await plane.term()) - termBefore));
  return figures;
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
