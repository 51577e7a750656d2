/** What the kernel lets a confined host process do. test/e2e/without-engine.test.ts has whole clusters, also without root. */
import { mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { ExecutionContext } from 'ava';
import type { ContainerSpec, ProcessConfinement } from '#src/base/ports/runtime.ts';
import { loadSyscalls } from '#src/drivers/confinement/syscalls.ts';
import { createProcessRuntime } from '#src/drivers/process/process.ts';
import { ended, logOptions, run, shell, textOf } from '#test/base/ports/contracts/runtime.ts';
import { PROJECT } from '#test/support/lab.ts';
import { memoryLog } from '#test/support/memory-log.ts';
import { needs } from '#test/support/needs.ts';
import { isPrivilegedRoot } from '#test/support/privileges.ts';

function landlockVersion(): number {
  try {
    return loadSyscalls()('syscall', 444, 0, 0, 1, 0, 0);
  } catch {
    return 0; // The kernel has no Landlock.
  }
}

const withMounts = needs('root', isPrivilegedRoot, { serial: true });
const withLandlock = needs('Landlock', process.platform === 'linux' && landlockVersion() >= 3, { serial: true });

function machine(t: ExecutionContext, confinement: ProcessConfinement) {
  mkdirSync(join(PROJECT, '.cache'), { recursive: true });
  // A folder that Pods see. Below /tmp they would not, and could not even try.
  const folder = mkdtempSync(join(isPrivilegedRoot ? '/opt' : join(PROJECT, '.cache'), 'kontiki-confinement-'));
  const [mine, volume, node] = ['mine', 'volume', 'node'].map((name) => join(folder, name)) as [string, string, string];
  for (const path of [mine, volume, node]) mkdirSync(path);
  for (const path of [mine, node]) writeFileSync(join(path, 'notes'), 'mine\n', { mode: 0o600 });
  const directory = join(node, 'runtime');
  const runtime = createProcessRuntime({ directory, confinement, namespaces: false, limits: [], log: memoryLog() });
  t.teardown(async () => {
    for (const { id } of await runtime.listSandboxes()) await runtime.removeSandbox(id);
    rmSync(folder, { recursive: true });
  });
  async function outputOf(spec: Partial<ContainerSpec>): Promise<string> {
    const { id } = await run(runtime, spec);
    await ended(runtime, id);
    return (await textOf(await runtime.logs(id, logOptions()))).stdout;
  }
  const exec = async (id: string, script: string): Promise<string> =>
    (await textOf((await runtime.exec(id, { command: ['sh', '-c', script], tty: false, stdin: false })).output)).stdout;
  const mountAt = (containerPath: string, readOnly = false) => [
    { volume: 'data', hostPath: volume, containerPath, readOnly },
  ];
  return { runtime, mine, volume, node, outputOf, exec, mountAt };
}

const vandalize = (folder: string): string =>
  `cd ${folder}; cat notes; echo x >>notes; truncate -s 0 notes; touch new; mkdir dir; mv notes moved; rm -rf ${folder}`;

for (const [confinement, declare] of [
  ['confined', withMounts],
  ['landlock', withLandlock],
] as const) {
  declare(
    `${confinement}: a container and a command in it read the host's files, and cannot change them`,
    async (t) => {
      const { runtime, mine, outputOf, exec } = machine(t, confinement);
      t.is(await outputOf(shell(vandalize(mine))), 'mine\n');
      const { id } = await run(runtime, shell('exec sleep 600'));
      t.is(await exec(id, vandalize(mine)), 'mine\n');
      t.deepEqual(readdirSync(mine), ['notes']);
      t.is(readFileSync(join(mine, 'notes'), 'utf8'), 'mine\n');
    },
  );

  declare(
    `${confinement}: a container writes temporary files and its volumes, unless they are read-only`,
    async (t) => {
      const { volume, outputOf, mountAt } = machine(t, confinement);
      await outputOf({ ...shell('cp $(mktemp) $KONTIKI_VOLUME_DATA/first'), mounts: mountAt('/data') });
      await outputOf({ ...shell('touch $KONTIKI_VOLUME_DATA/second'), mounts: mountAt('/data', true) });
      t.deepEqual(readdirSync(volume), ['first']);
    },
  );

  declare(`${confinement}: a container inherits neither variables nor signal settings from its launcher`, async (t) => {
    const { outputOf } = machine(t, confinement);
    const signals = await outputOf({ command: ['grep', '-E', '^Sig(Ign|Blk)', '/proc/self/status'] });
    t.regex(signals, /^SigBlk:\s+0+\nSigIgn:\s+0+\n$/);
    const variables = await outputOf({ command: ['env'], env: [{ name: 'NODE_OPTIONS', value: '--no-such-flag' }] });
    t.deepEqual(variables.match(/^.*NODE_(OPTIONS|COMPILE).*$/gm), ['NODE_OPTIONS=--no-such-flag']);
  });
}

withMounts("confined: root cannot change a file's mode, remount, or see the node's directory", async (t) => {
  const { runtime, mine, node, outputOf } = machine(t, 'confined');
  const script = `mount -o remount,bind,rw ${mine}; chmod 777 ${mine}/notes /proc/$PPID/root${mine}/notes; cat ${node}/notes; echo done`;
  t.is(await outputOf(shell(script)), 'done\n');
  t.is(statSync(join(mine, 'notes')).mode & 0o777, 0o600);
  await t.throwsAsync(run(runtime, { ...shell('true'), privileged: true }), { message: /privileged.*Docker/ });
});

withMounts('confined: a program in a volume runs from its mount path, which the host does not get', async (t) => {
  const { mine, volume, outputOf, mountAt } = machine(t, 'confined');
  writeFileSync(join(volume, 'run'), `#!/bin/sh\npwd; cat ${mine}/notes`, { mode: 0o755 });
  const spec = { command: [`${mine}/a/b/run`], workingDir: '/no/such', mounts: mountAt(`${mine}/a/b`, true) };
  t.is(await outputOf(spec), '/no/such\nmine\n');
  t.deepEqual(readdirSync(mine), ['notes']);
});

withMounts('confined: the commands of one container share its /tmp, and other containers do not', async (t) => {
  const { runtime, outputOf, exec } = machine(t, 'confined');
  const { id } = await run(runtime, shell('exec sleep 600'));
  await exec(id, 'echo yes >/tmp/healthy');
  t.is(await exec(id, 'cat /tmp/healthy'), 'yes\n');
  t.is(await outputOf(shell('cat /tmp/healthy || echo no')), 'no\n');
});
