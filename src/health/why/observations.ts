/** What running nodes have observed, as the judge gets it. Each is asked for when somebody looks, and is never stored. */
import type { Pod } from '#src/api/objects/pod.ts';
import type { PodObservation, PodObservationRequest } from '#src/kubelet/observations.ts';
import type { RouteAnswers } from '#src/network/ingress/recent-answers.ts';

/** The names under which `unobserved` lists its sources. */
export const ALERTS_SOURCE = 'the alerts';

export const proxySourceOf = (node: string): string => `the proxy of ${node}`;
export const kubeletSourceOf = (node: string): string => `the kubelet of ${node}`;

export interface FiringAlert {
  labels: Readonly<Record<string, string>>;
  summary: string;
  description?: string;
  sinceMs: number;
}

export interface Observations {
  /** Asks the Pod's kubelet. The answer is empty if it does not respond. */
  pod(pod: Pod, request: PodObservationRequest): Promise<PodObservation>;
  /** The recent answers of all proxies for the routes of a namespace; `isComplete` is false if one did not report. */
  routes(namespace: string): Promise<{ records: RouteAnswers[]; isComplete: boolean }>;
  /** The firing alerts that the user may see. */
  alerts(): Promise<FiringAlert[]>;
  /** Names what has not responded so far, such as `the proxy of n2`. */
  unobserved(): string[];
}
