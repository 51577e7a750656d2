/**
 * Checks the system calls that programs make on a shared volume: each call has its intended effect exactly once and no
 * other effect, synced and closed data and all changes of names and attributes are durable, every loss is reported, every error has a cause, and every call returns. "Home"
 * in the code is the volume's file server.
 */
import {
  describeSyscall,
  type RecordedSyscall,
  type SharedMountClient,
  type FileServerIncarnation,
  type SyscallIntent,
  type ReportSharedVolumeViolation,
} from './calls.ts';
import { type Ext4Change, type Ext4Mount, type Ext4Volume, isLostChange } from './ext4.ts';
import { MTIME_BUMP_DESCRIPTION, SIM_ERRNO, simFileLabel } from './system-calls.ts';
import type { FaultTimeline } from './trouble.ts';

/** Without a file server, calls fail after a minute. The value is slightly lower to allow for clock drift. */
const HOMELESS_MS = 59_000;
/** An error reaches the program within this time. */
const AT_ONCE_MS = 1;
/** A link that is cut for longer than this is closed. */
const LINK_MS = 30_000;
/** A call that a running file server does not answer fails after three minutes. */
const ANSWER_MS = 179_000;
/** The time limit for a call on a healthy volume, which waits for a few slow syncs at most. */
const CALL_MS = 4000;
/**
 * The time limit for checking the documented guarantee "Unsynced data follows after 5 to 6 seconds, later on a slow
 * disk."
 */
