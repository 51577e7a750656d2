/**
 * Tests of the sandbox (pause) image for each CPU architecture. The program for the other architecture runs in qemu.
 */
import { execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { buildPauseImage } from '#src/drivers/engines/pause-image.ts';
import { findProgram } from '#src/drivers/system/commands.ts';
import { until } from '#test/base/ports/contracts/runtime.ts';
import { needs } from '#test/support/needs.ts';

for (const [architecture, arch, emulator] of [
  ['amd64', 'x64', 'qemu-x86_64'],
  ['arm64', 'arm64', 'qemu-aarch64'],
] as const) {
  const runner = process.arch === arch ? 'env' : findProgram(emulator);
  needs(`Linux and ${emulator} (Debian: qemu-user)`, process.platform === 'linux' && runner !== undefined)(
    `the sandbox program for ${architecture} reaps children, and exits with 0 on SIGTERM`,
    async (t) => {
      const cwd = mkdtempSync(join(tmpdir(), 'kontiki-pause-'));
      t.teardown(() => rmSync(cwd, { recursive: true }));
      execFileSync('tar', ['-x'], { cwd, input: (await buildPauseImage(undefined, architecture)).archive });
      execFileSync('tar', ['-xf', 'layer.tar'], { cwd });
      const [{ Config }] = JSON.parse(readFileSync(join(cwd, 'manifest.json'), 'utf8')) as [{ Config: string }];
      t.like(JSON.parse(readFileSync(join(cwd, Config), 'utf8')), { architecture });

      // The program inherits the shell's child, as a sandbox inherits orphans.
      const child = spawn('sh', ['-c', `sleep 300 & echo $!; exec ${runner} ./pause`], { cwd });
      const exited = once(child, 'exit');
      const orphan = Number(String(await once(child.stdout, 'data')));
      t.teardown(() => void child.kill('SIGKILL'));
      const read = (file: string): string => readFileSync(`/proc/${child.pid}/${file}`, 'utf8');
      try {
        await until('the wait for signals', () => Promise.resolve(read('wchan').includes('sigtimedwait')));
      } finally {
        process.kill(orphan, 'SIGKILL');
      }
      await until('the orphan is reaped', () => Promise.resolve(read(`task/${child.pid}/children`) === ''));
      t.is(child.exitCode, null);
      child.kill('SIGTERM');
      t.deepEqual(await exited, [0, null]);
    },
  );
}
