/**
 * Shared volumes, which Pods on several nodes use at once. One node is the volume's file server (called its home in the
 * code), and mounts the file system as the replicated volume's writer. All nodes with such Pods, including the file
 * server's node, reach it through a FUSE mount (mount.ts), so that locks and caches behave alike everywhere.
 * Owns: these mounts, and the choice of the file server. It is the first node that uses the volume or, after that node
 * is lost, the first node to replace it.
 *
 * Read next: home-processes.ts (the file servers on this node), protocol.ts (the messages), home.ts with leases.ts and
 * files.ts, mount.ts with cache.ts; src/volumes/process/process.ts (the caller).
 */
import { errorMessageOf, KontikiError } from '#src/base/errors.ts';
import { pause } from '#src/base/loop.ts';
import type { Clock, Timer } from '#src/base/ports/clock.ts';
import type { StagedVolume } from '#src/volumes/process/mounts/mounts.ts';
import { FileServerProcesses } from './home-processes.ts';
import { SHARED_VOLUME_LIMITS, type SharedVolumeLimits } from './limits.ts';
import { SharedVolumeMount, type SharedVolumeMountState } from './mount.ts';
import type { FuseConnection, SharedVolumePorts, SharedVolumesHost, StoredMounts } from './ports.ts';
import { encodeSharedVolumeFrame, SHARED_VOLUME_FRAME } from './protocol.ts';
import { waitForWorkOrTimeout } from './within.ts';

const TICK_MS = 1000;
/** A shared volume's file server that is unresponsive for this long is considered dead. */
const SILENT_MS = 5000;
/** The time between two attempts to reach the shared volume's file server. */
const RECONNECT_MS = 200;
/**
 * How long to wait for a disconnected file server to return before asking the cluster to replace it. A node without a
 * copy waits longer.
 */
const PATIENCE_MS = 2000;
const NO_COPY_MS = 1500;
/** The timeout for staging a volume. It is short enough that the kubelet gets the reason before its own timeout. */
const STAGE_MS = 90_000;
const READ_AHEAD_KB = 1024;
/** How long to wait for pending requests before another process takes over. */
const RELEASE_MS = 5000;
/** The timeout for stopping shared volumes. The whole process has 4 s to shut down its volumes. */
const STOP_MS = 1000;
/** The time between two checks for pending requests. */
const SETTLE_MS = 5;

/** The options that a StorageClass may list in `mountOptions`. */
export const SHARED_MOUNT_OPTIONS: readonly string[] = [
  'ro',
  'noatime',
  'nodiratime',
  'noexec',
  'nosuid',
  'nodev',
  'sync',
];

interface Used {
  id: string;
  mount: SharedVolumeMount;
  /** The node that is, or last was, the shared volume's file server. */
  home: string | undefined;
  /** The time since which the node `home` has been the shared volume's file server, as far as this node knows. */
  homeSinceMs: number;
  /** The time of the last message from the shared volume's file server. */
  heardMs: number;
  isSeeking: boolean;
  hasEnded: boolean;
  /** True until its staging has found a file server. No Pod has the mount before that. */
  isUnserved?: boolean;
}

/** The state of a shared volume that a successor process needs. */
export interface InheritedSharedVolume {
  mount?: SharedVolumeMountState | undefined;
  /** The mount token, if this node is the shared volume's file server and its file system stays mounted. */
  mounted?: string | undefined;
}

interface Held {
  id: string;
  descriptor: number;
  /** '' for a shared volume's FUSE mount. Otherwise a block device, on which a file server's file system may be. */
  device: string;
  files?: InheritedSharedVolume;
}

export class SharedVolumeManager {
  readonly #folder: string;
  readonly #host: SharedVolumesHost;
  readonly #machine: SharedVolumePorts;
  readonly #clock: Clock;
  readonly #limits: SharedVolumeLimits;
  #mounts!: StoredMounts;
  readonly #used = new Map<string, Used>();
  readonly #homes: FileServerProcesses;
  /** Volumes that were in use when the previous process ended, so that other machines may still hold locks. */
  #usedBefore = new Set<string>();
  #ticking: Timer | undefined;
  #isStopped = false;

