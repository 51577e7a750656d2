/** Contract tests that every implementation of the Runtime port must pass. runtime.e2e.test.ts runs them on each driver. */
import { execFile } from 'node:child_process';
import { promisify } from 'node:util';
import type { ExecutionContext } from 'ava';
import { createClock } from '#src/drivers/clock.ts';
import { runContainerCommand } from '#src/kubelet/pod/run-command.ts';
import { createProber } from '#src/drivers/probes/probes.ts';
import type { ContainerEngine } from '#src/drivers/engines/pod-files.ts';
import type {
  ContainerLogOptions,
  ContainerSpec,
  OutputStream,
  RuntimeContainerState,
  SandboxSpec,
} from '#src/base/ports/runtime.ts';
import { freePort } from '#test/support/free-port.ts';

export const NODE = 'n1';
const WAIT_MS = 60_000;

export interface RuntimeHarness {
  runtime: ContainerEngine;
  /** Another instance on the same data, as after kill -9 of the node. */
  again(): ContainerEngine;
  /** True if Pods have their own networks, so that their ports are not this machine's ports. */
  hasNetworks?: boolean;
}

export type Declare = (title: string, body: (t: ExecutionContext) => Promise<void>) => void;

/** Polls until the callback returns a value, because real engines have no virtual clock. */
export async function until<T>(what: string, look: () => Promise<T | undefined | false>): Promise<T> {
  for (const end = Date.now() + WAIT_MS; Date.now() < end;) {
    const found = await look();
    if (found !== undefined && found !== false) return found;
    await new Promise((resolve) => setTimeout(resolve, 20));
  }
  throw new Error(`${what} did not happen within ${WAIT_MS} ms`);
}

let pods = 0;
const podLabels = { 'kontiki.node': NODE, 'kontiki.cluster': 'c1', 'example.org/what': 'test' };

export function sandboxSpec(over: Partial<SandboxSpec> = {}): SandboxSpec {
  pods += 1;
  return {
    podUid: `00000000-0000-4000-8000-${String(process.pid).padStart(8, '0')}${String(pods).padStart(4, '0')}`,
    podNamespace: 'default',
    podName: `pod-${pods}`,
    attempt: 0,
    hostname: `pod-${pods}`,
    hostNetwork: true,
    labels: podLabels,
    ...over,
  };
}

export function containerSpec(over: Partial<ContainerSpec> = {}): ContainerSpec {
  return {
    name: 'main',
    attempt: 0,
    image: 'kontiki/demo',
    env: [],
    mounts: [],
    resources: {},
    tty: false,
    stdin: false,
    labels: podLabels,
    ...over,
  };
}

export const shell = (script: string): Partial<ContainerSpec> => ({ command: ['/bin/sh', '-c', script] });

export async function textOf(output: OutputStream): Promise<{ stdout: string; stderr: string }> {
  const said = { stdout: '', stderr: '' };
  await output.pump((chunk, stream) => void (said[stream] += new TextDecoder().decode(chunk)));
  return said;
}

/** Gives a single-container Pod a default route over loopback, so that its program starts. */
export async function connectByRoute(netnsPath: string): Promise<void> {
  const script = 'ip link set lo up && ip route add default dev lo';
  await promisify(execFile)('nsenter', [`--net=${netnsPath}`, 'sh', '-c', script]);
}

export const logOptions = (over: Partial<ContainerLogOptions> = {}): ContainerLogOptions => ({
  follow: false,
  timestamps: false,
  ...over,
});

export async function run(
  runtime: ContainerEngine,
  over: Partial<ContainerSpec>,
  sandbox: Partial<SandboxSpec> = {},
): Promise<{ id: string; sandboxId: string; spec: SandboxSpec }> {
  const spec = sandboxSpec(sandbox);
  await runtime.ensureImage('kontiki/demo', 'IfNotPresent');
  const { id: sandboxId } = await runtime.runSandbox(spec);
  const { id } = await runtime.createContainer(sandboxId, containerSpec(over));
  await runtime.startContainer(id);
  return { id, sandboxId, spec };
}

export function ended(runtime: ContainerEngine, id: string): Promise<RuntimeContainerState> {
  return until(`the end of ${id}`, async () => {
    const state = await runtime.inspectContainer(id);
    return state.state === 'exited' && state;
  });
}

