/**
 * Tests the parts of the Docker driver that need no engine: the requests it builds, the responses it parses, and its
 * errors.
 */
import { execFileSync } from 'node:child_process';
import { mkdtempSync, rmSync } from 'node:fs';
import { createServer } from 'node:http';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Readable } from 'node:stream';
import { inspect } from 'node:util';
import test from 'ava';
import type { ContainerInspectInfo, HostConfig } from 'dockerode';
import {
  connectDockerEngine,
  dockerEngineError,
  pingDockerEngine,
  type DockerEngine,
} from '#src/drivers/docker/engine.ts';
import { bindOptionsOf, checkRecursiveReadOnly } from '#src/drivers/docker/read-only-mounts.ts';
import {
  buildDockerContainerRequest,
  buildDockerSandboxRequest,
  sandboxInfoFromLabels,
} from '#src/drivers/docker/specs.ts';
import { isDemoImage } from '#src/base/demo-image.ts';
import { containerStateFromDocker } from '#src/drivers/docker/states.ts';
import { dockerOutputStream, parseJsonLines } from '#src/drivers/docker/streams.ts';
import { buildPauseImage } from '#src/drivers/engines/pause-image.ts';
import {
  RUNTIME_DRIVER_LABELS,
  buildContainerSecurityOptions,
  withoutDriverLabels,
} from '#src/drivers/engines/security.ts';
import { buildTarArchive } from '#src/drivers/engines/tar.ts';
import { containerSpec, sandboxSpec, textOf } from './contracts/runtime.ts';

function frame(stream: 1 | 2, text: string): Buffer {
  const head = Buffer.from([stream, 0, 0, 0, 0, 0, 0, 0]);
  head.writeUInt32BE(text.length, 4);
  return Buffer.concat([head, Buffer.from(text)]);
}

const frames = Buffer.concat([frame(1, 'out'), frame(2, 'err'), frame(1, ''), frame(1, ' more')]);

test('docker: stream frames are parsed wherever their headers and payloads are split', async (t) => {
  for (let size = 1; size <= frames.length; size += 1) {
    const chunks: Buffer[] = [];
    for (let at = 0; at < frames.length; at += size) chunks.push(frames.subarray(at, at + size));
    t.deepEqual(await textOf(dockerOutputStream(Readable.from(chunks), { raw: false })), {
      stdout: 'out more',
      stderr: 'err',
    });
  }
  t.deepEqual(await textOf(dockerOutputStream(Readable.from([frames]), { raw: false, limitBytes: 5 })), {
    stdout: 'out',
    stderr: 'er',
  });
});

test('docker: a long log line gets a single timestamp, however its frames are split', async (t) => {
  const lines = [frame(1, '1Z lo'), frame(2, '2Z err\n'), frame(1, '3Z n'), frame(1, '4Z g\n'), frame(1, '5Z last\n')];
  const all = Buffer.concat(lines);
  for (let size = 1; size <= all.length; size += 1) {
    const chunks: Buffer[] = [];
    for (let at = 0; at < all.length; at += size) chunks.push(all.subarray(at, at + size));
    const output = dockerOutputStream(Readable.from(chunks), { raw: false, hasTimes: true });
    t.deepEqual(await textOf(output), { stdout: '1Z long\n5Z last\n', stderr: '2Z err\n' });
  }
});

test('docker: the stream reader does not read ahead of a busy handler, and stops when cancelled', async (t) => {
  let given = 0;
  const source = Readable.from(
    (function* () {
      for (;;) {
        given += 1;
        yield frame(1, 'x');
      }
    })(),
    { highWaterMark: 1 },
  );
  const output = dockerOutputStream(source, { raw: false });
  let handled = 0;
  await output.pump(async () => {
    handled += 1;
    await new Promise((resolve) => setImmediate(resolve));
    t.true(given <= handled + 2, `${given} frames were read while frame ${handled} was handled`);
    if (handled === 20) output.cancel();
  });
  t.is(handled, 20);
});

test('parseJsonLines parses input that is split anywhere, even inside a character', async (t) => {
  const bytes = Buffer.from('{"a":"ä"}\n\n{"b":1}');
  const found: unknown[] = [];
  const cut = (async function* () {
    for (const byte of bytes) yield Buffer.from([byte]);
  })();
  for await (const value of parseJsonLines(cut)) found.push(value);
  t.deepEqual(found, [{ a: 'ä' }, { b: 1 }]);
});