  constructor(
    folder: string,
    host: SharedVolumesHost,
    machine: SharedVolumePorts,
    limits: SharedVolumeLimits = SHARED_VOLUME_LIMITS,
  ) {
    this.#limits = limits;
    this.#machine = machine;
    this.#clock = machine.clock;
    this.#folder = folder;
    this.#host = host;
    this.#homes = new FileServerProcesses(folder, host, machine, {
      isStopped: () => this.#isStopped,
      isUsed: (id) => this.#used.has(id),
      hadHome: (id) => this.#used.get(id)?.mount.hadHome === true || this.#usedBefore.has(id),
      flagsOf: (id) => this.#mounts.of(id)?.flags.filter((flag) => SHARED_MOUNT_OPTIONS.includes(flag)) ?? [],
    });
  }

  async open(): Promise<void> {
    this.#mounts = await this.#machine.openMounts(`${this.#folder}/shared.json`);
    this.#usedBefore = new Set(this.#mounts.all.map(({ id }) => id));
  }

  has(id: string): boolean {
    return this.#used.has(id) || this.#mounts.of(id) !== undefined;
  }

  /** The nodes that serve the shared volumes in use here, to which this node needs links. */
  get homes(): string[] {
    return [...this.#used.values()].flatMap(({ home }) => home ?? []);
  }

  /**
   * The shared volumes that are being remounted here. This node remains their file server, even while the file system
   * is not mounted.
   */
  get renewed(): string[] {
    return this.#homes.renewed;
  }

  isHomePath(path: string): boolean {
    return this.#homes.isHomePath(path);
  }

  // ── the calls of CSI ────────────────────────────────────────────────────────────────────────

  async stage({ id, path, flags }: Pick<StagedVolume, 'id' | 'path' | 'flags'>, signal?: AbortSignal): Promise<void> {
    // The unmount that follows a cancelled call may have overtaken it.
    signal?.throwIfAborted();
    let used = this.#used.get(id);
    if (used === undefined || used.hasEnded) {
      await this.#seal(id);
      await this.#machine.unmount(path, { isLazy: true });
      // `ro` is applied to each Pod's own mount instead, so that this mount can be unmounted cleanly.
      const known = flags.filter((flag) => flag !== 'ro' && SHARED_MOUNT_OPTIONS.includes(flag));
      const connection = await this.#machine.mountFuse(path, ['default_permissions', ...known]);
      const published = this.#mounts.of(id)?.published ?? [];
      await this.#mounts.set({ id, path, type: 'shared', flags, published });
      used = this.#begin(id, connection);
      used.isUnserved = true;
      await used.mount.serve();
    }
    for (const until = this.#clock.monotonicMs() + STAGE_MS; !used.mount.hasHome; await pause(this.#clock, 20))
      if (this.#clock.monotonicMs() > until || signal?.aborted === true)
        throw new KontikiError(
          'VOLUME_LATE',
          `no node serves the files of ${id} yet; its last home was ${used.home}`,
          'later',
        );
    used.isUnserved = false;
    // Read ahead more than FUSE's default, because each request is a round trip to the shared volume's file server.
    await this.#machine.setReadAhead(path, READ_AHEAD_KB);
  }

  async publish(id: string, path: string, isReadOnly: boolean): Promise<void> {
    const staged = this.#mounts.of(id);
    if (staged === undefined || !this.#used.has(id))
      throw new KontikiError('VOLUME_UNSTAGED', `the volume ${id} is not staged on this node`, 'later');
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
    if (used === undefined || (used.isUnserved === true && !used.mount.hasHome)) {
      // Close it first: umount looks at the root, and that request would wait for a file server.
      used?.mount.close();
      await this.#machine.unmount(path, { isLazy: true });
    } else {
      await this.#machine.unmount(path, { isLazy: false });
      await settled(this.#clock, [used], RELEASE_MS);
      used.mount.close();
    }
    this.#used.delete(id);
    this.#usedBefore.delete(id);
    await this.#mounts.delete(id);
    this.#host.wantLinks();
  }

  // ── start, handover and shutdown of this process ────────────────────────────────────────────

  async #seal(id: string): Promise<void> {
    for (const { path } of this.#mounts.of(id)?.published ?? []) await this.#host.seal(id, path);
  }

  /** Blocks all Pod mount paths, so that no Pod starts on the mounts of a process that has exited. */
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
        this.#host.log(`failed to remount shared volume ${id}: ${errorMessageOf(error)}`);
      }
    };
    await Promise.all(this.#mounts.all.map((staged) => this.#host.inTurn(staged.id, () => mount(staged))));
  }

  get held(): Held[] {
    return [...this.#used.values()].flatMap(({ id, mount, hasEnded }) =>
      hasEnded ? [] : [{ id, descriptor: mount.descriptor, device: '' }],
    );
  }

  /**
   * Prepares a handover: finishes pending requests, sends no more, and fills in what a successor needs besides the
   * descriptors.
   */
  async letGo(held: readonly Held[]): Promise<void> {
    this.#isStopped = true;
    for (const { mount } of this.#used.values()) mount.pause();
    await settled(this.#clock, [...this.#used.values()], RELEASE_MS);
    await this.#homes.letGo();
    for (const one of held)
      one.files =
        one.device === ''
          ? { mount: this.#used.get(one.id)?.mount.handOver() }
          : { mounted: this.#homes.mountedBefore(one.id) };
  }

  /** Resumes after a failed handover. */
  goBack(): void {
    this.#isStopped = false;
    this.#homes.goBack();
    for (const used of this.#used.values()) {
      used.mount.resume();
      this.#lose(used);
    }
  }

  async goOn(inherited: readonly Held[]): Promise<void> {
    for (const { id, files } of inherited) if (files?.mounted !== undefined) this.#homes.inherit(id, files.mounted);
    for (const { id, descriptor, device: loop, files } of inherited)
      if (loop === '') await this.#begin(id, this.#machine.inheritFuse(descriptor), files?.mount).mount.serve();
  }

  async stop(): Promise<void> {
    this.#isStopped = true;
    this.#ticking?.cancel();
    for (const { id, path, published } of this.#mounts.all) {
      // One stuck mount must not block the others, or the remaining writes.
      const failed = (error: unknown): void =>
        this.#host.warn(`failed to unmount volume ${id} at shutdown: ${errorMessageOf(error)}`);
      for (const { path: target } of published) await this.#host.seal(id, target).catch(failed);
      await this.#machine.unmount(path, { isLazy: true }).catch(failed);
    }
    // Wait before closing the mounts, because data written by local programs may still be on its way to a local file
    // server.
    await settled(this.#clock, [...this.#used.values()], STOP_MS);
    for (const { mount } of this.#used.values()) mount.close();
    await this.#homes.stop();
  }

  // ── a machine that uses a volume ────────────────────────────────────────────────────────────

  #begin(id: string, connection: FuseConnection, before?: SharedVolumeMountState): Used {
    const used: Used = {
      id,
      home: undefined,
      homeSinceMs: 0,
      heardMs: this.#clock.monotonicMs(),
      isSeeking: false,
      hasEnded: false,
      mount: new SharedVolumeMount({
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
      else this.#sendHome(used, encodeSharedVolumeFrame(SHARED_VOLUME_FRAME.BEAT));
    }
  }

  #sendHome({ home, id }: Used, bytes: Buffer): void {
    if (home === this.#host.node) this.#homes.received(home, id, bytes, (answer) => this.answered(home, id, answer));
    else if (home !== undefined) this.#host.send(home, id, bytes);
  }

  #lose(used: Used): void {
    used.mount.disconnect(this.#clock.monotonicMs());
    void this.#findHome(used);
  }

  /** Handles a frame from a volume's file server. */
  answered(node: string, id: string, bytes: Buffer): void {
    const used = this.#used.get(id);
    if (used === undefined || used.home !== node) return;
    used.heardMs = this.#clock.monotonicMs();
    if (bytes[0] === SHARED_VOLUME_FRAME.WAIT) used.homeSinceMs = used.heardMs;
    if (bytes[0] === SHARED_VOLUME_FRAME.ELSEWHERE) this.#lose(used);
    else used.mount.receive(bytes, used.heardMs);
  }

  /** Called when the link to a node has opened. Mounts that were waiting for it send their hello. */
  linked(node: string): void {
    for (const used of this.#used.values()) if (used.home === node) this.#greet(used);
  }

  unlinked(node: string): void {
    for (const used of this.#used.values()) if (used.home === node) this.#lose(used);
  }

  #greet(used: Used): void {
    used.mount.connect((bytes) => this.#sendHome(used, bytes));
  }

  /** False once the volume is unmounted. A hello of that mount would end the session of the next one. */
  #isCurrent(used: Used): boolean {
    return !used.hasEnded && this.#used.get(used.id) === used;
  }

  async #findHome(used: Used): Promise<void> {
    if (used.isSeeking) return;
    used.isSeeking = true;
    const sinceMs = this.#clock.monotonicMs();
    while (!used.mount.hasHome && !this.#isStopped && this.#isCurrent(used)) {
      try {
        await this.#check(used, sinceMs);
      } catch (error) {
        // Either another node claimed the volume first, or the cluster does not respond. The loop retries, and logs the
        // error only once the staging timeout has passed.
        if (this.#clock.monotonicMs() - sinceMs > STAGE_MS)
          this.#host.log(`no node is serving the shared volume ${used.id}: ${errorMessageOf(error)}`);
      }
      await pause(this.#clock, RECONNECT_MS);
    }
    used.isSeeking = false;
  }

  async #check(used: Used, sinceMs: number): Promise<void> {
    const { node } = this.#host;
    const record = await this.#host.newest(used.id);
    if (!this.#isCurrent(used)) return;
    const { writer } = record;
    if (writer !== undefined && writer !== used.home) {
      // Another node became the shared volume's file server first, and gets the same timeout as the previous server. A
      // link to it is requested, because otherwise this node would consider it unresponsive forever.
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
    // The cluster rejects this takeover while other nodes still reach the shared volume's current file server. This
    // node may itself be replaced before the volume is mounted.
    await waitForWorkOrTimeout(this.#clock, SILENT_MS, this.#homes.start(used.id, record));
    if (!this.#homes.isRunning(used.id) || !this.#isCurrent(used)) return;
    used.home = node;
    this.#greet(used);
  }

  // ── the file server ─────────────────────────────────────────────────────────────────────────

  /** Handles a frame from a machine that uses a volume. */
  received(from: string, id: string, bytes: Buffer, answer: (frame: Buffer) => void): void {
    this.#homes.received(from, id, bytes, answer);
  }

  /** Called when a link has closed from a node that may use volumes served here. */
  closed(from: string): void {
    this.#homes.closed(from);
  }

  /**
   * Called when the volume's copies reject this node, because another node has become the shared volume's file server.
   */
  diskEnded(id: string): void {
    this.#homes.diskEnded(id);
  }

  mountAnew(id: string): Promise<void> {
    return this.#homes.mountAnew(id);
  }
}

/** Waits until all requests are answered, or until the timeout. */
async function settled(clock: Clock, some: readonly Used[], ms: number): Promise<void> {
  const until = clock.monotonicMs() + ms;
  while (some.some(({ mount }) => mount.isBusy) && clock.monotonicMs() < until) await pause(clock, SETTLE_MS);
}