const SYNCED_MS = 10_000;
const DISK_ERRORS: readonly number[] = [SIM_ERRNO.EIO, SIM_ERRNO.EROFS, SIM_ERRNO.ENOSPC];
/** The effects that would fail or add to themselves if they were repeated. */
const ONCE = /^(make|link|remove|rename|removexattr|append) /;
/** The effects that are durable when their call returns. */
const COMMITTED = /^(make|link|remove|rename|removexattr|setxattr|chmod|chown|times|truncate #)/;
const LOSS_ERRORS: readonly number[] = [...DISK_ERRORS, SIM_ERRNO.ESTALE];

type Effect = RecordedSyscall['effects'][number];

export class SharedVolumeCallChecker {
  readonly calls = new Map<number, RecordedSyscall>();
  readonly homes: FileServerIncarnation[] = [];
  /**
   * The time at which a file server last executed a request that no program made: a sync of all files, or a prefetch.
   */
  backgroundMs = 0;
  /** The request that a file server is currently executing. */
  executing: { id: number; home: FileServerIncarnation } | undefined;
  /** True while a file server may open its request log, and give a new file to its creator for the previous one. */
  isHomeRecovering = false;
  /** Called for each permitted effect of a call. */
  applied: (call: RecordedSyscall, change: Ext4Change) => void = () => undefined;
  readonly #volume: Ext4Volume;
  readonly #trouble: FaultTimeline;
  readonly #report: ReportSharedVolumeViolation;
  /** The last content changes of each file, with the file server that made them. */
  readonly #written = new Map<bigint, Map<SharedMountClient, { call: RecordedSyscall; home: FileServerIncarnation }>>();
  /** The time of each file's last change of content other than an append. */
  readonly #overwrittenMs = new Map<bigint, number>();
  /** The mounts that were changed while they were full, when the file server may have had no space to log a request. */
  readonly #fullMounts = new Set<Ext4Mount>();

  constructor(volume: Ext4Volume, trouble: FaultTimeline, report: ReportSharedVolumeViolation) {
    this.#volume = volume;
    this.#trouble = trouble;
    this.#report = report;
    volume.changed = (change) => this.#changed(change);
  }

  get nextId(): number {
    return this.calls.size + 1;
  }

  begin(client: SharedMountClient, uid: number, intent: SyscallIntent): RecordedSyscall {
    const startMs = this.#volume.nowMs();
    let sinceMs = startMs;
    for (const other of client.running)
      if (other.intent.changes !== undefined) sinceMs = Math.min(sinceMs, other.startMs);
    const call: RecordedSyscall = {
      id: this.nextId,
      uid,
      client,
      intent,
      startMs,
      sinceMs,
      endMs: Infinity,
      errno: undefined,
      must: intent.must ?? [],
      effects: [],
      refusals: [],
      requests: 0,
      reportedBy: new Set(),
      explains: new Set(),
    };
    this.calls.set(call.id, call);
    client.running.add(call);
    if (intent.changes !== undefined) client.unsynced.push(call);
    return call;
  }

  end(call: RecordedSyscall, errno: number): void {
    const { client, intent } = call;
    call.endMs = this.#volume.nowMs();
    call.errno = errno;
    client.running.delete(call);
    if (client.hasEnded) return;
    if (errno !== 0) this.#failed(call, errno);
    else if (!isWriteSyscall(call) && firstMissingSyscallEffect(call, () => true) !== undefined)
      this.#report(
        'effect',
        `${describeSyscall(call)} has succeeded without '${firstMissingSyscallEffect(call, () => true)}'`,
      );
    if (errno === 0 && call.must.length > 0 && call.must.every((form) => COMMITTED.test(form))) this.wroteThrough(call);
    if (errno !== 0 && intent.reports !== undefined)
      for (const earlier of client.unsynced)
        if (earlier.intent.changes!.includes(intent.reports)) earlier.reportedBy.add(reporterOf(intent));
  }

  // ── effects ─────────────────────────────────────────────────────────────────────────────────

  #changed(change: Ext4Change): void {
    if (this.isHomeRecovering && change.forms.some((form) => form === 'chown' || form === 'chmod')) return;
    const call = this.executing && this.calls.get(this.executing.id);
    const form = change.forms.find((one) => call?.intent.must?.includes(one) === true);
    if (change.forms.includes(MTIME_BUMP_DESCRIPTION) && form === undefined && call?.intent.changes !== undefined)
      return;
    if (call === undefined || (form === undefined && !change.forms.some((one) => call.intent.may?.includes(one)))) {
      const cause = call === undefined ? 'no call of a program' : describeSyscall(call);
      return this.#report('effect', `${cause} has caused '${change.forms[0]}'`);
    }
    const { home } = this.executing!;
    const first = call.effects.findLast((effect) => effect.form === form);
    if (first !== undefined && !this.#mayRepeat(call, first, { change, home }))
      this.#report('effect', `${describeSyscall(call)} was executed twice: '${form}'`);
    call.effects.push({ form: form ?? '', change, home });
    if (change.isContent && form?.startsWith('append') !== true) this.#overwrittenMs.set(change.node, change.atMs);
    if (change.mount.usedBytes >= this.#volume.capacityBytes) this.#fullMounts.add(change.mount);
    // A replaced file server may still receive old requests, but none of their effects persists.
    if (change.isContent && change.mount.replacedMs === Infinity) this.#checkOrder(call, change, home);
    this.applied(call, change);
  }

  /**
   * Returns true if a call may be applied twice. Its response must have been lost together with the file server's process,
   * and either a repetition is harmless, or only one of the two effects lasts.
   */
  #mayRepeat(call: RecordedSyscall, first: Effect, second: Omit<Effect, 'form'>): boolean {
    // A replaced file server can no longer commit. It forgets such a request with its session, and nothing that it does lasts.
    if (first.home === second.home)
      return second.home.mount.replacedMs < Infinity && this.#trouble.wasSilenced(call.client.node, call.startMs);
    if (ONCE.test(first.form) && this.#isLogged(call, first) && !isLostChange(second.change)) return false;
    // A file server holds a disk error back, such as that of a commit, and may stop meanwhile.
    if (call.refusals.some((errno) => DISK_ERRORS.includes(errno))) return true;
    // A write that its node has acknowledged is resent until the sync that covers it has been answered.
    const isBeingSynced = call.client.running.values().some(({ intent }) => intent.reports === first.change.node);
    if (isWriteSyscall(call) && call.endMs <= first.change.atMs && isBeingSynced) return true;
    const isSameMount = first.home.mount === second.home.mount;
    return first.home.isKilled || !isSameMount || this.#trouble.wasSilenced(call.client.node, call.startMs);
  }

  /** Returns true if the next file server must know of this effect. */
  #isLogged(call: RecordedSyscall, { change }: Effect): boolean {
    if (isLostChange(change) || call.refusals.length > 0 || this.#fullMounts.has(change.mount)) return false;
    // An append is recognized by its data, all of which must still be there.
    const isWhole = firstMissingSyscallEffect(call, (one) => !isLostChange(one)) === undefined;
    return !change.isContent || (isWhole && (this.#overwrittenMs.get(change.node) ?? -1) < change.atMs);
  }

  /** Checks that a write that was acknowledged on its node does not overwrite what other nodes have written since. */
  #checkOrder(call: RecordedSyscall, { node }: Ext4Change, home: FileServerIncarnation): void {
    const last =
      this.#written.get(node) ?? new Map<SharedMountClient, { call: RecordedSyscall; home: FileServerIncarnation }>();
    this.#written.set(node, last.set(call.client, { call, home }));
    if (call.errno !== 0) return;
    const isSilenced = this.#trouble.wasSilenced(call.client.node, call.startMs);
    for (const [client, other] of last)
      if (client.node !== call.client.node && other.call.startMs > call.endMs && other.home.mount === home.mount)
        if (other.home === home || !isSilenced)
          this.#report(
            'coherence',
            `${describeSyscall(call)} was applied after the later ${describeSyscall(other.call)}`,
          );
  }

  // ── errors ──────────────────────────────────────────────────────────────────────────────────

  #failed(call: RecordedSyscall, errno: number): void {
    if (!this.#hasCause(call, errno))
      return this.#report('error', `${describeSyscall(call)} has failed with errno ${errno} for no reason`);
    const isRefusal = call.intent.errors?.includes(errno) === true;
    const lasting = call.effects.find(
      (effect) => ONCE.test(effect.form) && !isLostChange(effect.change) && !this.#fullMounts.has(effect.change.mount),
    );
    if (isRefusal && lasting !== undefined && !call.refusals.some((one) => DISK_ERRORS.includes(one)))
      this.#report('effect', `${describeSyscall(call)} has failed with errno ${errno} after '${lasting.form}'`);
    const done = call.effects.find(({ form }) => form !== '');
    if (
      done !== undefined &&
      done.home === this.homes.at(-1) &&
      done.home.endedMs === Infinity &&
      !DISK_ERRORS.includes(errno)
    )
      if (!this.homes.some((home) => home !== done.home && home.endedMs > call.startMs))
        this.#report('effect', `${describeSyscall(call)} has failed with errno ${errno} after '${done.form}'`);
  }

  #hasCause(call: RecordedSyscall, errno: number): boolean {
    const { client, intent, endMs } = call;
    const { through, errors = [] } = intent;
    // Refused locks are checked by the lock checker.
    if (errors.includes(errno) && (call.refusals.includes(errno) || intent.waitsForLock !== undefined)) return true;
    if (DISK_ERRORS.includes(errno) && call.refusals.includes(errno)) return true;
    if (
      errno === SIM_ERRNO.ESTALE &&
      call.refusals.includes(errno) &&
      (through === undefined || this.#mayVanish(client, through))
    )
      return true;
    // The last response may have been delayed in a cut link, and may have arrived after the node had stopped waiting
    // for the shared volume's file server.
    const heldMs = this.#trouble.wasSilenced(client.node, endMs - HOMELESS_MS) ? LINK_MS : 0;
    // A node that wakes from a pause may give a call up, and read a waiting response before the program sees the error.
    const answeredMs = endMs - client.answeredMs < AT_ONCE_MS ? client.answeredBeforeMs : client.answeredMs;
    if (errno === SIM_ERRNO.EIO && (endMs - answeredMs > HOMELESS_MS - heldMs || endMs - call.startMs > ANSWER_MS))
      return true;
    if (errno === SIM_ERRNO.EIO && client.lostMs.has(through?.node ?? intent.changes?.[0] ?? 0n)) return true;
    if (intent.reports === undefined || !LOSS_ERRORS.includes(errno)) return false;
    const doubtful = client.unsynced.find(
      (earlier) =>
        !earlier.explains.has(reporterOf(intent)) &&
        earlier.intent.changes!.includes(intent.reports!) &&
        this.#isInDoubt(earlier),
    );
    doubtful?.explains.add(reporterOf(intent));
    return doubtful !== undefined;
  }

  /**
   * Returns true if an open, deleted file may vanish. Such a file exists only in the file server's process, and only
   * while the server tracks the node.
   */
  #mayVanish(client: SharedMountClient, { openedMs }: { openedMs: number }): boolean {
    const isNewHome = this.homes.some(
      ({ endedMs, mount }) => Math.min(endedMs, mount.replacedMs) < Infinity && endedMs > openedMs - 6000,
    );
    return isNewHome || this.#trouble.wasSilenced(client.node, openedMs);
  }

  /** Returns true if the node cannot know that this change is durable. */
  #isInDoubt(call: RecordedSyscall): boolean {
    const { client, effects, refusals } = call;
    const nowMs = this.#volume.nowMs();
    if (effects.some(({ change }) => client.hadLeft(change.mount, nowMs + 1))) return true;
    // An open that may create a file is uncertain even if the file existed, because the node does not learn whether it
    // created the file.
    if (!isWriteSyscall(call)) return client.welcomes.some(({ mount }) => mount.mountedMs > call.startMs);
    const isCutShort = firstMissingSyscallEffect(call, () => true) !== undefined && effects.length > 0;
    return refusals.length > 0 || isCutShort || this.#trouble.wasSilenced(client.node, call.startMs);
  }

  // ── durability ──────────────────────────────────────────────────────────────────────────────

  /** Returns this node's earlier changes that a sync or close must cover. */
  #coveredBy({ client, intent, startMs }: RecordedSyscall): RecordedSyscall[] {
    // A CREATE of an existing file changes that file, not its folder.
    const isElsewhere = ({ effects }: RecordedSyscall): boolean =>
      effects.some(({ change }) => change.isContent && change.node !== intent.reports);
    return client.unsynced.filter(
      (call) =>
        call.errno === 0 &&
        call.endMs < startMs &&
        !call.reportedBy.has('sync') &&
        !call.reportedBy.has(reporterOf(intent)) &&
        !isElsewhere(call) &&
        call.intent.changes!.includes(intent.reports!),
    );
  }

  /** Checks a sync or a close that has succeeded. */
  synced(sync: RecordedSyscall): void {
    for (const call of this.#coveredBy(sync)) {
      const form = firstMissingSyscallEffect(call, ({ isDurable }) => isDurable);
      if (form !== undefined)
        this.#report(
          'durability',
          `${describeSyscall(sync)} has succeeded, but '${form}' of ${describeSyscall(call)} is not durable`,
        );
    }
  }

  /** Checks that a call, such as a write with O_DSYNC, is durable when it returns. */
  wroteThrough(call: RecordedSyscall): void {
    const form = firstMissingSyscallEffect(call, ({ isDurable }) => isDurable);
    if (form !== undefined)
      this.#report('durability', `${describeSyscall(call)} has returned, but '${form}' is not durable`);
  }

  /** Runs the periodic checks for a client. Called every second. */
  check(client: SharedMountClient): void {
    const nowMs = this.#volume.nowMs();
    const recoveredMs = this.#trouble.recoveredMs(client.node);
    for (const call of client.running)
      if (call.intent.waitsForLock !== true && nowMs - Math.max(call.startMs, recoveredMs) > CALL_MS)
        this.#report('liveness', `${describeSyscall(call)} has not returned at ${nowMs.toFixed(0)} ms`);
    const dueMs = nowMs - SYNCED_MS;
    if (dueMs < this.#trouble.settledMs) return;
    client.unsynced = client.unsynced.filter((call) => {
      if (call.endMs > dueMs || this.#isInDoubt(call)) return true;
      const form = call.errno === 0 ? firstMissingSyscallEffect(call, ({ isDurable }) => isDurable) : undefined;
      if (form !== undefined)
        this.#report(
          'durability',
          `'${form}' of ${describeSyscall(call)} on ${simFileLabel(call.intent.changes![0]!)} is not durable after ${SYNCED_MS} ms`,
        );
      return false;
    });
  }
}

const reporterOf = ({ isClose }: SyscallIntent): 'sync' | 'close' => (isClose === true ? 'close' : 'sync');

/** Returns true for a write. Only writes may be acknowledged before the file server has them. */
export const isWriteSyscall = ({ intent }: RecordedSyscall): boolean => intent.must?.[0]?.startsWith('write') === true;

/** Returns the first required effect of a system call for which `counts` accepts no matching change. */
export const firstMissingSyscallEffect = (
  { must, effects }: RecordedSyscall,
  counts: (change: Ext4Change) => boolean,
): string | undefined => must.find((form) => !effects.some((effect) => effect.form === form && counts(effect.change)));
