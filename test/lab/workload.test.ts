/**
 * Tests of running workload traces through the scheduler alone: input files, accounting of shared GPUs, waiting times,
 * and what a policy may do.
 */
import { readFileSync } from 'node:fs';
import { fileURLToPath } from 'node:url';
import test from 'ava';
import { loadFreshModuleExport } from '#src/host/rules-module.ts';
import type { ExperimentRun, ExperimentRunOutcome, SchedulerWorkloadSpec } from '#src/lab/measurement/experiment.ts';
import { runSchedulerWorkload, type GpuNode, type GpuPod } from '#src/lab/workload/play.ts';
import {
  generateSchedulerWorkload,
  GpuFragmentationMeter,
  readSchedulerWorkload,
  type SchedulerWorkload,
} from '#src/lab/workload/workload.ts';

const NODES = 'sn,cpu_milli,memory_mib,gpu,model\na,8000,16000,2,T4\nb,8000,16000,1,V100\n';
const PODS = 'name,cpu_milli,memory_mib,num_gpu,gpu_milli,gpu_spec,creation_time,deletion_time\n';
const read = (pods: string): SchedulerWorkload =>
  readSchedulerWorkload({ path: 'pods.csv', text: PODS + pods }, { path: 'nodes.csv', text: NODES });

function play(
  workload: SchedulerWorkload,
  of: Partial<SchedulerWorkloadSpec> = {},
  policy?: unknown,
  settings = {},
): ExperimentRunOutcome {
  const run = { world: { workload: { order: 'arrival', ask: 1, ...of } }, variant: { name: 'v', settings }, seed: 3 };
  return runSchedulerWorkload(run as unknown as ExperimentRun, workload, policy, (act) => act());
}

test('Pods wait for a share of a GPU, and get it in the order of their arrival', (t) => {
  // Three shares of 0.6 do not fit on two GPUs, although their sum is 0.2 below capacity. The third Pod waits for the
  // first to finish.
  const { ending, why, values, samples } = play(
    read('p,1000,1,1,600,T4,0,100\nq,1000,1,1,600,T4,0,500\nr,1000,1,1,600,T4,10,60\ns,1000,1,1,600,T4,20,30\n'),
  );
  t.is(ending, 'measured', why.join());
  t.deepEqual(samples['waitS'], [0, 0, 90, 130]);
  t.is(values['unplacedPods'], 0);
  // From the first moment until the last arrival, 1200 of 3000 GPU thousandths were in use.
  t.is(values['gpuAllocated'], 40);
});

test('freeNodes is the mean over time of the nodes without a Pod', (t) => {
  // One node is in use for 30 s of the 40 until the last arrival.
  t.is(play(read('p,1000,1,0,0,,0,30\nq,1000,1,0,0,,40,50\n')).values['freeNodes'], 1.25);
});

test('an invalid value in a workload CSV file is reported with its line and column', (t) => {
  for (const [row, message] of [
    ['p,much,1,0,0,,0,1', /^pods\.csv:2: cpu_milli is 'much'; it must be a number/],
    ['p,1,1,2,500,,0,1', /^pods\.csv:2: gpu_milli is 500 of each of 2 GPUs/],
    ['p,1,1,1,2000,,0,1', /gpu_milli is '2000'; it must be a number from 0 to 1000/],
    ['p,1,1,0,0,,9,1', /deletion_time is 1, before creation_time, which is 9/],
    ['', /pods\.csv has 0 rows/],
  ] as const)
    t.throws(() => read(row), { message });
  t.throws(() => readSchedulerWorkload({ path: 'p', text: 'a,b\n1,2' }, { path: 'n', text: NODES }), {
    message: /has no column cpu_/,
  });
});

test('GPU fragmentation is the free capacity that a typical Pod of the workload could not use, as the paper defines it', (t) => {
  const { pods } = read('p,4000,1,1,500,,0,1\nq,1000,1,1,1000,,0,1\n');
  const fragments = new GpuFragmentationMeter(pods);
  // Half of the Pods need 4 cores and so can use none of this node's GPU capacity; the others need a whole GPU.
  t.is(fragments.of(2000, [1000, 400]), 0.5 * 1400 + 0.5 * 400);
  t.is(fragments.of(9000, [1000, 400]), 0.5 * 400 + 0.5 * 400);
});

const rules = fileURLToPath(new URL('../../cluster-config/experiments/rules/gpu.ts', import.meta.url));
const POLICIES = [...readFileSync(rules, 'utf8').matchAll(/^export const (\w+)/gm)].map(([, name = '']) => name);

test('no example GPU policy overcommits a GPU, and `descend` leaves less fragmentation than `random`', async (t) => {
  t.is(POLICIES.length, 6);
  const left = new Map<string, number>();
  for (const name of POLICIES) {
    const policy = (await loadFreshModuleExport(`${rules}#${name}`)) as {
      gpu?: (pod: GpuPod, node: GpuNode) => number;
    };
    const seen = (pod: GpuPod, node: GpuNode): number => {
      t.true(node.gpus.every((free) => free >= 0 && free <= 1000));
      const least = node.gpus.findIndex((free) => free >= pod.gpus.share);
      return policy.gpu?.(pod, node) ?? least;
    };
    const { ending, why, values } = play(
      generateSchedulerWorkload(5),
      { order: 'random', ask: 1.2 },
      { ...policy, gpu: seen },
    );
    t.is(ending, 'measured', why.join());
    left.set(name, values['gpuFragments'] ?? NaN);
  }
  t.true((left.get('descend') ?? NaN) < (left.get('random') ?? NaN), JSON.stringify([...left]));
  await t.throwsAsync(loadFreshModuleExport(`${rules}#worstFit`), {
    message: /has no export 'worstFit'; there are .*bestFit/,
  });
});

test('gpuWeight changes the placement of the bin-packing scheduler, and a workload run is deterministic', (t) => {
  const workload = generateSchedulerWorkload(1);
  const packed = (gpuWeight: number): ExperimentRunOutcome =>
    play(workload, { order: 'random', ask: 0.6 }, undefined, { schedulerName: 'bin-packing-scheduler', gpuWeight });
  t.deepEqual(packed(10), packed(10));
  t.not(packed(10).traceHash, packed(0).traceHash);
  t.regex(play(workload, {}, { name: 'x', choose: () => 'nowhere' }).why.join(), /'choose\(…\)' is "nowhere"/);
});
