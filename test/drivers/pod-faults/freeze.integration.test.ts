/** The fault `pause` on real processes. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { createInterface } from 'node:readline';
import { freezeContainers } from '#src/drivers/pod-faults/freeze.ts';
import { needs } from '#test/support/needs.ts';

/** Both ways to notice a pause are races: when it begins, and when it ends. */
const PAUSES = 60;

// A shell with job control stops waiting for a child that it finds stopped. With `nice`, it is slow to take its own signal.
for (const [title, script] of [
  ['a shell with job control', 'set -m; cat & fg %1 >/dev/null'],
  ['a shell of low priority', 'set -m; cat & renice -n 19 $$ >/dev/null; fg %1 >/dev/null'],
] as const)
  needs('Linux', process.platform === 'linux', { serial: true })(`${title} does not notice pauses`, async (t) => {
    t.timeout(120_000);
    const shell = spawn('bash', ['-c', script], { detached: true, stdio: ['pipe', 'pipe', 'ignore'] });
    t.teardown(() => void shell.stdin.end());
    const exited = once(shell, 'exit');
    const lines = createInterface(shell.stdout)[Symbol.asyncIterator]();
    for (let pause = 0; pause < PAUSES && shell.exitCode === null; pause += 1) {
      shell.stdin.write('awake\n');
      t.is((await lines.next()).value, 'awake');
      await (await freezeContainers([{ id: '', pid: shell.pid!, isIsolated: false }], 'CONT')).end();
    }
    shell.stdin.end();
    t.deepEqual(await exited, [0, null]);
  });
