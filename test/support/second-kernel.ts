/** Boots User-mode Linux: a second kernel with cgroups v2, which sees this machine's files read-only and has no network. Needs root. */
import { execFile, execFileSync } from 'node:child_process';
import { mkdirSync, mkdtempSync, rmSync, truncateSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { ExecutionContext } from 'ava';
import { findProgram } from '#src/drivers/system/commands.ts';

/** The size of the machine's disk, which is a sparse file. */
const DISK_BYTES = 20 * 1024 ** 3;

export const hasSecondKernel = (): boolean =>
  process.getuid?.() === 0 && ['linux.uml', 'busybox', 'mkfs.ext4'].every((name) => findProgram(name) !== undefined);

const quoted = (word: string): string => `'${word.replaceAll("'", `'\\''`)}'`;

/**
 * Runs a command as root in a new machine, then powers the machine off. The command starts in `shared`, the only folder
 * that both kernels can write, which contains `files`. It has an empty disk at /var/lib.
 */
export async function runInSecondKernel(
  t: ExecutionContext,
  { command, files, timeoutMs }: { command: string[]; files: Record<string, Uint8Array>; timeoutMs: number },
): Promise<{ shared: string; output: string }> {
  const directory = mkdtempSync(join(tmpdir(), 'kt-uml-'));
  t.teardown(() => rmSync(directory, { recursive: true, force: true }));
  const at = (name: string): string => join(directory, name);
  mkdirSync(at('shared'));
  for (const [name, content] of Object.entries(files)) writeFileSync(at(`shared/${name}`), content);
  writeFileSync(at('disk'), '');
  truncateSync(at('disk'), DISK_BYTES);
  execFileSync(findProgram('mkfs.ext4') ?? '', ['-q', '-O', '^has_journal', at('disk')]);
  const init = `#!/bin/sh
export PATH=/usr/sbin:/usr/bin:/sbin:/bin:/usr/local/bin HOME=/var/lib/home TMPDIR=/var/lib/tmp
mount -t proc proc /proc
mount -t sysfs sysfs /sys
mount -t cgroup2 cgroup2 /sys/fs/cgroup
mkdir /dev/shm /dev/pts
mount -t tmpfs tmpfs /dev/shm
mount -t devpts devpts /dev/pts
ln -s /proc/self/fd /dev/fd
mount -t tmpfs tmpfs /run
mount -t tmpfs tmpfs /var/log
mount -o noinit_itable /dev/ubda /var/lib
mkdir $HOME $TMPDIR /run/shared
mount -t hostfs -o ${quoted(at('shared'))} hostfs /run/shared
mount --make-rshared /
busybox insmod /usr/lib/uml/modules/*/kernel/fs/overlayfs/overlay.ko
ip link set lo up
cd /run/shared && ${command.map(quoted).join(' ')}
sync
busybox poweroff -f
`;
  writeFileSync(at('init'), init, { mode: 0o755 });
  const args = ['mem=2G', 'root=/dev/root', 'rootfstype=hostfs', 'ro', 'quiet', 'con=null', 'con0=null,fd:1'];
  args.push(`ubd0=${at('disk')}`, `uml_dir=${directory}`, `init=${at('init')}`);
  // Use a new session, because the kernel signals its whole process group when it exits.
  const output = await new Promise<string>((resolve) => {
    execFile('setsid', [findProgram('linux.uml') ?? '', ...args], { timeout: timeoutMs }, (error, stdout) =>
      resolve(error?.killed === true ? `${stdout}\nstopped after ${timeoutMs} ms` : stdout),
    );
  });
  return { shared: at('shared'), output };
}
