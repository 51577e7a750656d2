/**
 * `npm run bench -- scheduler [--quick] [--only basic,…]` runs the workloads of scheduler_perf on simulated nodes.
 * "Placement" measures only the decision, in memory. "Cluster" runs three replicas with real disks and links, the
 * registry, watches and the scheduler's loop in one process, from the first Pod's creation until all Pods are bound.
 */
import { findPreemptionVictims } from '#actors/scheduler/preemption.ts';
import { FeasibleNodeSearchState } from '#actors/scheduler/node-result-cache.ts';
import { findBestNode } from '#actors/scheduler/place.ts';
import { buildPodInfo } from '#actors/scheduler/pod-info.ts';
import { profileOf } from '#actors/scheduler/profiles.ts';
import { SchedulerSnapshot } from '#actors/scheduler/snapshot.ts';
import { percentile, row, titles } from './load.ts';
import { clusterRun } from './scheduler-cluster.ts';
import { benchNode, benchPod, SCHEDULER_SHAPES, type SchedulerShape } from './scheduler-shapes.ts';

/** The workloads that are also run through the cluster: those without preemption or node churn. */
const THROUGH_CLUSTER = /10,000|NodeAffinity|PodAffinity|PodAntiAffinity|TopologySpreading/;

export async function schedulerBench(options: { quick: boolean; only: string[] }): Promise<void> {
  const parts = options.only.filter((part) => part !== 'cluster' && part !== 'placement');
  const shapes = SCHEDULER_SHAPES.filter(
    ({ name }) => parts.length === 0 || parts.some((part) => name.toLowerCase().includes(part)),
  ).map((one) => (options.quick ? { ...one, measured: { ...one.measured, count: one.measured.count / 10 } } : one));
  if (!options.only.includes('cluster')) placementTable(shapes);
  if (!options.only.includes('placement')) await clusterTable(shapes.filter(({ name }) => THROUGH_CLUSTER.test(name)));
}

async function clusterTable(shapes: readonly SchedulerShape[]): Promise<void> {
  console.log('\n## Through Raft and watches\n');
  titles(['workload', 'nodes', 'Pods', 'Pods/s', 'Pods a CPU second', 'p99 ms', "kube-scheduler's floor, Pods/s"]);
  for (const shape of shapes) {
    const { perSecond, perCpuSecond, p99Ms } = await clusterRun(shape);
    row([
      shape.name,
      String(shape.nodes),
      String(shape.measured.count),
      perSecond,
      perCpuSecond,
      p99Ms,
      shape.floor ?? 'none',
    ]);
  }
}

function placementTable(shapes: readonly SchedulerShape[]): void {
  console.log('\n## Placement alone\n');
  titles(['workload', 'nodes', 'Pods', 'Pods/s', 'Pods a CPU second', 'p50 ms', 'p99 ms']);
  for (const shape of shapes) {
    const { perSecond, perCpuSecond, times } = placement(shape);
    row([
      shape.name,
      String(shape.nodes),
      String(shape.measured.count),
      perSecond,
      perCpuSecond,
      percentile(times, 0.5),
      percentile(times, 0.99),
    ]);
  }
}

function placement(shape: SchedulerShape): { perSecond: number; perCpuSecond: number; times: number[] } {
  const profile = profileOf(undefined);
  if (profile === undefined) throw new Error('no default profile');
  const snapshot = new SchedulerSnapshot();
  for (let i = 0; i < 100; i += 1) snapshot.setNamespace(`team-${i}`, { team: 'devops' });
  for (let i = 0; i < shape.nodes; i += 1) snapshot.setNode(benchNode(i));
  const search = new FeasibleNodeSearchState();
  const one = (made: ReturnType<typeof benchPod>, mustFit: boolean): void => {
    const pod = buildPodInfo(made);
    const { node, diagnosis } = findBestNode(pod, snapshot, profile, search);
    if (node !== undefined) {
      snapshot.place(pod, node.name);
      return;
    }
    const found = findPreemptionVictims({
      pod,
      diagnosis,
      snapshot,
      profile,
      budgets: [],
      pendingVictims: new Map(),
      search,
    });
    if (found === undefined) {
      if (mustFit) throw new Error(`${shape.name}: a Pod found no node`);
      return;
    }
    // Updates the snapshot to what the next pass would see: the victims are removed and the Pod is placed.
    for (const victim of found.victims) snapshot.removePod(victim.key);
    snapshot.place(pod, found.node.name);
  };
  for (let i = 0; i < shape.before.count; i += 1) one(shape.before.make(i), true);
  const times: number[] = [];
  const start = performance.now();
  const startCpu = process.threadCpuUsage();
  for (let i = 0; i < shape.measured.count; i += 1) {
    const began = performance.now();
    if (shape.unfitEvery !== undefined && i % shape.unfitEvery === 0) one(benchPod({ requests: { cpu: '9' } }), false);
    if (shape.nodeEvery !== undefined && i % shape.nodeEvery === 0) {
      snapshot.removeNode('node-churn');
      snapshot.setNode({ ...benchNode(0), metadata: { name: 'node-churn' } });
    }
    one(shape.measured.make(i), true);
    times.push(performance.now() - began);
  }
  const cpu = process.threadCpuUsage(startCpu);
  const { count } = shape.measured;
  return {
    perSecond: (count * 1000) / (performance.now() - start),
    perCpuSecond: (count * 1_000_000) / (cpu.user + cpu.system),
    times,
  };
}
