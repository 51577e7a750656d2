/**
 * Volumes that Pods on several nodes use at once. One node, the home, mounts the file system as the replicated volume's
 * writer. All nodes with such Pods, including the home, reach it through a FUSE mount (mount.ts), so that locks and caches
 * behave alike everywhere.
 * Owns: these mounts, and the choice of the home: the first node that uses the volume, and after its loss the first to
 * replace it.
 *
 * The home runs in a separate process (`kontiki volumes --home`), since reading the file system blocks on the volume's bytes,
 * which this process serves.
 * Read next: protocol.ts (the messages), home.ts with leases.ts and files.ts, mount.ts with cache.ts;
 * src/volumes/process/process.ts (the caller).
 */
import { Fault, messageOf } from '#src/base/fault.ts';
import { pause } from '#src/base/loop.ts';
import type { Clock, Timer } from '#src/base/ports/clock.ts';
import type { StagedVolume } from '#src/volumes/process/mounts.ts';
import type { VolumeRecord } from '#src/volumes/record.ts';
import { LIMITS, type Limits } from './limits.ts';
import { SharedMount, type MountState } from './mount.ts';
import type { FuseConnection, HomeProcess, SharesMachine, StoredMounts } from './ports.ts';
import { FRAME, frame } from './protocol.ts';
import { CLOSED, IDLE, READY, FINISH, FINISHED, writeTo, readFrom } from './home-channel.ts';

const TICK_MS = 1000;
/** A home that is silent for this long is considered dead. */
const SILENT_MS = 5000;
/** The time between two attempts to reach the home. */
const RECONNECT_MS = 200;
/**
 * A disconnected home may come back. After this time other nodes ask the cluster to replace it; a node without a copy waits
 * longer.
 */
const PATIENCE_MS = 2000;
const NO_COPY_MS = 1500;
/** Short enough that the kubelet gets the reason before its own timeout. */
const STAGE_MS = 90_000;
const START_MS = 20_000;
const UNSTAGE_RETRY_MS = 5000;
const READ_AHEAD_KB = 1024;
/** The time for pending requests before another process takes over. */
const RELEASE_MS = 5000;
/** The whole process has 4 s to end its volumes. */
const STOP_MS = 1000;
/** The time between two checks for pending requests. */
const SETTLE_MS = 5;

/** What a StorageClass may name in `mountOptions`. */
export const MOUNT_OPTIONS: readonly string[] = ['ro', 'noatime', 'nodiratime', 'noexec', 'nosuid', 'nodev', 'sync'];

/** The process that serves the volumes. */
export interface SharesHost {
  readonly node: string;
  /** As the cluster has it now. */
  newest(id: string): Promise<VolumeRecord>;
  /** Becomes the writer, and mounts the file system. */
  stage(volume: Omit<StagedVolume, 'published'>): Promise<void>;
  unstage(id: string, path: string): Promise<void>;
  /** Unmounts a Pod's mount. */
  unbind(id: string, path: string): Promise<void>;
  /** Unmounts it, and blocks its path. */
  seal(id: string, path: string): Promise<void>;
  /** Runs after the CSI calls for this volume that have already started. */
  inTurn(id: string, work: () => Promise<void>): Promise<void>;
  /** No other node has replaced it as the writer. */
  isWriter(id: string): boolean;
  /** Links to these nodes are wanted. */
  wantLinks(): void;
  isLinked(node: string): boolean;
  send(node: string, id: string, data: Uint8Array): void;
  log(message: string): void;
  /** Also logs to the node's log. */
  warn(message: string): void;
}

interface Used {
  id: string;
  mount: SharedMount;
  /** The node that is, or was, the home. */
  home: string | undefined;
  /** It is the home from then on, as far as this node knows. */
  homeSinceMs: number;
  /** The home has said something. */
  heardMs: number;
  isSeeking: boolean;
  hasEnded: boolean;
}

interface RunningHome {
  path: string;
  child: HomeProcess;
  mounted: string;
  /** How to answer each machine. */
  clients: Map<string, (frame: Buffer) => void>;
  /** Set during a clean stop, when it accepts no more requests. Called when all running ones are answered. */
  finished?: () => void;
}

/** What a successor of this process has to know of a volume's files. */
export interface InheritedFiles {
  mount?: MountState | undefined;
  /** The home is here, and its file system stays mounted. */
  mounted?: string | undefined;
}

