/**
 * Checks file locks as programs see them: no two programs hold conflicting locks, and no lock is refused unless another
 * program holds it. A node that the file server has not heard from for long enough may lose its locks, and must then
 * not write under them.
 */
import type { SharedVolumeCallChecker } from './call-checker.ts';
import {
  describeSyscall,
  type RecordedSyscall,
  type SharedMountClient,
  type FileServerIncarnation,
  type ReportSharedVolumeViolation,
} from './calls.ts';
import type { Ext4Change } from './ext4.ts';
import { simFileLabel } from './system-calls.ts';
import type { FaultTimeline } from './trouble.ts';

/** The number of bytes that programs lock. The last byte stands for everything up to the end of the file. */
export const LOCKABLE_BYTE_COUNT = 4;
/**
 * How long a node may be unresponsive before it can lose its locks (documented as "for more than 30 seconds").
 * `GRACE_MS` is how long a new file server waits for the nodes. Both are slightly lower to allow for clock drift.
 */
const SESSION_MS = 29_900;
const GRACE_MS = 9_900;
/** The transit time of an unlock that no program waits for. */
const RELEASE_MS = 50;
/** The time within which a free lock must be granted. */
const GRANT_MS = 500;

export interface SimLockRequest {
  client: SharedMountClient;
  owner: bigint;
  node: bigint;
  kind: 'flock' | 'fcntl';
  first: number;
  last: number;
  isExclusive: boolean;
}

/** A lock on one byte, from its request until its release has returned. */
interface Claim extends Omit<SimLockRequest, 'first' | 'last'> {
  readonly byte: number;
  readonly call: RecordedSyscall;
  /** True while the program relies on the lock. */
  isHeld: boolean;
  endMs: number;
  /** True if the lock's node was unreachable for so long that the file server may have dropped the lock. */
  mayBeLost: boolean;
  /** Since when the lock may be lost. */
  doubtedMs?: number;
  /** The other node's lock that the file server granted in place of this lock. */
  taken?: { by: Claim; home: FileServerIncarnation | undefined };
}

const isOwn = (claim: Claim, wish: Omit<SimLockRequest, 'isExclusive'>): boolean =>
  claim.client === wish.client && claim.owner === wish.owner;
const covers = (claim: Claim, wish: Omit<SimLockRequest, 'isExclusive'>): boolean =>
  claim.node === wish.node && claim.kind === wish.kind && claim.byte >= wish.first && claim.byte <= wish.last;
const conflicts = (claim: Claim, wish: SimLockRequest): boolean =>
  covers(claim, wish) && !isOwn(claim, wish) && (claim.isExclusive || wish.isExclusive);

export class SharedVolumeLockChecker {
  #claims: Claim[] = [];
  /** Files on which a lock may have been dropped. */
  readonly #doubtful = new Set<bigint>();
  readonly #calls: SharedVolumeCallChecker;
  readonly #trouble: FaultTimeline;
  readonly #nowMs: () => number;
  readonly #report: ReportSharedVolumeViolation;

  constructor(parts: {
    calls: SharedVolumeCallChecker;
    trouble: FaultTimeline;
    nowMs: () => number;
    report: ReportSharedVolumeViolation;
  }) {
    this.#calls = parts.calls;
    this.#trouble = parts.trouble;
    this.#nowMs = parts.nowMs;
    this.#report = parts.report;
    parts.calls.applied = (call, change) => this.#applied(call, change);
  }