for (const [mount, want] of [
  [{ readOnly: false }, undefined],
  [{ readOnly: true }, { ReadOnlyNonRecursive: true }],
  [
    { readOnly: true, propagation: 'HostToContainer' },
    { Propagation: 'rslave', ReadOnlyNonRecursive: true },
  ],
  [{ readOnly: true, recursiveReadOnly: 'IfPossible' }, undefined],
  [
    { readOnly: true, recursiveReadOnly: 'Enabled' },
    { ReadOnlyForceRecursive: true, Propagation: 'rprivate' },
  ],
] as const)
  test(`docker: bindOptionsOf returns the expected bind options for ${JSON.stringify(mount)}`, (t) =>
    t.deepEqual(bindOptionsOf(mount), want));

test('docker: recursiveReadOnly: Enabled is rejected unless the engine and the kernel support it', async (t) => {
  const mounts = [
    { volume: 'v', hostPath: '/h', containerPath: '/v', readOnly: true, recursiveReadOnly: 'Enabled' as const },
  ];
  const engineOf = (ApiVersion: string, KernelVersion: string): DockerEngine =>
    ({ calls: { version: () => Promise.resolve({ ApiVersion, KernelVersion }) } }) as unknown as DockerEngine;
  for (const [api, kernel] of [
    ['1.41', '6.1.0-13-amd64'],
    ['1.51', '5.4.0'],
  ] as const)
    await t.throwsAsync(checkRecursiveReadOnly(engineOf(api, kernel), mounts), {
      code: 'RUNTIME_UNSUPPORTED',
      message: /volume "v" requested recursive read-only mode/,
    });
  for (const [api, kernel] of [
    ['1.44', '5.12.0'],
    ['2.0', '6.1.0-13-amd64'],
  ] as const)
    await t.notThrowsAsync(checkRecursiveReadOnly(engineOf(api, kernel), mounts));
});

const facts = { id: 'sb', podUid: 'u1', podName: 'web-0', attempt: 0, hostNetwork: false, sharePids: true };
const owner = { node: 'n1', directory: '/data/n1' };

test('docker: buildDockerContainerRequest joins the sandbox and translates command, limits and security settings for the engine', (t) => {
  const body = buildDockerContainerRequest(
    containerSpec({
      command: ['/bin/run'],
      args: ['-v'],
      env: [{ name: 'POD_NAME', value: 'mine' }],
      user: { uid: 1000, gid: 3000 },
      capabilities: { add: ['NET_ADMIN'], drop: ['ALL'] },
      resources: { cpuMillis: 250, cpuRequestMillis: 100, memoryBytes: 64 << 20 },
      mounts: [{ volume: 'v', hostPath: '/h', containerPath: '/etc/hosts', readOnly: true }],
    }),
    { owner, sandbox: facts, hosts: '/data/hosts', resolv: '/data/resolv.conf', unique: 'x' },
  );
  t.like(body, { Entrypoint: ['/bin/run'], Cmd: ['-v'], User: '1000:3000', name: 'kontiki_web-0_main_0_x' });
  t.is(body.Hostname, undefined, 'refused by the engine together with container: networks');
  t.deepEqual(body.Env, ['POD_NAME=mine', 'NODE_NAME=n1'], 'what the Pod says wins');
  t.like(body.HostConfig, {
    NetworkMode: 'container:sb',
    IpcMode: 'container:sb',
    PidMode: 'container:sb',
    CpuPeriod: 100_000,
    CpuQuota: 25_000,
    CpuShares: 102,
    Memory: 64 << 20,
    MemorySwap: 64 << 20,
    CapAdd: ['NET_ADMIN'],
    CapDrop: ['ALL'],
  });
  const mounts = body.HostConfig?.Mounts as unknown as { Target: string; Source: string; ReadOnly: boolean }[];
  t.deepEqual(
    mounts.map((mount) => [mount.Source, mount.Target, mount.ReadOnly]),
    [
      ['/data/resolv.conf', '/etc/resolv.conf', false],
      ['/h', '/etc/hosts', true],
    ],
    'a volume over /etc/hosts wins',
  );
  t.deepEqual(
    (body.HostConfig?.Mounts ?? []).map(({ BindOptions }) => BindOptions as unknown),
    [undefined, { ReadOnlyNonRecursive: true }],
  );
  t.deepEqual(withoutDriverLabels(body.Labels ?? {}), containerSpec().labels);
  t.like(body.Labels, {
    [RUNTIME_DRIVER_LABELS.sandbox]: 'sb',
    [RUNTIME_DRIVER_LABELS.directory]: '/data/n1',
    [RUNTIME_DRIVER_LABELS.attempt]: '0',
  });
  const bare = buildDockerContainerRequest(containerSpec({ image: 'other' }), { owner, sandbox: facts, unique: 'x' });
  t.false('Entrypoint' in bare || 'Cmd' in bare || 'User' in bare, "absent: the image's own");
  t.deepEqual(bare.Env, []);
  t.deepEqual(bare.Healthcheck, { Test: ['NONE'] }, "the image's HEALTHCHECK does not run");
  t.is(bare.HostConfig?.CpuShares, 2, 'who asks for no processor time gets what others leave');
});

