/** The operations that inject faults into a simulated federation, where a fault hits a site with all its machines. */
import { assert } from '#src/base/errors.ts';
import type { FaultTarget } from '#src/sim/fault-target.ts';
import { SIM_WITNESS, type SimSites } from '#src/sim/sites/sites.ts';

/** No site of a file can have this name. */
const WITNESS_SITE = '(witness)';

export function createSiteFaultTarget({ all, world, network, quality }: SimSites): FaultTarget {
  const clusterOf = (site: string) => all.find(({ name }) => name === site)!.cluster;
  const hostsOf = (site: string): string[] =>
    site === WITNESS_SITE ? [SIM_WITNESS] : clusterOf(site).nodes.map(({ name }) => name);
  return {
    nodes: all.map(({ name }) => name),
    bystanders: [WITNESS_SITE],
    nowMs: () => world.nowMs(),
    after: (delayMs, fire) => void world.after(delayMs, fire),
    isUp: (site) => clusterOf(site).nodes.some(({ process }) => process !== undefined),
    crash(site, kind) {
      for (const host of hostsOf(site)) clusterOf(site).crash(host, kind);
    },
    restart(site) {
      for (const host of hostsOf(site)) clusterOf(site).start(host);
    },
    setCondition({ kind, node, to }, amount, onEffect) {
      assert(kind === 'mute' || kind === 'slow-link', `the reader refuses '${kind}' for sites`);
      onEffect();
      // All faults of sites treat both directions of a link alike.
      for (const near of hostsOf(node))
        for (const far of hostsOf(to))
          if (kind === 'slow-link') network.fabric.setQuality(near, far, { ...quality, minMs: quality.minMs + amount });
          else if (amount > 0) network.partition(near, far);
          else network.heal(near, far);
    },
  };
}