interface Held {
  id: string;
  descriptor: number;
  /** '': these are files; otherwise a device, on which their home may be. */
  device: string;
  files?: InheritedFiles;
}

export class Shares {
  readonly #folder: string;
  readonly #host: SharesHost;
  readonly #machine: SharesMachine;
  readonly #clock: Clock;
  readonly #limits: Limits;
  #mounts!: StoredMounts;
  readonly #used = new Map<string, Used>();
  readonly #homes = new Map<string, Promise<RunningHome>>();
  readonly #running = new Set<string>();
  /** Homes that are stopping. They can be restarted afterwards. */
  readonly #ending = new Map<string, Promise<void>>();
  /** Volumes that are remounted here, and the machines that wait for that. */
  readonly #renewed = new Map<string, RunningHome['clients']>();
  /** Volumes whose file system stayed mounted while this process took over from another one. */
  readonly #mountedBefore = new Map<string, string>();
  /** Volumes that were in use when the previous process ended, so that other machines may still hold locks. */
  #usedBefore = new Set<string>();
  #ticking: Timer | undefined;
  #isStopped = false;

  constructor(folder: string, host: SharesHost, machine: SharesMachine, limits: Limits = LIMITS) {
    this.#limits = limits;
    this.#machine = machine;
    this.#clock = machine.clock;
    this.#folder = folder;
    this.#host = host;
  }

  async open(): Promise<void> {
    this.#mounts = await this.#machine.openMounts(`${this.#folder}/shared.json`);
    this.#usedBefore = new Set(this.#mounts.all.map(({ id }) => id));
  }

  has(id: string): boolean {
    return this.#used.has(id) || this.#mounts.of(id) !== undefined;
  }

