/**
 * Faults of whole sites, which the simulator draws (run.ts). They have the names of the faults of
 * nodes (src/sim/fault-kinds.ts), with a site as the victim.
 */
import type { InjectedFaultKind } from '#src/sim/fault-kinds.ts';
import { beginNodeFault } from '../node-faults.ts';
import type { SimNode } from '../node.ts';
import type { SimSite, SimSites } from './sites.ts';

/** The faults that an experiment can plan for sites. The simulator draws no `cut`. */
export const SITE_FAULTS = ['isolate', 'power', 'kill', 'cut', 'slow-link'] as const satisfies InjectedFaultKind[];
export type SiteFaultKind = Exclude<(typeof SITE_FAULTS)[number], 'cut'>;

export interface SiteFault {
  kind: SiteFaultKind;
  site: SimSite;
  /** For `slow-link`: the delay added in each direction, in ms. */
  amount?: number;
}

/** Begins a site fault and returns a function that ends it. */
export function beginSiteFault(sites: SimSites, { kind, site, amount = 0 }: SiteFault): () => void {
  const { cluster } = site;
  if (kind === 'isolate') return cutWays(sites, sites.placesOf(site), sites.placesBeyond(site));
  if (kind === 'slow-link') {
    sites.setQuality(site, { ...sites.quality, minMs: sites.quality.minMs + amount });
    return () => sites.setQuality(site);
  }
  for (const { name } of cluster.nodes) cluster.crash(name, kind === 'power' ? 'power' : 'process');
  return () => {
    for (const { name } of cluster.nodes) cluster.start(name);
  };
}

function cutWays({ network }: SimSites, near: readonly string[], far: readonly string[]): () => void {
  const ways = near.flatMap((a) => far.map((b) => [a, b] as const));
  for (const [a, b] of ways) network.partition(a, b);
  return () => {
    for (const [a, b] of ways) network.heal(a, b);
  };
}

export const leaderNodeOfSite = ({ cluster }: SimSite): SimNode | undefined =>
  cluster.nodes.find(({ process }) => process?.stage === 'running' && process.node.inspect()?.raft.role === 'leader');

/**
 * Begins a fault of the site's leader, so that another node takes over if there is one. Returns a function that ends
 * the fault, or undefined if there is currently no leader.
 */
export function beginLeaderFault(
  site: SimSite,
  kind: 'kill' | 'power' | 'pause' | 'isolate',
): (() => void) | undefined {
  const leader = leaderNodeOfSite(site);
  return leader && beginNodeFault(site.cluster, kind, leader);
}
