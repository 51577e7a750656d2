/** The scrape targets found for one node, and the candidates that were dropped, with the reason. Pure. */
import type { Ingress } from '#src/api/objects/networking.ts';
import type { Node } from '#src/api/objects/node.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import type { EndpointSlice, Service } from '#src/api/objects/service.ts';
import {
  createScrapeTargetBuilder,
  InvalidTargetAddressError,
  type ScrapeJob,
  TargetDroppedError,
} from '#src/telemetry/scrape/job.ts';
import type { TargetDiscoveryConfig } from '#src/telemetry/scrape/resolve-names.ts';
import type { ScrapeTarget } from '#src/telemetry/scrape/target.ts';
import type { ScrapeAccessRefs } from './access-fields.ts';

export interface DiscoveredScrapeTargets {
  targets: (ScrapeTarget & { /** References to the target's credentials. */ wants?: ScrapeAccessRefs })[];
  /** The HTTP and DNS discoveries that the telemetry process queries for more targets. */
  discoveries: (TargetDiscoveryConfig & {
    wants?: ScrapeAccessRefs;
    /** References to the credentials of the discovered targets. */ targetsWant?: ScrapeAccessRefs;
  })[];
  /**
   * The targets that are not scraped, each with the reason: the monitor is invalid for the target, or a relabeling
   * drops it.
   */
  dropped: DroppedScrapeTarget[];
}

export interface DroppedScrapeTarget {
  pool: string;
  why: string;
  /**
   * Set if the monitor must be corrected. `endpoint`: a field is invalid for every Pod. `value`: a referenced value is
   * missing. `twice`: the targets are scraped, but their series are counted twice.
   */
  mistake?: 'endpoint' | 'value' | 'twice';
}

/** The cluster objects that a node needs in order to find its targets. */
export interface TargetDiscoveryContext {
  /** The Pods of this node that have an address. */
  pods: readonly Pod[];
  services: readonly Service[];
  slices: (namespace: string, service: string) => readonly EndpointSlice[];
  nodes: readonly Node[];
  /** The inputs for targets that are not Pods. Undefined if another node scrapes those targets. */
  beyond: { ingresses: readonly Ingress[] } | undefined;
}

export type ScrapeTargetLabels = Record<string, string>;

/** A candidate target that a monitor selected, with its address and all labels that relabelings may read. */
export interface ScrapeTargetCandidate {
  labels: ScrapeTargetLabels;
  /** The IP address of the Pod, if the candidate is a Pod. */
  podIp?: string;
  /** The candidate's name in messages to users. */
  name: string;
}

export const bracketIpv6Host = (host: string): string => (host.includes(':') ? `[${host}]` : host);
export const joinHostAndPort = (host: string, port: number): string => `${bracketIpv6Host(host)}:${port}`;

export const isPort = (port: number): boolean => Number.isInteger(port) && port > 0 && port < 65_536;

/** Adds the targets of a job. @throws Error if a field of the job is invalid. */
export function addScrapeJobTargets(
  found: DiscoveredScrapeTargets,
  { job, wants }: { job: ScrapeJob; wants: ScrapeAccessRefs | undefined },
  places: Iterable<ScrapeTargetCandidate>,
): void {
  const make = createScrapeTargetBuilder(job);
  const made: DiscoveredScrapeTargets['targets'] = [];
  for (const { labels, podIp, name } of places)
    try {
      made.push({ ...make(labels, podIp), ...(wants && { wants }) });
    } catch (error) {
      if (!(error instanceof TargetDroppedError)) throw error;
      const mistake = error instanceof InvalidTargetAddressError && { mistake: 'endpoint' as const };
      found.dropped.push({ pool: job.pool, why: `${name}: ${error.message}`, ...mistake });
    }
  const { targetsMax = 0 } = job;
  if (targetsMax > 0 && made.length > targetsMax)
    throw new Error(`there are ${made.length} targets, more than targetLimit ${targetsMax}; none is scraped`);
  found.targets.push(...made);
}
