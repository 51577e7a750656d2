/**
 * Contract tests for container runtimes: volumes mounted inside other volumes, and the limit on a container's
 * processes.
 */
import { symlinkSync } from 'node:fs';
import { join } from 'node:path';
import type { ExecutionContext } from 'ava';
import type { ContainerEngine } from '#src/drivers/engines/pod-files.ts';
import type { ContainerMount } from '#src/base/ports/runtime.ts';
import type { VolumeFile } from '#src/base/ports/volumes.ts';
import { ended, logOptions, run, sandboxSpec, shell, textOf, type Declare, type RuntimeHarness } from './runtime.ts';

const file = (text: string): VolumeFile => ({ content: new TextEncoder().encode(text), mode: 0o644 });

async function said(runtime: ContainerEngine, id: string, script: string): Promise<string> {
  const command = ['/bin/sh', '-c', script];
  const { stdout, stderr } = await textOf((await runtime.exec(id, { command, tty: false, stdin: false })).output);
  return stdout + stderr;
}

export function nestedVolumesContract(
  declare: Declare,
  name: string,
  open: (t: ExecutionContext) => RuntimeHarness,
): void {
  declare(
    `runtime (${name}): a volume mounted inside a read-only volume stays mounted when the outer volume is rewritten`,
    async (t) => {
      const { runtime } = open(t);
      const { podUid } = sandboxSpec();
      const write = async (volume: string, files: Record<string, string>): Promise<string> => {
        const entries = Object.entries(files).map(([path, text]) => [path, file(text)]);
        return (await runtime.volumes.write({ podUid, name: volume, files: Object.fromEntries(entries) })).hostPath;
      };
      const conf = { 'app.conf': 'one', 'tls/old.key': 'old', 'over.conf': 'hidden', gone: 'x' };
      const outer = await write('outer', conf);
      const inner = await write('inner', { key: 'secret' });
      const { hostPath: scratch } = await runtime.volumes.makeEmptyDir({ podUid, name: 'scratch', medium: '' });
      const readOnly = { readOnly: true, isWritten: true };
      const mounts: ContainerMount[] = [
        { volume: 'scratch', hostPath: scratch, containerPath: '/etc/app/cache/deep', readOnly: false },
        { volume: 'inner', hostPath: inner, containerPath: '/etc/app/tls/new', ...readOnly },
        { volume: 'inner', hostPath: inner, subPath: 'key', containerPath: '/etc/app/extra.conf', ...readOnly },
        { volume: 'inner', hostPath: inner, subPath: 'key', containerPath: '/etc/app/over.conf', ...readOnly },
        { volume: 'outer', hostPath: outer, containerPath: '/etc/app', ...readOnly },
        { volume: 'scratch', hostPath: scratch, containerPath: '/seen', readOnly: true },
        { volume: 'inner', hostPath: inner, containerPath: '/seen/inner', ...readOnly },
      ];
      const { id } = await run(runtime, { ...shell('sleep 300'), mounts }, { podUid });
      const read =
        'cd /etc/app; cat app.conf tls/old.key tls/new/key extra.conf over.conf /seen/inner/key; touch cache/deep/f; ls /seen';
      t.is(await said(runtime, id, read), 'oneoldsecretsecretsecretsecretf\ninner\n');
      await write('outer', { 'app.conf': 'two', 'tls/old.key': 'new', 'over.conf': 'hidden still' });
      t.is(await said(runtime, id, read), 'twonewsecretsecretsecretsecretf\ninner\n');
      t.is(await said(runtime, id, 'ls /etc/app'), 'app.conf\ncache\nextra.conf\nover.conf\ntls\n');

      // Another container of the Pod, with nothing mounted over `over.conf`, sees the outer volume's own file.
      const plain = [{ volume: 'outer', hostPath: outer, containerPath: '/etc/app', ...readOnly }];
      const other = await run(runtime, { ...shell('cat /etc/app/over.conf'), mounts: plain }, { podUid, attempt: 1 });
      await ended(runtime, other.id);
      t.is((await textOf(await runtime.logs(other.id, logOptions()))).stdout, 'hidden still');
      await runtime.signalContainer(id, 'SIGKILL');
      await runtime.volumes.remove(podUid);
    },
  );

  declare(
    `runtime (${name}): a mount point is never created through a symlink that leads out of the volume`,
    async (t) => {
      const { runtime } = open(t);
      const { podUid } = sandboxSpec();
      const { hostPath } = await runtime.volumes.makeEmptyDir({ podUid, name: 'data', medium: '' });
      symlinkSync('/tmp', join(hostPath, 'way'));
      const mounts = [
        { volume: 'data', hostPath, containerPath: '/data', readOnly: true },
        { volume: 'data', hostPath, containerPath: '/data/way/out', readOnly: false },
      ];
      await t.throwsAsync(run(runtime, { mounts }, { podUid }), { code: 'RUNTIME_VOLUME', message: /leads out of/ });
      await runtime.volumes.remove(podUid);
    },
  );

  declare(`runtime (${name}): a container cannot start more processes than processesMax`, async (t) => {
    const { runtime } = open(t);
    const { id } = await run(runtime, { ...shell('sleep 300'), processesMax: 20 });
    const script = 'i=0; while [ $i -lt 30 ]; do sleep 3 & i=$((i+1)); done 2>&1; echo all';
    t.regex(await said(runtime, id, script), /fork|Resource temporarily unavailable/i);
    const free = await run(runtime, { ...shell('sleep 300'), processesMax: 100 });
    t.is(await said(runtime, free.id, script), 'all\n');
  });
}
