/**
 * Tests of Docker Pods without a sandbox container: when the program starts, what a failed start leaves, and which
 * containers share a network.
 */
import { execFileSync, spawn, type ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import { mkdirSync, mkdtempSync, readFileSync, readlinkSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import test, { type ExecutionContext } from 'ava';
import { connectDockerEngine, createDockerRuntime } from '#src/drivers/docker/docker.ts';
import { createDockerImages } from '#src/drivers/docker/images.ts';
import { resolveContainerCommand } from '#src/drivers/docker/sandboxless-specs.ts';
import { installContainerStartGate, openContainerStartGate } from '#src/drivers/docker/start-gate.ts';
import type { ContainerEngine } from '#src/drivers/engines/pod-files.ts';
import type { ContainerSpec } from '#src/base/ports/runtime.ts';
import { canMakeNetns } from '#test/support/lab.ts';
import { ENGINE, hasEngine } from '#test/support/engine.ts';
import { memoryLog } from '#test/support/memory-log.ts';
import { needs } from '#test/support/needs.ts';
import {
  connectByRoute,
  containerSpec,
  ended,
  logOptions,
  NODE,
  sandboxSpec,
  shell,
  textOf,
  until,
} from '#test/base/ports/contracts/runtime.ts';
import { isPrivilegedRoot } from '#test/support/privileges.ts';

const engine = connectDockerEngine();
const asRoot = needs(`root, ${ENGINE}`, hasEngine() && isPrivilegedRoot, { serial: true });
const onNetns = needs('root, network namespaces and an x86-64', canMakeNetns() && process.arch === 'x64');

interface Node {
  runtime: ContainerEngine;
  directory: string;
  /** Creates a new runtime on the same directory, as after a restart of the node. */
  again: () => ContainerEngine;
  /** Creates a Pod that has no container yet. */
  pod: () => Promise<string>;
  start: (sandboxId: string, over: Partial<ContainerSpec>, connect?: Connect) => Promise<string>;
}

type Connect = (netnsPath: string) => Promise<void>;

function open(t: ExecutionContext, docker = engine): Node {
  const directory = mkdtempSync(join(tmpdir(), 'kontiki-lone-'));
  const again = (): ContainerEngine =>
    createDockerRuntime({ docker, node: NODE, directory, network: 'netns', log: memoryLog() });
  const runtime = again();
  t.teardown(async () => {
    for (const { id } of await runtime.listSandboxes()) await runtime.removeSandbox(id);
    rmSync(directory, { recursive: true, force: true });
  });
  return {
    runtime,
    directory,
    again,
    async pod() {
      await runtime.ensureImage('kontiki/demo', 'IfNotPresent');
      return (await runtime.runSandbox(sandboxSpec({ hostNetwork: false, podIp: '10.9.8.7', isSandboxless: true }))).id;
    },
    async start(sandboxId, over, connect = connectByRoute) {
      const { id } = await runtime.createContainer(sandboxId, containerSpec(over));
      await runtime.startContainer(id, connect);
      return id;
    },
  };
}

const logOf = async (runtime: ContainerEngine, id: string): Promise<string> =>
  (await textOf(await runtime.logs(id, logOptions()))).stdout;

asRoot(
  "docker: a container's program starts only once its network is ready, even as non-root without capabilities",
  async (t) => {
    const { runtime, pod, start } = open(t);
    const confined = {
      user: { uid: 1000, gid: 1000 },
      readOnlyRootFilesystem: true,
      capabilities: { add: [], drop: ['ALL'] },
      noNewPrivileges: true,
      resources: { memoryBytes: 1 },
    };
    const script = 'id -u; cat /proc/net/route; hostname; touch /file || echo read-only';
    const id = await start(await pod(), { ...shell(script), ...confined }, async (netnsPath) => {
      await new Promise((resolve) => setTimeout(resolve, 50));
      const [running] = await runtime.listContainers();
      t.is(running?.state, 'running');
      t.is(await logOf(runtime, running?.id ?? ''), '');
      await connectByRoute(netnsPath);
    });
    t.is((await ended(runtime, id)).exitCode, 0);
    t.regex(await logOf(runtime, id), /^1000\nIface[^\n]*\nlo\s+00000000\s[^\n]*\npod-\d+\nread-only\n$/);
  },
);

asRoot('docker: an image that contains only its program starts and stops normally', async (t) => {
  const { runtime, pod, start } = open(t);
  const { image } = await createDockerImages(engine, memoryLog()).pause();
  const id = await start(await pod(), { image });
  t.is((await runtime.inspectContainer(id)).state, 'running');
  await runtime.signalContainer(id, 'SIGTERM');
  t.is((await ended(runtime, id)).exitCode, 0);
});

asRoot(
  "docker: a program that cannot start is reported as StartError in the engine's words, also after a node restart",
  async (t) => {
    const { runtime, again, pod, start } = open(t);
    const sandboxId = await pod();
    const failed = await t.throwsAsync(start(sandboxId, { command: ['/etc/hosts'] }), { code: 'RUNTIME_START_FAILED' });
    t.regex(failed?.message ?? '', /exec: "\/etc\/hosts": permission denied$/);
    const [state] = await again().listContainers();
    t.like(state, { state: 'exited', exitCode: 128, reason: 'StartError', message: failed?.message });
    const unconnected = (): Promise<never> => Promise.reject(new Error('no address is free'));
    await t.throwsAsync(start(sandboxId, { ...shell('echo ran'), attempt: 1 }, unconnected), {
      code: 'RUNTIME_START_FAILED',
      message: /no address is free/,
    });
    const all = await runtime.listContainers();
    const second = all.find(({ attempt }) => attempt === 1);
    t.is(second?.state, 'exited');
    t.is(await logOf(runtime, second?.id ?? ''), '');
  },
);

asRoot(
  'docker: containers that run in a Pod at the same time share one network; after all exit, the next gets a new one',
  async (t) => {
    const { runtime, pod, start } = open(t);
    const sandboxId = await pod();
    const connected: string[] = [];
    const connect = async (netnsPath: string): Promise<void> => {
      connected.push(readlinkSync(netnsPath));
      await connectByRoute(netnsPath);
    };
    const begin = (name: string, attempt = 0): Promise<string> =>
      start(sandboxId, { ...shell('hostname; sleep 300'), name, attempt }, connect);
    const networkOf = async (id: string): Promise<string> =>
      readlinkSync(`/proc/${(await runtime.inspectContainer(id)).pid}/ns/net`);
    const end = async (id: string): Promise<void> => {
      await runtime.signalContainer(id, 'SIGKILL');
      await ended(runtime, id);
    };
    const [main, debug] = await Promise.all([begin('main'), begin('debug')]);
    const [first = ''] = connected;
    t.deepEqual([await networkOf(main), await networkOf(debug), ...connected], [first, first, first]);
    // Whichever container started first, the remaining container keeps the network after the other exits.
    await end(main);
    const second = await begin('main', 1);
    t.is(await networkOf(second), first);
    await end(debug);
    const said = until('its name', async () => await logOf(runtime, second));
    t.regex(await said, /^pod-\d+\n$/);
    const other = await begin('debug-2');
    t.is(await networkOf(other), first);
    t.is(connected.length, 1);
    await end(second);
    await end(other);
    await t.throwsAsync(runtime.dial(sandboxId, 80), { code: 'RUNTIME_DIAL', message: /connection refused/ });
    t.not(await networkOf(await begin('main', 2)), first);
    t.is(connected.length, 2);
  },
);

asRoot('docker: a second container can join a container that mounts a volume at /dev/shm', async (t) => {
  const { runtime, pod, start } = open(t);
  const sandboxId = await pod();
  const podUid = (await runtime.listSandboxes())[0]?.podUid ?? '';
  const { hostPath } = await runtime.volumes.makeEmptyDir({ podUid, name: 'memory', medium: '' });
  const mounts = [{ volume: 'memory', hostPath, containerPath: '/dev/shm', readOnly: false }];
  await start(sandboxId, { ...shell('sleep 300'), mounts });
  const id = await start(sandboxId, { ...shell('hostname'), name: 'debug' });
  t.is((await ended(runtime, id)).exitCode, 0);
  t.regex(await logOf(runtime, id), /^pod-\d+\n$/);
});

asRoot('docker: a new container does not join an earlier one whose network setup failed', async (t) => {
  let isAway = false;
  const calls = Object.create(engine.calls, {
    getContainer: {
      value(id: string): unknown {
        const away = { value: () => Promise.reject(new Error('no engine')) };
        const container = engine.calls.getContainer(id);
        return isAway ? Object.create(container, { kill: away, wait: away, remove: away }) : container;
      },
    },
  }) as typeof engine.calls;
  const { runtime, pod, start } = open(t, { ...engine, calls });
  const sandboxId = await pod();
  const failed = start(sandboxId, shell('sleep 300'), () => {
    isAway = true;
    return Promise.reject(new Error('no address is free'));
  });
  await t.throwsAsync(failed, { code: 'RUNTIME_START_FAILED', message: /no address is free/ });
  isAway = false;
  let isConnected = false;
  const id = await start(sandboxId, { ...shell('echo ran'), attempt: 1 }, async (netnsPath) => {
    await connectByRoute(netnsPath);
    isConnected = true;
  });
  t.true(isConnected);
  await ended(runtime, id);
  t.is(await logOf(runtime, id), 'ran\n');
});

asRoot(
  'docker: a node that dies before it connects a container finds the container still waiting after the restart',
  async (t) => {
    const { runtime, directory, again, pod, start } = open(t);
    const sandboxId = await pod();
    const waiting = Promise.withResolvers<void>();
    void start(sandboxId, shell('echo ran; sleep 300'), () => {
      waiting.resolve();
      return new Promise(() => undefined); // The promise never settles, as if the node had died.
    });
    await waiting.promise;
    const [sandbox] = await again().listSandboxes();
    t.like(sandbox, { id: sandboxId, state: 'ready', ip: '10.9.8.7' });
    const id = (await runtime.listContainers())[0]?.id ?? '';
    t.is(await logOf(runtime, id), '');
    await connectByRoute(sandbox?.netnsPath ?? '');
    await until('the program', async () => (await logOf(runtime, id)) === 'ran\n');
    // A power failure can lose the sandbox's directory.
    rmSync(join(directory, 'runtime/docker', sandboxId.slice('lone-'.length)), { recursive: true });
    const later = again();
    t.like(await later.listSandboxes(), { length: 1, 0: { id: sandboxId, state: 'notReady' } });
    await later.removeSandbox(sandboxId);
    t.deepEqual([await later.listSandboxes(), await later.listContainers()], [[], []]);
  },
);

asRoot(
  'docker: a container that is restarted outside Kontiki is killed rather than left running without a network',
  async (t) => {
    const { runtime, pod, start } = open(t);
    t.teardown(runtime.onEvent(() => undefined));
    const id = await start(await pod(), shell('sleep 300'));
    const { pid, startedAtMs } = await runtime.inspectContainer(id);
    await engine.calls.getContainer(id).restart({ t: 0 });
    const state = await until('its end', async () => {
      const seen = await runtime.inspectContainer(id);
      return seen.startedAtMs !== startedAtMs && seen.pid !== pid && seen.state === 'exited' && seen;
    });
    t.is(state.exitCode, 137);
  },
);

/**
 * A server that reads only on command. It prints the number of bytes read, and the result of connecting back to the
 * sender.
 */
const SLOW_READER = `const net = require('node:net');
net.createServer({ pauseOnConnect: true }, (socket) => {
  process.stdin.once('data', () => {
    let bytes = 0;
    socket.on('data', (data) => (bytes += data.length)).resume().on('end', () => {
      net.connect(80, '10.9.8.7').on('error', ({ code }) => { console.log(bytes, code); process.exit(); });
    });
  });
}).listen(9, () => console.log('up'))`;
/** This size exceeds the reader's receive buffer but fits in the sender's send buffer. */
const SENT_BYTES = 30_000;

asRoot(
  'docker: data that a program sent is delivered after it exits, and its port then refuses connections instead of vanishing',
  async (t) => {
    const { runtime, pod, start } = open(t);
    const small = "echo '4096 4096 4096' > /proc/sys/net/ipv4/tcp_rmem";
    const reader = spawn('unshare', [
      '--net',
      'sh',
      '-ec',
      `${small}; exec "$@"`,
      'sh',
      process.execPath,
      '-e',
      SLOW_READER,
    ]);
    t.teardown(() => reader.kill('SIGKILL'));
    await once(reader.stdout, 'data');
    const inside = (netnsPath: string, script: string): unknown =>
      execFileSync('nsenter', [`--net=${netnsPath}`, 'sh', '-ec', script]);
    const send = `require('node:net').connect(9, '10.9.8.1').end(Buffer.alloc(${SENT_BYTES}), () => process.exit())`;
    const id = await start(await pod(), { command: ['node', '-e', send] }, (netnsPath) => {
      const link = `ip link add eth0 type veth peer name eth0 netns ${/\d+/.exec(netnsPath)?.[0]}`;
      const up = (ip: string): string => `ip address add ${ip}/24 dev eth0; ip link set eth0 up`;
      inside(`/proc/${reader.pid}/ns/net`, `${link}; ${up('10.9.8.1')}`);
      inside(netnsPath, `${up('10.9.8.7')}; ip route add default via 10.9.8.1`);
      return Promise.resolve();
    });
    t.is((await ended(runtime, id)).exitCode, 0);
    reader.stdin.write('read\n');
    const [told] = (await once(reader.stdout, 'data', { signal: AbortSignal.timeout(20_000) })) as [Buffer];
    t.is(String(told), `${SENT_BYTES} ECONNREFUSED\n`);
  },
);

onNetns(
  "the gate program, which waits for a Pod's network, executes the container's command as the engine would, or reports why it cannot",
  async (t) => {
    const directory = mkdtempSync(join(tmpdir(), 'kontiki-gate-'));
    const gate = (await installContainerStartGate(directory)) ?? '';
    const children: ChildProcess[] = [];
    t.teardown(() => {
      for (const child of children) child.kill('SIGKILL');
      rmSync(directory, { recursive: true });
    });
    const programs = join(directory, 'bin');
    mkdirSync(programs);
    writeFileSync(join(programs, 'foreign'), 'of another processor', { mode: 0o755 });
    writeFileSync(join(programs, 'script'), '#!/no/such/interpreter\n', { mode: 0o755 });
    writeFileSync(join(programs, 'text'), 'echo ran\n', { mode: 0o644 });
    /** Returns the command's output and exit code, or the reason why it was not started. */
    const run = async (...command: string[]): Promise<string> => {
      const script = `ip link set lo up; ip route add default dev lo; PATH=${programs}:$PATH; exec "$@"`;
      const child = spawn('unshare', ['--net', 'sh', '-ec', script, 'sh', gate, ...command]);
      children.push(child);
      let said = '';
      for (const output of [child.stdout, child.stderr])
        output.on('data', (data: Buffer) => void (said += String(data)));
      const over = once(child, 'close').then(([code]) => `${said}${code}`);
      const hasFailed = (): boolean => readFileSync(`/proc/${child.pid}/comm`, 'utf8').startsWith('start failed');
      await Promise.race([over, until('its end', () => Promise.resolve(hasFailed()))]).catch(() => undefined);
      const wrong = await openContainerStartGate(child.pid ?? 0, command[0] ?? '');
      return wrong ?? (await over);
    };
    const start = 'unable to start container process: exec:';
    t.deepEqual(await Promise.all([run('sh', '-c', 'echo $0; exit 3', 'ran'), run('foreign'), run('script')]), [
      'ran\n3',
      `exec ${programs}/foreign: exec format error\n1`,
      `exec ${programs}/script: no such file or directory\n1`,
    ]);
    t.deepEqual(
      await Promise.all([run('none'), run('text'), run('/none'), run(join(programs, 'text')), run(programs)]),
      [
        `${start} "none": executable file not found in $PATH`,
        `${start} "text": executable file not found in $PATH`,
        `${start} "/none": stat /none: no such file or directory`,
        `${start} "${programs}/text": permission denied`,
        `${start} "${programs}": permission denied`,
      ],
    );
  },
);

test("commandOf uses the image's entrypoint and arguments where the Pod specifies none", (t) => {
  const of = (over: Partial<ContainerSpec>, entrypoint = ['/entry'], cmd = ['serve']): string =>
    resolveContainerCommand(containerSpec(over), { entrypoint, cmd }).join(' ');
  t.is(of({}), '/entry serve');
  t.is(of({ command: [], args: [] }), '/entry serve');
  t.is(of({ args: ['-v'] }), '/entry -v');
  t.is(of({ command: ['run'] }), 'run');
  t.is(of({ command: ['run'], args: ['-v'] }), 'run -v');
  t.is(of({}, ['']), 'serve');
  t.is(of({}, [], []), '');
});
