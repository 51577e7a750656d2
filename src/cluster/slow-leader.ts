/**
 * Moves leadership away from a node with a full or slow disk, or slow links: each write waits for the leader's disk and for the way to
 * a majority, while a slow follower holds up nobody. A leader that is only busy stays and reports it, since its work would move
 * with the leadership. The rule is pure; the loop runs on the leader.
 */
import { askEach } from '#src/base/ask-each.ts';
import { createLoop } from '#src/base/loop.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import type { Log } from '#src/base/ports/log.ts';
import type { Membership, ReplicaStatus } from '#src/consensus/replica/replica.ts';
import { messageOf } from '#src/base/fault.ts';
import { observe } from '#src/base/problems.ts';
import type { ProblemKind } from '#src/base/ports/problems.ts';
import { nodeOf } from './member-names.ts';
import type { PaceMeter } from './pace-meter.ts';
import { LIVE_MS } from './voters.ts';

/** A disk or a way is slow when it takes this long: an eighth of the usual election timeout. */
const SLOW_MS = 40;
/** Leadership moves only where writes are this many times faster, so that it does not come back. */
const TIMES_FASTER = 4;
const CHECK_MS = 2000;
/** A disk or a link that is busy for a moment is no reason to move. */
const SLOW_CHECKS = 3;
/** After a look that found no better leader, or a transfer that failed. */
const PAUSE_MS = 30_000;
/** A thread that works for this share of the time is busy. */
const BUSY_SHARE = 0.9;

const BUSY: ProblemKind = {
  part: 'busy-leader',
  effect: 'Requests and rollouts are slow. Leadership stays, since the work would move with it.',
  remedy: 'If this lasts, give the servers more processor time, or make fewer changes at once.',
  afterMs: 20_000,
};

type Pace = Pick<ReplicaStatus, 'self' | 'usualSyncMs' | 'roundTripMs' | 'isDiskFull'> & {
  stalled?: string | undefined;
};

/** The least that a write takes with this leader. Members of earlier releases do not report their pace. */
const writeMs = ({ usualSyncMs, roundTripMs = 0 }: Pace): number =>
  usualSyncMs === undefined ? NaN : Math.max(usualSyncMs, roundTripMs);

const isSlow = (leader: Pace): boolean => writeMs(leader) >= SLOW_MS;

/**
 * The voter with which writes are fastest: instead of a full disk any that has free space, else one that is much faster than
 * this leader.
 */
function betterVoter(leader: Pace, others: readonly Pace[]): Pace | undefined {
  const [best] = others
    .filter((one) => one.isDiskFull !== true && one.stalled === undefined)
    .filter((one) => leader.isDiskFull === true || writeMs(one) * TIMES_FASTER <= writeMs(leader))
    .toSorted((a, b) => (writeMs(a) || 0) - (writeMs(b) || 0));
  return best;
}

/** The human-readable reason for the leadership transfer. */
function reasonOf(leader: Pace, best: Pace): string {
  const change = `${nodeOf(best.self)} leads instead of ${nodeOf(leader.self)}`;
  if (leader.isDiskFull === true) return `${change}, whose disk is full`;
  const [slow, fast] = [leader, best].map((one) => Math.max(1, Math.round(writeMs(one))));
  const cause = (leader.usualSyncMs ?? 0) >= (leader.roundTripMs ?? 0) ? 'disk is' : 'links are';
  return `${change}, whose ${cause} slow: ${fast} ms, not ${slow} ms`;
}

/** A sentence for each slow disk. */
export function slowDisksOf(members: readonly Pace[]): string[] {
  const slow = members.filter(({ usualSyncMs = 0 }) => usualSyncMs >= SLOW_MS);
  return slow.map(({ self, usualSyncMs = 0 }) => {
    const name = nodeOf(self);
    return `${name} has a slow disk: a write usually takes ${Math.round(usualSyncMs)} ms there; 'kontiki doctor' says what helps`;
  });
}

/** The status with the time of the disk alone in `usualSyncMs`. */
export function withDiskTime(status: ReplicaStatus, meter: Pick<PaceMeter, 'diskMs'>): ReplicaStatus {
  return status.usualSyncMs === undefined ? status : { ...status, usualSyncMs: meter.diskMs(status.usualSyncMs) };
}

/** The returned function describes the load since its last call, if the thread was busy. */
export function createBusyMeter(clock: Clock): () => string | undefined {
  let last: { atMs: number; busyMs: number } | undefined;
  return () => {
    const before = last;
    last = { atMs: clock.monotonicMs(), busyMs: clock.busyMs?.() ?? 0 };
    if (before === undefined) return undefined;
    const share = (last.busyMs - before.busyMs) / (last.atMs - before.atMs);
    // The text has no measured figure: each new text is a write to the Node object.
    return share >= BUSY_SHARE ? `the main thread works more than ${BUSY_SHARE * 100} % of the time` : undefined;
  };
}

export interface LeaderWatch {
  start(): void;
  stop(): void;
}

export function createLeaderWatch(options: {
  membership: Membership;
  /** The status of another member. */
  ask: (member: string) => Promise<ReplicaStatus>;
  /** Whether the disk of this node is full. */
  isDiskFull?: () => boolean;
  /** Who causes most requests to this server. */
  culprit?: () => string | undefined;
  meter: Pick<PaceMeter, 'diskMs' | 'linkMs'>;
  clock: Clock;
  log: Log;
  /** Records a decision that was carried out, for operators. */
  note: (reason: string) => Promise<void>;
}): LeaderWatch {
  const { membership, meter, clock } = options;
  const log = options.log.scope('leader');
  let unsubscribe: (() => void) | undefined;
  let slowLooks = 0;
  /** No move is tried before this time. */
  let restsUntilMs = -Infinity;
  let busyCause = createBusyMeter(clock);

  async function look(): Promise<void> {
    const busy = busyCause();
    const culprit = busy && options.culprit?.();
    observe(log.problems, BUSY, culprit === undefined ? busy : `${busy}; ${culprit}`);
    if (clock.monotonicMs() < restsUntilMs) return;
    const isFull = options.isDiskFull?.() === true;
    const measured = withDiskTime(membership.status(), meter);
    const roundTripMs = meter.linkMs(measured.roundTripMs ?? 0);
    const status: ReplicaStatus = { ...measured, roundTripMs, ...(isFull ? { isDiskFull: true } : {}) };
    slowLooks = isSlow(status) ? slowLooks + 1 : 0;
    if (!isFull && slowLooks < SLOW_CHECKS) return;
    restsUntilMs = clock.monotonicMs() + PAUSE_MS;
    await moveAway(status);
  }

  async function moveAway(leader: ReplicaStatus): Promise<void> {
    const fit = leader.voters.filter((id) => {
      const its = leader.progress[id];
      return id !== leader.self && its?.caughtUp === true && its.lastContactMs <= LIVE_MS;
    });
    try {
      // A member that does not answer is no better leader.
      const { answers } = await askEach(fit, options.ask);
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
      log.info('leadership stays where it is, though the disk is full or slow, or the links are', {
        why: messageOf(error),
      });
    }
  }

  const loop = createLoop({ clock, look, pauseMs: CHECK_MS });

  function end(): void {
    loop.stop();
    slowLooks = 0;
    restsUntilMs = -Infinity;
    busyCause = createBusyMeter(clock);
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
