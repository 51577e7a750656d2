/**
 * A node with a shared volume: the real `SharedVolumeManager` and `SharedVolumeGrower` of its volume process on a simulated machine, and its kubelet's
 * calls. The replicated volume below is a model: one writer at a time, and only its syncs are durable (ext4.ts).
 */
import { KontikiError } from '#src/base/errors.ts';
import { pause } from '#src/base/loop.ts';
import type { StagedVolume } from '#src/volumes/process/mounts/mounts.ts';
import type { VolumeRecord } from '#src/volumes/record.ts';
import { VolumeProcessProblems } from '#src/volumes/records/process-problems.ts';
import { SharedVolumeGrower } from '#src/volumes/shared/growth.ts';
import type { SharedVolumeLimits } from '#src/volumes/shared/limits.ts';
import type { SharedVolumePorts, SharedVolumesHost } from '#src/volumes/shared/ports.ts';
import { type FileServerWelcome, SHARED_VOLUME_FRAME, splitFrameBatch } from '#src/volumes/shared/protocol.ts';
import { SharedVolumeManager } from '#src/volumes/shared/shares.ts';
import type { SimNodeClock } from '#src/sim/clock.ts';
import { createSimRandom, type Prng } from '#src/sim/random.ts';
import type { SharedMountClient, SharedVolumeGuarantee } from './calls.ts';
import type { Ext4Mount } from './ext4.ts';
import { SimFileServerProcess } from './home-process.ts';
import type { SimLinkEndpoint, SimSharedVolumeLinks } from './links.ts';
import type { SharedVolumeCheckers } from './program.ts';
import { pickRandomValue } from './workload.ts';

/** The parts of the surrounding world that a node uses (world.ts). */
interface NodeContext extends SharedVolumeCheckers {
  readonly names: readonly string[];
  readonly setup: { growsMounted: boolean };
  readonly limits: SharedVolumeLimits;
  readonly record: VolumeRecord;
  readonly links: SimSharedVolumeLinks;
  readonly mountsByToken: Map<string, Ext4Mount>;
  readonly isDiskBusy: boolean;
  log(line: string): void;
  broke(rule: SharedVolumeGuarantee, message: string): void;
  hasCluster(node: string): boolean;
  takeOver(node: SimSharedVolumeNode): Ext4Mount;
  release(node: SimSharedVolumeNode): void;
  remounting(work: Promise<void>): Promise<void>;
  newClient(node: SimSharedVolumeNode): SharedMountClient;
}

export const SIM_SHARED_VOLUME_ID = 'files';
export const SIM_STAGING_PATH = '/staged';
export const SIM_POD_MOUNT_PATH = '/pod';
const FUSE_DESCRIPTOR = 9;
/** The time after which a request to an unreachable cluster fails. */
const ASK_MS = 3000;
const MOUNT_MS = [5, 50, 50, 700, 2500];
const HOME_START_MS = [30, 30, 200, 1500];

/** Lets the checkers see the file server's responses to this node. */
class WatchedShares extends SharedVolumeManager {
  watch: (node: string, bytes: Buffer) => void = () => undefined;

  override answered(node: string, id: string, bytes: Buffer): void {
    if (this.homes.includes(node)) this.watch(node, bytes);
    super.answered(node, id, bytes);
  }
}

export interface SimSharedVolumeProcess extends SimLinkEndpoint {
  readonly shares: SharedVolumeManager;
  readonly growth: SharedVolumeGrower;
  readonly problems: VolumeProcessProblems;
  /** Runs the calls of CSI one after the other. */
  inTurn(work: () => Promise<void>): Promise<void>;
}

function createTurns(): (work: () => Promise<void>) => Promise<void> {
  let last: Promise<unknown> = Promise.resolve();
  return (work) => {
    const done = last.then(work);
    last = done.catch(() => undefined);
    return done;
  };
}

