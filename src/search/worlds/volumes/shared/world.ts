/**
 * A shared volume in a small simulated world. It runs the real code of src/volumes/shared, from the kernel's requests
 * to the file server's system calls.
 * Owns: the nodes, the cluster's record, the programs, and the checkers.
 * Read next: node.ts (a machine), kernel.ts, program.ts and workload.ts (the load), the three checkers, faults.ts,
 * search.ts.
 */
import { KontikiError } from '#src/base/errors.ts';
import { pause } from '#src/base/loop.ts';
import type { VolumeRecord } from '#src/volumes/record.ts';
import { SHARED_VOLUME_LIMITS, type SharedVolumeLimits } from '#src/volumes/shared/limits.ts';
import { createSimWorld, type SimWorld } from '#src/sim/clock.ts';
import { type SimHost, SynchronousSimRunner } from '#src/sim/engine.ts';
import { createPrng, type Prng } from '#src/sim/random.ts';
import { SharedVolumeCallChecker } from './call-checker.ts';
import { type ReportSharedVolumeViolation, SharedMountClient, type SharedVolumeGuarantee } from './calls.ts';
import { Ext4Volume, type Ext4Mount } from './ext4.ts';
import { errnoOfSimError, SimFuseKernel } from './kernel.ts';
import { SimSharedVolumeLinks } from './links.ts';
import { SharedVolumeLockChecker } from './lock-checker.ts';
import { SIM_POD_MOUNT_PATH, SIM_SHARED_VOLUME_ID, SIM_STAGING_PATH, SimSharedVolumeNode } from './node.ts';
import { SimSharedVolumeApplication } from './program.ts';
import { SharedVolumeReadChecker } from './read-checker.ts';
import { FaultTimeline } from './trouble.ts';
import { pickRandomValue, SharedVolumeWorkload, type SharedVolumeWorkloadName } from './workload.ts';

const CHECK_MS = 1000;
/** The time within which a replaced writer learns of its replacement once it can reach the other nodes. */
const LEARN_MS = 300;
const STAGE_RETRY_MS = 1000;
/** The pauses of programs between two actions. */
const PACES_MS = [
  [0, 0, 0.2, 1],
  [0, 0.5, 3, 20],
  [0, 0, 1, 5, 300, 1200],
  [0, 0.2, 2, 2, 50, 2500, 6000],
];

export interface SharedVolumeConditions {
  seed: number;
  nodes: number;
  workload: SharedVolumeWorkloadName;
  /** True if kernels can be told to drop all cached names, as in Linux 6.16 and later. */
  hasEpochs: boolean;
  /** True if a mounted file system can grow. */
  growsMounted: boolean;
  /** True if file timestamps advance in steps of milliseconds, as before Linux 6.13. */
  hasCoarseTimes?: boolean;
  /** True if caches and queues are so small that they overflow. */
  hasTinyLimits?: boolean;
}

/** A program and the number of actions that it still has to perform. */
export interface SharedVolumeWorker {
  readonly load: SharedVolumeWorkload;
  actionsLeft: number;
  /** If true, the program closes its files when no action is left. */
  isEnding: boolean;
  isRunning: boolean;
}

export const ignoreErrno = (error: unknown): void => {
  if (errnoOfSimError(error) === undefined) throw error;
};

/** Returns limits of which only some are tiny, because reaching one limit can hide another. */
function tinyLimits(prng: Prng): SharedVolumeLimits {
  const tiny: SharedVolumeLimits = {
    cachedFiles: 3,
    cachedNames: 5,
    cachedBytes: 32,
    versions: 2,
    newFiles: 1,
    requests: 3,
    requestBytes: 200,
    unsyncedFiles: 1,
    leases: 4,
    openFolders: 2,
    smallFileBytes: 8,
    prefetchBytes: 200,
    requestSlots: 1,
  };
  return { ...SHARED_VOLUME_LIMITS, ...Object.fromEntries(Object.entries(tiny).filter(() => prng.chance(0.4))) };
}

export class SharedVolumeSim extends SynchronousSimRunner {
  readonly world: SimWorld = createSimWorld(0);
  readonly setup: SharedVolumeConditions;
  readonly prng: Prng;
  readonly limits: SharedVolumeLimits;
  readonly names: string[];
  readonly nodes = new Map<string, SimSharedVolumeNode>();
  readonly volume: Ext4Volume;
  readonly links: SimSharedVolumeLinks;
  readonly trouble = new FaultTimeline(() => this.world.nowMs());
  readonly calls: SharedVolumeCallChecker;
  readonly reads: SharedVolumeReadChecker;
  readonly locks: SharedVolumeLockChecker;
  record: VolumeRecord;
  /** Groups of nodes that reach only each other. `cuts` has the pairs that cannot reach each other. */
  readonly partitions = new Set<readonly string[]>();
  readonly cuts = new Set<readonly string[]>();
  /** Nodes whose Pods want the volume. */
  readonly wanting = new Set<string>();
  workers: SharedVolumeWorker[] = [];
  /** True if a program is inside the file server's folder, so that it cannot be unmounted. */
  isDiskBusy = false;
  readonly mountsByToken = new Map<string, Ext4Mount>();
  /** The rule that the first violation broke, if a checker of this world has reported one. */
  rule: SharedVolumeGuarantee | undefined;
  log: (line: string) => void = () => undefined;
  readonly #pace: readonly number[];

