/**
 * The two steps of pressure-in-container.sh. `start` makes the nodes' container, and `press` runs inside it: it starts a Pod and
 * prints what the faults of pressure do to it. These are the only faults that use cgroups, and that kernel cannot run a Pod network.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { connectToContainerEngine } from '#src/cli/container/engine.ts';
import { startNodeContainer } from '#src/cli/container/node-container.ts';
import { clusterFileLayoutOf } from '#src/local/layout.ts';
import { createDockerRuntime } from '#src/drivers/docker/docker.ts';
import { connectDockerEngine } from '#src/drivers/docker/engine.ts';
import { pressOnContainer } from '#src/drivers/pod-faults/pressure.ts';
import { memoryLog } from '#test/support/memory-log.ts';

const IMAGE = 'localhost/box:1';
const VOLUME = '/var/lib/docker/volumes/nodes/_data';
const MIB = 2 ** 20;
const STEP_MS_MAX = 300_000;
const CPU_PRESSURE_MS = 10_000;

async function start(): Promise<void> {
  const engine = await connectToContainerEngine();
  const container = {
    name: 'nodes',
    layout: clusterFileLayoutOf('/data'),
    volume: VOLUME,
    directory: VOLUME,
    podPorts: [],
  };
  // The streams' client has no timeout, and this kernel is slow.
  await startNodeContainer({ ...container, engine: { ...engine, calls: engine.streams } }, IMAGE);
}

async function press(): Promise<void> {
  const log = memoryLog();
  const engine = connectDockerEngine();
  const docker = { ...engine, calls: engine.streams };
  const runtime = createDockerRuntime({
    docker,
    answerTimeoutMs: STEP_MS_MAX,
    node: 'n1',
    directory: `${VOLUME}/n1`,
    network: 'netns',
    log,
  });
  const names = { podUid: crypto.randomUUID(), podNamespace: 'default', podName: 'app', hostname: 'app' };
  const pod = await runtime.runSandbox({ ...names, attempt: 0, hostNetwork: false, labels: {} });
  const program = {
    name: 'app',
    attempt: 0,
    image: IMAGE,
    command: ['sleep', '9000'],
    env: [],
    mounts: [],
    tty: false,
    stdin: false,
    labels: {},
  };
  const { id } = await runtime.createContainer(pod.id, {
    ...program,
    resources: { memoryBytes: 64 * MIB },
    isOomGroup: true,
  });
  await runtime.startContainer(id);
  const victim = { id, pid: (await runtime.inspectContainer(id))!.pid! };
  const busy = await pressOnContainer(victim, { resource: 'cpu', amount: 1 });
  await sleep(CPU_PRESSURE_MS);
  const cpu = await busy.end();
  const greedy = await pressOnContainer(victim, { resource: 'memory', amount: 256 * MIB });
  const endMs = performance.now() + STEP_MS_MAX;
  while ((await runtime.inspectContainer(id))?.state === 'running' && performance.now() < endMs) await sleep(1000);
  console.log(`result ${JSON.stringify({ cpu, memory: await greedy.end(), problems: log.problems.list() })}`);
}

await (process.argv[2] === 'start' ? start() : press());
process.exit();
