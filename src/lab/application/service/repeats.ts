/** Decides whether a fault must be injected into a service again, because one result is inconclusive. Pure. */
import { stopsPods } from '../schedule.ts';
import type { ApplicationRun } from '../testbed.ts';
import { costOfFault, hasAccidentGoal, isCloseCall } from './costs.ts';
import type { ServiceGoal } from './service.ts';

/** A Pod that is gone this soon has stopped serving while its Service still had it. */
const QUICK_STOP_MS = 2000;

/** Returns the reason to play a fault `plays` times. */
export function whyPlayAgain(goal: ServiceGoal, run: ApplicationRun, at: number, plays: number): string | undefined {
  const fault = run.faults[at]!;
  const { kind, target, forMs } = fault.entry.request;
  const cost = costOfFault(goal, run, at);
  // A proxy may avoid a Pod for some seconds after its start, and the counters of packets can be older than that.
  const hasWaited = cost.failed > 0 || cost.latencyMs['p99']! >= Math.min(forMs, goal.timeoutMs) / 4;
  if (kind === 'pause' && fault.hadNoTraffic === undefined && !hasWaited)
    return 'no request has waited for the frozen Pod';
  if (hasAccidentGoal(goal, fault)) return undefined;
  if (isCloseCall(goal, cost, plays)) return 'the result is within one request of the goal';
  // A stop races with the update of the Service, and often wins. The first stop of a target has sampled that already.
  const isFirstStop = run.faults.find((one) => stopsPods(one.entry) && one.entry.request.target === target) === fault;
  const mayRace = kind === 'rollout' || fault.toMs - fault.fromMs < QUICK_STOP_MS;
  const hasPassed = cost.misses.length === 0 && goal.successPercent > 0 && fault.hadNoTraffic === undefined;
  return isFirstStop && mayRace && hasPassed ? 'a Pod that stops may lose requests only now and then' : undefined;
}
