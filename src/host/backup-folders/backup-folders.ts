/**
 * Gives a node the folders of its backups, each through a child process of its own.
 *
 * Such a folder is usually a network share, and a call to a share whose server is away may not return for hours. Node
 * runs all file calls of a process in one pool of four threads, which the Raft log needs too. Four hanging uploads would
 * therefore stop the log, and with it a healthy node. No such call can be cancelled, so the node makes none: the child
 * makes them, and if one misses its deadline the node kills the child and fails all its calls.
 *
 * A killed process may stay until the kernel's call returns. It begins nothing new, but a rename or a removal that it had
 * begun may still happen. Callers see that as they see any failed call, whose outcome is unknown.
 * Such a process says something about the mount on which it hangs, and nothing about a later one at the same path.
 * Read next: folder-process.ts (the child), ../backup-disk.ts (what it does).
 */
import { type ChildProcess, spawn } from 'node:child_process';
import type { Socket } from 'node:net';
import { resolve } from 'node:path';
import { fileURLToPath } from 'node:url';
import type { BackupFolderDisk } from '#src/backups/places/directory-target.ts';
import { onChildProcessExit } from '#src/base/child-process.ts';
import { KontikiError } from '#src/base/errors.ts';
import { PendingCalls } from '#src/base/pending-calls.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import type { DiskFile } from '#src/base/ports/disk.ts';
import type { ProblemKind, Problems } from '#src/base/ports/problems.ts';
import { LOW_MEMORY_V8_FLAGS } from '#src/drivers/companions.ts';
import { readMountinfo } from '#src/drivers/docker/hidden-mounts.ts';
import { FOLDER_DATA_FD, FOLDER_PROTOCOL, type SendFolderData, serveFolderData } from './folder-data.ts';
import { mountIdsOf } from './folder-mount.ts';
import type { FolderAnswer, FolderCall, FolderMessage, FolderMethods } from './folder-process.ts';

export const FOLDER_LIMITS_MS = {
  /** A call that has waited this long is a problem. */
  slow: 30_000,
  /** The deadline of a call that moves no data. For a listing it counts from the last advance. */
  lookup: 120_000,
  /** The deadline of one that does. A dozen packs may share a link, which then needs 160 kB/s. */
  transfer: 600_000,
  /** A process without calls and open files ends after this time. */
  idle: 60_000,
  /** How often these limits are checked. */
  check: 1000,
};
const TRANSFERS: ReadonlySet<keyof FolderMethods> = new Set(['put', 'read', 'write', 'sync', 'close', 'syncDirectory']);
/** The killed processes that may be left on one mount of a folder. The second finds out whether the share is back. */
const KILLED_PER_MOUNT_MAX = 2;
/** All processes, killed or not. Each takes about 40 MB. */
const PROCESSES_MAX = 8;
const OUTPUT_CHARS_MAX = 500;

const FOLDER_HANGS: ProblemKind = {
  part: 'backups',
  effect: 'Backups and restores that use this folder wait or fail. The node itself is not affected.',
  remedy: 'Check the server of that share and the network to it, or mount it again.',
  afterMs: 0,
};

export interface BackupFoldersOptions {
  clock: Clock;
  problems: Problems;
  limitsMs?: typeof FOLDER_LIMITS_MS;
}

interface FolderProcessOptions extends Required<BackupFoldersOptions> {
  /** Returns the machine's table of mounts. */
  mounts: () => string;
}

interface WaitingCall {
  /** When it began or last advanced, on the monotonic clock. */
  sinceMs: number;
  limitMs: number;
  /** The table of mounts when it began. */
  mounts: string;
}

type Call = <M extends keyof FolderMethods>(
  method: M,
  ...args: Parameters<FolderMethods[M]>
) => Promise<Awaited<ReturnType<FolderMethods[M]>>>;

/**
 * All calls throw the errors of a Disk, and BACKUP_PLACE_SILENT. That is not DISK_IO, which would let readers mark an
 * intact file as damaged.
 */
export class BackupFolders {
  readonly #options: FolderProcessOptions;
  /** The processes that have not exited. */
  readonly #processes = new Set<FolderProcess>();
  #isWatching = false;
  /** Is read when needed, and forgotten at each check. Reading it asks no share. */
  #mounts: string | undefined;

  constructor({ limitsMs = FOLDER_LIMITS_MS, ...options }: BackupFoldersOptions) {
    this.#options = { ...options, limitsMs, mounts: () => (this.#mounts ??= readMountinfo('self')) };
  }

