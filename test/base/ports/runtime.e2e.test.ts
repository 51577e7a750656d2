/** Runs the Runtime contract tests on the process runtime and on a Docker engine, plus tests specific to each. */
import { execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import {
  appendFileSync,
  closeSync,
  constants,
  mkdirSync,
  mkdtempSync,
  openSync,
  readdirSync,
  readFileSync,
  readlinkSync,
  renameSync,
  rmSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { join, relative } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { fileURLToPath } from 'node:url';
import test, { type ExecutionContext } from 'ava';
import { connectDockerEngine, createDockerRuntime } from '#src/drivers/docker/docker.ts';
import { attachToDockerContainer } from '#src/drivers/docker/sessions.ts';
import { openCriLogFile } from '#src/drivers/engines/log-files.ts';
import { createProcessRuntime } from '#src/drivers/process/process.ts';
import { createClock } from '#src/drivers/clock.ts';
import { chooseRuntime } from '#src/drivers/runtime.ts';
import type { ContainerEngine } from '#src/drivers/engines/pod-files.ts';
import { ENGINE, hasEngine } from '#test/support/engine.ts';
import { memoryLog } from '#test/support/memory-log.ts';
import { canMakeNetns } from '#test/support/lab.ts';
import { needs } from '#test/support/needs.ts';
import { isPrivilegedRoot } from '#test/support/privileges.ts';
import { podFenceContract } from './contracts/pod-fence.ts';
import {
  connectByRoute,
  containerSpec,
  ended,
  get,
  logOptions,
  NODE,
  run,
  runtimeContract,
  sandboxSpec,
  shell,
  textOf,
  type RuntimeHarness,
} from './contracts/runtime.ts';
import { nestedVolumesContract } from './contracts/nested-volumes.ts';
import { podLimitsContract } from './contracts/pod-limits.ts';
import { confinementContract } from './contracts/runtime-confinement.ts';

const engine = connectDockerEngine();
const onLinux = needs('Linux', process.platform === 'linux', { serial: true });
const onOwnNetns = needs('network namespaces', canMakeNetns(), { serial: true });
const onDocker = needs(ENGINE, hasEngine(), { serial: true });
/** The data plane's namespaces and mounts require root. */
const asRoot = needs(`root, ${ENGINE}`, hasEngine() && isPrivilegedRoot, {
  serial: true,
});

function harness(
  t: ExecutionContext,
  make: (directory: string) => ContainerEngine,
): RuntimeHarness & { directory: string } {
  const directory = mkdtempSync(join(tmpdir(), 'kontiki-runtime-'));
  const runtime = make(directory);
  t.teardown(async () => {
    for (const { id } of await runtime.listSandboxes()) await runtime.removeSandbox(id);
    rmSync(directory, { recursive: true, force: true });
  });
  return { runtime, again: () => make(directory), directory };
}

const openProcess = (t: ExecutionContext): RuntimeHarness =>
  harness(t, (directory) => createProcessRuntime({ directory, namespaces: false, limits: [], log: memoryLog() }));

const openConfined = (t: ExecutionContext): RuntimeHarness =>
  harness(t, (data) =>
    createProcessRuntime({
      directory: join(data, 'runtime'),
      namespaces: false,
      confinement: 'confined',
      limits: [],
      log: memoryLog(),
    }),
  );

const openDocker = (t: ExecutionContext): ReturnType<typeof harness> =>
  harness(t, (directory) =>
    createDockerRuntime({ docker: engine, node: NODE, directory, network: 'netns', log: memoryLog() }),
  );

/** Opens a runtime in which each Pod is a single container, whose network is connected once it runs. */
const openAlone = (t: ExecutionContext): RuntimeHarness => {
  const alone = (runtime: ContainerEngine): ContainerEngine => ({
    ...runtime,
    runSandbox: (spec) => runtime.runSandbox({ ...spec, hostNetwork: false, podIp: '10.9.8.7', isSandboxless: true }),
    startContainer: (id) => runtime.startContainer(id, connectByRoute),
  });
  const opened = openDocker(t);
  return { runtime: alone(opened.runtime), again: () => alone(opened.again()), hasNetworks: true };
};

runtimeContract(onLinux, 'process', openProcess);
runtimeContract(onOwnNetns, 'confined process', openConfined);
runtimeContract(onDocker, 'docker', openDocker);
runtimeContract(asRoot, 'docker, a Pod that is one container', openAlone);
confinementContract(onLinux, 'process', openProcess);
confinementContract(onDocker, 'docker', openDocker);
podFenceContract(asRoot, 'docker', openDocker);
podFenceContract(onOwnNetns, 'process', (t) =>
  harness(t, (data) =>
    createProcessRuntime({ directory: join(data, 'runtime'), namespaces: true, limits: [], log: memoryLog() }),
  ),
);
podLimitsContract(asRoot, 'docker', openDocker);
nestedVolumesContract(onDocker, 'docker', openDocker);

onOwnNetns(
  'process runtime: runSandbox returns only once the sandbox is inside its own network namespace',
  async (t) => {
    const { runtime } = harness(t, (directory) => {
      const unshare = join(directory, 'slow-unshare');
      writeFileSync(unshare, '#!/bin/sh\nsleep 0.2\nexec unshare "$@"\n', { mode: 0o755 });
      return createProcessRuntime({ directory, namespaces: true, limits: [], log: memoryLog(), unshare });
    });
    const ours = readlinkSync('/proc/self/ns/net');
    const { netnsPath = '' } = await runtime.runSandbox(sandboxSpec({ hostNetwork: false, podIp: '10.9.8.7' }));
    t.not(readlinkSync(netnsPath), ours);
  },
);

onOwnNetns(
  'process runtime: a missing program in a Pod with its own network fails as a start error, not with an exit code',
  async (t) => {
    const { runtime } = harness(t, (directory) =>
      createProcessRuntime({ directory, namespaces: true, limits: [], log: memoryLog() }),
    );
    const { id: sandboxId } = await runtime.runSandbox(sandboxSpec({ hostNetwork: false, podIp: '10.9.8.7' }));
    const missing = await runtime.createContainer(sandboxId, containerSpec({ command: ['no-such-program'] }));
    const expected = { code: 'RUNTIME_START_FAILED', message: /no-such-program.* not found/ };
    await t.throwsAsync(runtime.startContainer(missing.id), expected);
    t.like(await runtime.inspectContainer(missing.id), { state: 'exited', exitCode: 128, reason: 'StartError' });
    const { id } = await runtime.createContainer(sandboxId, containerSpec(shell('sleep 300')));
    await runtime.startContainer(id);
    const session = await runtime.exec(id, { command: ['no-such-program'], tty: false, stdin: false });
    await t.throwsAsync(session.exited, expected);
  },
);

onOwnNetns(
  "process runtime: removing a node's data directory kills its Pods, because no node could find them again",
  async (t) => {
    const directory = mkdtempSync(join(tmpdir(), 'kontiki-runtime-'));
    const runtime = createProcessRuntime({ directory, namespaces: true, limits: [], log: memoryLog() });
    const sandbox = await runtime.runSandbox(sandboxSpec({ hostNetwork: false, podIp: '10.9.8.7' }));
    const { id } = await runtime.createContainer(sandbox.id, containerSpec(shell('echo $$; exec sleep 300')));
    await runtime.startContainer(id);
    let pid = 0;
    while (pid === 0) pid = Number((await textOf(await runtime.logs(id, logOptions()))).stdout);
    const holder = Number(/\d+/.exec(sandbox.netnsPath ?? '')?.[0]);
    t.true(isRunning(pid) && isRunning(holder));
    rmSync(directory, { recursive: true });
    const deadlineMs = performance.now() + 30_000;
    while (isRunning(pid) || isRunning(holder)) {
      t.true(performance.now() < deadlineMs, 'they run on');
      await sleep(50);
    }
  },
);

onLinux('process runtime: a container that is removed before its pid was recorded does not keep running', async (t) => {
  const directory = mkdtempSync(join(tmpdir(), 'kontiki-shim-'));
  const argv = ['sleep', '300', String(process.pid)];
  writeFileSync(join(directory, 'spec.json'), JSON.stringify({ argv, cwd: '/', env: process.env }));
  // A pipe that nobody reads blocks the shim when it tries to record the process's state.
  const state = join(directory, 'state.json.new');
  execFileSync('mkfifo', [state]);
  const pipe = openSync(state, 0o10000000);
  const shim = spawn(process.execPath, [fileURLToPath(import.meta.resolve('#src/drivers/process/shim.js')), directory]);
  const over = once(shim, 'exit');
  const deadlineMs = performance.now() + 30_000;
  while (!runs(argv.join('\0'))) {
    t.true(performance.now() < deadlineMs, 'it does not begin');
    await sleep(10);
  }
  // Renames the directory in one step, because the shim could create a file while it is being emptied.
  renameSync(directory, `${directory}-removed`);
  t.teardown(() => rmSync(`${directory}-removed`, { recursive: true }));
  const reader = openSync(`/proc/self/fd/${pipe}`, constants.O_RDONLY | constants.O_NONBLOCK);
  await over;
  for (const file of [pipe, reader]) closeSync(file);
  t.false(runs(argv.join('\0')));
});

/** Returns whether any process has this text in its command line. */
const runs = (words: string): boolean =>
  readdirSync('/proc').some((pid) => {
    try {
      return (
        /^\d+$/.test(pid) && Number(pid) !== process.pid && readFileSync(`/proc/${pid}/cmdline`, 'utf8').includes(words)
      );
    } catch {
      return false; // The process has just exited.
    }
  });

onLinux("process runtime: a container has its own OOM score, not the node's", async (t) => {
  const { runtime } = openProcess(t);
  const { id } = await run(runtime, { ...shell('cat /proc/self/oom_score_adj'), oomScoreAdj: 998 });
  await ended(runtime, id);
  t.is((await textOf(await runtime.logs(id, logOptions()))).stdout, '998\n');
});

test('process runtime: a log follower misses nothing across a rotation, and a long line gets a single timestamp', async (t) => {
  const directory = mkdtempSync(join(tmpdir(), 'kontiki-log-'));
  t.teardown(() => rmSync(directory, { recursive: true }));
  const path = join(directory, 'log');
  const line = (tag: 'F' | 'P', text: string): string => `2026-01-01T00:00:00.000000000Z stdout ${tag} ${text}\n`;
  writeFileSync(path, line('F', 'first'));
  let looks = 0;
  const log = openCriLogFile(path, { follow: true, timestamps: true }, () => {
    looks += 1;
    if (looks < 2) return false;
    appendFileSync(path, line('P', 'lo') + line('P', 'n'));
    renameSync(path, `${path}.1`);
    writeFileSync(path, line('F', 'g') + line('F', 'last'));
    return true;
  });
  t.is((await textOf(log)).stdout.replaceAll('2026-01-01T00:00:00.000000000Z', '>'), '> first\n> long\n> last\n');
});

/** Returns whether a process is running. A zombie counts as not running. */
function isRunning(pid: number): boolean {
  try {
    return !/^State:\s+Z/m.test(readFileSync(`/proc/${pid}/status`, 'utf8'));
  } catch {
    return false;
  }
}

onLinux('process runtime: args without a command are run as the command, unless they are only flags', async (t) => {
  const { runtime } = openProcess(t);
  const { command = [] } = shell('echo heard $0');
  const { id } = await run(runtime, { image: 'busybox', command: [], args: [...command, 'all'] });
  t.is((await ended(runtime, id)).exitCode, 0);
  t.is((await textOf(await runtime.logs(id, logOptions()))).stdout, 'heard all\n');
  for (const args of [[], ['--serve']])
    await t.throwsAsync(run(runtime, { image: 'prometheus', command: [], args }), { code: 'RUNTIME_IMAGE_PULL' });
});

const encoder = new TextEncoder();

onLinux(
  "process runtime: attach carries input and output, and stdinOnce closes stdin when the first client's input ends",
  async (t) => {
    const opened = openProcess(t);
    const { runtime } = opened;
    const script = 'while read line; do echo "heard $line"; echo "noted $line" >&2; done; echo over; exit 4';
    const { id } = await run(runtime, { ...shell(script), stdin: true, stdinOnce: true });
    // Attaches through a new runtime instance, as after a node restart. This works because the shim owns the socket.
    const session = await opened.again().attach(id, { tty: false, stdin: true });
    const output = textOf(session.output);
    await session.write(encoder.encode('one\ntwo\n'));
    session.closeStdin();
    t.deepEqual(await output, { stdout: 'heard one\nheard two\nover\n', stderr: 'noted one\nnoted two\n' });
    t.is((await ended(runtime, id)).exitCode, 4);
    t.regex((await textOf(await runtime.logs(id, logOptions()))).stdout, /heard two\nover/);
  },
);

onLinux('process runtime: attaching to a container without stdin follows its log from that moment', async (t) => {
  const { runtime } = openProcess(t);
  const { id } = await run(runtime, shell('echo before; sleep 0.7; echo after; exit 0'));
  for (;;) if ((await textOf(await runtime.logs(id, logOptions()))).stdout === 'before\n') break;
  const session = await runtime.attach(id, { tty: false, stdin: true });
  await session.write(encoder.encode('nobody listens'));
  t.is((await textOf(session.output)).stdout, 'after\n');
});

onLinux('process runtime: exec and containers can have a terminal, whose size can be set', async (t) => {
  const { runtime } = openProcess(t);
  const { id } = await run(runtime, {
    ...shell('read line; echo "you said $line on $(tty)"; exit 2'),
    stdin: true,
    tty: true,
  });
  const exec = await runtime.exec(id, {
    command: ['sh', '-c', "until stty size | grep -q '40 100'; do sleep 0.1; done; echo 'it'\\''s' $0; exit 6", 'a b'],
    tty: true,
    stdin: true,
  });
  const said = textOf(exec.output);
  const growing = setInterval(() => exec.resize(100, 40), 50);
  t.is((await exec.exited).exitCode, 6);
  clearInterval(growing);
  t.deepEqual(await said, { stdout: "it's a b\r\n", stderr: '' });
  const attached = await runtime.attach(id, { tty: true, stdin: true });
  const seen = textOf(attached.output);
  await attached.write(encoder.encode('hello\n'));
  t.regex((await seen).stdout, /you said hello on \/dev\/pts\/\d+\r\n/);
  t.is((await ended(runtime, id)).exitCode, 2);
});

onLinux('process runtime: logs can be limited to stdout or stderr', async (t) => {
  const { runtime } = openProcess(t);
  const { id } = await run(runtime, shell('echo out; echo err >&2; echo more'));
  await ended(runtime, id);
  t.deepEqual(await textOf(await runtime.logs(id, logOptions({ stream: 'stderr' }))), { stdout: '', stderr: 'err\n' });
  t.deepEqual(await textOf(await runtime.logs(id, logOptions({ stream: 'stdout' }))), {
    stdout: 'out\nmore\n',
    stderr: '',
  });
});

onDocker('docker: a container that exceeds its memory limit is reported as OOMKilled', async (t) => {
  const { runtime } = openDocker(t);
  const memory = { memoryBytes: 32 * 1024 * 1024, cpuMillis: 500, cpuRequestMillis: 100 };
  const { id } = await run(runtime, {
    command: ['node', '-e', 'const all=[];for(;;)all.push(Buffer.alloc(1e6,1))'],
    resources: memory,
  });
  t.like(await ended(runtime, id), { exitCode: 137, reason: 'OOMKilled' });
});

asRoot('docker: a Pod with its own network namespace gets its own hostname, hosts file and resolv.conf', async (t) => {
  const { runtime } = openDocker(t);
  const script =
    'hostname; cat /etc/hosts /etc/resolv.conf; id -u; pwd; ps | grep -c pause; touch /x || echo read-only';
  const { id, sandboxId } = await run(
    runtime,
    {
      ...shell(script),
      workingDir: '/kontiki',
      user: { uid: 1000, gid: 3000 },
      readOnlyRootFilesystem: true,
      capabilities: { add: ['NET_ADMIN'], drop: ['CHOWN'] },
    },
    {
      hostNetwork: false,
      hostname: 'web-0',
      podIp: '10.9.8.7',
      shareProcessNamespace: true,
      dns: { nameservers: ['10.96.0.10'], searches: ['default.svc.cluster.local'], options: ['ndots:5'] },
      hostAliases: [{ ip: '10.0.0.1', hostnames: ['db', 'db.example'] }],
    },
  );
  await ended(runtime, id);
  const { stdout } = await textOf(await runtime.logs(id, logOptions()));
  t.regex(stdout, /^web-0\n/);
  t.regex(
    stdout,
    /# Kubernetes-managed hosts file\.\n127[^]*\n10\.9\.8\.7\tweb-0\n\n[^\n]*\n10\.0\.0\.1\tdb\tdb\.example\n/,
  );
  t.regex(stdout, /nameserver 10\.96\.0\.10\nsearch default\.svc\.cluster\.local\noptions ndots:5\n1000\n\/kontiki\n/);
  t.regex(stdout, /\nread-only\n$/);
  const [sandbox] = await runtime.listSandboxes();
  t.like(sandbox, { id: sandboxId, ip: '10.9.8.7' });
  t.regex(sandbox?.netnsPath ?? '', /^\/proc\/\d+\/ns\/net$/);
});

asRoot("docker: port-forward reaches a server that listens only on the Pod's loopback address", async (t) => {
  const { runtime } = openDocker(t);
  const env = [{ name: 'KONTIKI_LISTEN', value: '127.0.0.1' }];
  const { sandboxId, spec } = await run(runtime, { env }, { hostNetwork: false, podIp: '10.9.8.7' });
  t.regex(await get(runtime, sandboxId, 8080), new RegExp(`hello from ${spec.podName} on ${NODE}`));
  await t.throwsAsync(runtime.dial(sandboxId, 1), { code: 'RUNTIME_DIAL' });
});

onDocker('docker: attach connects to stdin, and an exec terminal has raw output and can be resized', async (t) => {
  const { runtime } = openDocker(t);
  const { id } = await run(runtime, { ...shell('read line; echo "got $line"; exit 5'), stdin: true });
  const session = await runtime.attach(id, { tty: false, stdin: true });
  await session.write(encoder.encode('hello\n'));
  t.is((await textOf(session.output)).stdout, 'got hello\n');
  t.deepEqual(await session.exited, { exitCode: 5 });

  const quick = await run(runtime, { ...shell('echo hi there'), stdin: true, stdinOnce: true });
  await ended(runtime, quick.id);
  const late = await runtime.attach(quick.id, { tty: false, stdin: true });
  t.is((await textOf(late.output)).stdout, 'hi there\n', 'who comes for it finds what it said');
  // Simulates a container that exits between the inspect and the attach, so that nothing closes the input.
  const missed = await attachToDockerContainer(engine, quick.id, { tty: false, stdin: true, logs: true });
  t.is((await textOf(missed.output)).stdout, 'hi there\n');

  const second = await run(runtime, shell('sleep 300'));
  const terminal = await runtime.exec(second.id, { command: ['/bin/sh'], tty: true, stdin: true });
  terminal.resize(100, 40);
  await terminal.write(
    encoder.encode("until stty size 2>/dev/null | grep -q '40 100'; do sleep 0.1; done; stty size; exit 6\n"),
  );
  t.regex((await textOf(terminal.output)).stdout, /40 100/);
  t.deepEqual(await terminal.exited, { exitCode: 6 });
});

onDocker(
  "docker: pull policy Never fails for an absent image, and a failed pull reports the engine's message",
  async (t) => {
    const { runtime } = openDocker(t);
    // Port 1 of this machine refuses connections at once, so no real registry is contacted.
    const image = '127.0.0.1:1/no/such:1';
    await t.throwsAsync(runtime.ensureImage(image, 'Never'), { code: 'RUNTIME_IMAGE_NEVER_PULL' });
    const fault = await t.throwsAsync(runtime.ensureImage(image, 'IfNotPresent'), { code: 'RUNTIME_IMAGE_PULL' });
    t.regex(fault?.message ?? '', /127\.0\.0\.1:1/);
  },
);

onDocker('docker: nodes that share one engine each see only their own Pods', async (t) => {
  const one = openDocker(t);
  const two = openDocker(t);
  await one.runtime.runSandbox(sandboxSpec());
  t.is((await one.runtime.listSandboxes()).length, 1);
  t.is((await two.runtime.listSandboxes()).length, 0);
});

asRoot('docker: an emptyDir with medium Memory enforces its size limit', async (t) => {
  const { runtime } = openDocker(t);
  const spec = sandboxSpec();
  const volume = { podUid: spec.podUid, name: 'fast', medium: 'Memory' as const, sizeBytes: 1024 * 1024 };
  const { hostPath } = await runtime.volumes.makeEmptyDir(volume);
  const mounts = [{ volume: 'fast', hostPath, containerPath: '/fast', readOnly: false }];
  const { id } = await run(runtime, { ...shell('dd if=/dev/zero of=/fast/x bs=1M count=2'), mounts }, spec);
  t.is((await ended(runtime, id)).exitCode, 1);
  await runtime.volumes.remove(spec.podUid);
});

onDocker(
  'docker: on a bridge network Pods get addresses from the engine, and the network is removed with the last Pod',
  async (t) => {
    const open = (): RuntimeHarness =>
      harness(t, (directory) =>
        createDockerRuntime({
          docker: engine,
          node: NODE,
          directory,
          clusterLabel: 'test',
          network: 'bridge',
          log: memoryLog(),
        }),
      );
    const { runtime } = open();
    const second = open();
    // Two concurrent requests would make the engine create two networks with the same name.
    const [{ sandboxId }, other] = await Promise.all([
      run(runtime, {}, { hostNetwork: false }),
      second.runtime.runSandbox(sandboxSpec({ hostNetwork: false })),
    ]);
    const [sandbox] = await runtime.listSandboxes();
    t.regex(sandbox?.ip ?? '', /^\d+\.\d+\.\d+\.\d+$/);
    t.is(sandbox?.netnsPath, undefined);
    t.regex(await get(runtime, sandboxId, 8080), /hello from/);
    await runtime.removeSandbox(sandboxId);
    await second.runtime.removeSandbox(other.id);
    await t.throwsAsync(engine.calls.getNetwork('kontiki-test').inspect(), { message: /404/ });
  },
);

const onUnix = needs('Unix sockets', process.platform !== 'win32', { serial: true });

onUnix(
  'if Docker is requested but absent, the error names the socket and the remedy, and `auto` falls back to processes',
  async (t) => {
    const before = process.env['DOCKER_HOST'];
    process.env['DOCKER_HOST'] = 'unix:///no/such/docker.sock';
    t.teardown(() => {
      if (before === undefined) delete process.env['DOCKER_HOST'];
      else process.env['DOCKER_HOST'] = before;
    });
    const directory = mkdtempSync(join(tmpdir(), 'kontiki-runtime-'));
    t.teardown(() => rmSync(directory, { recursive: true }));
    const choice = { node: NODE, directory, routed: false, clock: createClock(), log: memoryLog() };
    const fault = await t.throwsAsync(chooseRuntime({ ...choice, wanted: 'docker' }), { code: 'RUNTIME_UNAVAILABLE' });
    t.regex(fault?.message ?? '', /\/no\/such\/docker\.sock.*DOCKER_HOST.*runtime: process/s);
    t.is((await (await chooseRuntime({ ...choice, wanted: 'auto' })).info()).containers, 'hostProcess');
  },
);

onLinux(
  'with runtime `auto`, a node keeps the runtime that its containers use until another is configured',
  async (t) => {
    const before = process.env['DOCKER_HOST'];
    process.env['DOCKER_HOST'] = 'unix:///no/such/docker.sock';
    const directory = mkdtempSync(join(tmpdir(), 'kontiki-runtime-'));
    t.teardown(() => {
      if (before === undefined) delete process.env['DOCKER_HOST'];
      else process.env['DOCKER_HOST'] = before;
      rmSync(directory, { recursive: true });
    });
    const nameOf = async (wanted: 'auto' | 'process', at: string): Promise<string> => {
      const choice = {
        node: NODE,
        directory: join(directory, at),
        routed: false,
        clock: createClock(),
        log: memoryLog(),
      };
      return (await (await chooseRuntime({ ...choice, wanted })).info()).idScheme;
    };
    t.is(await nameOf('process', 'a'), 'kontiki');
    t.is(readFileSync(join(directory, 'a/runtime/chosen'), 'utf8'), 'process\n');
    // Simulates a data directory from a release that did not record the runtime, while the engine is not up yet.
    mkdirSync(join(directory, 'b/runtime/docker/pod-0'), { recursive: true });
    t.is(await nameOf('auto', 'b'), 'docker');
    t.is(await nameOf('process', 'b'), 'kontiki');
    t.is(await nameOf('auto', 'b'), 'kontiki');
  },
);

onDocker(
  'a node that ran processes takes Docker, unless that would cut it off from the other local nodes',
  async (t) => {
    const directory = mkdtempSync(join(tmpdir(), 'kontiki-runtime-'));
    t.teardown(() => rmSync(directory, { recursive: true }));
    const choice = { node: NODE, directory, routed: false, hasSiblings: true, clock: createClock(), log: memoryLog() };
    await chooseRuntime({ ...choice, wanted: 'process' });
    t.is((await (await chooseRuntime({ ...choice, wanted: 'auto' })).info()).idScheme, 'kontiki');
    t.is((await (await chooseRuntime({ ...choice, wanted: 'auto', routed: true })).info()).idScheme, 'docker');
  },
);

onLinux('volume host paths are absolute even if the data directory was given as a relative path', async (t) => {
  const directory = mkdtempSync(join(tmpdir(), 'kontiki-runtime-'));
  t.teardown(() => rmSync(directory, { recursive: true }));
  const choice = { node: NODE, routed: false, clock: createClock(), log: memoryLog(), wanted: 'process' as const };
  const runtime = await chooseRuntime({ ...choice, directory: relative(process.cwd(), directory) });
  const { hostPath } = await runtime.volumes.makeEmptyDir({ podUid: 'pod', name: 'scratch', medium: '' });
  t.is(hostPath, join(directory, 'runtime/volumes/pod/scratch'));
});
