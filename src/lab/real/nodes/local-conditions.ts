/**
 * Converts an experiment's `network` and `disk` settings into fault leases: expiring orders to a real node to delay its
 * own links and syncs. Pure.
 */
import type { InjectedFaultLease } from '#src/drivers/experiment/leases.ts';
import { delayQuantile, memberOrSiteNames } from '#src/lab/measurement/chance.ts';
import type { ExperimentNetworkSpec, ExperimentWorld } from '#src/lab/measurement/experiment.ts';
import { REAL_DELAY_MS_MIN } from '#src/lab/measurement/target-limits.ts';

export type StandingLease = Omit<InjectedFaultLease, 'id' | 'untilMs'>;

/** The number of values that stand for a link's distribution of delays. */
const QUANTILES = 100;

export function standingLeasesOf(world: ExperimentWorld, node: string): StandingLease[] {
  const { network, disk } = world;
  const links = memberOrSiteNames(world).flatMap((to): StandingLease[] => {
    const link = network.links?.find((one) => one.from === node && one.to === to) ?? network;
    const delaysMs = delaysOf(link).map((ms) => (ms < REAL_DELAY_MS_MIN ? 0 : ms));
    const isPlain = link.loss === 0 && delaysMs.every((ms) => ms === 0);
    return to === node || isPlain ? [] : [{ kind: 'network', to, delaysMs, amount: link.loss }];
  });
  return disk.syncMs < REAL_DELAY_MS_MIN ? links : [...links, { kind: 'disk', amount: disk.syncMs }];
}

function delaysOf({ delay, delayMs, jitterMs }: ExperimentNetworkSpec): number[] {
  const distribution = delay ?? { uniform: [delayMs, delayMs + jitterMs] };
  return Array.from({ length: QUANTILES }, (_, i) =>
    Number(delayQuantile(distribution, (i + 0.5) / QUANTILES).toFixed(2)),
  );
}
