/** Tests `CpuWaitExcludingClock`, the clock for time limits that must not depend on the machine's load. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';
import test, { type ExecutionContext } from 'ava';
import { CpuWaitExcludingClock } from '#src/drivers/system/unloaded-clock.ts';

/**
 * Starts a shell that is pinned to one CPU with its children. Resolves with its pid and the first line that it prints.
 */
async function shell(t: ExecutionContext, script: string): Promise<{ pid: number; line: string }> {
  const processor = /Cpus_allowed_list:\s*(\d+)/.exec(readFileSync('/proc/self/status', 'utf8'))?.[1] ?? '0';
  const child = spawn('taskset', ['-c', processor, 'sh', '-c', script], { detached: true });
  t.teardown(() => void process.kill(-child.pid!, 'SIGKILL'));
  return { pid: child.pid!, line: String((await once(child.stdout, 'data'))[0]).trim() };
}

function cpuMsOf(pid: string): number {
  const fields = readFileSync(`/proc/${pid}/stat`, 'utf8').split(' ');
  return 10 * (Number(fields[13]) + Number(fields[14]));
}

test('CpuWaitExcludingClock counts only the CPU time that a child process gets on a contended CPU', async (t) => {
  await shell(t, 'for i in 1 2 3; do (while :; do :; done) & done; echo; wait');
  const { pid, line: child } = await shell(t, '(while :; do :; done) & echo $!; wait');
  const clock = new CpuWaitExcludingClock(() => [pid], 100);
  while (clock.read() < 50) await sleep(20);
  t.true(clock.read() <= cpuMsOf(child) + cpuMsOf(String(pid)));
});

test('CpuWaitExcludingClock advances while the process sleeps', async (t) => {
  const { pid } = await shell(t, 'echo; exec sleep 600');
  const clock = new CpuWaitExcludingClock(() => [pid], 100);
  while (clock.read() < 200) await sleep(20);
  t.true(cpuMsOf(String(pid)) < 200);
});
