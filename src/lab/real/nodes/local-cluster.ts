/**
 * The cluster of an experiment on this machine: starts and stops real node processes, and implements the operations
 * that inject faults. Each lasting fault is a lease that expires by itself (drivers/experiment).
 */
import { setsTimers } from '#src/lab/simulated/fixed-conditions.ts';
import { spawn, type ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, readdirSync, readFileSync, renameSync, rmSync } from 'node:fs';
import { basename, dirname, join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { fileURLToPath } from 'node:url';
import { keepOutputTail } from '#src/base/child-process.ts';
import { unrefClock } from '#src/drivers/clock.ts';
import { TRIGGERED_FAULTS_FILE, FAULT_LEASES_FILE } from '#src/drivers/experiment/leases.ts';
import { EXPERIMENT_ENV_VARIABLE, EXPERIMENT_OWNER_FILE, type ExperimentVariant } from '#src/host/experiment.ts';
import { type ExperimentWorld, type LabVariant, replicaSettingsOfVariant } from '#src/lab/measurement/experiment.ts';
import { faultKindsMeasuredOn } from '#src/base/fault-table.ts';
import type { InjectedFaultKind } from '#src/sim/fault-kinds.ts';
import { KontikiError, errorMessageOf } from '#src/base/errors.ts';
import { createGitIgnoredDirectory, writePrivateFileAtomically } from '#src/host/cluster-files.ts';
import type { FaultCondition, FaultTarget } from '#src/sim/fault-target.ts';
import { standingLeasesOf } from './local-conditions.ts';
import { FaultLeaseWriter } from './local-leases.ts';
import { waitForPendingRestarts } from './restarts.ts';
import {
  clusterFileLayoutOf,
  readLocalTopology,
  type ClusterFileLayout,
  type ClusterTopology,
} from '#src/local/layout.ts';
import { runningNodePid, THROWAWAY_CLUSTER_ENV, waitFor } from '#src/local/processes.ts';
import { fetchClusterStatusView } from '#src/local/view.ts';

const MAIN = fileURLToPath(new URL('../../../main.ts', import.meta.url));
const RESTART = fileURLToPath(new URL('./restart.ts', import.meta.url));
const UP_MS_MAX = 180_000;
const HAND_OVER_MS_MAX = 60_000;
/** Each question for the leader costs the nodes processor time during the election that is measured. */
const SUCCESSOR_POLL_MS = 250;
const DEATH_POLL_MS = 1000;
/** How much of a failed command's output is kept, in characters. */
const SAID_MAX = 10_000;
/** The name to which the `EXPERIMENT_OWNER_FILE` file is renamed while the experiment is being stopped. */
const ENDING = `${EXPERIMENT_OWNER_FILE}-ends`;
const CONFIG = `${EXPERIMENT_OWNER_FILE}.yaml`;

/** The faults that can be injected into real processes. */
export const LOCALLY_INJECTABLE_FAULTS: readonly InjectedFaultKind[] = faultKindsMeasuredOn('local');

export class LocalLabCluster {
  readonly layout: ClusterFileLayout;
  readonly #tried: string;
  readonly #environment: NodeJS.ProcessEnv;
  readonly #leases = new FaultLeaseWriter({
    clock: { ...unrefClock, wallMs: () => Date.now() },
    write: (node, leases) =>
      writePrivateFileAtomically(join(this.layout.data(node), FAULT_LEASES_FILE), JSON.stringify(leases)),
  });
  /** What to call if a node reports that it has noticed a lease. The index is the lease's id. */
  readonly #onLeaseEffect: (() => void)[] = [];
  #isWriteQueued = false;
  #faultError: string | undefined;
  /** The process that restarts each killed node when its input is closed, as it also is if this process dies. */
  readonly #restarters = new Map<string, ChildProcess>();
  /** The process that each node must still have. A node that a fault has killed is absent until it runs again. */
  readonly #pids = new Map<string, number>();
  readonly #killedPids = new Set<number>();
  /** The nodes whose disk a fault has slowed, stopped or filled. Such a node may end itself. */
  readonly #mayEnd = new Set<string>();
  #death: string | undefined;
  #deathWatch: NodeJS.Timeout | undefined;
  /** Set while a start is being prepared, before its process exists. */
  #preparing: Promise<void> | undefined;
  /** The `kontiki up` process of a start in progress. */
  #starting: ChildProcess | undefined;
  #isAbandoned = false;
  #ended: Promise<boolean> | undefined;

  constructor(
    data: string,
    { settings, rules }: Pick<LabVariant, 'settings' | 'rules'>,
    fixed: Pick<ExperimentVariant, 'votersMax' | 'keepsSlowLeader' | 'recordsSteps'> = {},
  ) {
    this.layout = clusterFileLayoutOf(data);
    const tried: ExperimentVariant = {
      settings: replicaSettingsOfVariant(settings),
      rules,
      ...(setsTimers({ settings }) && { hasSteadyHeartbeats: true }),
      ...fixed,
    };
    this.#tried = JSON.stringify(tried);
    this.#environment = { ...process.env, [EXPERIMENT_ENV_VARIABLE]: this.#tried };
  }

  get shape(): ClusterTopology {
    return readLocalTopology(this.layout);
  }

  /**
   * Starts the cluster. `config` has the format of `kontiki up --config`.
   * @throws LAB_FOREIGN_DATA if the directory does not belong to an experiment.
   */
  async up({ nodes, port, config = {} }: { nodes: number; port: number; config?: object }): Promise<void> {
    await stopExperiment(this.layout.directory);
    await this.#unlessAbandoned();
    // With a sync each second, an injected power cut would lose less than that of a plain disk.
    this.#preparing = this.#prepare({ runtime: 'process', volumeWriteBack: false, ...config });
    await this.#preparing;
    await this.#unlessAbandoned();
    const shape = ['--nodes', `${nodes}`, '--port', `${port}`, '--config', join(this.layout.directory, CONFIG)];
    const { child, done } = begin(
      ['up', '--detach', '--nodes-in', 'machine', ...shape, '--data', this.layout.directory],
      {
        env: { ...this.#environment, ...THROWAWAY_CLUSTER_ENV },
        timeout: UP_MS_MAX,
      },
    );
    this.#starting = child;
    await done;
    this.#lookForDeaths();
  }

  /** Names a server that has ended although no fault explains it. A run with such an accident is not the one in the file. */
  unprovokedDeath(): string | undefined {
    this.#lookForDeaths();
    return this.#death;
  }

  #lookForDeaths(): void {
    for (const { name } of this.shape.nodes.filter((node) => !this.#mayEnd.has(node.name))) {
      const pid = runningNodePid(this.layout, name);
      if (this.#pids.has(name) && this.#pids.get(name) !== pid)
        this.#death ??= `the server ${name} has ended, and no fault has killed it`;
      // A killed process may still be seen for a moment.
      else if (pid !== undefined && !this.#killedPids.has(pid)) this.#pids.set(name, pid);
    }
  }

  async #prepare(config: object): Promise<void> {
    const { directory } = this.layout;
    await createGitIgnoredDirectory(directory);
    // Write the owner file first, so that the files of a failed start can be removed.
    await writePrivateFileAtomically(
      join(directory, EXPERIMENT_OWNER_FILE),
      `made by kontiki lab, which removes it\n${this.#tried}\n`,
    );
    await writePrivateFileAtomically(join(directory, CONFIG), JSON.stringify(config));
  }

  /** Gives the links and disks the delays of the experiment's file. */
  async setConditions(world: ExperimentWorld): Promise<void> {
    for (const { name } of this.shape.nodes)
      for (const lease of standingLeasesOf(world, name)) this.#leases.add(name, { ...lease, untilMs: Infinity });
    await this.#leases.write();
  }

  /** Says why the faults were not those of the file: one has ended before its time, or a server has died by itself. */
  faultLapse(): string | undefined {
    return this.#faultError ?? this.unprovokedDeath() ?? this.#leases.lapse();
  }

  /** Returns the processor time that the main thread of each running node has used, in ms. Only Linux reports it. */
  mainThreadTimesMs(): Map<number, number> {
    const pids = this.shape.nodes.flatMap(({ name }) => runningNodePid(this.layout, name) ?? []);
    return new Map(
      pids.flatMap((pid) => {
        try {
          return [[pid, Number(readFileSync(`/proc/${pid}/schedstat`, 'utf8').split(' ')[0]) / 1e6] as const];
        } catch {
          return []; // The process has just ended, or this is not Linux.
        }
      }),
    );
  }

  async leader(): Promise<string | undefined> {
    return (await fetchClusterStatusView(this.layout, this.shape)).leader?.name;
  }

  /** Transfers leadership to the node, and resolves once it is the leader. */
  async handOverTo(node: string): Promise<void> {
    await waitFor(`${node} to lead`, HAND_OVER_MS_MAX, async () => {
      if ((await this.leader()) === node) return true;
      // Ignore a failed transfer and retry: the node may still have to catch up.
      await begin(['transfer-leader', node, '--data', this.layout.directory]).done.catch(() => undefined);
      return undefined;
    });
  }

  /** Returns the primitives for a FaultInjector. The cluster must be up. A power cut acts as a kill. */
  faultTarget(): FaultTarget {
    const nodes = this.shape.nodes.map(({ name }) => name);
    const isUp = (node: string): boolean =>
      !this.#restarters.has(node) && runningNodePid(this.layout, node) !== undefined;
    const whenDone = <T>(work: Promise<T>, use: (value: T) => void): void =>
      void work.then((value) => this.#ended === undefined && use(value)).catch(this.#noteFaultError);
    return {
      nodes,
      isUp,
      nowMs: () => Date.now(),
      after: (delayMs, fire) => whenDone(sleep(delayMs, undefined, { ref: false }), fire),
      crash: (node) => this.#kill(node),
      restart: (node) => this.#restart(node),
      setCondition: (condition, amount, onEffect) => this.#setLease(condition, amount, onEffect),
      roles: {
        pollMs: SUCCESSOR_POLL_MS,
        read: (use) =>
          whenDone(this.leader(), (leader) => use({ leader, term: 0, voters: nodes, running: nodes.filter(isUp) })),
      },
    };
  }

  #setLease({ kind, node, to }: FaultCondition, amount: number, onEffect: () => void): void {
    this.#leases.remove((lease, holder) => holder === node && lease.kind === kind && lease.to === to);
    if (['slow-disk', 'hung-disk', 'full-disk'].includes(kind)) this.#mayEnd.add(node);
    const id = this.#onLeaseEffect.push(onEffect) - 1;
    if (amount > 0) this.#leases.add(node, { id, kind, amount, untilMs: Infinity, ...(to !== undefined && { to }) });
    // One write for all the links of a fault.
    if (this.#isWriteQueued) return;
    this.#isWriteQueued = true;
    queueMicrotask(() => {
      this.#isWriteQueued = false;
      this.#leases.write().catch(this.#noteFaultError);
    });
  }

  readonly #noteFaultError = (error: unknown): void => {
    this.#faultError ??= `a fault could not be begun or ended: ${errorMessageOf(error)}`;
  };

  /** Waits until the nodes have been given all changes, and tells the injector which faults they have noticed so far. */
  async settleFaults(): Promise<void> {
    await this.#leases.write().catch(this.#noteFaultError);
    for (const { name } of this.shape.nodes) {
      const file = join(this.layout.data(name), TRIGGERED_FAULTS_FILE);
      const ids = existsSync(file) ? readFileSync(file, 'utf8').split('\n').filter(Boolean) : [];
      for (const id of ids) this.#onLeaseEffect[Number(id)]?.();
    }
  }

  async down(): Promise<void> {
    await this.#end();
    await this.#unlessAbandoned();
  }

  /** Blocks forever after `abandon`, because the process is about to exit and no further run may start. */
  async #unlessAbandoned(): Promise<void> {
    if (this.#isAbandoned) await new Promise(() => undefined);
  }

  /** Stops the nodes, even in the middle of a start. */
  async abandon(): Promise<void> {
    this.#isAbandoned = true;
    await this.#preparing?.catch(() => undefined); // The error ignored above is reported to the caller of `up`.
    const starting = this.#starting;
    // Interrupt a start in progress and wait for it, since it stops its own nodes.
    if (starting !== undefined && starting.exitCode === null && starting.signalCode === null) {
      starting.kill('SIGTERM');
      await once(starting, 'exit');
    }
    await this.#end();
  }

  #end(): Promise<boolean> {
    this.#leases.stop();
    clearInterval(this.#deathWatch);
    this.#ended ??= stopExperiment(this.layout.directory);
    for (const node of this.#restarters.keys()) this.#restart(node);
    return this.#ended;
  }

  #kill(node: string): void {
    const pid = runningNodePid(this.layout, node);
    if (pid === undefined) return;
    this.#pids.delete(node);
    this.#killedPids.add(pid);
    // This learns the node's next process, whose death would otherwise look like a slow restart.
    this.#deathWatch ??= setInterval(() => {
      try {
        this.#lookForDeaths();
      } catch {
        // A file has vanished while it was read. The next look decides.
      }
    }, DEATH_POLL_MS).unref();
    process.kill(pid, 'SIGKILL');
    const restarter = spawn(process.execPath, [RESTART, this.layout.directory, node], {
      detached: true,
      stdio: ['pipe', 'ignore', 'ignore'],
      env: this.#environment,
    });
    restarter.unref();
    this.#restarters.set(node, restarter);
  }

  #restart(node: string): void {
    this.#restarters.get(node)?.stdin?.destroy();
    this.#restarters.delete(node);
  }
}

