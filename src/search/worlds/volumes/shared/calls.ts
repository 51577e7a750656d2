/** The system calls of programs on a shared volume, as the checkers record them. */
import type { Ext4Change, Ext4Mount } from './ext4.ts';
import type { SimFuseCaller } from './fuse-device.ts';
import type { SimFuseKernel } from './kernel.ts';

/** One file server process of a shared volume, as the checkers see it. */
export interface FileServerIncarnation {
  readonly mount: Ext4Mount;
  readonly startedMs: number;
  endedMs: number;
  /** True if a fault killed the process, so that it may not have responded to requests that it executed. */
  isKilled: boolean;
  /** The time at which the process last received a frame from each node. */
  readonly heardMs: Map<string, number>;
}

/** One FUSE mount of the volume on a node, from mounting until it ends. */
export class SharedMountClient {
  readonly node: string;
  readonly kernel: SimFuseKernel;
  /** The file systems whose file servers have accepted this client, each with the time. */
  readonly welcomes: { atMs: number; mount: Ext4Mount }[] = [];
  /** The time at which a file server last responded to this client. */
  answeredMs: number;
  /** The value of `answeredMs` before that response. */
  answeredBeforeMs: number;
  /** For each file, the time at which this client was notified that another node had taken its locks. */
  readonly lostMs = new Map<bigint, number>();
  readonly running = new Set<RecordedSyscall>();
  /** Calls that have changed something, and that are not known to be durable. */
  unsynced: RecordedSyscall[] = [];

  constructor(node: string, kernel: SimFuseKernel, nowMs: number) {
    this.node = node;
    this.kernel = kernel;
    this.answeredMs = nowMs;
    this.answeredBeforeMs = nowMs;
  }

  get hasEnded(): boolean {
    return this.kernel.device.isAborted;
  }

  /**
   * Returns true if, by `atMs`, this client had been accepted by a file server with a newer file system than `mount`.
   */
  hadLeft(mount: Ext4Mount, atMs: number): boolean {
    return this.welcomes.some((welcome) => welcome.atMs < atMs && welcome.mount.mountedMs > mount.mountedMs);
  }
}

/** The description of a call that a program declares before making it. */
export interface SyscallIntent {
  what: string;
  /**
   * The effects that the system call must have exactly once if it succeeds, as descriptions that match a change's
   * `forms`.
   */
  must?: readonly string[];
  /** Other effects that the call may have. */
  may?: readonly string[];
  /** The files or folders whose next sync covers the call. */
  changes?: readonly bigint[];
  /** The errors that the file system may return for the call on a healthy disk. */
  errors?: readonly number[];
  /** The open file through which the call is made, and the time at which it was opened. */
  through?: { node: bigint; openedMs: number };
  /** Set if the call is a sync or close of this file, and so must report lost changes. */
  reports?: bigint;
  isClose?: boolean;
  waitsForLock?: boolean;
}

export interface RecordedSyscall extends SimFuseCaller {
  readonly client: SharedMountClient;
  readonly intent: SyscallIntent;
  readonly startMs: number;
  /**
   * The start of the oldest change that was in progress on the node when this call began. The node's caches may not
   * show that change yet.
   */
  readonly sinceMs: number;
  endMs: number;
  /** The error number, or 0 if the call succeeded. */
  errno: number | undefined;
  /** The effects that the system call must have. After a short write there are fewer than it declared. */
  must: readonly string[];
  readonly effects: { form: string; change: Ext4Change; home: FileServerIncarnation }[];
  /** The number of this call's requests that the file system has received. */
  requests: number;
  /** The errors that the file system has returned for this call. */
  readonly refusals: number[];
  /** The kinds of later calls that have failed, which notifies the program that this change may be lost. */
  readonly reportedBy: Set<'sync' | 'close'>;
  /** The kinds of failed calls that this call accounts for, one of each at most. */
  readonly explains: Set<'sync' | 'close'>;
}

export const describeSyscall = ({ client, intent, id, startMs }: RecordedSyscall): string =>
  `${client.node}'s ${intent.what} (call ${id} at ${startMs.toFixed(2)} ms)`;

export type ReportSharedVolumeViolation = (rule: SharedVolumeGuarantee, message: string) => void;
export type SharedVolumeGuarantee =
  | 'coherence'
  | 'effect'
  | 'durability'
  | 'error'
  | 'lock'
  | 'liveness'
  | 'protocol'
  | 'leak'
  | 'caching';