  /** The nodes to which this one needs links. */
  get homes(): string[] {
    return [...this.#used.values()].flatMap(({ home }) => home ?? []);
  }

  /** The home is here, also while its file system is not mounted. */
  get renewed(): string[] {
    return [...this.#renewed.keys()];
  }

  isHomePath(path: string): boolean {
    return path.startsWith(`${this.#folder}/homes`);
  }

  // ── the calls of CSI ────────────────────────────────────────────────────────────────────────

  async stage({ id, path, flags }: Pick<StagedVolume, 'id' | 'path' | 'flags'>): Promise<void> {
    let used = this.#used.get(id);
    if (used === undefined || used.hasEnded) {
      await this.#seal(id);
      await this.#machine.unmount(path, { isLazy: true });
      // Each Pod's own mount is read-only, so that this one can be unmounted cleanly.
      const known = flags.filter((flag) => flag !== 'ro' && MOUNT_OPTIONS.includes(flag));
      const connection = await this.#machine.mountFuse(path, ['default_permissions', ...known]);
      const published = this.#mounts.of(id)?.published ?? [];
      await this.#mounts.set({ id, path, type: 'shared', flags, published });
      used = this.#begin(id, connection);
      await used.mount.serve();
    }
    for (const until = this.#clock.monotonicMs() + STAGE_MS; !used.mount.hasHome; await pause(this.#clock, 20))
      if (this.#clock.monotonicMs() > until)
        throw new Fault(
          'VOLUME_LATE',
          `no node serves the files of ${id} yet; its last home was ${used.home}`,
          'later',
        );
    // More than FUSE's default, since each request is a round trip to the home.
    await this.#machine.setReadAhead(path, READ_AHEAD_KB);
  }

  async publish(id: string, path: string, isReadOnly: boolean): Promise<void> {
    const staged = this.#mounts.of(id);
    if (staged === undefined || !this.#used.has(id))
      throw new Fault('VOLUME_UNSTAGED', `the volume ${id} is not staged on this node`, 'later');
    await this.#machine.bind(staged.path, path, isReadOnly);
    const others = staged.published.filter((other) => other.path !== path);
    await this.#mounts.set({ ...staged, published: [...others, { path, isReadOnly }] });
  }

  async unpublish(id: string, path: string): Promise<void> {
    await this.#host.unbind(id, path);
    const staged = this.#mounts.of(id);
    if (staged !== undefined)
      await this.#mounts.set({ ...staged, published: staged.published.filter((other) => other.path !== path) });
  }

  async unstage(id: string, path: string): Promise<void> {
    const used = this.#used.get(id);
    await this.#machine.unmount(path, { isLazy: used === undefined });
    if (used !== undefined) await settled(this.#clock, [used], RELEASE_MS);
    used?.mount.close();
    this.#used.delete(id);
    this.#usedBefore.delete(id);
    await this.#mounts.delete(id);
    this.#host.wantLinks();
  }

  // ── this process begins and ends ────────────────────────────────────────────────────────────

  async #seal(id: string): Promise<void> {
    for (const { path } of this.#mounts.of(id)?.published ?? []) await this.#host.seal(id, path);
  }

  /** No Pod may start on the mounts of a process that has ended. */
  async sealAll(): Promise<void> {
    for (const { id } of this.#mounts.all) await this.#seal(id);
  }

  /** Remounts the folders of a previous process that was killed. The kubelet restarts their containers. */
  async mountAgain(): Promise<void> {
    const mount = async ({ id, path, flags, published }: StagedVolume): Promise<void> => {
      if (this.#used.has(id) || !this.has(id)) return;
      try {
        await this.stage({ id, path, flags });
        for (const { path: target, isReadOnly } of published) await this.#machine.bind(path, target, isReadOnly);
      } catch (error) {
        this.#host.log(`${id} is not mounted again: ${messageOf(error)}`);
      }
    };
    await Promise.all(this.#mounts.all.map((staged) => this.#host.inTurn(staged.id, () => mount(staged))));
  }

  get held(): Held[] {
    return [...this.#used.values()].flatMap(({ id, mount, hasEnded }) =>
      hasEnded ? [] : [{ id, descriptor: mount.descriptor, device: '' }],
    );
  }

  /** Finishes pending requests and sends no more. Fills in what a successor needs besides the descriptors. */
  async letGo(held: readonly Held[]): Promise<void> {
    this.#isStopped = true;
    for (const { mount } of this.#used.values()) mount.pause();
    await settled(this.#clock, [...this.#used.values()], RELEASE_MS);
    for (const [id, home] of this.#homes) {
      const running = await home.catch(() => undefined);
      if (running === undefined) continue;
      // Other machines say hello to the successor, and ask again for what was not answered.
      await finish(this.#clock, running);
      running.clients.clear();
      this.#mountedBefore.set(id, running.mounted);
      await endOf(this.#clock, running);
      this.#homes.delete(id);
    }
    for (const one of held)
      one.files =
        one.device === ''
          ? { mount: this.#used.get(one.id)?.mount.state }
          : { mounted: this.#mountedBefore.get(one.id) };
  }

  /** Resumes after a failed handover. */
  goBack(): void {
    this.#isStopped = false;
    for (const used of this.#used.values()) {
      used.mount.resume();
      this.#lose(used);
    }
  }

  async goOn(inherited: readonly Held[]): Promise<void> {
    for (const { id, files } of inherited) if (files?.mounted !== undefined) this.#mountedBefore.set(id, files.mounted);
    for (const { id, descriptor, device: loop, files } of inherited)
      if (loop === '') await this.#begin(id, this.#machine.inheritFuse(descriptor), files?.mount).mount.serve();
  }

  async stop(): Promise<void> {
    this.#isStopped = true;
    this.#ticking?.cancel();
    for (const { id, path, published } of this.#mounts.all) {
      // One stuck mount must not block the others, or the remaining writes.
      const failed = (error: unknown): void => this.#host.warn(`failed to unmount ${id}: ${messageOf(error)}`);
      for (const { path: target } of published) await this.#host.seal(id, target).catch(failed);
      await this.#machine.unmount(path, { isLazy: true }).catch(failed);
    }
    // What programs have written here may be on its way to a home here.
    await settled(this.#clock, [...this.#used.values()], STOP_MS);
    for (const { mount } of this.#used.values()) mount.close();
    for (const id of this.#homes.keys()) await this.#endHome(id);
  }

  // ── a machine that uses a volume ────────────────────────────────────────────────────────────

  #begin(id: string, connection: FuseConnection, before?: MountState): Used {
    const used: Used = {
      id,
      home: undefined,
      homeSinceMs: 0,
      heardMs: this.#clock.monotonicMs(),
      isSeeking: false,
      hasEnded: false,
      mount: new SharedMount({
        connection,
        clock: this.#clock,
        random: this.#machine.random,
        limits: this.#limits,
        ended: () => (used.hasEnded = true),
        before,
      }),
    };
    this.#used.set(id, used);
    this.#ticking ??= this.#clock.after(TICK_MS, () => this.#tick());
    void this.#findHome(used);
    return used;
  }

  #tick(): void {
    this.#ticking = this.#clock.after(TICK_MS, () => this.#tick());
    const nowMs = this.#clock.monotonicMs();
    for (const used of this.#used.values()) {
      used.mount.tick(nowMs);
      if (used.isSeeking && !used.mount.hasHome) continue;
      if (nowMs - used.heardMs > SILENT_MS) this.#lose(used);
      else this.#sendHome(used, frame(FRAME.BEAT));
    }
  }

  #sendHome({ home, id }: Used, bytes: Buffer): void {
    if (home === this.#host.node) this.#toHome(home, id, bytes, (answer) => this.answered(home, id, answer));
    else if (home !== undefined) this.#host.send(home, id, bytes);
  }

  #lose(used: Used): void {
    used.mount.disconnect(this.#clock.monotonicMs());
    void this.#findHome(used);
  }

  /** From the home of a volume. */
  answered(node: string, id: string, bytes: Buffer): void {
    const used = this.#used.get(id);
    if (used === undefined || used.home !== node) return;
    used.heardMs = this.#clock.monotonicMs();
    if (bytes[0] === FRAME.WAIT) used.homeSinceMs = used.heardMs;
    if (bytes[0] === FRAME.ELSEWHERE) this.#lose(used);
    else used.mount.receive(bytes, used.heardMs);
  }

  /** The link to a node has opened; mounts that wait for it send their hello. */
  linked(node: string): void {
    for (const used of this.#used.values()) if (used.home === node) this.#greet(used);
  }

  unlinked(node: string): void {
    for (const used of this.#used.values()) if (used.home === node) this.#lose(used);
  }

  #greet(used: Used): void {
    used.mount.connect((bytes) => this.#sendHome(used, bytes));
  }

  async #findHome(used: Used): Promise<void> {
    if (used.isSeeking) return;
    used.isSeeking = true;
    const sinceMs = this.#clock.monotonicMs();
    while (!used.mount.hasHome && !used.hasEnded && !this.#isStopped && this.#used.get(used.id) === used) {
      try {
        await this.#check(used, sinceMs);
      } catch (error) {
        // The caller is told that the volume has no home: another node was faster, or the cluster does not answer.
        if (this.#clock.monotonicMs() - sinceMs > STAGE_MS)
          this.#host.log(`${used.id} has no home: ${messageOf(error)}`);
      }
      await pause(this.#clock, RECONNECT_MS);
    }
    used.isSeeking = false;
  }

  async #check(used: Used, sinceMs: number): Promise<void> {
    const { node } = this.#host;
    const record = await this.#host.newest(used.id);
    const { writer } = record;
    if (writer !== undefined && writer !== used.home) {
      // Another node was faster, and gets the same timeout as the previous home. Without a link to it, this node would
      // consider it silent forever.
      [used.home, used.homeSinceMs] = [writer, this.#clock.monotonicMs()];
      this.#host.wantLinks();
    }
    const isLinked = writer !== undefined && writer !== node && this.#host.isLinked(writer);
    if (isLinked) this.#greet(used);
    const hasCopy = record.copies.some((copy) => copy.node === node && copy.state === 'whole');
    const patienceMs = (hasCopy ? 0 : NO_COPY_MS) + (writer === undefined ? 0 : isLinked ? SILENT_MS : PATIENCE_MS);
    const lostMs = this.#clock.monotonicMs() - Math.max(sinceMs, used.homeSinceMs);
    if (writer !== node && lostMs < patienceMs) return;
    used.homeSinceMs = this.#clock.monotonicMs();
    // The cluster refuses this while other nodes still reach the current home. This node may be replaced before the volume is
    // mounted.
    await within(this.#clock, SILENT_MS, this.#startHome(used.id, record));
    if (!this.#running.has(used.id)) return;
    used.home = node;
    this.#greet(used);
  }

  // ── the home ────────────────────────────────────────────────────────────────────────────────

  /** From a machine that uses a volume. */
  received(from: string, id: string, bytes: Buffer, answer: (frame: Buffer) => void): void {
    this.#toHome(from, id, bytes, answer);
  }

  #toHome(from: string, id: string, bytes: Buffer, answer: (frame: Buffer) => void): void {
    const waiting = this.#renewed.get(id);
    if (waiting !== undefined) {
      // All other requests are retried afterwards.
      if (bytes[0] === FRAME.HELLO) waiting.set(from, answer);
      else if (bytes[0] === FRAME.BEAT) answer(bytes);
      else return;
      answer(frame(FRAME.WAIT));
      return;
    }
    const home = this.#ending.has(id) ? undefined : this.#homes.get(id);
    if (home === undefined) {
      answer(frame(FRAME.ELSEWHERE));
      // It was killed, and is still the home.
      if (bytes[0] === FRAME.HELLO)
        void this.#host
          .newest(id)
          .then((record) => (record.writer === this.#host.node ? this.#startHome(id, record) : undefined))
          .catch((error: unknown) => this.#host.log(`${id} is not served again: ${messageOf(error)}`));
      return;
    }
    void home.then(
      ({ clients, child, finished }) => {
        // Machines ask the next home for it.
        if (finished !== undefined) return;
        if (bytes[0] === FRAME.HELLO) clients.set(from, answer);
        if (bytes[0] === FRAME.BEAT || !clients.has(from)) {
          // Without a hello on this link, it would wait for responses that are never delivered.
          answer(clients.has(from) ? bytes : frame(FRAME.ELSEWHERE));
          return;
        }
        writeTo(child.pipe, from, bytes);
      },
      () => answer(frame(FRAME.ELSEWHERE)),
    );
  }

  /** The link from a node that may use volumes of this home. */
  closed(from: string): void {
    for (const waiting of this.#renewed.values()) waiting.delete(from);
    for (const home of this.#homes.values())
      void home.then(
        ({ clients, child }) => {
          if (clients.delete(from)) writeTo(child.pipe, from, Buffer.of(CLOSED));
        },
        () => undefined,
      );
  }

  async #startHome(id: string, record: VolumeRecord): Promise<void> {
    if (this.#isStopped) return;
    await this.#ending.get(id);
    const known = this.#homes.get(id);
    if (known !== undefined) {
      await known;
      return;
    }
    const starting = this.#openHome(id, record);
    this.#homes.set(id, starting);
    starting.catch(() => this.#homes.delete(id));
    await starting;
  }

  async #openHome(id: string, { writer }: VolumeRecord): Promise<RunningHome> {
    const path = this.#pathOf(id);
    // The home updates access times.
    const flags =
      this.#mounts.of(id)?.flags.filter((flag) => MOUNT_OPTIONS.includes(flag) && flag.endsWith('atime')) ?? [];
    if (!this.#host.isWriter(id)) this.#mountedBefore.delete(id);
    await this.#host.stage({ id, path, type: 'ext4', flags });
    const mounted = this.#mountedBefore.get(id) ?? this.#machine.random.uuid();
    this.#mountedBefore.delete(id);
    // There was an earlier home, so machines may hold locks. One that stopped cleanly is no longer the writer.
    const hadHome = writer !== undefined || this.#used.get(id)?.mount.hadHome === true || this.#usedBefore.has(id);
    const { node } = this.#host;
    const child = this.#machine.startHome({ path, mounted, hasGrace: hadHome, node, isUsedHere: this.#used.has(id) });
    const running: RunningHome = { path, child, mounted, clients: new Map() };
    const { promise, resolve, reject } = Promise.withResolvers<void>();
    const fail = (why: string): void =>
      reject(new Fault('VOLUME_COMMAND', `the files of ${id} are not served: ${why}`, 'later'));
    const late = this.#clock.after(START_MS, () => fail('its process did not start in time'));
    void child.exited.then((reason) => {
      this.#running.delete(id);
      fail(reason);
      if (this.#isStopped || this.#ending.has(id)) return;
      // The file system is still mounted, with all that was written.
      this.#mountedBefore.set(id, mounted);
      this.#homes.delete(id);
      if (!this.#host.isWriter(id)) this.diskEnded(id);
      for (const answer of running.clients.values()) answer(frame(FRAME.ELSEWHERE));
    });
    readFrom(child.pipe, (client, bytes) => {
      if (bytes[0] === READY) resolve();
      else if (bytes[0] === IDLE) void this.#leave(id);
      else if (bytes[0] === FINISHED) running.finished?.();
      else running.clients.get(client)?.(bytes);
    });
    try {
      await promise;
    } catch (error) {
      child.kill();
      throw error;
    } finally {
      late.cancel();
    }
    this.#running.add(id);
    // It took long to start, and others have another home by now.
    if (!this.#host.isWriter(id)) this.diskEnded(id);
    return running;
  }

  /** Nobody uses the volume here or elsewhere. */
  async #leave(id: string): Promise<void> {
    if (!this.#used.has(id)) await this.#endHome(id);
  }

  /** The copies refuse this node, since another one is the home. */
  diskEnded(id: string): void {
    // What was not synced is gone, so a later mount must not pass for the same one.
    const wasKept = this.#mountedBefore.delete(id);
    if (this.#isStopped) return;
    if (this.#running.has(id)) void this.#endHome(id, { isCutOff: true });
    else if (wasKept && !this.#homes.has(id)) void this.#end(id, () => this.#host.unstage(id, this.#pathOf(id)));
  }

  #pathOf(id: string): string {
    return `${this.#folder}/homes/${id}`;
  }

  /** Stops the home cleanly and restarts it here, so that nothing is lost. Programs that use the files wait meanwhile. */
  async mountAnew(id: string): Promise<void> {
    const running = await this.#homes.get(id)?.catch(() => undefined);
    // Programs continue meanwhile, and then wait only for what they have written since.
    if (running !== undefined) await this.#machine.syncFiles(running.path);
    const waiting = new Map(running?.clients);
    this.#renewed.set(id, waiting);
    try {
      await this.#endHome(id, { isAnew: true });
      await this.#startHome(id, await this.#host.newest(id));
    } finally {
      this.#renewed.delete(id);
      for (const answer of waiting.values()) answer(frame(FRAME.ELSEWHERE));
    }
  }

  async #endHome(id: string, { isAnew = false, isCutOff = false } = {}): Promise<void> {
    const home = this.#homes.get(id);
    if (home === undefined) return;
    await this.#end(id, async () => {
      const running = await home.catch(() => undefined);
      if (running === undefined) return;
      if (!isCutOff) await finish(this.#clock, running);
      if (!isAnew) for (const answer of running.clients.values()) answer(frame(FRAME.ELSEWHERE));
      await endOf(this.#clock, running);
      if (isAnew) {
        // An unmount writes nothing while a container still has the file system (device.ts).
        await this.#machine.syncFiles(running.path);
        this.#mountedBefore.set(id, running.mounted);
        await this.#machine.unmountUnused(running.path);
      } else await this.#host.unstage(id, running.path);
    });
  }

  /** No home starts here until `end` is done. */
  async #end(id: string, end: () => Promise<void>): Promise<void> {
    if (this.#ending.has(id)) return;
    const ending = end().catch((error: unknown) => {
      this.#host.log(`${id} is still mounted here: ${messageOf(error)}`);
      this.#clock.after(UNSTAGE_RETRY_MS, () => this.#unstageAgain(id));
    });
    this.#ending.set(id, ending);
    await ending;
    this.#homes.delete(id);
    this.#ending.delete(id);
  }

  /** An unmount fails if this node is replaced while it syncs. Without a home, nothing else would ever ask for it again. */
  #unstageAgain(id: string): void {
    if (this.#isStopped || this.#homes.has(id)) return;
    this.#mountedBefore.delete(id);
    void this.#end(id, () => this.#host.unstage(id, this.#pathOf(id)));
  }
}

/** Waits for the work, but no longer than `ms`. */
async function within(clock: Clock, ms: number, work: Promise<unknown>): Promise<void> {
  const late = Promise.withResolvers<void>();
  const timer = clock.after(ms, late.resolve);
  await Promise.race([work, late.promise]).finally(() => timer.cancel());
}

/** Waits until all requests are answered, or the timeout. */
async function settled(clock: Clock, some: readonly Used[], ms: number): Promise<void> {
  const until = clock.monotonicMs() + ms;
  while (some.some(({ mount }) => mount.isBusy) && clock.monotonicMs() < until) await pause(clock, SETTLE_MS);
}

/** A request that was executed but not answered would be retried, which would duplicate an append. */
async function finish(clock: Clock, running: RunningHome): Promise<void> {
  const { child } = running;
  const { promise, resolve } = Promise.withResolvers<void>();
  running.finished = resolve;
  if (child.hasExited) return;
  writeTo(child.pipe, '', Buffer.of(FINISH));
  await within(clock, RELEASE_MS, Promise.race([promise, child.exited]));
}

async function endOf(clock: Clock, { child }: RunningHome): Promise<void> {
  if (child.hasExited) return;
  child.kill();
  // It may wait in the kernel for the bytes of the volume.
  await within(clock, START_MS, child.exited);
}