  open(folder: string): BackupFolderDisk {
    const call: Call = (method, ...args) => Promise.try(() => this.#process(folder).call(method, args));
    return {
      open: async (path, options = {}) => await this.#process(folder).openFile(path, options),
      put: async (name, bytes) => await this.#process(folder).call('put', [name], bytes),
      exists: (path) => call('exists', path),
      list: (directory) => call('list', directory),
      measure: (paths) => call('measure', paths),
      makeDirectory: (directory) => call('makeDirectory', directory),
      rename: (from, to) => call('rename', from, to),
      remove: (path) => call('remove', path),
      syncDirectory: (directory) => call('syncDirectory', directory),
    };
  }

  /** Finds out which disk a folder is on. `data` is the node's data directory. */
  async inspect(folder: string, data: string): Promise<Awaited<ReturnType<FolderMethods['inspect']>>> {
    return await this.#process(folder).call('inspect', [data]);
  }

  #process(folder: string): FolderProcess {
    const own = [...this.#processes].filter((one) => one.folder === folder);
    const running = own.find(({ endedWhy }) => endedWhy === undefined);
    if (running !== undefined) return running;
    this.#mounts = undefined;
    const hung = own.filter(({ hangsOnCurrentMount }) => hangsOnCurrentMount);
    if (hung.length >= KILLED_PER_MOUNT_MAX) throw silentError(`${folder} still does not answer earlier calls`);
    // A search for backups near a wrong path opens many folders, one after the other.
    if (this.#processes.size >= PROCESSES_MAX / 2) for (const one of this.#processes) one.endIfIdle(0);
    const busy = [...this.#processes].filter(({ endedWhy, hasHung }) => endedWhy === undefined || hasHung);
    if (busy.length >= PROCESSES_MAX) {
      const folders = [...new Set(busy.map((one) => one.folder))].join(', ');
      throw silentError(
        `${folder} is not opened while ${busy.length} processes wait for other folders or earlier mounts: ${folders}`,
      );
    }
    const started: FolderProcess = new FolderProcess(folder, this.#options, () => {
      this.#processes.delete(started);
      this.#report(folder);
    });
    this.#processes.add(started);
    this.#watch();
    return started;
  }

  #watch(): void {
    const { clock, limitsMs } = this.#options;
    if (this.#isWatching) return;
    this.#isWatching = true;
    clock.after(limitsMs.check, () => {
      this.#isWatching = false;
      this.#mounts = undefined;
      for (const one of this.#processes) {
        one.endIfOverdue();
        one.endIfIdle(limitsMs.idle);
        this.#report(one.folder);
      }
      if (this.#processes.size > 0) this.#watch();
    });
  }

  #report(folder: string): void {
    const { problems, limitsMs } = this.#options;
    const own = [...this.#processes].filter((one) => one.folder === folder);
    const isSlow = own.some(({ hangsOnCurrentMount, waitedMs }) => hangsOnCurrentMount || waitedMs >= limitsMs.slow);
    if (isSlow) problems.failed(FOLDER_HANGS, `the folder ${folder} does not answer`, folder);
    else problems.ended(FOLDER_HANGS, folder);
  }
}

const silentError = (message: string): KontikiError => new KontikiError('BACKUP_PLACE_SILENT', message, 'later');

class FolderProcess {
  readonly folder: string;
  /** Set once it takes no more calls. */
  endedWhy: string | undefined;
  /** The call because of which it was killed. */
  #hung: WaitingCall | undefined;
  /** The folder's path, with as many of its links resolved as the child has reported. */
  #path: string;
  readonly #options: FolderProcessOptions;
  readonly #child: ChildProcess;
  readonly #data: Socket | undefined;
  readonly #sendData: SendFolderData | undefined;
  readonly #calls = new PendingCalls();
  readonly #waiting = new Map<number, WaitingCall>();
  #openFiles = 0;
  #usedMs: number;

  constructor(folder: string, options: FolderProcessOptions, exited: () => void) {
    this.folder = folder;
    this.#path = resolve(folder);
    this.#options = options;
    this.#usedMs = options.clock.monotonicMs();
    const main = fileURLToPath(new URL('../../main.ts', import.meta.url));
    this.#child = spawn(process.execPath, [...LOW_MEMORY_V8_FLAGS, main, 'backup-folder'], {
      stdio: ['ignore', 'ignore', 'pipe', 'ipc', 'pipe'],
      serialization: 'advanced',
      // With enough threads, a look into the folder does not wait behind slow uploads.
      env: { ...process.env, NOTIFY_SOCKET: undefined, NODE_OPTIONS: undefined, UV_THREADPOOL_SIZE: '32' },
    });
    this.#child.on('message', (message: FolderMessage) => this.#receive(message));
    const data = this.#child.stdio?.[FOLDER_DATA_FD] as Socket | undefined;
    this.#data = data;
    this.#sendData = data && serveFolderData(data, (id, result) => this.#settle({ id, result }));
    onChildProcessExit(this.#child, OUTPUT_CHARS_MAX, ({ message, status }) => {
      this.#end(`the process for the folder ${folder} has ended: ${message || status}`);
      exited();
    });
    // A hanging child must not keep the node from exiting.
    for (const handle of [this.#child, this.#child.channel, this.#child.stderr as Socket | null, data]) handle?.unref();
  }

  get hasHung(): boolean {
    return this.#hung !== undefined;
  }

  get hangsOnCurrentMount(): boolean {
    return this.#hung !== undefined && this.#isOnCurrentMount(this.#hung);
  }

  /** The longest time for which an unanswered call has not advanced. */
  get waitedMs(): number {
    const nowMs = this.#options.clock.monotonicMs();
    return this.#waiting.values().reduce((most, { sinceMs }) => Math.max(most, nowMs - sinceMs), 0);
  }

  /** `bytes` are what a put writes. They are not copied, so the caller must leave them alone until the call has ended. */
  async call<M extends keyof FolderMethods>(
    method: M,
    args: Parameters<FolderMethods[M]>,
    bytes?: Uint8Array,
  ): Promise<Awaited<ReturnType<FolderMethods[M]>>> {
    const { clock, limitsMs } = this.#options;
    if (this.endedWhy !== undefined) throw silentError(this.endedWhy);
    const result = await this.#calls.call((id) => {
      const limitMs = TRANSFERS.has(method) ? limitsMs.transfer : limitsMs.lookup;
      // A failure to send means that the child has ended, which its exit reports.
      const call: FolderCall = { protocol: FOLDER_PROTOCOL, id, method, folder: this.folder, args };
      this.#child.send(call, () => undefined);
      if (bytes !== undefined) this.#sendData?.(id, bytes);
      this.#waiting.set(id, { sinceMs: clock.monotonicMs(), limitMs, mounts: this.#options.mounts() });
    });
    return result as Awaited<ReturnType<FolderMethods[M]>>;
  }

