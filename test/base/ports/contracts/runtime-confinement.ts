/**
 * Contract tests of the Runtime port for volumes, users and termination messages. runtime.e2e.test.ts runs them on each
 * driver.
 */
import {
  existsSync,
  mkdirSync,
  mkdtempSync,
  readFileSync,
  rmSync,
  statSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { createServer } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { ExecutionContext } from 'ava';
import type { ContainerEngine } from '#src/drivers/engines/pod-files.ts';
import type { ContainerSpec, SandboxSpec } from '#src/base/ports/runtime.ts';
import { freePort } from '#test/support/free-port.ts';
import {
  containerSpec,
  ended,
  get,
  logOptions,
  run,
  sandboxSpec,
  shell,
  textOf,
  type Declare,
  type RuntimeHarness,
} from './runtime.ts';

const isRoot = process.getuid?.() === 0;

async function outputOf(runtime: ContainerEngine, over: Partial<ContainerSpec>, spec?: SandboxSpec): Promise<string> {
  const { id } = await run(runtime, over, spec);
  await ended(runtime, id);
  const { stdout, stderr } = await textOf(await runtime.logs(id, logOptions()));
  return stdout + stderr;
}

export function confinementContract(
  declare: Declare,
  name: string,
  open: (t: ExecutionContext) => RuntimeHarness,
): void {
  const test = (title: string, body: (t: ExecutionContext, runtime: ContainerEngine) => Promise<void>): void =>
    declare(`runtime (${name}): ${title}`, (t) => body(t, open(t).runtime));

  test("a subPath is created inside its volume with the volume's mode, and cannot lead out of the volume", async (t, runtime) => {
    const spec = sandboxSpec();
    const { hostPath } = await runtime.volumes.makeEmptyDir({ podUid: spec.podUid, name: 'data', medium: '' });
    const mounts = [{ volume: 'data', hostPath, subPath: 'run/app', containerPath: '/app', readOnly: false }];
    t.is(await outputOf(runtime, { ...shell('cd ${KONTIKI_VOLUME_DATA:-/app}; echo kept > file'), mounts }, spec), '');
    t.is(readFileSync(join(hostPath, 'run/app/file'), 'utf8'), 'kept\n');
    t.is(statSync(join(hostPath, 'run/app')).mode & 0o777, 0o777);

    const outside = mkdtempSync(join(tmpdir(), 'kontiki-outside-'));
    t.teardown(() => rmSync(outside, { recursive: true }));
    mkdirSync(join(hostPath, 'within'));
    symlinkSync('../within', join(hostPath, 'run/good'));
    symlinkSync(outside, join(hostPath, 'absolute'));
    symlinkSync('../../../../../..', join(hostPath, 'run/up'));
    const { id: sandboxId } = await runtime.runSandbox(sandboxSpec());
    const make = (subPath: string): Promise<unknown> =>
      runtime.createContainer(sandboxId, containerSpec({ mounts: [{ ...mounts[0], subPath } as never] }));
    await t.notThrowsAsync(make('run/good/new'));
    t.true(existsSync(join(hostPath, 'within/new')));
    for (const subPath of ['absolute', 'absolute/new', 'run/up', 'run/up/tmp', '../other'])
      await t.throwsAsync(make(subPath), { code: 'RUNTIME_VOLUME', message: /leads out of its volume/ }, subPath);
    t.false(existsSync(join(outside, 'new')));
  });

  test('a hostPath is created if its type allows that, and rejected if the existing file has another type', async (t, runtime) => {
    const directory = mkdtempSync(join(tmpdir(), 'kontiki-host-'));
    t.teardown(() => rmSync(directory, { recursive: true }));
    const at = (file: string): string => join(directory, file);
    await runtime.volumes.openHostPath({ path: at('a/b'), type: 'DirectoryOrCreate' });
    await runtime.volumes.openHostPath({ path: at('c'), type: 'FileOrCreate' });
    await runtime.volumes.openHostPath({ path: at('d'), type: '' });
    t.deepEqual(
      ['a/b', 'c', 'd'].map((file) => statSync(at(file)).isDirectory()),
      [true, false, true],
    );
    const wrong = { code: 'RUNTIME_VOLUME', message: /hostPath type check failed: .* is not a/ };
    for (const [file, type] of [
      ['c', 'Directory'],
      ['c', 'DirectoryOrCreate'],
      ['a', 'File'],
      ['none', 'Directory'],
      ['none', 'File'],
      ['c', 'Socket'],
      ['c', 'BlockDevice'],
    ] as const)
      await t.throwsAsync(runtime.volumes.openHostPath({ path: at(file), type }), wrong, `${file} as ${type}`);
  });

  test("an emptyDir's size is measured, and its content survives a second makeEmptyDir", async (t, runtime) => {
    const volume = { podUid: sandboxSpec().podUid, name: 'data', medium: '' as const };
    const { hostPath } = await runtime.volumes.makeEmptyDir(volume);
    const before = await runtime.volumes.emptyDirBytes(volume);
    mkdirSync(join(hostPath, 'below'), { mode: 0o700 });
    writeFileSync(join(hostPath, 'below/big'), Buffer.alloc(200_000, 1));
    t.true((await runtime.volumes.emptyDirBytes(volume)) - before >= 200_000);
    await runtime.volumes.makeEmptyDir(volume);
    t.true(existsSync(join(hostPath, 'below/big')));
    await runtime.volumes.remove(volume.podUid);
  });

  test("the termination message comes from the message file, or from the end of a failed container's log", async (t, runtime) => {
    const at = { path: '/dev/termination-log', orLogs: false };
    const file = '${KONTIKI_TERMINATION_MESSAGE:-/dev/termination-log}';
    const messageOf = async (script: string, terminationMessage: typeof at): Promise<string | undefined> => {
      const { id } = await run(runtime, { ...shell(script), terminationMessage });
      await ended(runtime, id);
      return (await runtime.listContainers()).find((state) => state.id === id)?.message;
    };
    t.is(await messageOf(`echo bye > ${file}; exit 3`, at), 'bye\n');
    t.is(await messageOf('echo seen; exit 3', at), undefined);
    t.regex((await messageOf('echo seen; exit 3', { ...at, orLogs: true })) ?? '', /^seen\n?$/);
    t.is(await messageOf('echo seen', { ...at, orLogs: true }), undefined);
    const long = `head -c 9000 /dev/zero | tr '\\0' x > ${file}`;
    t.is((await messageOf(long, at))?.length, 4096);
  });

  test("noNewPrivileges sets NoNewPrivs on the container's processes", async (t, runtime) => {
    const said = await outputOf(runtime, { ...shell('grep NoNewPrivs /proc/self/status'), noNewPrivileges: true });
    t.regex(said, /NoNewPrivs:\s+1/);
  });

  test('inspectContainer reports the stop signal that the Pod specified', async (t, runtime) => {
    const { id } = await run(runtime, { ...shell('sleep 300'), stopSignal: 'SIGUSR1' });
    t.is((await runtime.inspectContainer(id)).stopSignal, 'SIGUSR1');
  });

  test('a hostPort forwards to the Pod while its sandbox exists', async (t, runtime) => {
    const port = await freePort();
    const hostPorts = [{ hostIp: '127.0.0.1', hostPort: port, containerPort: port, protocol: 'TCP' as const }];
    const spec = { hostNetwork: false, podIp: '127.9.8.7', hostPorts };
    const env = [
      { name: 'PORT', value: String(port) },
      { name: 'KONTIKI_LISTEN', value: '127.9.8.7' },
    ];
    const { sandboxId } = await run(runtime, { env }, spec);
    if (name !== 'process') {
      // Connecting the Pod's network is the data plane's job, so this only checks that the port is bound.
      t.true(await isTaken(port));
    } else t.regex(await get(runtime, sandboxId, port), /hello from/);
    const second = await runtime.runSandbox(sandboxSpec({ ...spec, podIp: '127.9.8.8' }));
    t.regex(second.notes?.[0] ?? '', new RegExp(`hostPort ${port}/TCP cannot be opened: .*EADDRINUSE`));
    await runtime.removeSandbox(sandboxId);
    // The second sandbox takes over the port the next time its node lists the sandboxes.
    await runtime.listSandboxes();
    t.true(await isTaken(port));
    await runtime.removeSandbox(second.id);
    t.false(await isTaken(port));
  });

  if (!isRoot) return;

  test("a container and its exec commands run with the Pod's user and groups", async (t, runtime) => {
    const who = { user: { uid: 1234, gid: 2345 }, supplementalGroups: [3456, 4567] };
    const { id } = await run(runtime, { ...shell('id -u; id -g; id -G; sleep 300'), ...who });
    const command = ['/bin/sh', '-c', 'id -u; id -g; id -G'];
    const session = await runtime.exec(id, { command, tty: false, stdin: false });
    t.is((await textOf(session.output)).stdout, '1234\n2345\n2345 3456 4567\n');
  });

  test("fsGroup becomes the group of the Pod's volumes", async (t, runtime) => {
    const podUid = sandboxSpec().podUid;
    const { hostPath } = await runtime.volumes.makeEmptyDir({ podUid, name: 'data', medium: '', fsGroup: 4321 });
    t.like(statSync(hostPath), { gid: 4321 });
    t.is(statSync(hostPath).mode & 0o2070, 0o2070, 'what is made in it is the group’s, too');
    const files = { key: { content: new TextEncoder().encode('secret'), mode: 0o400 } };
    const written = await runtime.volumes.write({ podUid, name: 'secret', files, fsGroup: 4321 });
    t.like(statSync(join(written.hostPath, 'key')), { gid: 4321 });
    t.is(statSync(join(written.hostPath, 'key')).mode & 0o777, 0o440);
    await runtime.volumes.remove(podUid);
  });

  test("inspectContainer reports the path of the container's log file", async (t, runtime) => {
    const { id } = await run(runtime, shell('echo said'));
    await ended(runtime, id);
    t.regex(readFileSync((await runtime.inspectContainer(id)).logPath ?? '', 'utf8'), /said/);
  });

  if (name !== 'process')
    test('a host device appears in the container at the requested path', async (t, runtime) => {
      const devices = [{ hostPath: '/dev/zero', containerPath: '/dev/gpu0', permissions: 'rw' }];
      const command = 'head -c 3 /dev/gpu0 | wc -c';
      const said = await outputOf(runtime, { ...shell(command), devices, annotations: { 'vendor.example/a': 'b' } });
      t.is(said, '3\n');
    });

  test('a container has only the added capabilities after dropping ALL', async (t, runtime) => {
    const capabilities = { add: ['NET_BIND_SERVICE'], drop: ['ALL'] };
    const said = await outputOf(runtime, { ...shell('grep CapEff /proc/self/status'), capabilities });
    t.regex(said, /CapEff:\s+0000000000000400/);
  });
}

function isTaken(port: number): Promise<boolean> {
  return new Promise((resolve) => {
    const server = createServer();
    server.once('error', () => resolve(true));
    server.listen(port, '127.0.0.1', () => server.close(() => resolve(false)));
  });
}