  #ownedIn(range: Omit<SimLockRequest, 'isExclusive'>): Claim[] {
    return this.#claims.filter((claim) => claim.endMs === Infinity && isOwn(claim, range) && covers(claim, range));
  }

  /**
   * Records a lock request, and returns a function to call with its outcome. If the request fails with a volume error,
   * the lock may or may not be held.
   */
  asked(call: RecordedSyscall, wish: SimLockRequest): (outcome: 'granted' | 'refused' | 'unknown') => void {
    const before = this.#ownedIn(wish);
    // flock(2) releases the old lock first.
    for (const claim of before)
      if (wish.kind === 'flock' || (claim.isExclusive && !wish.isExclusive)) claim.isHeld = false;
    const claims: Claim[] = [];
    for (let byte = wish.first; byte <= wish.last; byte += 1)
      claims.push({ ...wish, byte, call, isHeld: false, endMs: Infinity, mayBeLost: false });
    this.#claims.push(...claims);
    return (outcome) => {
      if (outcome === 'granted') {
        for (const claim of claims) this.#inheritDoubt(claim, before);
        this.#granted(call, wish, claims);
      }
      if (outcome !== 'unknown') for (const claim of outcome === 'granted' ? before : claims) this.#end(claim);
    };
  }

  /**
   * A later file server does not know that the owner's earlier lock was given away, and renews it (docs/reference/shared-volumes.md). The
   * file server that gave it away does know, so a renewal is in doubt only if one has been lost since.
   */
  #inheritDoubt(renewal: Claim, before: readonly Claim[]): void {
    const { doubtedMs } = before.find(({ byte, mayBeLost }) => byte === renewal.byte && mayBeLost) ?? {};
    if (doubtedMs === undefined) return;
    const isLostSince = ({ endedMs, mount }: FileServerIncarnation): boolean =>
      [endedMs, mount.replacedMs].some((ms) => ms >= doubtedMs && ms !== Infinity);
    if (this.#calls.homes.some(isLostSince)) Object.assign(renewal, { mayBeLost: true, doubtedMs });
  }

  #doubt(claim: Claim): void {
    claim.mayBeLost = true;
    claim.doubtedMs ??= this.#nowMs();
  }

  #end(claim: Claim): void {
    claim.isHeld = false;
    claim.endMs = Math.min(claim.endMs, this.#nowMs());
  }

  #granted(call: RecordedSyscall, wish: SimLockRequest, claims: readonly Claim[]): void {
    this.noteAbsences();
    const isLeftBehind = this.#isLeftBehind(wish.client);
    if (isLeftBehind) this.#doubtful.add(wish.node);
    for (const claim of claims) {
      claim.isHeld = true;
      if (isLeftBehind) this.#doubt(claim);
    }
    for (const other of this.#claims) {
      if (!other.isHeld || other.client.hasEnded || !conflicts(other, wish)) continue;
      const claim = claims[other.byte - wish.first]!;
      if (this.#isUnknownToReplacedHome(other, wish.client)) {
        this.#doubt(claim);
        this.#doubtful.add(wish.node);
      }
      if (other.mayBeLost) other.taken = { by: claim, home: this.#calls.homes.at(-1) };
      else if (!claim.mayBeLost)
        this.#report(
          'lock',
          `${describeSyscall(call)} is granted while ${describeSyscall(other.call)} holds byte ${other.byte}`,
        );
    }
  }

  /** Whether a node still uses a replaced file server, and a later one has stopped waiting for it, even one that has ended. */
  #isLeftBehind({ welcomes }: SharedMountClient): boolean {
    const own = welcomes.at(-1)?.mount.mountedMs ?? Infinity;
    return this.#calls.homes.some(
      ({ mount, startedMs, endedMs }) =>
        mount.mountedMs > own && Math.min(endedMs, this.#nowMs()) - startedMs > GRACE_MS,
    );
  }

  /** Whether `client` uses a replaced file server that has stopped waiting for the holder of this lock (docs/reference/shared-volumes.md). */
  #isUnknownToReplacedHome(claim: Claim, { welcomes }: SharedMountClient): boolean {
    const home = this.#calls.homes.findLast(({ mount }) => mount === welcomes.at(-1)?.mount);
    return home !== undefined && home.mount.replacedMs !== Infinity && this.#isAwayFrom(home, claim);
  }

  #isAwayFrom({ startedMs, heardMs }: FileServerIncarnation, { client }: Claim): boolean {
    const lastMs = heardMs.get(client.node);
    return lastMs === undefined ? this.#nowMs() - startedMs > GRACE_MS : this.#nowMs() - lastMs > SESSION_MS;
  }

  /** Records the start of an unlock or close. Returns a function to call when it has succeeded. */
  releasing(range: Omit<SimLockRequest, 'isExclusive'>): () => void {
    const claims = this.#ownedIn(range);
    for (const claim of claims) claim.isHeld = false;
    return () => claims.forEach((claim) => this.#end(claim));
  }

  /**
   * Marks the locks of nodes that have been unreachable for too long. Called before a file server receives from a node,
   * and before a lock is checked.
   */
  noteAbsences(): void {
    for (const home of this.#calls.homes) {
      if (home.endedMs !== Infinity || home.mount.replacedMs !== Infinity) continue;
      for (const claim of this.#claims) {
        if (!this.#isAwayFrom(home, claim) || claim.mayBeLost) continue;
        this.#doubt(claim);
        this.#doubtful.add(claim.node);
      }
    }
  }

  /** Checks a notification to a node that another node has taken its locks on this file. */
  lost(client: SharedMountClient, node: bigint): void {
    if (!this.#doubtful.has(node))
      this.#report(
        'lock',
        `${client.node} is told that it has lost its locks on ${simFileLabel(node)}, but no node was away for long`,
      );
    for (const claim of this.#claims) if (claim.client === client && claim.node === node) this.#doubt(claim);
  }

  #applied(call: RecordedSyscall, { node, mount, isContent }: Ext4Change): void {
    if (!isContent || call.intent.through === undefined || mount.replacedMs !== Infinity) return;
    const isHeld = ({ isHeld: holds, mayBeLost, client }: Claim): boolean =>
      holds && !mayBeLost && !client.hasEnded && !this.#trouble.isCutOffSince(client.node, this.#nowMs() - SESSION_MS);
    for (const { client, node: file, isHeld: relies, taken } of this.#claims) {
      if (client !== call.client || file !== node || !relies || taken === undefined) continue;
      // A later file server learns of the conflict only when the other node claims its lock there (docs/reference/shared-volumes.md).
      const home = this.#calls.executing?.home;
      const isClaimed = isHeld(taken.by) && home?.heardMs.has(taken.by.client.node) === true;
      if (isClaimed || (taken.home === home && !taken.by.mayBeLost))
        this.#report(
          'lock',
          `${describeSyscall(call)} was applied, although ${describeSyscall(taken.by.call)} has taken its lock`,
        );
    }
  }

  #rivals(wish: SimLockRequest, sinceMs: number): Claim[] {
    return this.#claims.filter(
      (claim) => conflicts(claim, wish) && claim.endMs + RELEASE_MS >= sinceMs && !claim.client.hasEnded,
    );
  }

  /**
   * Checks that a refusal had a conflicting holder. A refusal is EAGAIN, an interrupted wait, or a holder named by
   * F_GETLK.
   */
  refused(call: RecordedSyscall, wish: SimLockRequest): void {
    const sinceMs = Math.max(call.startMs, this.#nowMs() - GRANT_MS);
    if (call.intent.waitsForLock === true && sinceMs === call.startMs) return;
    if (sinceMs > this.#trouble.settledMs && this.#rivals(wish, sinceMs).length === 0)
      this.#report('lock', `${describeSyscall(call)} is refused, but nobody has held a conflicting lock`);
  }

  /** Checks an EDEADLK error: some holder must itself be waiting for a lock. */
  deadlocked(call: RecordedSyscall, wish: SimLockRequest): void {
    const waits = ({ client, owner }: Claim): boolean =>
      this.#claims.some(
        (other) =>
          other.client === client &&
          other.owner === owner &&
          other.call.intent.waitsForLock === true &&
          other.call.endMs >= call.startMs,
      );
    if (
      call.startMs > this.#trouble.settledMs &&
      (wish.kind === 'flock' || !this.#rivals(wish, call.startMs).some(waits))
    )
      this.#report('lock', `${describeSyscall(call)} has failed with EDEADLK, but no holder waits`);
  }

  /** Checks an F_GETLK result that found no holder. */
  foundFree(call: RecordedSyscall, wish: SimLockRequest): void {
    this.noteAbsences();
    const holder = this.#claims.find(
      (claim) =>
        claim.isHeld &&
        !claim.mayBeLost &&
        !claim.client.hasEnded &&
        claim.call.endMs < call.startMs &&
        conflicts(claim, wish),
    );
    if (holder !== undefined && !this.#trouble.wasSilenced(call.client.node, call.startMs))
      this.#report('lock', `${describeSyscall(call)} has found no holder, but ${describeSyscall(holder.call)} is one`);
  }

  /** Checks an F_GETLK result that named this range as held. */
  foundHolder(
    call: RecordedSyscall,
    wish: SimLockRequest,
    holder: Pick<SimLockRequest, 'first' | 'last' | 'isExclusive'> & { pid: number },
  ): void {
    // Only a holder on the same node has a pid.
    const isNamed = (claim: Claim): boolean =>
      claim.isExclusive === holder.isExclusive && (claim.client === call.client) === holder.pid > 0;
    const whole = { ...wish, ...holder, isExclusive: true };
    const bytes = new Set(this.#rivals(whole, call.startMs).flatMap((claim) => (isNamed(claim) ? claim.byte : [])));
    const isInTheWay =
      holder.first <= wish.last && holder.last >= wish.first && (holder.isExclusive || wish.isExclusive);
    if (!isInTheWay || (call.startMs > this.#trouble.settledMs && bytes.size <= holder.last - holder.first))
      this.#report(
        'lock',
        `${describeSyscall(call)} has named the holder ${JSON.stringify(holder)}, which is not in its way`,
      );
  }

  /** Forgets old lock records. Called every second. */
  prune(): void {
    const oldMs = this.#nowMs() - 2 * GRANT_MS;
    this.#claims = this.#claims.filter(({ endMs, client }) => endMs > oldMs && !client.hasEnded);
  }
}
