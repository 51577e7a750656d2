/**
 * Moves leadership away from a degraded machine, a broken path or a full disk, and to a voter that writes much faster. Every write waits for
 * the leader's disk and for its round trip to a majority, whereas a slow follower delays only its own clients. A leader that is merely
 * busy stays and reports it, since its work would move with the leadership. The decision is pure; the loop runs on the leader.
 */
import { fanOut } from '#src/base/fan-out.ts';
import { createLoop } from '#src/base/loop.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import type { Log } from '#src/base/ports/log.ts';
import type { RaftMembership, ReplicaStatus } from '#src/consensus/replica/replica.ts';
import { errorMessageOf } from '#src/base/errors.ts';
import { reportOrClearProblem } from '#src/base/problems.ts';
import type { ProblemKind } from '#src/base/ports/problems.ts';
import { nodeNameOfMember } from './member-names.ts';
import type { ReplicaLatencyMeter } from './pace-meter.ts';
import { MEMBER_LIVENESS_MS } from './voters.ts';

/** The latency at which a disk or a link counts as slow: an eighth of the usual election timeout. */
const SLOW_MS = 40;
/** Leadership moves only to a voter whose writes are this many times faster, so that it does not bounce back. */
const TIMES_FASTER = 4;
const CHECK_MS = 2000;
/** The number of checks that must find the leader slow, since a briefly busy disk or link is no reason to move. */
const SLOW_CHECKS = 3;
/** The pause after a check that found no better leader, or after a failed transfer. */
const PAUSE_MS = 30_000;
/** The fraction of the time that a thread must be working to be considered busy. */
const BUSY_SHARE = 0.9;

const BUSY: ProblemKind = {
  part: 'busy-leader',
  effect: 'Requests and rollouts are slow. Leadership stays, since the work would move with it.',
  remedy: 'If this lasts, give the servers more processor time, or make fewer changes at once.',
  afterMs: 20_000,
};

type Pace = Pick<ReplicaStatus, 'self' | 'usualSyncMs' | 'roundTripMs' | 'isDiskFull'> & {
  stalled?: string | undefined;
  /** Why any other healthy voter would be a better leader, as the end of a sentence about this one. */
  handicap?: string | undefined;
};

/**
 * Returns the minimum write latency with this member as leader, or NaN for members of earlier releases, which do not
 * report it.
 */
const writeMs = ({ usualSyncMs, roundTripMs = 0 }: Pace): number =>
  usualSyncMs === undefined ? NaN : Math.max(usualSyncMs, roundTripMs);

const isSlow = (leader: Pace): boolean => writeMs(leader) >= SLOW_MS;

/**
 * Returns the voter with the fastest writes. If the leader is degraded or full, any voter with free space qualifies;
 * otherwise it must be much faster than the leader.
 */
function betterVoter(leader: Pace, others: readonly Pace[]): Pace | undefined {
  const [best] = others
    .filter((one) => one.isDiskFull !== true && one.stalled === undefined)
    .filter(
      (one) =>
        leader.isDiskFull === true || leader.handicap !== undefined || writeMs(one) * TIMES_FASTER <= writeMs(leader),
    )
    .toSorted((a, b) => (writeMs(a) || 0) - (writeMs(b) || 0));
  return best;
}

/** The human-readable reason for the leadership transfer. */
function reasonOf(leader: Pace, best: Pace): string {
  const change = `${nodeNameOfMember(best.self)} leads instead of ${nodeNameOfMember(leader.self)}`;
  if (leader.isDiskFull === true) return `${change}, whose disk is full`;
  if (leader.handicap !== undefined) return `${change}, ${leader.handicap}`;
  const [slow, fast] = [leader, best].map((one) => Math.max(1, Math.round(writeMs(one))));
  const cause = (leader.usualSyncMs ?? 0) >= (leader.roundTripMs ?? 0) ? 'disk is' : 'links are';
  return `${change}, whose ${cause} slow: a write takes ${fast} ms instead of ${slow} ms`;
}

/** Returns a message for each member with a slow disk. */
export function describeSlowMemberDisks(members: readonly Pace[]): string[] {
  const slow = members.filter(({ usualSyncMs = 0 }) => usualSyncMs >= SLOW_MS);
  return slow.map(({ self, usualSyncMs = 0 }) => {
    const name = nodeNameOfMember(self);
    return `${name} has a slow disk: a write usually takes ${Math.round(usualSyncMs)} ms there; 'kontiki doctor' says what helps`;
  });
}

/** Returns the status with `usualSyncMs` corrected to the disk's time alone. */
export function withDiskOnlySyncTime(status: ReplicaStatus, meter: Pick<ReplicaLatencyMeter, 'diskMs'>): ReplicaStatus {
  return status.usualSyncMs === undefined ? status : { ...status, usualSyncMs: meter.diskMs(status.usualSyncMs) };
}