test("docker: with SELinux, containers get their requested labels and the node's own mounts are relabelled", (t) => {
  const enforced = ['name=seccomp,profile=default', 'name=selinux'];
  const seLinux = { type: 'svirt_t', level: 's0:c1,c2', user: '' };
  t.deepEqual(buildContainerSecurityOptions({ seLinux }, enforced), ['label=type:svirt_t', 'label=level:s0:c1,c2']);
  t.deepEqual(buildContainerSecurityOptions({ seLinux }, []), [], 'no meaning elsewhere');
  const mounts = [
    { volume: 'own', hostPath: '/data/v', containerPath: '/v', readOnly: true, isOwn: true },
    { volume: 'of-host', hostPath: '/srv', containerPath: '/srv', readOnly: false, isOwn: false },
  ];
  const bodyOf = (relabels: boolean): HostConfig | undefined =>
    buildDockerContainerRequest(
      { ...containerSpec(), mounts },
      { owner, sandbox: facts, hosts: '/data/hosts', relabels, unique: 'x' },
    ).HostConfig;
  t.deepEqual(bodyOf(true)?.Binds, ['/data/hosts:/etc/hosts:rw,z', '/data/v:/v:ro,z']);
  t.deepEqual(
    bodyOf(true)?.Mounts?.map(({ Source }) => Source),
    ['/srv'],
    'files of the machine keep their labels',
  );
  t.is(bodyOf(false)?.Mounts?.length, 3);
});

test("docker: a sandbox whose network the data plane sets up has the engine's networking disabled", (t) => {
  const bodyOf = (networkMode: string, hostNetwork = false): object =>
    buildDockerSandboxRequest(sandboxSpec({ hostNetwork }), {
      owner,
      image: 'pause',
      command: undefined,
      networkMode,
      unique: 'x',
    });
  t.like(bodyOf('none'), { NetworkDisabled: true, HostConfig: { NetworkMode: 'none' } });
  t.false('NetworkDisabled' in bodyOf('kontiki-c1'), 'the engine connects it');
  t.false('NetworkDisabled' in bodyOf('none', true));
});

test('docker: with userns-remap a Pod gets a user namespace only on request, and Podman is given the hostname', (t) => {
  const made = { owner, image: 'pause', command: undefined, networkMode: 'none', unique: 'x' };
  const users = (userNamespace: boolean, remaps: boolean): unknown[] => {
    const sandbox = buildDockerSandboxRequest(sandboxSpec({ userNamespace }), { ...made, remaps });
    const found = sandboxInfoFromLabels('sb', sandbox.Labels ?? {});
    const container = buildDockerContainerRequest(containerSpec(), { owner, sandbox: found, remaps, unique: 'x' });
    return [sandbox, container].map(({ HostConfig }) => HostConfig?.UsernsMode);
  };
  t.deepEqual(users(false, true), ['host', 'host']);
  t.deepEqual(users(true, true), [undefined, undefined]);
  t.deepEqual(users(false, false), [undefined, undefined]);
  t.is(
    buildDockerContainerRequest(containerSpec(), { owner, sandbox: facts, hostname: 'web', unique: 'x' }).Hostname,
    'web',
  );
});

test("docker: inspecting the engine's HTTP agent for a debug log does not serialize all of its sockets", (t) => {
  const { modem } = connectDockerEngine().calls as unknown as { modem: { agent: object } };
  t.is(inspect(modem.agent, { showHidden: true, depth: null }), 'Agent');
});

type State = Partial<ContainerInspectInfo['State']>;
const never = '0001-01-01T00:00:00Z';
const at = (second: number): string => `2026-11-23T09:00:0${second}.000Z`;

