/**
 * Manages the file servers (called homes in the code) of shared volumes on this node. It mounts their file systems,
 * starts and stops their processes, and passes frames between them and the machines that use them. shares.ts decides
 * when this node becomes a volume's file server.
 *
 * A file server runs in a separate process (`kontiki volumes --home`), because reading the file system blocks on the
 * volume's data, which this process serves.
 */
import { errorMessageOf, KontikiError } from '#src/base/errors.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import type { VolumeRecord } from '#src/volumes/record.ts';
import {
  FILE_SERVER_FRAME_LINK_CLOSED,
  FILE_SERVER_FRAME_IDLE,
  FILE_SERVER_FRAME_READY,
  FILE_SERVER_FRAME_FINISH,
  FILE_SERVER_FRAME_FINISHED,
  FILE_SERVER_FRAME_SESSIONS,
  writeFileServerPipeFrame,
  readFileServerPipeFrames,
} from './home-channel.ts';
import type { FileServerProcess, SharedVolumePorts, SharedVolumesHost } from './ports.ts';
import { encodeSharedVolumeFrame, SHARED_VOLUME_FRAME } from './protocol.ts';
import { waitForWorkOrTimeout } from './within.ts';

const START_MS = 20_000;
const UNSTAGE_RETRY_MS = 5000;
/** The time that a shared volume's file server gets to answer its running requests before it stops. */
const FINISH_MS = 5000;

/** The information that this node's file servers need about the node's own mounts of shared volumes. */
interface OwnMounts {
  /** Whether this process is exiting, or is handing its volumes over to a successor. */
  isStopped(): boolean;
  isUsed(id: string): boolean;
  /** Whether a mount on this node has connected to a file server of the shared volume before. */
  hadHome(id: string): boolean;
  flagsOf(id: string): readonly string[];
}

interface RunningHome {
  path: string;
  child: FileServerProcess;
  mounted: string;
  /** The function that sends responses to each machine. */
  clients: Map<string, (frame: Buffer) => void>;
  /**
   * Set during a clean stop, when the file server accepts no more requests. Called when all running requests are
   * answered.
   */
  finished?: () => void;
}

export class FileServerProcesses {
  readonly #folder: string;
  readonly #host: SharedVolumesHost;
  readonly #machine: SharedVolumePorts;
  readonly #clock: Clock;
  readonly #mounts: OwnMounts;
  readonly #homes = new Map<string, Promise<RunningHome>>();
  readonly #running = new Set<string>();
  /** The volumes whose file server waits for its file system to be mounted, and has no process yet. */
  readonly #staging = new Set<string>();
  /**
   * The file servers that are stopping, keyed by volume. A new file server for the volume can start only after that.
   */
  readonly #ending = new Map<string, Promise<void>>();
  /** The volumes that are being remounted here, with the machines that wait for that. */
  readonly #renewed = new Map<string, RunningHome['clients']>();
  /**
   * The volumes whose file system stayed mounted while this process took over from another, with their mount tokens.
   */
  readonly #mountedBefore = new Map<string, string>();

  constructor(folder: string, host: SharedVolumesHost, machine: SharedVolumePorts, mounts: OwnMounts) {
    this.#folder = folder;
    this.#host = host;
    this.#machine = machine;
    this.#clock = machine.clock;
    this.#mounts = mounts;
  }

