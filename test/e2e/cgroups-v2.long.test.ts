/**
 * Tests limits and metrics on cgroups v2, whichever version this machine has. A node and its engine run in a second
 * (User-mode Linux) kernel.
 */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import type { Pod } from '#src/api/objects/pod.ts';
import { boxImage } from '#test/support/box-image.ts';
import { hasDockerd } from '#test/support/dockerd.ts';
import { kubectlPath, MAIN, PROJECT } from '#test/support/lab.ts';
import { needs } from '#test/support/needs.ts';
import { hasSecondKernel, runInSecondKernel } from '#test/support/second-kernel.ts';

const RUN_MS_MAX = 15 * 60_000;
const MIB = 1024 * 1024;
const canRun = hasSecondKernel() && hasDockerd() && kubectlPath !== undefined;
const each = needs('root, user-mode-linux, busybox-static, dockerd, containerd and kubectl', canRun, { serial: true });

for (const runtime of ['docker', 'containerd'])
  each(`${runtime} on cgroups v2: limits are set, enforced and resized, and usage is measured`, async (t) => {
    t.timeout(RUN_MS_MAX + 60_000);
    const command = [join(import.meta.dirname, 'cgroups-v2.sh'), runtime, process.execPath, MAIN, kubectlPath ?? ''];
    const files = { 'box.tar': await boxImage() };
    const { shared, output } = await runInSecondKernel(t, { command, files, timeoutMs: RUN_MS_MAX });
    if (!/^finished/m.test(output)) return t.fail(output);
    const read = (name: string): string => readFileSync(join(shared, name), 'utf8');
    const groupIn = (name: string): unknown =>
      Object.fromEntries(
        read(name)
          .split('\n')
          .map((line) => line.split(':')),
      );

    t.like(groupIn('limits'), { 'memory.max': `${64 * MIB}`, 'cpu.max': '10000 100000', 'pids.max': '16384' });
    t.like(groupIn('resized'), { 'memory.max': `${96 * MIB}`, 'cpu.max': '20000 100000', 'pids.max': '16384' });
    t.like(groupIn('limits'), { 'memory.oom.group': '1' });
    t.regex(read('sandboxes'), /^-998$/m);
    // 100 is the default weight, and a request of 50m gives less.
    t.regex(read('limits'), /^cpu\.weight:\d\d?$/m);
    const { status } = JSON.parse(read('pod.json')) as Pod;
    t.like(status?.containerStatuses?.[1], { state: { terminated: { reason: 'OOMKilled', exitCode: 137 } } });

    const metric = (name: string): number =>
      Number(new RegExp(`^${name}\\{[^}]*container="busy"[^}]*\\} (\\S+)`, 'm').exec(read('cadvisor'))?.[1]);
    const workingSet = metric('container_memory_working_set_bytes');
    t.true(workingSet >= 20 * MIB && workingSet < 64 * MIB, `it holds 20 MiB, and ${workingSet} bytes are reported`);
    t.true(metric('container_cpu_usage_seconds_total') > 0);
    t.true(metric('container_cpu_cfs_throttled_periods_total') > 0);
    t.true(metric('container_processes') >= 1);

    const { containers } = JSON.parse(read('top.json')) as {
      containers: { name: string; usage: { memory: string } }[];
    };
    const kibibytes = Number(/^(\d+)Ki$/.exec(containers.find(({ name }) => name === 'busy')?.usage.memory ?? '')?.[1]);
    t.true(kibibytes >= 20 * 1024 && kibibytes < 64 * 1024, `kubectl top shows ${kibibytes} KiB`);
    const { node } = JSON.parse(read('summary.json')) as { node: { memory: { workingSetBytes: number } } };
    t.true(node.memory.workingSetBytes > workingSet && node.memory.workingSetBytes < 2048 * MIB);
  });

each(
  'with the nodes in a container on cgroups v2, pressure uses processor time, and memory ends the application',
  async (t) => {
    t.timeout(RUN_MS_MAX + 60_000);
    const command = [join(import.meta.dirname, 'pressure-in-container.sh'), process.execPath, PROJECT];
    const { output } = await runInSecondKernel(t, {
      command,
      files: { 'box.tar': await boxImage() },
      timeoutMs: RUN_MS_MAX,
    });
    const result = JSON.parse(/^result (.*)/m.exec(output)?.[1] ?? '{}') as {
      cpu?: { count: number };
      memory?: { remark: string };
      problems?: object[];
    };
    t.deepEqual(result.problems, [], output);
    t.true((result.cpu?.count ?? 0) > 0);
    t.regex(result.memory?.remark ?? '', /OOM-killed/);
  },
);