  constructor(host: SimHost, setup: SharedVolumeConditions) {
    super(host);
    const { world, trouble } = this;
    const nowMs = (): number => world.nowMs();
    const report: ReportSharedVolumeViolation = (rule, message) => this.broke(rule, message);
    this.setup = setup;
    this.prng = createPrng(setup.seed, 'shared');
    this.limits = setup.hasTinyLimits === true ? tinyLimits(this.prng.fork('limits')) : SHARED_VOLUME_LIMITS;
    this.#pace = pickRandomValue(this.prng, PACES_MS);
    this.names = Array.from({ length: setup.nodes }, (_, index) => `n${index + 1}`);
    for (const name of this.names) this.nodes.set(name, new SimSharedVolumeNode(name, this, this.prng.fork(name)));
    const copies = this.names.slice(0, 2).map((node) => ({ node, state: 'whole' as const }));
    this.record = {
      id: SIM_SHARED_VOLUME_ID,
      bytes: 2 ** 20,
      wanted: 2,
      generation: 0,
      copies,
      snapshots: [],
      shared: true,
    };
    this.volume = new Ext4Volume(nowMs, this.prng.fork('disk'));
    if (setup.hasCoarseTimes === true) this.volume.tickNs = 4_000_000;
    this.calls = new SharedVolumeCallChecker(this.volume, trouble, report);
    this.reads = new SharedVolumeReadChecker({ volume: this.volume, trouble, calls: this.calls, report });
    this.locks = new SharedVolumeLockChecker({ calls: this.calls, trouble, nowMs, report });
    this.links = new SimSharedVolumeLinks({
      world,
      prng: this.prng.fork('links'),
      latencyMs: pickRandomValue(this.prng, [0.1, 0.4, 2]),
      endpointOf: (node) => this.nodes.get(node)!.process,
      reaches: (from, to) => this.#reaches(from, to),
      disturbed: (node) => trouble.begin({ silenced: [node], blocked: [], isAbsence: false })(),
    });
    this.#checkLater();
  }

  broke(rule: SharedVolumeGuarantee, message: string): void {
    if (this.violations.length === 0) this.rule = rule;
    this.report({ kind: 'mistake', message });
  }

  protected check(): void {
    // Nothing is checked per event: the checkers are called by the code that they check, and once per second.
  }