  /**
   * The shared volumes that are being remounted here. This node remains their file server while the file system is
   * unmounted.
   */
  get renewed(): string[] {
    return [...this.#renewed.keys()];
  }

  isHomePath(path: string): boolean {
    return path.startsWith(`${this.#folder}/homes`);
  }

  isRunning(id: string): boolean {
    return this.#running.has(id);
  }

  /** Returns the mount token of a shared volume's file system that stayed mounted while no file server was running. */
  mountedBefore(id: string): string | undefined {
    return this.#mountedBefore.get(id);
  }

  /** Takes over a file system that the previous process has left mounted. */
  inherit(id: string, mounted: string): void {
    this.#mountedBefore.set(id, mounted);
  }

  /** Stops all file servers of shared volumes, and leaves their file systems mounted for a successor process. */
  async letGo(): Promise<void> {
    for (const [id, home] of this.#homes) {
      // Mounts are held back until a handover has failed, so waiting for one here would block the handover, and all
      // users of the volume, forever. The successor starts this file server instead.
      if (this.#staging.has(id)) continue;
      const running = await home.catch(() => undefined);
      if (running === undefined) continue;
      // Other machines send a hello to the successor, and repeat their unanswered requests.
      await finish(this.#clock, running);
      running.clients.clear();
      this.#mountedBefore.set(id, running.mounted);
      await endOf(this.#clock, running);
      this.#homes.delete(id);
    }
  }

  /** After a failed handover, unmounts the file systems whose disks have ended meanwhile. */
  goBack(): void {
    for (const id of [...this.#mountedBefore.keys()]) if (!this.#host.isWriter(id)) this.diskEnded(id);
  }

  /** Stops all file servers of shared volumes, and unmounts their file systems. */
  async stop(): Promise<void> {
    for (const id of this.#homes.keys()) await this.#endHome(id);
  }

  /** Handles a frame from a machine that uses a shared volume. */
  received(from: string, id: string, bytes: Buffer, answer: (frame: Buffer) => void): void {
    const waiting = this.#renewed.get(id);
    if (waiting !== undefined) {
      // Only a hello is kept during the remount. The machine retries all other requests afterwards.
      if (bytes[0] === SHARED_VOLUME_FRAME.HELLO) waiting.set(from, answer);
      else if (bytes[0] === SHARED_VOLUME_FRAME.BEAT) answer(bytes);
      else return;
      answer(encodeSharedVolumeFrame(SHARED_VOLUME_FRAME.WAIT));
      return;
    }
    const home = this.#ending.has(id) ? undefined : this.#homes.get(id);
    if (home === undefined) {
      answer(encodeSharedVolumeFrame(SHARED_VOLUME_FRAME.ELSEWHERE));
      // If the shared volume's file server was killed but the volume record still names this node, restart the server.
      if (bytes[0] === SHARED_VOLUME_FRAME.HELLO)
        void this.#host
          .newest(id)
          .then((record) => (record.writer === this.#host.node ? this.start(id, record) : undefined))
          .catch((error: unknown) =>
            this.#host.log(`failed to restart the file server of shared volume ${id}: ${errorMessageOf(error)}`),
          );
      return;
    }
    void home.then(
      ({ clients, child, finished }) => {
        // The shared volume's file server is stopping, so machines will repeat the request with its successor.
        if (finished !== undefined) return;
        if (bytes[0] === SHARED_VOLUME_FRAME.HELLO) clients.set(from, answer);
        if (bytes[0] === SHARED_VOLUME_FRAME.BEAT || !clients.has(from)) {
          // Without a hello on this link, the machine would wait for responses that are never delivered.
          answer(clients.has(from) ? bytes : encodeSharedVolumeFrame(SHARED_VOLUME_FRAME.ELSEWHERE));
          return;
        }
        writeFileServerPipeFrame(child.pipe, from, bytes);
      },
      () => answer(encodeSharedVolumeFrame(SHARED_VOLUME_FRAME.ELSEWHERE)),
    );
  }

  /** Called when a link has closed from a node that may use shared volumes served here. */
  closed(from: string): void {
    for (const waiting of this.#renewed.values()) waiting.delete(from);
    for (const home of this.#homes.values())
      void home.then(
        ({ clients, child }) => {
          if (clients.delete(from))
            writeFileServerPipeFrame(child.pipe, from, Buffer.of(FILE_SERVER_FRAME_LINK_CLOSED));
        },
        () => undefined,
      );
  }

  async start(id: string, record: VolumeRecord): Promise<void> {
    if (this.#mounts.isStopped()) return;
    await this.#ending.get(id);
    const known = this.#homes.get(id);
    if (known !== undefined) {
      await known;
      return;
    }
    const starting = this.#openHome(id, record);
    this.#homes.set(id, starting);
    starting.catch(() => this.#homes.get(id) === starting && this.#homes.delete(id));
    await starting;
  }

  async #openHome(id: string, { writer }: VolumeRecord): Promise<RunningHome> {
    const path = this.#pathOf(id);
    // The atime options apply to the file server's mount, because it updates the access times.
    const flags = this.#mounts.flagsOf(id).filter((flag) => flag.endsWith('atime'));
    if (!this.#host.isWriter(id)) this.#mountedBefore.delete(id);
    // A successor that takes over during the mount must know of it, so that it can unmount.
    const isNew = !this.#mountedBefore.has(id);
    if (isNew) this.#mountedBefore.set(id, this.#machine.random.uuid());
    this.#staging.add(id);
    try {
      await this.#host.stage({ id, path, type: 'ext4', flags });
    } catch (error) {
      if (isNew) this.#mountedBefore.delete(id);
      throw error;
    } finally {
      this.#staging.delete(id);
    }
    if (this.#mounts.isStopped())
      throw new KontikiError(
        'VOLUME_LATE',
        `the files of ${id} are not served: the volume process is stopping`,
        'later',
      );
    const mounted = this.#mountedBefore.get(id) ?? this.#machine.random.uuid();
    // Until the process runs, only this entry tells a successor, or `diskEnded`, that the file system is mounted.
    this.#mountedBefore.set(id, mounted);
    // If the volume had an earlier file server, machines may hold locks. A server that stopped cleanly is no longer
    // recorded as the writer.
    const hadHome = writer !== undefined || this.#mounts.hadHome(id);
    const { node } = this.#host;
    const child = this.#machine.startHome({
      path,
      mounted,
      hasGrace: hadHome,
      node,
      isUsedHere: this.#mounts.isUsed(id),
    });
    const running: RunningHome = { path, child, mounted, clients: new Map() };
    const { promise, resolve, reject } = Promise.withResolvers<void>();
    const fail = (why: string): void =>
      reject(new KontikiError('VOLUME_COMMAND', `the files of ${id} are not served: ${why}`, 'later'));
    const late = this.#clock.after(START_MS, () => fail('its process did not start in time'));
    let isGivenUp = false;
    void child.exited.then((reason) => {
      // The volume's entries may be those of a later file server by now.
      if (isGivenUp) return;
      this.#running.delete(id);
      this.#host.reportSessions?.(id, undefined);
      fail(reason);
      if (this.#mounts.isStopped() || this.#ending.has(id)) return;
      // The file system is still mounted, with everything that was written.
      this.#mountedBefore.set(id, mounted);
      this.#homes.delete(id);
      if (!this.#host.isWriter(id)) this.diskEnded(id);
      for (const answer of running.clients.values()) answer(encodeSharedVolumeFrame(SHARED_VOLUME_FRAME.ELSEWHERE));
    });
    readFileServerPipeFrames(child.pipe, (client, bytes) => {
      if (bytes[0] === FILE_SERVER_FRAME_READY) resolve();
      else if (bytes[0] === FILE_SERVER_FRAME_IDLE) void this.#leave(id);
      else if (bytes[0] === FILE_SERVER_FRAME_FINISHED) running.finished?.();
      else if (bytes[0] === FILE_SERVER_FRAME_SESSIONS)
        this.#host.reportSessions?.(id, bytes.toString('utf8', 1) || undefined);
      else running.clients.get(client)?.(bytes);
    });
    try {
      await promise;
    } catch (error) {
      await endOf(this.#clock, running);
      isGivenUp = true;
      throw error;
    } finally {
      late.cancel();
    }
    this.#mountedBefore.delete(id);
    this.#running.add(id);
    // If the start took long, another node may have become the shared volume's file server meanwhile.
    if (!this.#host.isWriter(id)) this.diskEnded(id);
    return running;
  }

  /** Stops an idle file server, unless the volume is used on this node. */
  async #leave(id: string): Promise<void> {
    if (!this.#mounts.isUsed(id)) await this.#endHome(id);
  }

  /**
   * Called when the volume's copies reject this node, because another node has become the shared volume's file server.
   */
  diskEnded(id: string): void {
    // Unsynced data is lost, so a later mount must get a different mount token.
    const wasKept = this.#mountedBefore.delete(id);
    // During a handover the unmount is left to the successor, or to `goBack`.
    if (this.#mounts.isStopped()) {
      if (wasKept) this.#mountedBefore.set(id, this.#machine.random.uuid());
    } else if (this.#running.has(id)) void this.#endHome(id, { isCutOff: true });
    else if (wasKept && !this.#homes.has(id)) void this.#end(id, () => this.#host.unstage(id, this.#pathOf(id)));
  }

  #pathOf(id: string): string {
    return `${this.#folder}/homes/${id}`;
  }

  /**
   * Stops the shared volume's file server cleanly and restarts it here, so that nothing is lost. Programs that use the
   * files wait meanwhile.
   */
  async mountAnew(id: string): Promise<void> {
    const running = await this.#homes.get(id)?.catch(() => undefined);
    // Sync first while programs keep running, so that they later wait only for what they have written since.
    if (running !== undefined) await this.#machine.syncFiles(running.path);
    const waiting = new Map(running?.clients);
    this.#renewed.set(id, waiting);
    try {
      await this.#endHome(id, { isAnew: true });
      await this.start(id, await this.#host.newest(id));
    } finally {
      this.#renewed.delete(id);
      for (const answer of waiting.values()) answer(encodeSharedVolumeFrame(SHARED_VOLUME_FRAME.ELSEWHERE));
    }
  }

  async #endHome(id: string, { isAnew = false, isCutOff = false } = {}): Promise<void> {
    const home = this.#homes.get(id);
    if (home === undefined) return;
    await this.#end(id, async () => {
      const running = await home.catch(() => undefined);
      if (running === undefined) return;
      if (!isCutOff) await finish(this.#clock, running);
      if (!isAnew)
        for (const answer of running.clients.values()) answer(encodeSharedVolumeFrame(SHARED_VOLUME_FRAME.ELSEWHERE));
      await endOf(this.#clock, running);
      if (isAnew) {
        // Sync explicitly, because an unmount writes nothing while a container still has the file system (device.ts).
        await this.#machine.syncFiles(running.path);
        this.#mountedBefore.set(id, running.mounted);
        await this.#machine.unmountUnused(running.path);
      } else await this.#host.unstage(id, running.path);
    });
  }

  /** Runs a shutdown step. No file server for the volume starts here until `end` is done. */
  async #end(id: string, end: () => Promise<void>): Promise<void> {
    if (this.#ending.has(id)) return;
    const ending = end().catch((error: unknown) => {
      this.#host.log(`failed to unmount volume ${id}: ${errorMessageOf(error)}`);
      this.#clock.after(UNSTAGE_RETRY_MS, () => this.#unstageAgain(id));
    });
    this.#ending.set(id, ending);
    await ending;
    this.#homes.delete(id);
    this.#ending.delete(id);
  }

  /**
   * Retries the unmount of a file server's file system. An unmount fails if this node is replaced as the writer while
   * it syncs, and with the file server gone, nothing else would retry it.
   */
  #unstageAgain(id: string): void {
    if (this.#mounts.isStopped() || this.#homes.has(id)) return;
    this.#mountedBefore.delete(id);
    void this.#end(id, () => this.#host.unstage(id, this.#pathOf(id)));
  }
}

/**
 * Lets a shared volume's file server finish its running requests. A request that was executed but not answered would be
 * retried, which would duplicate an append.
 */
async function finish(clock: Clock, running: RunningHome): Promise<void> {
  const { child } = running;
  const { promise, resolve } = Promise.withResolvers<void>();
  running.finished = resolve;
  if (child.hasExited) return;
  writeFileServerPipeFrame(child.pipe, '', Buffer.of(FILE_SERVER_FRAME_FINISH));
  await waitForWorkOrTimeout(clock, FINISH_MS, Promise.race([promise, child.exited]));
}

async function endOf(clock: Clock, { child }: RunningHome): Promise<void> {
  if (child.hasExited) return;
  child.kill();
  // The killed process may be blocked in the kernel, waiting for the volume's data.
  await waitForWorkOrTimeout(clock, START_MS, child.exited);
}
