/**
 * `npm run bench -- scale [--quick] [--nodes 1000 --pods 30000]` runs the whole control plane with simulated kubelets
 * in virtual time (test/support/scale-plane.ts). It prints results and asserts nothing.
 */
import { spawnSync } from 'node:child_process';
import { fileURLToPath } from 'node:url';
import type { KubeObject } from '#src/api/object.ts';
import { DEPLOYMENTS } from '#src/api/resources.ts';
import type { Write } from '#src/client/client.ts';
import { scalePlane, type ScalePlane } from '#test/support/scale-plane.ts';
import { row, titles } from './load.ts';

const PODS_A_DEPLOYMENT = 100;
/** The fraction of Deployments that get a new image. */
const UPDATED_PART = 0.1;
/** The fraction of nodes that fail. */
const FAILED_PART = 0.01;
const WITHIN_MS = 3_600_000;
const HEAP_MB = 12_000;
const SIZES = [
  { nodes: 1000, pods: 30_000 },
  { nodes: 5000, pods: 150_000 },
];
/** The size of a run with a single Deployment, which counts the commits of its rollout. */
const ROLLOUT = { nodes: 20, pods: 1000 };

/** Runs each cluster size in its own process, so that the memory of one run does not affect the next. */
export function scaleBench({ quick, nodes, pods }: { quick: boolean; nodes?: number; pods?: number }): void {
  const sizes =
    nodes !== undefined && pods !== undefined ? [{ nodes, pods }] : [ROLLOUT, ...SIZES.slice(0, quick ? 1 : undefined)];
  const before = jsonRate();
  titles(['', 'wall s', 'CPU s', 'virtual s', 'commits', 'longest turn ms', 'memory MB']);
  for (const size of sizes) {
    const args = [
      `--max-old-space-size=${HEAP_MB}`,
      fileURLToPath(import.meta.url),
      String(size.nodes),
      String(size.pods),
    ];
    const { status } = spawnSync(process.execPath, [...process.execArgv, ...args], { stdio: 'inherit' });
    if (status !== 0) throw new Error(`${size.nodes} nodes with ${size.pods} Pods: it ended with ${status}`);
  }
  // A CPU second does less work on a shared machine. The JSON rate shows how much less, which makes runs comparable.
  console.log(`\nA second of CPU parses ${before} MB of JSON before, ${jsonRate()} MB after.`);
}

/** Measures how many MB of JSON this machine currently parses per CPU second. */
function jsonRate(): number {
  const text = JSON.stringify(Array.from({ length: 200 }, (_, at) => templateOf(`web-${at}`, 'image')));
  const rounds = 1000;
  const before = process.cpuUsage();
  for (let round = 0; round < rounds; round += 1) JSON.parse(text);
  const { user, system } = process.cpuUsage(before);
  return Math.round((text.length * rounds) / (user + system));
}

async function measure(nodes: number, pods: number): Promise<void> {
  const podsEach = pods <= ROLLOUT.pods ? pods : PODS_A_DEPLOYMENT;
  let before = { wall: performance.now(), cpu: process.cpuUsage(), virtualMs: 0, commits: 0 };
  const plane = await scalePlane({ nodes });
  /** Prints a row with the time and commits spent since the previous row. */
  const tell = (what: string): void => {
    const { user, system } = process.cpuUsage(before.cpu);
    row([
      what,
      (performance.now() - before.wall) / 1000,
      (user + system) / 1e6,
      (plane.nowMs() - before.virtualMs) / 1000,
      plane.commits() - before.commits,
      plane.takeLongestTurnMs(),
      process.memoryUsage.rss() / 2 ** 20,
    ]);
    before = {
      wall: performance.now(),
      cpu: process.cpuUsage(),
      virtualMs: plane.nowMs(),
      commits: plane.commits(),
    };
  };
  tell(`${nodes} nodes`);
  const count = Math.ceil(pods / podsEach);
  const total = count * podsEach;
  await plane.create(Array.from({ length: count }, (_, at) => createOf(at, podsEach)));
  await plane.until(() => plane.running() === total, WITHIN_MS);
  tell(`${total} Pods run`);

  const updated = Math.ceil(count * UPDATED_PART);
  await plane.create(Array.from({ length: updated }, (_, at) => updateOf(at)));
  const isNew = (): boolean => {
    const all = plane.pods();
    const fresh = all.filter(({ spec, status }) => spec?.containers[0]?.image === 'new' && status?.phase === 'Running');
    return all.length === total && fresh.length === updated * podsEach;
  };
  await plane.until(seldom(plane, isNew), WITHIN_MS);
  tell(`${updated * podsEach} of them are replaced`);
  if (count === 1) {
    plane.close();
    return;
  }

  const failed = Array.from({ length: Math.ceil(nodes * FAILED_PART) }, (_, at) => `node-${at}`);
  const dead = new Set(failed);
  plane.fail(failed);
  const isWhole = (): boolean => {
    const alive = plane
      .pods()
      .filter(({ spec, status }) => !dead.has(spec?.nodeName ?? '') && status?.phase === 'Running');
    return alive.length === total;
  };
  await plane.until(seldom(plane, isWhole), WITHIN_MS);
  tell(`${failed.length} nodes die, and their Pods run elsewhere`);
  plane.close();
}

/** Wraps an expensive condition so that it is evaluated only once per second of virtual time. */
function seldom(plane: ScalePlane, holds: () => boolean): () => boolean {
  let nextMs = 0;
  return () => {
    if (plane.nowMs() < nextMs) return false;
    nextMs = plane.nowMs() + 1_000;
    return holds();
  };
}

const place = { resource: DEPLOYMENTS, namespace: 'default' };
const templateOf = (name: string, image: string) => ({
  metadata: { labels: { app: name } },
  spec: { containers: [{ name: 'c', image, resources: { requests: { cpu: '100m', memory: '64Mi' } } }] },
});

function createOf(at: number, replicas: number): Write {
  const name = `web-${at}`;
  const spec = {
    replicas,
    selector: { matchLabels: { app: name } },
    template: templateOf(name, 'old'),
  };
  const object: KubeObject & { spec: object } = {
    apiVersion: 'apps/v1',
    kind: 'Deployment',
    metadata: { name, namespace: 'default' },
    spec,
  };
  return { verb: 'create', ...place, object };
}

function updateOf(at: number): Write {
  const name = `web-${at}`;
  return {
    verb: 'patch',
    ...place,
    name,
    patch: { type: 'merge', body: { spec: { template: templateOf(name, 'new') } } },
  };
}

if (import.meta.main) await measure(Number(process.argv[2]), Number(process.argv[3]));
