/**
 * Runs scenarios (`Story`) on a real Kubernetes and on Kontiki, and prints where their controllers and schedulers reach
 * different states.
 * Read next: ../README.md, steps.ts (what a scenario can do), side.ts (what is compared), nodes.ts.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { parseArgs } from 'node:util';
import { connect } from '../connection.ts';
import { Cluster, pathOf } from './cluster.ts';
import { saveRecordings } from './recordings.ts';
import type { Recording, Story } from './steps.ts';
import { addIdleNode, playStory, prepare, reportOf, STORIES } from './stories.ts';

/**
 * The scenarios of a `--sample` run, one per controller. Each reaches the same final state at any speed: no deadline,
 * back-off or event order matters.
 */
const SAMPLE = [
  'deployment-zero-replicas',
  'job-indexed',
  'statefulset-on-delete',
  'daemonset-follows-nodes',
  'endpoints-traffic-distribution',
  'garbage-foreground-chain',
  'cluster-role-aggregation',
  'scheduler-gates',
];

const { values: options } = parseArgs({
  options: {
    sample: { type: 'boolean', default: false },
    only: { type: 'string', default: '' },
    parallel: { type: 'string', default: '12' },
    all: { type: 'boolean', default: false },
    record: { type: 'boolean', default: false },
  },
});

const clusterOf = (name: string) =>
  new Cluster(name, connect(process.env[`${name.toUpperCase()}_KUBECONFIG`] ?? ''), { nowMs: Date.now, sleep });
const real = clusterOf('real');
const ours = clusterOf('ours');

/** Makes both clusters alike: no default StorageClass, and the same number of cordoned nodes. */
async function equalize(): Promise<void> {
  const notDefault = { metadata: { annotations: { 'storageclass.kubernetes.io/is-default-class': 'false' } } };
  const idle: [Cluster, string][] = [];
  for (const cluster of [real, ours]) {
    for (const { kind, metadata } of [...cluster.objects.values()]) {
      const path = pathOf(kind, metadata);
      if (kind === 'StorageClass') await cluster.patch(path, notDefault);
      if (kind !== 'Node') continue;
      // Any other node is left over from an earlier comparison.
      if (cluster === real || metadata.name !== 'n1') await cluster.send('DELETE', path);
      else {
        await cluster.patch(path, { spec: { unschedulable: true } });
        idle.push([real, metadata.name]);
      }
    }
  }
  for (const [cluster, name] of idle) await addIdleNode(cluster, name);
}

const recordings: Record<string, Recording> = {};
let different = 0;

async function play([name, story]: [string, Story]): Promise<void> {
  const namespace = `story${Math.random().toString(36).slice(2, 8)}o`;
  const steps = await playStory(name, story, { real, ours, namespace, all: options.all });
  await steps.clear();
  recordings[name] = steps.recording;
  if (steps.found.length > 0) different += 1;
  console.log(`${steps.found.length === 0 ? 'equal    ' : 'different'} ${name}${story.from ? ` (${story.from})` : ''}`);
  for (const line of reportOf(steps)) console.log(`    ${line}`);
  for (const remark of steps.remarks) console.log(`    note: ${remark}`);
}

await Promise.all([real, ours].map(prepare));
await equalize();
const chosen = Object.entries(STORIES).filter(
  ([name]) => new RegExp(options.only).test(name) && (!options.sample || SAMPLE.includes(name)),
);
const waiting = chosen.filter(([, { alone }]) => !alone);
const work = async () => {
  for (let next = waiting.shift(); next !== undefined; next = waiting.shift()) await play(next);
};
await Promise.all(Array.from({ length: Number(options.parallel) }, work));
for (const one of chosen.filter(([, { alone }]) => alone)) await play(one);
if (options.record) saveRecordings(recordings);
console.log(`${chosen.length} stories: ${chosen.length - different} equal, ${different} different`);
// Exit explicitly, because the open watches would keep the program running.
process.exit(Number(different > 0));
