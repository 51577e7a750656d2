/**
 * Says where an experiment's figures depend on its target, because the simulator and real nodes treat something in its
 * file differently. All else is compared by test/lab/calibration.long.test.ts. Pure.
 */
import { type ExperimentWorld, worldOfVariant } from './experiment.ts';
import type { InjectedFaultKind } from './faults.ts';
import { DEFAULT_NETWORK, DEFAULT_SYNC_MS } from './read.ts';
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
    has('lossy-link') &&
      'lossy-link drops messages in the simulator; on real nodes TCP repeats each loss after 200 ms, and all behind it waits',
    isReal &&
      has('power') &&
      'power acts as kill on real nodes: links close at once, so the failover is sooner than in the simulator',
    isReal &&
      worlds.some(setsHardware) &&
      "'network' and 'disk' have no effect on real nodes; use the faults slow-link and slow-disk",
    !isReal &&
      worlds.some(({ load }) => load.clients !== undefined) &&
      'work takes no time in the simulator, and links have no bandwidth: real nodes answer waiting clients less often',
  ].filter((note) => note !== false);
}

const setsHardware = ({ network, disk }: ExperimentWorld): boolean =>
  disk.syncMs !== DEFAULT_SYNC_MS || JSON.stringify(network) !== JSON.stringify(DEFAULT_NETWORK);
