/**
 * Says where an experiment's figures depend on its target, because the simulator and real nodes treat something in its
 * file differently. All else is compared by test/lab/calibration.long.test.ts. Pure.
 */
import { clientGroupsOf, type ExperimentWorld, worldOfVariant } from './experiment.ts';
import type { InjectedFaultKind } from '#src/sim/fault-kinds.ts';
import { DEFAULT_NETWORK } from './read-network.ts';
import { DEFAULT_SYNC_MS } from './read-world.ts';
import type { ExperimentResults } from './results.ts';

/** The processor use, in per cent, above which requests on real nodes mostly wait for a core. */
const BUSY_PERCENT = 70;

export function describeTargetLimits({ experiment, outcomes, origin }: ExperimentResults): string[] {
  const worlds = experiment.variants.map((variant) => worldOfVariant(experiment, variant));
  const has = (kind: InjectedFaultKind): boolean =>
    worlds.some(({ faults }) => faults.some(({ kinds }) => kinds.includes(kind)));
  const isReal = origin?.target === 'local';
  const busy = outcomes.flatMap(({ values }) => values['busy'] ?? []).filter((percent) => percent > BUSY_PERCENT);
  return [
    busy.length > 0 &&
      `in ${busy.length} of ${outcomes.length} runs the machine was up to ${Math.max(...busy)} % busy: times include waiting for a core`,
    isReal &&
      has('power') &&
      'power acts as kill on real nodes: links close at once, so the failover is sooner than in the simulator',
    isReal &&
      worlds.some(hasShortDelays) &&
      `real nodes add no delay below ${REAL_DELAY_MS_MIN} ms to a link or a sync, and round the others up to whole ms`,
    isReal &&
      worlds.some(({ work }) => work !== undefined) &&
      "'work' has no effect on real nodes, whose work takes its real time",
    isReal &&
      (experiment.safety.count ?? 0) > 0 &&
      "'safety' has no effect on real nodes, which get no random faults; play it with --target simulator",
    !isReal &&
      experiment.namesWork !== true &&
      worlds.some(
        ({ load, work, network, disk }) =>
          clientGroupsOf(load).some(({ clients }) => clients !== undefined) &&
          (work ?? network.bandwidth ?? disk.bytesPerSecond) === undefined,
      ) &&
      "work takes no time in the simulator, so real nodes answer waiting clients less often; 'work: fitted' changes that",
  ].filter((note) => note !== false);
}

/** The shortest delay that the timers of a real node can add. */
export const REAL_DELAY_MS_MIN = 1;

function hasShortDelays({ network, disk }: ExperimentWorld): boolean {
  const isShort = (ms: number, usualMs: number): boolean => ms < REAL_DELAY_MS_MIN && ms !== usualMs;
  const links = [network, ...(network.links ?? [])];
  return (
    isShort(disk.syncMs, DEFAULT_SYNC_MS) || links.some(({ delayMs }) => isShort(delayMs, DEFAULT_NETWORK.delayMs))
  );
}