export class SimSharedVolumeNode {
  readonly name: string;
  process: SimSharedVolumeProcess | undefined;
  /** The node's FUSE mount. */
  client: SharedMountClient | undefined;
  /** True from the signal that stops the volume process until its exit. */
  isStopping = false;
  /** The file system mount of which this node is or was the writer. */
  disk: Ext4Mount | undefined;
  /** The paths at which the current mount is bound into Pods. */
  readonly bound = new Set<string>();
  homes: SimFileServerProcess[] = [];
  /** The size to which the node's file system was last grown. */
  grownBytes = 0;
  /** The extra time that the next file server process needs to start. */
  slowStartMs = 0;
  /** The number of upcoming unmounts of the node's disk that fail, as when the sync before them fails. */
  failingUnmounts = 0;
  /** Set while a successor process starts. New mounts of the node's disk wait for it, as in succession.ts. */
  failedHandover: Promise<void> | undefined;
  #isDiskMounted = false;
  /** True if there is a FUSE mount at the staging path, even one whose process has exited. */
  #isStaged = false;
  readonly #sim: NodeContext;
  readonly #prng: Prng;
  readonly #staged = new Map<string, StagedVolume>();

  constructor(name: string, sim: NodeContext, prng: Prng) {
    this.name = name;
    this.#sim = sim;
    this.#prng = prng;
  }

  /** True if the kubelet has staged the volume on this node and has not unstaged it. */
  get hasStaged(): boolean {
    return this.#staged.size > 0;
  }

  get isPaused(): boolean {
    return this.process?.clock.paused === true;
  }

  /**
   * True if this node still serves the volume. The cluster checks this before it lets another node become the file
   * server.
   */
  get isServing(): boolean {
    const isAsked = this.process !== undefined && !this.isPaused && this.#sim.hasCluster(this.name);
    return isAsked && (this.disk?.hasFailed === false || this.process!.shares.renewed.length > 0);
  }

  get clocks(): SimNodeClock[] {
    return [...(this.process === undefined ? [] : [this.process.clock]), ...this.homes.map(({ clock }) => clock)];
  }

  // ── processes ───────────────────────────────────────────────────────────────────────────────