  #checkLater(): void {
    this.world.after(CHECK_MS, () => {
      this.#checkLater();
      this.locks.noteAbsences();
      this.locks.prune();
      for (const { client } of this.nodes.values()) if (client?.hasEnded === false) this.calls.check(client);
    });
  }

  // ── the cluster ─────────────────────────────────────────────────────────────────────────────

  #reaches(from: string, to: string): boolean {
    for (const group of this.partitions) if (group.includes(from) !== group.includes(to)) return false;
    for (const pair of this.cuts) if (pair.includes(from) && pair.includes(to)) return false;
    return true;
  }

  hasCluster(node: string): boolean {
    for (const group of this.partitions) if (group.includes(node)) return false;
    return true;
  }

  /** Makes the node the writer, unless the current writer is still serving. */
  takeOver(node: SimSharedVolumeNode): Ext4Mount {
    const before = this.nodes.get(this.record.writer ?? '');
    if (before !== node && before?.isServing === true)
      throw new KontikiError('VOLUME_CHANGE', `the files of the volume are served by ${before.name}`, 'later');
    this.locks.noteAbsences();
    this.record = { ...this.record, writer: node.name, generation: this.record.generation + 1 };
    this.log(`${node.name} is the writer of generation ${this.record.generation}`);
    const mount = this.volume.mount();
    mount.isCutOff = () => !this.hasCluster(node.name);
    const replaced = before?.disk;
    const learn = (): void => {
      if (this.hasCluster(before!.name) && before!.process !== undefined) before!.endDisk(replaced!);
      else if (before!.disk === replaced) this.world.after(LEARN_MS, learn);
    };
    if (replaced !== undefined) this.world.after(this.prng.below(LEARN_MS), learn);
    return mount;
  }

  release({ name }: SimSharedVolumeNode): void {
    const { writer, ...record } = this.record;
    if (writer === name && this.hasCluster(name)) this.record = record;
  }

  /** Records a remount of the file server's file system as a fault episode, because programs wait meanwhile. */
  remounting(work: Promise<void>): Promise<void> {
    const end = this.trouble.begin({ silenced: [], blocked: [], isAbsence: true });
    return work.finally(end);
  }

  // ── Pods ────────────────────────────────────────────────────────────────────────────────────

  newClient({ name }: SimSharedVolumeNode): SharedMountClient {
    const kernel = new SimFuseKernel({
      nowMs: () => this.world.nowMs(),
      hasEpochs: this.setup.hasEpochs,
      refused: (message) => this.broke('protocol', `${name}: ${message}`),
    });
    kernel.init().catch(ignoreErrno);
    return new SharedMountClient(name, kernel, this.world.nowMs());
  }

  /** Starts the node's volume process, which remounts what its predecessor had mounted. */
  async boot(node: SimSharedVolumeNode): Promise<void> {
    if (node.process !== undefined) return;
    const { shares } = await node.startProcess();
    if (shares.has(SIM_SHARED_VOLUME_ID) !== node.hasStaged)
      this.broke('protocol', `${node.name} does not know whether it has the volume`);
    await shares.sealAll();
    await shares.mountAgain();
    if (node.hasStaged && node.client?.hasEnded === true && !node.isStopping)
      this.broke('liveness', `${node.name} has not mounted the volume again`);
    await this.startPod(node);
  }

  /** Starts the node's Pod, retrying the calls until they succeed, as the kubelet does. */
  async startPod(node: SimSharedVolumeNode): Promise<void> {
    const running = node.process;
    if (running === undefined) return;
    const { shares, clock } = running;
    while (this.wanting.has(node.name) && !this.hasPod(node)) {
      try {
        await running.inTurn(async () => {
          if (!this.wanting.has(node.name) || this.hasPod(node)) return;
          await shares.stage({ id: SIM_SHARED_VOLUME_ID, path: SIM_STAGING_PATH, flags: ['noatime', 'ro', 'discard'] });
          await shares.publish(SIM_SHARED_VOLUME_ID, SIM_POD_MOUNT_PATH, false);
          if (node.client?.welcomes.length === 0)
            this.broke('protocol', `${node.name} has staged the volume without a home`);
          if (!node.bound.has(SIM_POD_MOUNT_PATH))
            this.broke('protocol', `${node.name} has published the volume without a mount`);
          this.#addWorkers(node.client!);
        });
      } catch (error) {
        if (!(error instanceof KontikiError)) throw error;
        await pause(clock, STAGE_RETRY_MS);
      }
    }
  }

  hasPod(node: SimSharedVolumeNode): boolean {
    return node.client?.hasEnded === false && this.workersOf(node).length > 0;
  }

  workersOf({ client }: SimSharedVolumeNode): SharedVolumeWorker[] {
    return this.workers.filter(({ load }) => load.program.client === client);
  }

  #addWorkers(client: SharedMountClient): void {
    this.workers = this.workers.filter(({ load }) => !load.program.client.hasEnded);
    for (const pid of [1, 2]) {
      const program = new SimSharedVolumeApplication(client, this, { pid, uid: pid === 1 ? 0 : 1000 });
      const prngs = {
        prng: this.prng.fork(`${client.node}/${pid}/${this.calls.nextId}`),
        mixPrng: this.prng.fork('mix'),
      };
      this.workers.push({
        load: new SharedVolumeWorkload(program, this.setup.workload, prngs),
        actionsLeft: 0,
        isEnding: false,
        isRunning: false,
      });
    }
  }

  async work(worker: SharedVolumeWorker, actions: number): Promise<void> {
    const { load } = worker;
    const { program } = load;
    worker.actionsLeft = actions;
    if (worker.isRunning) return;
    worker.isRunning = true;
    while (worker.actionsLeft > 0) {
      await pause(this.world, pickRandomValue(load.prng, this.#pace));
      if (program.client.hasEnded) break;
      worker.actionsLeft -= 1;
      await load.act().catch(ignoreErrno);
    }
    while (worker.isEnding && program.descriptors.length > 0)
      await program.close(program.descriptors[0]!).catch(ignoreErrno);
    worker.isRunning = false;
  }

  /** Stops the node's Pod: the programs close their files and exit, and the kubelet unmounts the volume. */
  async stopPod(node: SimSharedVolumeNode): Promise<void> {
    const running = node.process;
    this.wanting.delete(node.name);
    if (running === undefined) return;
    await running.inTurn(async () => {
      const workers = this.workersOf(node);
      for (const worker of workers) {
        worker.isEnding = true;
        void this.work(worker, 0);
      }
      while (workers.some(({ isRunning }) => isRunning)) await pause(running.clock, 100);
      this.workers = this.workers.filter((worker) => !workers.includes(worker));
      await running.shares.unpublish(SIM_SHARED_VOLUME_ID, SIM_POD_MOUNT_PATH);
      if (node.bound.size > 0)
        this.broke('leak', `${node.name} has unpublished the volume, but the Pod's mount is left`);
      await running.shares.unstage(SIM_SHARED_VOLUME_ID, SIM_STAGING_PATH);
      if (running.shares.has(SIM_SHARED_VOLUME_ID))
        this.broke('leak', `${node.name} has unstaged the volume, but still has it`);
    });
  }
}
