/** The targets that were found for one node, and the places that are none, with the reason. Pure. */
import type { Ingress } from '#src/api/objects/networking.ts';
import type { Node } from '#src/api/objects/node.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import type { EndpointSlice, Service } from '#src/api/objects/service.ts';
import { NotScraped, type ScrapeJob, targetMaker, WrongAddress } from '#src/telemetry/scrape/job.ts';
import type { Discovery } from '#src/telemetry/scrape/resolve-names.ts';
import type { ScrapeTarget } from '#src/telemetry/scrape/target.ts';
import type { WantedAccess } from './access-fields.ts';

export interface Found {
  targets: (ScrapeTarget & { /** The places of its secrets. */ wants?: WantedAccess })[];
  /** Servers and names that the process asks for more targets. */
  discoveries: (Discovery & {
    wants?: WantedAccess;
    /** What its targets need. */ targetsWant?: WantedAccess;
  })[];
  /** The targets that are not scraped, and why: the monitor is not valid here, or a relabeling drops them. */
  dropped: Dropped[];
}

export interface Dropped {
  pool: string;
  why: string;
  /**
   * The monitor has to be changed: this field of it is wrong for every Pod, or names a value that is missing. `twice`: its targets are scraped,
   * but count double.
   */
  mistake?: 'endpoint' | 'value' | 'twice';
}

/** What a node needs to know of the cluster to find its targets. */
export interface Ground {
  /** The Pods of this node that have an address. */
  pods: readonly Pod[];
  services: readonly Service[];
  slices: (namespace: string, service: string) => readonly EndpointSlice[];
  nodes: readonly Node[];
  /** Undefined: another node asks for what is no Pod. */
  beyond: { ingresses: readonly Ingress[] } | undefined;
}

export type Labels = Record<string, string>;

/** A place that a monitor chose, with its address and all labels that relabelings may read. */
export interface Place {
  labels: Labels;
  /** The address of the Pod, if it is one. */
  podIp?: string;
  /** Its name for users. */
  name: string;
}

export const bareHost = (host: string): string => (host.includes(':') ? `[${host}]` : host);
export const hostPort = (host: string, port: number): string => `${bareHost(host)}:${port}`;

export const isPort = (port: number): boolean => Number.isInteger(port) && port > 0 && port < 65_536;

/** Adds the targets of a job. @throws Error when a field of the job is wrong. */
export function addTargets(
  found: Found,
  { job, wants }: { job: ScrapeJob; wants: WantedAccess | undefined },
  places: Iterable<Place>,
): void {
  const make = targetMaker(job);
  const made: Found['targets'] = [];
  for (const { labels, podIp, name } of places)
    try {
      made.push({ ...make(labels, podIp), ...(wants && { wants }) });
    } catch (error) {
      if (!(error instanceof NotScraped)) throw error;
      const mistake = error instanceof WrongAddress && { mistake: 'endpoint' as const };
      found.dropped.push({ pool: job.pool, why: `${name}: ${error.message}`, ...mistake });
    }
  const { targetsMax = 0 } = job;
  if (targetsMax > 0 && made.length > targetsMax)
    throw new Error(`there are ${made.length} targets, more than targetLimit ${targetsMax}; none is scraped`);
  found.targets.push(...made);
}
