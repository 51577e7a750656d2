/**
 * The simulated process of a file server: the real server and its `FileServerOperations`, running on the simulated system calls behind
 * a pipe.
 */
import { ErrnoError } from '#src/base/ports/home-file-system.ts';
import { FileServerOperations } from '#src/volumes/shared/files.ts';
import { FILE_SERVER_FRAME_LINK_CLOSED } from '#src/volumes/shared/home-channel.ts';
import { runSharedVolumeFileServer } from '#src/volumes/shared/home-server.ts';
import type { SharedVolumeLimits } from '#src/volumes/shared/limits.ts';
import type { FileServerPipe, FileServerProcess, FileServerSettings } from '#src/volumes/shared/ports.ts';
import type { FuseRequest } from '#src/volumes/shared/protocol.ts';
import type { RequestSender } from '#src/volumes/shared/request-log.ts';
import type { SimNodeClock } from '#src/sim/clock.ts';
import type { Prng } from '#src/sim/random.ts';
import type { SharedVolumeCallChecker } from './call-checker.ts';
import type { FileServerIncarnation } from './calls.ts';
import type { Ext4Mount } from './ext4.ts';
import type { SharedVolumeCheckers } from './program.ts';
import { SimSystemCalls } from './system-calls.ts';

const PIPE_MS = 0.05;

/** Reports to the checker which system call each effect and each error belongs to. */
class TracedFiles extends FileServerOperations {
  readonly #calls: SharedVolumeCallChecker;
  readonly #home: FileServerIncarnation;

  constructor(
    system: SimSystemCalls,
    calls: SharedVolumeCallChecker,
    home: FileServerIncarnation,
    limits: SharedVolumeLimits,
  ) {
    super(system, limits);
    this.#calls = calls;
    this.#home = home;
  }

  override answer(request: FuseRequest, isDisputed: boolean, sender: RequestSender): Buffer | Promise<Buffer> {
    const call = this.#calls.calls.get(request.gid);
    if (call !== undefined) call.requests += 1;
    else this.#calls.backgroundMs = this.#home.mount.volume.nowMs();
    return this.#trace(request, () => super.answer(request, isDisputed, sender));
  }

  override replay(request: FuseRequest, sender: RequestSender): Buffer | undefined {
    this.#calls.isHomeRecovering = true;
    try {
      return this.#trace(request, () => super.replay(request, sender));
    } finally {
      this.#calls.isHomeRecovering = false;
    }
  }

  override commit(request: FuseRequest): Promise<void> {
    return this.#trace(request, () => super.commit(request));
  }

  #trace<T>(request: FuseRequest, work: () => T): T {
    const refused = (error: unknown): void => {
      if (error instanceof ErrnoError) this.#calls.calls.get(request.gid)?.refusals.push(error.errno);
    };
    this.#calls.executing = { id: request.gid, home: this.#home };
    try {
      const answer = work();
      if (answer instanceof Promise) answer.catch(refused);
      return answer;
    } catch (error) {
      refused(error);
      throw error;
    } finally {
      this.#calls.executing = undefined;
    }
  }
}

/** One direction of the pipe. The reader receives the bytes in different chunks than they were written in. */
class Stream {
  take: ((chunk: Buffer) => void) | undefined;
  readonly #reader: SimNodeClock;
  readonly #prng: Prng;
  readonly #chunks: Uint8Array[] = [];

  constructor(reader: SimNodeClock, prng: Prng) {
    this.#reader = reader;
    this.#prng = prng;
  }

  write(head: Uint8Array, rest: Uint8Array): void {
    if (this.#chunks.push(head, rest) === 2) this.#reader.after(PIPE_MS, () => this.#deliver());
  }

  #deliver(): void {
    const bytes = Buffer.concat(this.#chunks.splice(0));
    for (let at = 0; at < bytes.length;) {
      const end = this.#prng.chance(0.1)
        ? at + 1 + this.#prng.below(this.#prng.chance(0.5) ? 8 : bytes.length)
        : bytes.length;
      this.take?.(bytes.subarray(at, (at = end)));
    }
  }
}

export class SimFileServerProcess implements FileServerProcess {
  readonly pipe: FileServerPipe;
  readonly exited: Promise<string>;
  readonly clock: SimNodeClock;
  readonly life: FileServerIncarnation;
  hasExited = false;
  readonly #exit = Promise.withResolvers<string>();
  readonly #parent: SimNodeClock;
  readonly #checkers: SharedVolumeCheckers;
  #system: SimSystemCalls | undefined;

  constructor(
    settings: FileServerSettings,
    options: {
      mount: Ext4Mount;
      parent: SimNodeClock;
      prng: Prng;
      startMs: number;
      checkers: SharedVolumeCheckers;
      limits: SharedVolumeLimits;
    },
  ) {
    const { mount, parent, prng, checkers, limits } = options;
    const { world, calls, locks } = checkers;
    this.#parent = parent;
    this.#checkers = checkers;
    this.exited = this.#exit.promise;
    this.clock = world.clock({ driftPpm: prng.below(400) - 200 });
    this.life = { mount, startedMs: world.nowMs(), endedMs: Infinity, isKilled: false, heardMs: new Map() };
    const down = new Stream(this.clock, prng);
    const up = new Stream(parent, prng);
    this.pipe = {
      write: (head, rest) => {
        down.write(head, rest);
        if (rest[0]! >= FILE_SERVER_FRAME_LINK_CLOSED || this.clock.paused) return;
        const node = Buffer.from(head).toString('utf8', 6);
        if (world.nowMs() - (this.life.heardMs.get(node) ?? -Infinity) > 2000) locks.noteAbsences();
        this.life.heardMs.set(node, world.nowMs());
      },
      read: (take) => void (up.take = take),
    };
    calls.homes.push(this.life);
    this.clock.after(options.startMs, () => {
      this.#system = new SimSystemCalls(mount, this.clock);
      const pipe: FileServerPipe = {
        write: (head, rest) => up.write(head, rest),
        read: (take) => void (down.take = take),
      };
      calls.isHomeRecovering = true;
      const files = new TracedFiles(this.#system, calls, this.life, limits);
      calls.isHomeRecovering = false;
      runSharedVolumeFileServer(settings, { clock: this.clock, files, pipe, limits });
    });
  }

  kill(): void {
    if (this.clock.revoked) return;
    this.#checkers.locks.noteAbsences();
    // A process that is paused when it is killed has not finished its work.
    this.life.isKilled ||= this.clock.paused;
    this.life.endedMs = this.#checkers.world.nowMs();
    this.clock.revoke();
    this.#system?.closeAll();
    this.#parent.after(1, () => {
      this.hasExited = true;
      this.#exit.resolve('its process ended with SIGKILL');
    });
  }

  /** Kills the file server's process as the result of a fault. */
  crash(): void {
    if (!this.clock.revoked) this.life.isKilled = true;
    this.kill();
  }
}