/** Creates a function that returns a description of the load if the thread was busy since its last call. */
export function createEventLoopLoadMeter(clock: Clock): () => string | undefined {
  let last: { atMs: number; busyMs: number } | undefined;
  return () => {
    const before = last;
    last = { atMs: clock.monotonicMs(), busyMs: clock.busyMs?.() ?? 0 };
    if (before === undefined) return undefined;
    const share = (last.busyMs - before.busyMs) / (last.atMs - before.atMs);
    // The text omits the measured value, because every change of the text causes a write to the Node object.
    return share >= BUSY_SHARE ? `the main thread works more than ${BUSY_SHARE * 100} % of the time` : undefined;
  };
}

export interface SlowLeaderMonitor {
  start(): void;
  stop(): void;
}

export function createSlowLeaderMonitor(options: {
  membership: RaftMembership;
  /** Fetches the status of another member. */
  ask: (member: string) => Promise<ReplicaStatus>;
  /** For experiments: only a full disk moves the leadership. */
  keepsSlowLeader?: boolean | undefined;
  /** Whether the disk of this node is full. */
  isDiskFull?: () => boolean;
  /** Whether the verdict on a member's machine is "degraded". */
  isDegraded?: (member: string) => boolean;
  /** Whether a member has no path to one other voter, while the rest reach both. */
  isAtBrokenPath?: (member: string) => boolean;
  /** Returns a description of the client that sends the most requests to this server. */
  culprit?: () => string | undefined;
  meter: Pick<ReplicaLatencyMeter, 'diskMs' | 'linkMs'>;
  clock: Clock;
  log: Log;
  /** Records a decision that was carried out, for operators. */
  note: (reason: string) => Promise<void>;
}): SlowLeaderMonitor {
  const { membership, meter, clock } = options;
  const log = options.log.scope('leader');
  let unsubscribe: (() => void) | undefined;
  let slowLooks = 0;
  /** No leadership transfer is attempted before this time. */
  let restsUntilMs = -Infinity;
  let busyCause = createEventLoopLoadMeter(clock);

  function handicapOf(member: string): string | undefined {
    if (options.isDegraded?.(member) === true) return 'whose machine is degraded';
    return options.isAtBrokenPath?.(member) === true ? 'which has no network path to another voter' : undefined;
  }

  async function checkLeaderSpeed(): Promise<void> {
    const busy = busyCause();
    const culprit = busy && options.culprit?.();
    reportOrClearProblem(log.problems, BUSY, culprit === undefined ? busy : `${busy}; ${culprit}`);
    const handicap = options.keepsSlowLeader === true ? undefined : handicapOf(membership.status().self);
    // Over a bad link a transfer often fails, so it is tried again at once.
    if (clock.monotonicMs() < restsUntilMs && handicap === undefined) return;
    const isFull = options.isDiskFull?.() === true;
    const measured = withDiskOnlySyncTime(membership.status(), meter);
    const roundTripMs = meter.linkMs(measured.roundTripMs ?? 0);
    const status: ReplicaStatus = { ...measured, roundTripMs, ...(isFull ? { isDiskFull: true } : {}) };
    slowLooks = isSlow(status) && options.keepsSlowLeader !== true ? slowLooks + 1 : 0;
    if (!isFull && handicap === undefined && slowLooks < SLOW_CHECKS) return;
    restsUntilMs = clock.monotonicMs() + PAUSE_MS;
    await moveAway({ ...status, handicap });
  }

  async function moveAway(leader: ReplicaStatus & Pace): Promise<void> {
    const fit = leader.voters.filter((id) => {
      if (leader.isDiskFull !== true && handicapOf(id) !== undefined) return false;
      const its = leader.progress[id];
      return id !== leader.self && its?.caughtUp === true && its.lastContactMs <= MEMBER_LIVENESS_MS;
    });
    try {
      // A member that does not respond is not considered as the next leader.
      const { answers } = await fanOut(fit, options.ask);
      const best = betterVoter(
        leader,
        answers.map(({ answer }) => answer),
      );
      if (best === undefined) return;
      await membership.transferLeadership(best.self);
      const reason = reasonOf(leader, best);
      log.info(reason);
      await options.note(reason);
    } catch (error) {
      log.info('failed to transfer leadership away from this node, which has a disk or network problem', {
        error: errorMessageOf(error),
      });
    }
  }

  const loop = createLoop({ clock, run: checkLeaderSpeed, pauseMs: CHECK_MS });

  function end(): void {
    loop.stop();
    slowLooks = 0;
    restsUntilMs = -Infinity;
    busyCause = createEventLoopLoadMeter(clock);
    log.problems.ended(BUSY);
  }

  return {
    start() {
      unsubscribe = membership.onLeadership((term) => {
        end();
        if (term !== undefined) loop.start();
      });
    },
    stop() {
      unsubscribe?.();
      end();
    },
  };
}
