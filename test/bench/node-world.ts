/**
 * Runs one part of `bench -- node` for node.ts, in its own namespaces where possible. It starts the engine and the
 * node, and prints the tables.
 */
import { execFile, spawn } from 'node:child_process';
import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { freemem, tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import type { ContainerInfo } from 'dockerode';
import { connectDockerEngine, pingDockerEngine } from '#src/drivers/docker/engine.ts';
import { imageNameInContainerEngine } from '#src/drivers/engines/demo-image.ts';
import { RUNTIME_DRIVER_LABELS } from '#src/drivers/engines/security.ts';
import { untilStarted } from './engine-events.ts';
import { median, NOT_MEASURED, row, titles } from './load.ts';
import type { NodeTask } from './node.ts';
import { createPods, type Pods } from './node-pods.ts';
import { cpuOf, memoryOf, othersCpuSeconds, processesOf, sharedMemoryOf } from './processes.ts';
import { SERVICE_LABEL, startSwarm, type Swarm } from './swarm.ts';

const PORT = 27_443;
const IMAGE = 'kontiki/demo';
/** A container command that exits on SIGTERM, so that the benchmark measures removal and not a grace period. */
const COMMAND = ['sh', '-c', 'trap exit TERM; sleep 6000 & wait'];
/** The loads to measure: how many containers start at once, and in how many rounds. */
const SHAPES: { count: number; rounds: number; hostNetwork?: boolean }[] = [
  { count: 1, rounds: 3 },
  { count: 10, rounds: 3 },
  { count: 30, rounds: 2 },
  { count: 10, rounds: 2, hostNetwork: true },
];
const KILLS = 7;
/** The pause between two kills, so that the machine is idle before each. */
const CALM_MS = 500;
const IDLE_PODS = [0, 10, 100];
const MANY_PODS = 100;
const MANY_MEMORY_BYTES = 4 * 2 ** 30;
/** The wait before idle measurements, because V8 collects garbage once some seconds after the last work. */
const SETTLE_MS = 12_000;
/** The wait after Swarm starts, because it creates a network only after it is up. */
const SWARM_SETTLE_MS = 4000;
const BARS = { toDockerRun: 1.3, toSwarm: 0.75, replacedSeconds: 0.7 };
const ENGINE_WAIT_MS = 30_000;
/** The label on containers created by `docker run`. */
const RAW_LABEL = `kontiki-bench=${process.pid}`;

const [, , text = '{}', machine, cgroup = ''] = process.argv;
const { quick, part } = JSON.parse(text) as NodeTask;
const project = fileURLToPath(new URL('../../', import.meta.url));
const run = promisify(execFile);

const isOwn = machine !== undefined;
const directory = machine ?? mkdtempSync(join(tmpdir(), 'kt-bench-node-'));
if (isOwn) {
  process.env['DOCKER_HOST'] = `unix://${directory}/docker.sock`;
  // Exits, and so removes the namespaces, when the parent process that waits for this benchmark is gone.
  process.stdin.on('end', () => process.exit(1)).resume();
  await startEngine();
}
const engine = connectDockerEngine();
const docker = engine.calls;

interface World {
  pods: Pods;
  swarm: Swarm | undefined;
  /** The pid of the node. */
  pid: number;
}

async function startEngine(): Promise<void> {
  const places = ['--data-root', `${directory}/docker`, '--exec-root', '/run/docker', '--pidfile', '/run/docker.pid'];
  const network = '--iptables=false --ip6tables=false --ip-forward=false --userland-proxy=false';
  const options = [...places, ...network.split(' '), '--cgroup-parent', `/${cgroup}`, '--log-level', 'error'];
  const child = spawn('dockerd', ['-H', process.env['DOCKER_HOST'] ?? '', ...options], { stdio: 'ignore' });
  child.on('error', () => undefined); // A failed start is reported below, as an engine that does not respond.
  const untilMs = performance.now() + ENGINE_WAIT_MS;
  for (;;) {
    try {
      await pingDockerEngine(connectDockerEngine(), 1000);
      return;
    } catch (error) {
      if (child.exitCode !== null || performance.now() > untilMs) throw error;
      await sleep(50);
    }
  }
}

const data = join(directory, 'data');
const kontiki = async (...args: string[]): Promise<unknown> =>
  await run(process.execPath, ['src/main.ts', ...args, '--data', data], { cwd: project });

/**
 * Starts a node and builds its image. Also starts Swarm, unless its background activity would disturb an idle
 * measurement.
 */
async function startWorld(): Promise<World> {
  await kontiki('up', '--detach', '--nodes', '1', '--runtime', 'docker', '--port', String(PORT));
  const { pid } = JSON.parse(readFileSync(join(data, 'n1.pid'), 'utf8')) as { pid: number };
  const node = { kubeconfig: join(data, 'kubeconfig'), port: PORT, directory: join(data, 'n1') };
  const pods = createPods({ ...node, engine, image: IMAGE, command: COMMAND });
  await pods.start(['warm']);
  await pods.remove(['warm']);
  if (!isOwn || part === 'idle') return { pods, pid, swarm: undefined };
  const { Id } = await docker.getImage(imageNameInContainerEngine(IMAGE)).inspect();
  const swarm = await startSwarm(engine, { image: Id, command: COMMAND });
  await sleep(SWARM_SETTLE_MS);
  return { pods, pid, swarm };
}

async function seconds(work: () => Promise<unknown>): Promise<number> {
  const began = performance.now();
  await work();
  return (performance.now() - began) / 1000;
}

const verdict = (value: number, most: number): string =>
  `${value.toFixed(2)} ${value <= most ? 'PASS' : 'MISSED'} (<= ${most})`;

/** One of the compared ways to run containers. */
interface Side {
  start(name: string, count: number, hostNetwork: boolean): Promise<unknown>;
  remove(name: string, count: number): Promise<unknown>;
}

interface Cost {
  start: number[];
  remove: number[];
  /** The CPU time per container in each round. */
  cpuMs: number[];
}

const namesOf = (name: string, count: number): string[] => Array.from({ length: count }, (_, at) => `${name}-${at}`);

const raw: Side = {
  start(name, count, hostNetwork) {
    const [program = '', ...args] = COMMAND;
    const network = ['--network', hostNetwork ? 'host' : 'none'];
    const options = ['-d', '--label', RAW_LABEL, ...network, '--entrypoint', program];
    const one = (own: string): Promise<unknown> =>
      run('docker', ['run', ...options, '--name', own, imageNameInContainerEngine(IMAGE), ...args]);
    return Promise.all(namesOf(name, count).map(one));
  },
  remove: (name, count) => run('docker', ['rm', '-f', ...namesOf(name, count)]),
};

async function starts({ pods, swarm }: World): Promise<void> {
  const sides: Side[] = [
    {
      start: (name, count, hostNetwork) => pods.start(namesOf(name, count), { hostNetwork }),
      remove: (name, count) => pods.remove(namesOf(name, count)),
    },
    raw,
  ];
  if (swarm)
    sides.push({
      start: (name, count, hostNetwork) => swarm.start(name, count, { hostNetwork }),
      remove: (name) => swarm.remove(name),
    });
  console.log('\n## So many at once, from create until they run\n');
  titles([
    ...['Pods', 'start, s', 'docker run, s', 'ratio', 'Swarm, s', 'ratio'],
    ...['CPU ms of the machine for a Pod', 'docker run', 'Swarm'],
  ]);
  const removals: (string | number)[][] = [];
  for (const { count, rounds, hostNetwork = false } of SHAPES) {
    const costs = sides.map((): Cost => ({ start: [], remove: [], cpuMs: [] }));
    for (let round = 0; round < (quick ? 1 : rounds); round += 1)
      for (const [at, side] of sides.entries()) {
        const name = `bench-${count}-${hostNetwork ? 'host-' : ''}${round}`;
        const before = othersCpuSeconds();
        try {
          costs[at]?.start.push(await seconds(() => side.start(name, count, hostNetwork)));
          costs[at]?.cpuMs.push(((othersCpuSeconds() - before) * 1000) / count);
        } finally {
          costs[at]?.remove.push(await seconds(() => side.remove(name, count)));
        }
        await sleep(CALM_MS);
      }
    const [pod, docker_, service] = costs.map(({ start }) => median(start)) as [number, number, number?];
    const shape = `${count}${hostNetwork ? ", in the machine's network" : ''}`;
    const ratio = pod / (service ?? NaN);
    const toSwarm =
      service === undefined
        ? [NOT_MEASURED, NOT_MEASURED]
        : [service, count > 1 ? verdict(ratio, BARS.toSwarm) : ratio];
    const cpu = isOwn ? costs.map(({ cpuMs }) => median(cpuMs)) : [NOT_MEASURED, NOT_MEASURED, NOT_MEASURED];
    row([shape, pod, docker_, verdict(pod / docker_, BARS.toDockerRun), ...toSwarm, ...cpu]);
    removals.push([shape, ...costs.map(({ remove }) => median(remove)), ...(swarm ? [] : [NOT_MEASURED])]);
  }
  console.log('\n## From delete until they are gone\n');
  titles(['Pods', 'removal, s', 'docker rm, s', 'Swarm, s']);
  for (const cells of removals) row(cells);
}

async function restarts({ pods, swarm }: World): Promise<void> {
  const kills = quick ? Math.ceil(KILLS / 2) : KILLS;
  const names = namesOf('killed', kills);
  console.log(`\n## From the kill of a container until its successor runs, ${kills} kills\n`);
  titles(['', 'median, s', 'max, s']);
  await pods.start(names);
  const ours = await killEach(
    [`${RUNTIME_DRIVER_LABELS.directory}=${join(data, 'n1')}`, `${RUNTIME_DRIVER_LABELS.kind}=container`],
    RUNTIME_DRIVER_LABELS.podUid,
  );
  row(['Kontiki', verdict(median(ours), BARS.replacedSeconds), Math.max(...ours)]);
  await pods.remove(names);
  if (!swarm) return;
  await swarm.start('killed', kills);
  const theirs = await killEach([`${SERVICE_LABEL}=killed`], SERVICE_LABEL);
  row(['Swarm, restart delay 0', median(theirs), Math.max(...theirs)]);
  await swarm.remove('killed');
}

/**
 * Kills each container that has all of the labels, and returns the times until it is replaced. A replacement has the
 * same value of the label `key`.
 */
async function killEach(label: string[], key: string): Promise<number[]> {
  const victims = await docker.listContainers({ filters: { label } });
  const times: number[] = [];
  for (const victim of victims) {
    await sleep(CALM_MS);
    times.push(await untilReplaced(victim, `${key}=${victim.Labels[key]}`));
  }
  return times;
}

async function untilReplaced(victim: ContainerInfo, label: string): Promise<number> {
  const started = await untilStarted(engine, label, 1);
  return await seconds(() => Promise.all([docker.getContainer(victim.Id).kill({ signal: 'SIGKILL' }), started.done]));
}

async function idle({ pods, pid }: World): Promise<void> {
  const lastMs = quick ? 10_000 : 20_000;
  console.log(`\n## Pods that do nothing, for ${lastMs / 1000} s: % of a core, and MB\n`);
  titles(['Pods', 'node, %', 'MB', 'dockerd and containerd, %', 'MB', "MB of the containers' shims"]);
  let running = 0;
  for (const count of IDLE_PODS) {
    if (count >= MANY_PODS && freemem() < MANY_MEMORY_BYTES) {
      console.log(`${count} Pods are left out: less than 4 GB of memory are free`);
      break;
    }
    if (count > running) await pods.start(namesOf(`idle-${count}`, count - running));
    running = count;
    await sleep(SETTLE_MS);
    const groups = [[pid], ...(isOwn ? [processesOf('dockerd', 'containerd')] : [])];
    const before = groups.map(cpuOf);
    await sleep(lastMs);
    const cells = groups.flatMap((group, at) => [
      ((cpuOf(group) - (before[at] ?? 0)) * 100_000) / lastMs,
      memoryOf(group),
    ]);
    row([
      String(count),
      ...cells,
      ...(isOwn ? [sharedMemoryOf(processesOf('containerd-shim'))] : [NOT_MEASURED, NOT_MEASURED, NOT_MEASURED]),
    ]);
  }
}

/**
 * Removes the node and leftover containers. That is unnecessary in separate namespaces, where everything ends with this
 * program.
 */
async function cleanUp(): Promise<void> {
  if (isOwn) return;
  await kontiki('down').catch(() => undefined); // The node may never have started.
  const left = await docker.listContainers({ all: true, filters: { label: [RAW_LABEL] } });
  await Promise.all(left.map(({ Id }) => docker.getContainer(Id).remove({ force: true })));
  rmSync(directory, { recursive: true, force: true });
}

for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP'] as const)
  process.once(signal, () => void cleanUp().finally(() => process.exit(1)));
try {
  await { starts, restart: restarts, idle }[part](await startWorld());
} finally {
  await cleanUp();
}
process.exit();