  /** The file belongs to this process. Once that has ended, its calls fail, and never reach a file of the next one. */
  async openFile(path: string, options: { create?: boolean; readOnly?: boolean }): Promise<DiskFile> {
    const call: Call = (method, ...args) => this.call(method, args);
    const file = await call('open', path, options);
    this.#openFiles += 1;
    return {
      path,
      size: () => call('size', file),
      write: (offset, chunks) => call('write', file, offset, chunks),
      sync: () => call('sync', file),
      read: (offset, length) => call('read', file, offset, length),
      truncate: (size) => call('truncate', file, size),
      close: () => call('close', file).finally(() => (this.#openFiles -= 1)),
    };
  }

  endIfOverdue(): void {
    const { clock, limitsMs } = this.#options;
    for (const call of this.#waiting.values()) {
      const waitedMs = clock.monotonicMs() - call.sinceMs;
      if (waitedMs < limitsMs.slow) continue;
      // The user has given up a mount that is gone. Its calls would hold up the next backup until their deadline.
      const limitMs = this.#isOnCurrentMount(call) ? call.limitMs : limitsMs.slow;
      if (waitedMs < limitMs) continue;
      this.#hung = call;
      this.#end(`the folder ${this.folder} has not answered within ${limitMs / 1000} s`);
      return;
    }
  }

  endIfIdle(idleMs: number): void {
    const isIdle = this.#waiting.size + this.#openFiles === 0;
    if (isIdle && this.#options.clock.monotonicMs() - this.#usedMs >= idleMs) this.#end('it was idle');
  }

  #isOnCurrentMount({ mounts }: WaitingCall): boolean {
    return mountIdsOf(this.#path, mounts) === mountIdsOf(this.#path, this.#options.mounts());
  }

  #receive(message: FolderMessage): void {
    if ('leadsTo' in message) this.#path = message.leadsTo;
    else if ('advanced' in message) {
      const call = this.#waiting.get(message.advanced);
      if (call !== undefined) call.sinceMs = this.#options.clock.monotonicMs();
    } else this.#settle(message);
  }

  #settle(answer: FolderAnswer): void {
    this.#usedMs = this.#options.clock.monotonicMs();
    this.#waiting.delete(answer.id);
    const { id, fault } = answer;
    if (fault === undefined) this.#calls.resolve(id, answer.result);
    else this.#calls.reject(id, new KontikiError(fault.code, fault.message, fault.retry));
  }

  #end(why: string): void {
    if (this.endedWhy !== undefined) return;
    this.endedWhy = why;
    this.#child.kill('SIGKILL');
    // The callers may free their bytes once their calls have failed, so no write may still point at them.
    this.#data?.destroy();
    this.#waiting.clear();
    this.#calls.rejectAll(silentError(why));
  }
}