for (const [what, state, expected] of [
  ['created and not started', { Status: 'created' }, { state: 'created', exitCode: undefined }],
  ['running', { Status: 'running', Running: true, Pid: 7, StartedAt: at(1) }, { state: 'running', pid: 7 }],
  [
    'exited with code 0',
    { Status: 'exited', FinishedAt: at(2) },
    { state: 'exited', exitCode: 0, reason: 'Completed' },
  ],
  ['exited with a non-zero code', { Status: 'exited', ExitCode: 2 }, { exitCode: 2, reason: 'Error' }],
  ['OOM-killed', { Status: 'exited', ExitCode: 137, OOMKilled: true }, { reason: 'OOMKilled' }],
  [
    'exited with code 0 after a child was OOM-killed',
    { Status: 'exited', OOMKilled: true },
    { exitCode: 0, reason: 'Completed' },
  ],
  [
    'a command that does not exist',
    { Status: 'created', ExitCode: 127, Error: 'no such file' },
    { state: 'exited', exitCode: 128, reason: 'StartError', message: 'no such file' },
  ],
  ['being removed', { Status: 'removing' }, { state: 'unknown' }],
] as [string, State, object][]) {
  test(`docker: containerStateFromDocker converts the state of a container: ${what}`, (t) => {
    const State = {
      Running: false,
      Pid: 0,
      ExitCode: 0,
      Error: '',
      OOMKilled: false,
      StartedAt: never,
      FinishedAt: never,
      ...state,
    };
    const info = { Id: 'c', Created: at(0), Image: 'sha256:1', Config: { Labels: {}, Image: 'i' }, State };
    t.like(containerStateFromDocker(info as unknown as ContainerInspectInfo), expected);
  });
}

test('docker: a container whose finish time precedes its start time is reported with a duration of zero', (t) => {
  const State = { Status: 'exited', Running: false, ExitCode: 0, Error: '', StartedAt: at(2), FinishedAt: at(1) };
  const info = { Id: 'c', Created: at(0), Image: 'x', Config: { Labels: {}, Image: 'i' }, State };
  const { startedAtMs, finishedAtMs } = containerStateFromDocker(info as unknown as ContainerInspectInfo);
  t.is(finishedAtMs, startedAtMs);
});

const engine = connectDockerEngine();

for (const [what, error, code, words] of [
  ['no socket', { code: 'ENOENT', message: 'connect ENOENT' }, 'RUNTIME_UNAVAILABLE', /start it, set DOCKER_HOST/],
  ['permission denied', { code: 'EACCES', message: 'connect EACCES' }, 'RUNTIME_PERMISSION', /docker \$USER/],
  ['not found', { statusCode: 404, json: { message: 'No such container' } }, 'RUNTIME_NOT_FOUND', /No such container/],
  ['refused', { statusCode: 400, json: { message: 'invalid mount' } }, 'RUNTIME_REFUSED', /^x: invalid mount$/],
] as [string, object, string, RegExp][]) {
  test(`docker: dockerEngineError returns ${code} for the engine error: ${what}`, (t) => {
    const fault = dockerEngineError(engine, Object.assign(new Error('?'), error), 'x');
    t.is(fault.code, code);
    t.regex(fault.message, words);
  });
}

test('docker: an engine that accepts connections but never responds is reported as unavailable', async (t) => {
  const directory = mkdtempSync(join(tmpdir(), 'kt-engine-'));
  const socketPath = join(directory, 's');
  const server = createServer(() => undefined).listen(socketPath);
  t.teardown(() => {
    server.closeAllConnections();
    server.close();
    rmSync(directory, { recursive: true });
  });
  await new Promise((resolve) => server.once('listening', resolve));
  const { default: Docker } = await import('dockerode');
  const silent = new Docker({ socketPath });
  const fault = await t.throwsAsync(pingDockerEngine({ calls: silent, streams: silent, where: 'here' }, 50), {
    code: 'RUNTIME_UNAVAILABLE',
  });
  t.regex(fault?.message ?? '', /does not answer within 50 ms/);
});

test('the sandbox image is reproducible, so every node builds the same small archive', async (t) => {
  const first = await buildPauseImage(undefined, 'amd64');
  const second = await buildPauseImage(undefined, 'amd64');
  t.is(first.reference, 'kontiki/pause:3768fc4a5b40');
  t.deepEqual(first, second);
  t.true(first.archive.length < 8192);
});

test('tar can list the directories, symlinks and long paths of an archive written by buildTarArchive', async (t) => {
  const long = `${'directory/'.repeat(14)}file`;
  const archive = await buildTarArchive([
    { path: 'tmp', type: 'directory', mode: 0o1777 },
    { path: 'bin/sh', type: 'link', target: 'busybox' },
    { path: long, type: 'file', content: Buffer.from('hello'), mode: 0o644 },
  ]);
  const listed = execFileSync('tar', ['-tvf', '-'], { input: archive, encoding: 'utf8' });
  t.regex(listed, /^drwxrwxrwt .* tmp\/\n/);
  t.regex(listed, /bin\/sh -> busybox\n/);
  t.true(listed.includes(long));
});

test('isDemoImage matches kontiki/demo with any tag, and no other image', (t) => {
  for (const image of ['kontiki/demo', 'kontiki/demo:2', 'docker.io/kontiki/demo']) t.true(isDemoImage(image), image);
  for (const image of ['kontiki/demos', 'else/kontiki/demo', 'demo']) t.false(isDemoImage(image), image);
});
