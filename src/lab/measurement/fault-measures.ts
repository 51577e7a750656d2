/**
 * Summarizes the faults injected in a measurement's run: which had an effect, and when. Simulated and real runs share
 * it. Pure.
 */
import { describePlayedFault, type FaultInjector, type PlayedFault } from '#src/sim/fault-injector.ts';
import type { TimedFault } from './chance.ts';

/** `beganMs` is the time of the target's clock at which the load began. */
export function measureFaults(
  { played, earlyReturns }: FaultInjector<TimedFault>,
  { beganMs, durationMs }: { beganMs: number; durationMs: number },
) {
  const having = (effect: PlayedFault['effect']) => played.filter((fault) => fault.effect === effect);
  return {
    values: { missedFaults: having('missed').length, idleFaults: having('idle').length },
    actedFaults: [...new Set(having('acted').map(({ order }) => order.entry))],
    adaptations: { ...(earlyReturns > 0 && { earlyReturns }) },
    timeline: played.flatMap((fault) => {
      const fromMs = fault.atMs - beganMs;
      const lastsMs = fault.order.staysDown ? Math.max(0, durationMs - fromMs) : fault.order.lastsMs;
      return fault.effect === 'missed' ? [] : { fromMs, toMs: fromMs + lastsMs, label: describePlayedFault(fault) };
    }),
  };
}