/**
 * Runs `kontiki ARGS` in its own process group. Ctrl-C reaches every process in the terminal's group, and must not
 * interrupt the command that stops the nodes.
 */
function begin(
  args: string[],
  how: { env?: NodeJS.ProcessEnv; timeout?: number } = {},
): { child: ChildProcess; done: Promise<void> } {
  const child = spawn(process.execPath, [MAIN, ...args], {
    ...how,
    detached: true,
    stdio: ['ignore', 'ignore', 'pipe'],
  });
  const errorOutput = keepOutputTail(child.stderr, SAID_MAX);
  const done = new Promise<void>((resolve, reject) => {
    child.once('error', reject);
    child.once('close', (code, signal) => {
      if (code === 0) resolve();
      else {
        const why = errorOutput() || `it ended with ${signal ?? `code ${code}`}`;
        reject(new KontikiError('LAB_COMMAND', `'kontiki ${args[0]}' failed: ${why}`, 'later'));
      }
    });
  });
  return { child, done };
}

const isOfExperiment = (directory: string): boolean =>
  [EXPERIMENT_OWNER_FILE, ENDING].some((name) => {
    const path = join(directory, name);
    return existsSync(path) && readFileSync(path, 'utf8').includes('kontiki lab');
  });

/**
 * Returns the data directory of a parallel slot ("lane") of an experiment. Each slot has its own cluster: the first is
 * in `directory`, and the other clusters are next to it.
 */
