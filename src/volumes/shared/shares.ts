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
import { spawn, type ChildProcess } from 'node:child_process';
import { randomUUID } from 'node:crypto';
import { writeFile } from 'node:fs/promises';
import type { Socket } from 'node:net';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { Fault, messageOf } from '#src/base/fault.ts';
import * as device from '#src/volumes/process/device.ts';
import { openFuse } from '#src/volumes/process/fuse.ts';
import { bind } from '#src/volumes/process/mount-points.ts';
import { Mounts, type StagedVolume } from '#src/volumes/process/mounts.ts';
import type { VolumeRecord } from '#src/volumes/record.ts';
import { SharedMount, type MountState } from './mount.ts';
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
const [PATIENCE_MS, NO_COPY_MS] = [2000, 1500];
/** Short enough that the kubelet gets the reason before its own timeout. */
const STAGE_MS = 90_000;
const START_MS = 20_000;
const READ_AHEAD_KB = 1024;
/** The time for pending requests before another process takes over. */
const RELEASE_MS = 5000;
/** The whole process has 4 s to end its volumes. */
const STOP_MS = 1000;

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
  child: ChildProcess;
  channel: Socket;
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
  #mounts!: Mounts;
  readonly #used = new Map<string, Used>();
  readonly #homes = new Map<string, Promise<RunningHome>>();
  readonly #running = new Set<string>();
  /** Homes that are stopping. They can be restarted afterwards. */
  readonly #ending = new Map<string, Promise<void>>();
  /** Volumes that are remounted here, and the machines that wait for that. */
  readonly #renewed = new Map<string, RunningHome['clients']>();
  /** Volumes whose file system stayed mounted while this process took over from another one. */
  readonly #mountedBefore = new Map<string, string>();
  #ticking: NodeJS.Timeout | undefined;
  #isStopped = false;

  constructor(folder: string, host: SharesHost) {
    this.#folder = folder;
    this.#host = host;
  }

  async open(): Promise<void> {
    this.#mounts = await Mounts.open(join(this.#folder, 'shared.json'));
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
    return path.startsWith(join(this.#folder, 'homes'));
  }

  // ── the calls of CSI ────────────────────────────────────────────────────────────────────────

  async stage({ id, path, flags }: Pick<StagedVolume, 'id' | 'path' | 'flags'>): Promise<void> {
    let used = this.#used.get(id);
    if (used === undefined || used.hasEnded) {
      await this.#seal(id);
      await device.unmount(path, '-l');
      const descriptor = openFuse();
      // Each Pod's own mount is read-only, so that this one can be unmounted cleanly.
      const known = flags.filter((flag) => flag !== 'ro' && MOUNT_OPTIONS.includes(flag));
      await device.mountFuse(descriptor, path, 'default_permissions', ...known);
      const published = this.#mounts.of(id)?.published ?? [];
      await this.#mounts.set({ id, path, type: 'shared', flags, published });
      used = this.#begin(id, descriptor);
      await used.mount.serve();
    }
    for (const until = performance.now() + STAGE_MS; !used.mount.hasHome; await sleep(20))
      if (performance.now() > until)
        throw new Fault(
          'VOLUME_LATE',
          `no node serves the files of ${id} yet; its last home was ${used.home}`,
          'later',
        );
    await readAhead(path);
  }

  async publish(id: string, path: string, isReadOnly: boolean): Promise<void> {
    const staged = this.#mounts.of(id);
    if (staged === undefined || !this.#used.has(id))
      throw new Fault('VOLUME_UNSTAGED', `the volume ${id} is not staged on this node`, 'later');
    await bind(staged.path, path, { isReadOnly, isFile: false });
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
    await device.unmount(path, ...(used === undefined ? ['-l'] : []));
    if (used !== undefined) await settled([used], RELEASE_MS);
    used?.mount.close();
    this.#used.delete(id);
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
        for (const { path: target, isReadOnly } of published) await bind(path, target, { isReadOnly, isFile: false });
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
    await settled([...this.#used.values()], RELEASE_MS);
    for (const [id, home] of this.#homes) {
      const running = await home.catch(() => undefined);
      if (running === undefined) continue;
      // Other machines say hello to the successor, and ask again for what was not answered.
      await finish(running);
      running.clients.clear();
      this.#mountedBefore.set(id, running.mounted);
      await endOf(running);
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
      if (loop === '') await this.#begin(id, descriptor, files?.mount).mount.serve();
  }

  async stop(): Promise<void> {
    this.#isStopped = true;
    clearInterval(this.#ticking);
    for (const { id, path, published } of this.#mounts.all) {
      // One stuck mount must not block the others, or the remaining writes.
      const failed = (error: unknown): void => this.#host.warn(`failed to unmount ${id}: ${messageOf(error)}`);
      for (const { path: target } of published) await this.#host.seal(id, target).catch(failed);
      await device.unmount(path, '-l').catch(failed);
    }
    // What programs have written here may be on its way to a home here.
    await settled([...this.#used.values()], STOP_MS);
    for (const { mount } of this.#used.values()) mount.close();
    for (const id of this.#homes.keys()) await this.#endHome(id);
  }

  // ── a machine that uses a volume ────────────────────────────────────────────────────────────

  #begin(id: string, descriptor: number, before?: MountState): Used {
    const used: Used = {
      ...{ id, home: undefined, homeSinceMs: 0, heardMs: performance.now(), isSeeking: false, hasEnded: false },
      mount: new SharedMount(descriptor, () => (used.hasEnded = true), before),
    };
    this.#used.set(id, used);
    this.#ticking ??= setInterval(() => this.#tick(), TICK_MS);
    void this.#findHome(used);
    return used;
  }

  #tick(): void {
    const nowMs = performance.now();
    for (const used of this.#used.values()) {
      used.mount.tick(nowMs);
      if (!used.mount.hasHome) continue;
      if (nowMs - used.heardMs > SILENT_MS) this.#lose(used);
      else this.#sendHome(used, frame(FRAME.BEAT));
    }
  }

  #sendHome({ home, id }: Used, bytes: Buffer): void {
    if (home === this.#host.node) this.#toHome(home, id, bytes, (answer) => this.answered(home, id, answer));
    else if (home !== undefined) this.#host.send(home, id, bytes);
  }

  #lose(used: Used): void {
    used.mount.disconnect(performance.now());
    void this.#findHome(used);
  }

  /** From the home of a volume. */
  answered(node: string, id: string, bytes: Buffer): void {
    const used = this.#used.get(id);
    if (used === undefined || used.home !== node) return;
    used.heardMs = performance.now();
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
    const sinceMs = performance.now();
    while (!used.mount.hasHome && !used.hasEnded && !this.#isStopped && this.#used.get(used.id) === used) {
      try {
        await this.#check(used, sinceMs);
      } catch (error) {
        // The caller is told that the volume has no home: another node was faster, or the cluster does not answer.
        if (performance.now() - sinceMs > STAGE_MS) this.#host.log(`${used.id} has no home: ${messageOf(error)}`);
      }
      await sleep(RECONNECT_MS);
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
      [used.home, used.homeSinceMs] = [writer, performance.now()];
      this.#host.wantLinks();
    }
    const isLinked = writer !== undefined && writer !== node && this.#host.isLinked(writer);
    if (isLinked) this.#greet(used);
    const hasCopy = record.copies.some((copy) => copy.node === node && copy.state === 'whole');
    const patienceMs = (hasCopy ? 0 : NO_COPY_MS) + (writer === undefined ? 0 : isLinked ? SILENT_MS : PATIENCE_MS);
    const lostMs = performance.now() - Math.max(sinceMs, used.homeSinceMs);
    if (writer !== node && lostMs < patienceMs) return;
    used.homeSinceMs = performance.now();
    // The cluster refuses this while other nodes still reach the current home. This node may be replaced before the volume is
    // mounted.
    await Promise.race([this.#startHome(used.id, record), sleep(SILENT_MS)]);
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
      ({ clients, channel, finished }) => {
        // Machines ask the next home for it.
        if (finished !== undefined) return;
        if (bytes[0] === FRAME.HELLO) clients.set(from, answer);
        if (bytes[0] === FRAME.BEAT || !clients.has(from)) {
          // Without a hello on this link, it would wait for responses that are never delivered.
          answer(clients.has(from) ? bytes : frame(FRAME.ELSEWHERE));
          return;
        }
        writeTo(channel, from, bytes);
      },
      () => answer(frame(FRAME.ELSEWHERE)),
    );
  }

  /** The link from a node that may use volumes of this home. */
  closed(from: string): void {
    for (const waiting of this.#renewed.values()) waiting.delete(from);
    for (const home of this.#homes.values())
      void home.then(
        ({ clients, channel }) => {
          if (clients.delete(from)) writeTo(channel, from, Buffer.of(CLOSED));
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
    const path = join(this.#folder, 'homes', id);
    // The home updates access times.
    const flags =
      this.#mounts.of(id)?.flags.filter((flag) => MOUNT_OPTIONS.includes(flag) && flag.endsWith('atime')) ?? [];
    await this.#host.stage({ id, path, type: 'ext4', flags });
    const mounted = this.#mountedBefore.get(id) ?? randomUUID();
    this.#mountedBefore.delete(id);
    // There was an earlier home, so machines may hold locks. One that stopped cleanly is no longer the writer.
    const hadHome = writer !== undefined || this.#used.get(id)?.mount.hadHome === true;
    const where = [this.#host.node, this.#used.has(id) ? 'used' : ''];
    const args = ['volumes', '--home', path, mounted, hadHome ? 'again' : 'new', ...where];
    const child = spawn(process.execPath, [...process.execArgv, process.argv[1]!, ...args], {
      stdio: ['ignore', 'ignore', 'inherit', 'pipe'],
      cwd: '/',
    });
    const channel = child.stdio[3] as Socket;
    const running: RunningHome = { path, child, channel, mounted, clients: new Map() };
    const { promise, resolve, reject } = Promise.withResolvers<void>();
    const fail = (why: string): void =>
      reject(new Fault('VOLUME_COMMAND', `the files of ${id} are not served: ${why}`, 'later'));
    const late = setTimeout(() => fail('its process did not start in time'), START_MS);
    child.on('error', ({ message }) => fail(message));
    child.on('exit', (code, signal) => {
      this.#running.delete(id);
      fail(`its process ended with ${signal ?? code}`);
      if (this.#isStopped || this.#ending.has(id)) return;
      // The file system is still mounted, with all that was written.
      this.#mountedBefore.set(id, mounted);
      this.#homes.delete(id);
      for (const answer of running.clients.values()) answer(frame(FRAME.ELSEWHERE));
    });
    channel.on('error', () => undefined);
    readFrom(channel, (client, bytes) => {
      if (bytes[0] === READY) resolve();
      else if (bytes[0] === IDLE) void this.#leave(id);
      else if (bytes[0] === FINISHED) running.finished?.();
      else running.clients.get(client)?.(bytes);
    });
    try {
      await promise;
    } catch (error) {
      child.kill('SIGKILL');
      throw error;
    } finally {
      clearTimeout(late);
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
    if (!this.#isStopped && this.#running.has(id)) void this.#endHome(id, { isCutOff: true });
  }

  /** Stops the home cleanly and restarts it here, so that nothing is lost. Programs that use the files wait meanwhile. */
  async mountAnew(id: string): Promise<void> {
    const running = await this.#homes.get(id)?.catch(() => undefined);
    // Programs continue meanwhile, and then wait only for what they have written since.
    if (running !== undefined) await syncFiles(running.path);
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
    if (home === undefined || this.#ending.has(id)) return;
    const end = async (): Promise<void> => {
      const running = await home.catch(() => undefined);
      if (running === undefined) return;
      if (!isCutOff) await finish(running);
      if (!isAnew) for (const answer of running.clients.values()) answer(frame(FRAME.ELSEWHERE));
      await endOf(running);
      if (isAnew) {
        // An unmount writes nothing while a container still has the file system (device.ts).
        await syncFiles(running.path);
        this.#mountedBefore.set(id, running.mounted);
        await device.unmountUnused(running.path);
      } else await this.#host.unstage(id, running.path);
    };
    const ending = end().catch((error: unknown) => this.#host.log(`${id} is still mounted here: ${messageOf(error)}`));
    this.#ending.set(id, ending);
    await ending;
    this.#homes.delete(id);
    this.#ending.delete(id);
  }
}

async function syncFiles(folder: string): Promise<void> {
  await device.command('sync', ['-f', folder]);
}

/** Raises the read-ahead above FUSE's default, since each request is a round trip to the home. */
async function readAhead(path: string): Promise<void> {
  const point = device.mountPoints().find((one) => one.path === path);
  const setting = `/sys/class/bdi/${point?.device}/read_ahead_kb`;
  // Some containers may not change it.
  await writeFile(setting, String(READ_AHEAD_KB)).catch(() => undefined);
}

/** Waits until all requests are answered, or the timeout. */
async function settled(some: readonly Used[], ms: number): Promise<void> {
  for (const until = performance.now() + ms; some.some(({ mount }) => mount.isBusy) && performance.now() < until;)
    await sleep(1);
}

/** A request that was executed but not answered would be retried, which would duplicate an append. */
async function finish(running: RunningHome): Promise<void> {
  const { child } = running;
  const { promise, resolve } = Promise.withResolvers<void>();
  running.finished = resolve;
  if (child.exitCode !== null || child.signalCode !== null) return;
  child.once('exit', () => resolve());
  writeTo(running.channel, '', Buffer.of(FINISH));
  await Promise.race([promise, sleep(RELEASE_MS, undefined, { ref: false })]);
}

async function endOf({ child }: RunningHome): Promise<void> {
  if (child.exitCode !== null || child.signalCode !== null) return;
  const ended = new Promise((resolve) => child.once('exit', resolve));
  child.kill('SIGKILL');
  // It may wait in the kernel for the bytes of the volume.
  await Promise.race([ended, sleep(START_MS, undefined, { ref: false })]);
}