export async function get(runtime: ContainerEngine, sandboxId: string, port: number): Promise<string> {
  const connection = await until(`port ${port} open`, () => runtime.dial(sandboxId, port).catch(() => undefined));
  await connection.write(new TextEncoder().encode('GET / HTTP/1.1\r\nhost: x\r\nconnection: close\r\n\r\n'));
  const { stdout } = await textOf(connection.output);
  connection.end();
  return stdout;
}

export function runtimeContract(declare: Declare, name: string, open: (t: ExecutionContext) => RuntimeHarness): void {
  const test = (title: string, body: (t: ExecutionContext, harness: RuntimeHarness) => Promise<void>): void =>
    declare(`runtime (${name}): ${title}`, (t) => body(t, open(t)));

  test('a sandbox starts ready with its labels, can be stopped twice, and can be removed', async (t, { runtime }) => {
    const spec = sandboxSpec();
    const made = await runtime.runSandbox(spec);
    t.like(made, { podUid: spec.podUid, attempt: 0, state: 'ready', labels: podLabels });
    t.like(await runtime.listSandboxes(), { length: 1, 0: { id: made.id, state: 'ready', labels: podLabels } });
    await runtime.stopSandbox(made.id);
    await runtime.stopSandbox(made.id);
    t.is((await runtime.listSandboxes())[0]?.state, 'notReady');
    await runtime.removeSandbox(made.id);
    await runtime.removeSandbox(made.id);
    t.deepEqual(await runtime.listSandboxes(), []);
  });

  test('exit code 0 is reported as Completed and any other as Error, and an event is emitted', async (t, {
    runtime,
  }) => {
    const events: string[] = [];
    const off = runtime.onEvent((event) => void events.push(`${event.type} ${event.containerId ?? ''}`));
    const { id, sandboxId } = await run(runtime, shell('exit 0'));
    t.like(await ended(runtime, id), { exitCode: 0, reason: 'Completed', name: 'main', sandboxId, labels: podLabels });
    const second = await runtime.createContainer(sandboxId, containerSpec({ attempt: 1, ...shell('exit 3') }));
    t.is((await runtime.inspectContainer(second.id)).state, 'created');
    await runtime.startContainer(second.id);
    const state = await ended(runtime, second.id);
    t.like(state, { exitCode: 3, reason: 'Error', attempt: 1 });
    t.true((state.finishedAtMs ?? 0) >= (state.startedAtMs ?? Infinity));
    await until('both events', () =>
      Promise.resolve([id, second.id].every((x) => events.includes(`containerExited ${x}`))),
    );
    off();
  });

  test('a container can handle SIGTERM, and SIGKILL ends it with exit code 137', async (t, { runtime }) => {
    const trap = 'trap "exit 7" TERM; echo ready; while :; do sleep 0.05; done';
    const { id, sandboxId } = await run(runtime, shell(trap));
    await until('ready', async () => (await textOf(await runtime.logs(id, logOptions()))).stdout.includes('ready'));
    await runtime.signalContainer(id, 'SIGTERM');
    t.is((await ended(runtime, id)).exitCode, 7);
    await runtime.signalContainer(id, 'SIGTERM');
    const other = await runtime.createContainer(sandboxId, containerSpec({ attempt: 1, ...shell('sleep 300') }));
    await runtime.startContainer(other.id);
    await runtime.signalContainer(other.id, 'SIGKILL');
    t.is((await ended(runtime, other.id)).exitCode, 137);
    await t.throwsAsync(runtime.signalContainer('no-such-container', 'SIGTERM'), { code: 'RUNTIME_NOT_FOUND' });
  });

  test('logs return both streams and support tail, since, limit, timestamps and follow', async (t, { runtime }) => {
    const { id } = await run(runtime, shell('echo one; echo two; echo wrong >&2; sleep 0.3; echo three'));
    const followed = textOf(await runtime.logs(id, logOptions({ follow: true })));
    t.deepEqual(await followed, { stdout: 'one\ntwo\nthree\n', stderr: 'wrong\n' });
    await ended(runtime, id);
    const read = async (over: Partial<ContainerLogOptions>): Promise<string> =>
      (await textOf(await runtime.logs(id, logOptions(over)))).stdout;
    t.is(await read({ tailLines: 1 }), 'three\n');
    t.is(await read({ tailLines: 0 }), '');
    // The order of the two streams is not guaranteed, because they are separate pipes.
    const limited = await textOf(await runtime.logs(id, logOptions({ limitBytes: 5 })));
    t.is(`${limited.stdout}${limited.stderr}`.length, 5);
    t.is(await read({ sinceMs: Date.now() + 60_000 }), '');
    t.regex(await read({ tailLines: 1, timestamps: true }), /^\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d\.\d{9}Z three\n$/);
  });

  test('cancelling a log follower stops the stream and leaves the container running', async (t, { runtime }) => {
    const { id } = await run(runtime, shell('while :; do echo tick; sleep 0.05; done'));
    const stream = await runtime.logs(id, logOptions({ follow: true }));
    let seen = 0;
    await stream.pump(() => {
      seen += 1;
      if (seen === 2) stream.cancel();
    });
    t.is(seen, 2);
    t.is((await runtime.inspectContainer(id)).state, 'running');
  });

  test('exec supports output, input, environment and exit code, and cancelling kills the process', async (t, {
    runtime,
  }) => {
    const { id } = await run(runtime, { ...shell('sleep 300'), env: [{ name: 'COLOUR', value: 'green' }] });
    const said = await runtime.exec(id, {
      command: ['/bin/sh', '-c', 'echo $COLOUR; echo oops >&2; exit 4'],
      tty: false,
      stdin: false,
    });
    t.deepEqual(await textOf(said.output), { stdout: 'green\n', stderr: 'oops\n' });
    t.deepEqual(await said.exited, { exitCode: 4 });

    const copy = await runtime.exec(id, { command: ['cat'], tty: false, stdin: true });
    await copy.write(new TextEncoder().encode('to and fro'));
    copy.closeStdin();
    t.is((await textOf(copy.output)).stdout, 'to and fro');
    t.deepEqual(await copy.exited, { exitCode: 0 });

    const endless = await runtime.exec(id, { command: ['sleep', '300'], tty: false, stdin: false });
    const pumped = endless.output.pump(() => undefined);
    endless.cancel();
    await pumped;
    t.deepEqual(await endless.exited, { exitCode: 137 });
  });

  test('exec with a timeout kills a late command, and distinguishes a start failure from a non-zero exit', async (t, {
    runtime,
  }) => {
    const { id: containerId } = await run(runtime, shell('sleep 300'));
    const within = (timeoutMs: number, ...command: string[]) =>
      runContainerCommand({ runtime, clock: createClock() }, { containerId, command, timeoutMs });
    t.like(await within(WAIT_MS, '/bin/sh', '-c', 'echo out; exit 126'), {
      exitCode: 126,
      output: 'out\n',
      isLate: false,
    });
    await t.throwsAsync(within(WAIT_MS, 'absent'), { code: 'RUNTIME_START_FAILED', message: /absent/ });
    // The shell replaces itself with another program, so the process cannot be found by its original command line.
    const seconds = `301.${process.pid}`;
    t.like(await within(2000, '/bin/sh', '-c', `exec sleep ${seconds}`), { isLate: true });
    const look = `cat /proc/[0-9]*/cmdline 2>/dev/null | tr '\\0' ' '`;
    await until(
      'the end of the command',
      async () => !(await within(WAIT_MS, '/bin/sh', '-c', look)).output.includes(`sleep ${seconds}`),
    );
  });

  test("a running container sees a volume's files, and an update replaces them atomically", async (t, { runtime }) => {
    const spec = sandboxSpec();
    const files = (text: string): Record<string, { content: Uint8Array; mode: number }> => ({
      key: { content: new TextEncoder().encode(text), mode: 0o644 },
    });
    const volume = { podUid: spec.podUid, name: 'config' };
    const { hostPath } = await runtime.volumes.write({ ...volume, files: files('old') });
    const scratch = await runtime.volumes.makeEmptyDir({ podUid: spec.podUid, name: 'scratch', medium: '' });
    const mounts = [
      { volume: 'config', hostPath, containerPath: '/config', readOnly: true },
      { volume: 'scratch', hostPath: scratch.hostPath, containerPath: '/scratch', readOnly: false },
    ];
    const script = 'cd ${KONTIKI_VOLUME_SCRATCH:-/scratch}; echo kept > file; sleep 300';
    const { id } = await run(runtime, { ...shell(script), mounts }, spec);
    const read = async (path: string): Promise<string> => {
      const command = ['/bin/sh', '-c', `cat ${path}`];
      return (await textOf((await runtime.exec(id, { command, tty: false, stdin: false })).output)).stdout;
    };
    t.is(await read('${KONTIKI_VOLUME_CONFIG:-/config}/key'), 'old');
    await runtime.volumes.write({ ...volume, files: files('new') });
    t.is(await read('${KONTIKI_VOLUME_CONFIG:-/config}/key'), 'new');
    await until('the scratch file', async () => (await read('${KONTIKI_VOLUME_SCRATCH:-/scratch}/file')) === 'kept\n');
    await runtime.signalContainer(id, 'SIGKILL');
    await runtime.volumes.remove(spec.podUid);
    await t.throwsAsync(
      import('node:fs/promises').then((fs) => fs.stat(hostPath)),
      { code: 'ENOENT' },
    );
  });

  test('a new runtime instance adopts a running container with the same ids, pid, logs and exit status', async (t, harness) => {
    const { id, sandboxId, spec } = await run(harness.runtime, shell('echo here; sleep 300'));
    const before = await harness.runtime.inspectContainer(id);
    const adopted = harness.again();
    t.like(await adopted.listSandboxes(), { length: 1, 0: { id: sandboxId, podUid: spec.podUid, state: 'ready' } });
    t.deepEqual(await adopted.listContainers(), [before]);
    t.true((before.pid ?? 0) > 1);
    await until('the log', async () => (await textOf(await adopted.logs(id, logOptions()))).stdout === 'here\n');
    await adopted.signalContainer(id, 'SIGKILL');
    t.is((await ended(adopted, id)).exitCode, 137);
    t.like(await ended(harness.runtime, id), { state: 'exited', exitCode: 137 });
  });

  test("usage includes the CPU time of a container's child processes, and omits exited containers", async (t, {
    runtime,
  }) => {
    const busy = await run(runtime, shell('(while :; do :; done) & wait'));
    const idle = await run(runtime, shell('sleep 1000'));
    const ids = [busy.id, idle.id, 'none'];
    const seen = await until('20 ms of work', async () => {
      const found = await runtime.usage(ids);
      return (found.find(({ containerId }) => containerId === busy.id)?.cpuMicros ?? 0) > 20_000 && found;
    });
    t.deepEqual(new Set(seen.map(({ containerId }) => containerId)), new Set([busy.id, idle.id]));
    t.true(seen.every(({ memoryBytes }) => memoryBytes > 10_000 && memoryBytes < 1e9));
    const slept = seen.find(({ containerId }) => containerId === idle.id)?.cpuMicros ?? Infinity;
    await until('more work', async () => {
      const [more] = await runtime.usage([busy.id]);
      return (more?.cpuMicros ?? 0) > slept + 40_000;
    });
    await runtime.signalContainer(busy.id, 'SIGKILL');
    await ended(runtime, busy.id);
    t.deepEqual(await runtime.usage([busy.id]), []);
  });

  test('removing a running container kills it, and inspecting it then fails with RUNTIME_NOT_FOUND', async (t, {
    runtime,
  }) => {
    const { id } = await run(runtime, shell('sleep 300'));
    await runtime.removeContainer(id);
    await runtime.removeContainer(id);
    await t.throwsAsync(runtime.inspectContainer(id), { code: 'RUNTIME_NOT_FOUND' });
    t.deepEqual(await runtime.listContainers(), []);
  });

  test('stopping a sandbox kills its containers', async (t, { runtime }) => {
    const { id, sandboxId } = await run(runtime, shell('sleep 300'));
    await runtime.stopSandbox(sandboxId);
    t.is((await ended(runtime, id)).exitCode, 137);
  });

  test('a command that does not exist fails at start, as StartError', async (t, { runtime }) => {
    const { id: sandboxId } = await runtime.runSandbox(sandboxSpec());
    const { id } = await runtime.createContainer(sandboxId, containerSpec({ command: ['/no/such/program'] }));
    const fault = await t.throwsAsync(runtime.startContainer(id), { code: 'RUNTIME_START_FAILED' });
    t.regex(fault?.message ?? '', /no\/such\/program/);
    t.like(await runtime.inspectContainer(id), { state: 'exited', exitCode: 128, reason: 'StartError' });
  });

  test('the kontiki/demo image runs without a registry, and responds with its Pod and node names', async (t, {
    runtime,
    hasNetworks,
  }) => {
    const port = await freePort();
    const { sandboxId, spec } = await run(runtime, { env: [{ name: 'PORT', value: String(port) }] });
    t.regex(await get(runtime, sandboxId, port), new RegExp(`hello from ${spec.podName} on ${NODE}, request 1`));
    if (!hasNetworks) t.deepEqual(await createProber().probe({ type: 'tcp', host: '127.0.0.1', port }, WAIT_MS), {});
  });
}
