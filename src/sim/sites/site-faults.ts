/**
 * Faults of whole sites, which the simulator draws (run.ts) and experiments plan (lab/sites-run.ts). They have the names of the faults of
 * nodes (src/sim/fault-kinds.ts), with a site as the victim.
 */
import type { InjectedFaultKind } from '#src/sim/fault-kinds.ts';
import { beginNodeFault } from '../node-faults.ts';
import type { SimNode } from '../node.ts';
import type { SimSite, SimSites } from './sites.ts';

export const SITE_FAULTS = ['isolate', 'power', 'kill', 'cut', 'slow-link'] as const satisfies InjectedFaultKind[];
export type SiteFaultKind = (typeof SITE_FAULTS)[number];

export interface SiteFault {
  kind: SiteFaultKind;
  /** The victims. A `cut` has two sites, which cannot reach each other. */
  sites: readonly SimSite[];
  /** For `slow-link`: the delay added in each direction, in ms. */
  amount?: number;
}

/** Begins a site fault and returns a function that ends it. */
export function beginSiteFault(sites: SimSites, { kind, sites: victims, amount = 0 }: SiteFault): () => void {
  const ends =
    kind === 'cut' ? [cutBetween(sites, victims)] : victims.map((site) => begin(sites, kind, { site, amount }));
  return () => {
    for (const end of ends) end();
  };
}

function begin(sites: SimSites, kind: SiteFaultKind, { site, amount }: { site: SimSite; amount: number }): () => void {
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

const cutBetween = (sites: SimSites, [one, other]: readonly SimSite[]): (() => void) =>
  one === undefined || other === undefined
    ? () => undefined
    : cutWays(sites, sites.placesOf(one), sites.placesOf(other));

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