  async startProcess(): Promise<SimSharedVolumeProcess> {
    const sim = this.#sim;
    const clock = sim.world.clock({ driftPpm: this.#prng.below(400) - 200 });
    const inTurn = createTurns();
    const host = this.#hostOf(clock, inTurn, () => started);
    const shares = new WatchedShares('/volumes', host, this.#machineOf(clock), sim.limits);
    shares.watch = (node, bytes) => this.#watch(node, bytes);
    const problems = new VolumeProcessProblems();
    const started: SimSharedVolumeProcess = {
      name: this.name,
      clock,
      shares,
      problems,
      inTurn,
      growth: new SharedVolumeGrower({
        clock,
        problems,
        log: () => undefined,
        missingSize: () =>
          this.#isDiskMounted && this.disk?.hasFailed === false && this.grownBytes < sim.record.bytes
            ? sim.record.bytes
            : undefined,
        growMounted: async (_, bytes) => {
          await pause(clock, 20);
          if (!sim.setup.growsMounted) throw new Error('a mounted file system cannot grow here');
          this.grownBytes = bytes;
        },
        mountAnew: (id) => sim.remounting(shares.mountAnew(id)),
      }),
      wants: (node) => node !== this.name && shares.homes.includes(node),
      linked: (node) => shares.linked(node),
      unlinked: (node) => shares.unlinked(node),
      left: (node) => shares.closed(node),
      received: (from, bytes, answer) => shares.received(from, SIM_SHARED_VOLUME_ID, bytes, answer),
      answered: (node, bytes) => shares.answered(node, SIM_SHARED_VOLUME_ID, bytes),
    };
    this.process = started;
    await shares.open();
    return started;
  }

  /** Exits the volume process, leaving its mounts to a successor. */
  exitProcess({ isSilent }: { isSilent: boolean }): void {
    const ended = this.process;
    if (ended === undefined) return;
    for (const home of this.homes.splice(0)) home.crash();
    this.process = undefined;
    ended.clock.revoke();
    this.#sim.links.ended(ended, { isSilent });
  }

  /**
   * Kills the volume process with its FUSE connections, and therefore also the device below a file server's file
   * system.
   */
  killProcess({ isSilent }: { isSilent: boolean }): void {
    this.exitProcess({ isSilent });
    this.client?.kernel.device.abort();
    this.#unmountDisk({ isClean: false });
    if (!isSilent) return;
    this.bound.clear();
    this.#isStaged = false;
  }

  /** Fails the node's disk, because the volume copies reject this node or their disks have failed. */
  endDisk(disk: Ext4Mount): void {
    if (this.disk !== disk || disk.hasFailed) return;
    disk.hasFailed = true;
    const { process: running } = this;
    running?.clock.after(this.#prng.below(50), () => running.shares.diskEnded(SIM_SHARED_VOLUME_ID));
  }

  #unmountDisk(how: { isClean: boolean }): void {
    this.disk?.unmount(how);
    this.disk = undefined;
    this.#isDiskMounted = false;
  }

  #watch(from: string, bytes: Buffer): void {
    const { client } = this;
    const sim = this.#sim;
    if (client === undefined) return;
    if (bytes[0] === SHARED_VOLUME_FRAME.MANY)
      for (const one of splitFrameBatch(bytes.subarray(1))) this.#watch(from, one);
    if (
      bytes[0] === SHARED_VOLUME_FRAME.TRUST ||
      bytes[0] === SHARED_VOLUME_FRAME.WELCOME ||
      bytes[0] === SHARED_VOLUME_FRAME.WAIT
    ) {
      client.answeredBeforeMs = client.answeredMs;
      // A renewal counts from when it was sent, because the mount ignores a response on a link that it has given up.
      const ageMs =
        bytes[0] === SHARED_VOLUME_FRAME.TRUST ? this.process!.clock.monotonicMs() - bytes.readDoubleLE(1) : 0;
      client.answeredMs = Math.max(client.answeredMs, sim.world.nowMs() - Math.max(0, ageMs));
    }
    if (bytes[0] !== SHARED_VOLUME_FRAME.WELCOME) return;
    const { mounted, lost } = JSON.parse(bytes.toString('utf8', 1)) as FileServerWelcome;
    client.welcomes.push({ atMs: sim.world.nowMs(), mount: sim.mountsByToken.get(mounted)! });
    for (const node of lost.map(BigInt)) {
      client.lostMs.set(node, sim.world.nowMs());
      sim.locks.lost(client, node);
    }
  }

  // ── ports of the volume process ─────────────────────────────────────────────────────────────

  async #askCluster(clock: SimNodeClock): Promise<void> {
    await pause(clock, this.#sim.hasCluster(this.name) ? 1 + this.#prng.below(8) : ASK_MS);
    if (!this.#sim.hasCluster(this.name)) throw new KontikiError('VOLUME_LATE', 'the cluster does not answer', 'later');
  }

  async #stageDisk(clock: SimNodeClock): Promise<void> {
    const sim = this.#sim;
    if (this.disk?.hasFailed === false && this.#isDiskMounted) return;
    if (this.disk?.hasFailed !== false) {
      this.#unmountDisk({ isClean: false });
      await this.#askCluster(clock);
      this.disk = sim.takeOver(this);
    }
    await pause(clock, pickRandomValue(this.#prng, MOUNT_MS));
    this.#isDiskMounted = true;
    this.grownBytes = sim.record.bytes;
  }

  #hostOf(
    clock: SimNodeClock,
    inTurn: SimSharedVolumeProcess['inTurn'],
    self: () => SimSharedVolumeProcess,
  ): SharedVolumesHost {
    const sim = this.#sim;
    const inDiskTurn = createTurns();
    const unbind = async (_: string, path: string): Promise<void> => {
      await pause(clock, 1);
      this.bound.delete(path);
    };
    return {
      node: this.name,
      newest: async () => {
        await this.#askCluster(clock);
        return sim.record;
      },
      stage: async () => {
        if (this.failedHandover !== undefined) await this.failedHandover;
        await inDiskTurn(() => this.#stageDisk(clock));
        self().growth.check(SIM_SHARED_VOLUME_ID);
      },
      unstage: () =>
        inDiskTurn(async () => {
          await pause(clock, pickRandomValue(this.#prng, MOUNT_MS));
          if (this.failingUnmounts > 0) {
            this.failingUnmounts -= 1;
            throw new Error('sync failed: Input/output error');
          }
          this.#unmountDisk({ isClean: true });
          sim.release(this);
        }),
      unbind,
      seal: unbind,
      inTurn: (_, work) => inTurn(work),
      isWriter: () => this.disk?.hasFailed === false,
      wantLinks: () => sim.links.update(self(), sim.names),
      isLinked: (node) => sim.links.isOpen(self(), node),
      send: (node, _, bytes) => sim.links.send(self(), node, bytes),
      log: (message) => sim.log(`${this.name}: ${message}`),
      warn: (message) => sim.log(`${this.name}: ${message}`),
    };
  }

  #machineOf(clock: SimNodeClock): SharedVolumePorts {
    const sim = this.#sim;
    const staged = this.#staged;
    const saved = (): Promise<void> => pause(clock, 1);
    return {
      clock,
      random: createSimRandom(this.#prng),
      openMounts: () =>
        Promise.resolve({
          get all() {
            return [...staged.values()];
          },
          of: (id) => staged.get(id),
          set: (volume) => (staged.set(volume.id, volume), saved()),
          delete: (id) => (staged.delete(id), saved()),
        }),
      mountFuse: async (_, options) => {
        await pause(clock, 5);
        if (options.join() !== 'default_permissions,noatime')
          sim.broke('protocol', `it is mounted with ${options.join()}`);
        if (this.#isStaged) sim.broke('leak', `${this.name} mounts the volume over its last mount`);
        this.#isStaged = true;
        if (this.bound.size > 0) sim.broke('leak', `a Pod on ${this.name} can start on a mount that has ended`);
        this.client = sim.newClient(this);
        return this.client.kernel.device.connection(clock, FUSE_DESCRIPTOR);
      },
      inheritFuse: (descriptor) => this.client!.kernel.device.connection(clock, descriptor),
      setReadAhead: () => Promise.resolve(),
      bind: async (_, path) => {
        await pause(clock, 1);
        this.bound.add(path);
      },
      unmount: async (_, { isLazy }) => {
        await pause(clock, 1);
        this.#isStaged = false;
        // After a lazy unmount, programs keep using the detached mount. Without such programs, the kernel waits for
        // RELEASE to be read, and ends the connection.
        if (!isLazy) await pause(clock, 1);
        if (!isLazy) this.client?.kernel.device.abort();
      },
      unmountUnused: async () => {
        await pause(clock, 5);
        if (sim.isDiskBusy) throw new KontikiError('VOLUME_COMMAND', 'umount failed: target is busy', 'later');
        if (this.disk?.canSync === true && !this.disk.isCutOff()) this.disk.beginSync(() => true)();
        this.#isDiskMounted = false;
      },
      syncFiles: async () => {
        const { disk } = this;
        const complete = disk?.beginSync(() => true);
        await pause(clock, pickRandomValue(this.#prng, MOUNT_MS));
        while (disk?.isCutOff() === true && !disk.hasFailed) await pause(clock, 500);
        if (disk?.canSync === false)
          throw new KontikiError('VOLUME_COMMAND', 'sync failed: Input/output error', 'later');
        complete?.();
      },
      startHome: (settings) => {
        const mount = this.disk;
        if (mount === undefined || !this.#isDiskMounted)
          throw new Error(`${this.name} starts a home without a file system`);
        this.homes = this.homes.filter(({ clock: own }) => !own.revoked);
        if (this.homes.length > 0) sim.broke('protocol', `${this.name} starts a second home`);
        sim.mountsByToken.set(settings.mounted, mount);
        const startMs = pickRandomValue(this.#prng, HOME_START_MS) + this.slowStartMs;
        this.slowStartMs = 0;
        const home = new SimFileServerProcess(settings, {
          mount,
          parent: clock,
          prng: this.#prng,
          startMs,
          checkers: sim,
          limits: sim.limits,
        });
        this.homes.push(home);
        return home;
      },
    };
  }
}
