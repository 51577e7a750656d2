/** Logs when the clock of this node is wrong, and when it is right again. Nothing else depends on it. */
import { createLoop } from '#src/base/loop.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import type { Log } from '#src/base/ports/log.ts';
import type { Peers } from '#src/base/ports/peers.ts';
import { clockSkewAlarm, medianClockOffsetMs } from '#src/cluster/clocks.ts';

const CLOCK_POLL_MS = 10_000;

/**
 * Returns how far this node's clock is ahead of the majority's, as measured over its peer links; undefined if it
 * reaches no other node.
 */
export const clockAheadMs = (wire: Pick<Peers, 'states'>): number | undefined =>
  medianClockOffsetMs(wire.states().flatMap((peer) => peer.clockAheadMs ?? []));

export interface ClockSkewMonitor {
  start(): void;
  stop(): void;
}

export function createClockSkewMonitor(options: {
  wire: Pick<Peers, 'states'>;
  clock: Clock;
  log: Log;
}): ClockSkewMonitor {
  const { wire, clock } = options;
  const log = options.log.scope('clock');
  let isReported = false;

  function checkClock(): void {
    const alarm = clockSkewAlarm(clockAheadMs(wire));
    if (alarm !== undefined && !isReported) log.warn(alarm);
    if (alarm === undefined && isReported) log.info('the clock of this node agrees with the others again');
    isReported = alarm !== undefined;
  }

  const loop = createLoop({ clock, run: checkClock, pauseMs: CLOCK_POLL_MS });
  return {
    start: () => loop.start(),
    stop: () => loop.stop(),
  };
}