export const parallelRunDirectory = (directory: string, index: number): string =>
  index === 0 ? directory : `${directory}-lane-${index + 1}`;

/** Like `stopExperiment`, but for the additional clusters of parallel runs. Returns true if there were any. */
export async function stopParallelRunClusters(directory: string): Promise<boolean> {
  const parent = dirname(directory);
  const lanes = (existsSync(parent) ? readdirSync(parent) : [])
    .filter((name) => name.startsWith(`${basename(directory)}-lane-`))
    .map((name) => join(parent, name))
    .filter(isOfExperiment);
  await Promise.all(lanes.map(stopExperiment));
  return lanes.length > 0;
}

/**
 * Stops an experiment's nodes, ends all faults, and removes their files. Does nothing if the directory does not exist.
 */
export async function stopExperiment(directory: string): Promise<boolean> {
  if (!existsSync(directory)) return false;
  const owner = join(directory, EXPERIMENT_OWNER_FILE);
  const ending = join(directory, ENDING);
  if (!isOfExperiment(directory)) {
    const message = `${directory} was not made by an experiment, and is left alone; name another directory with --data`;
    throw new KontikiError('LAB_FOREIGN_DATA', message, 'never');
  }
  // Rename the owner file to prevent restarts: a killed node is restarted only while this file exists.
  if (existsSync(owner)) renameSync(owner, ending);
  await waitForPendingRestarts(directory);
  // After an interrupted start, there may be no cluster to stop.
  if (existsSync(clusterFileLayoutOf(directory).shapeFile)) await begin(['down', '--data', directory]).done;
  // Retry the removal, because a restart that has just begun may still write and remove its marker file.
  rmSync(directory, { recursive: true, force: true, maxRetries: 5, retryDelay: 50 });
  return true;
}
