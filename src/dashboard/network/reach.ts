/**
 * GET /ui/api/reach: reports whether one Pod may reach another Pod or a Service on a port, and which rule decides. Uses
 * the same functions as `kontiki net why`.
 */
import { ApiError } from '#src/api/api-error.ts';
import { findKindByResource } from '#src/api/kinds.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import { isPodActive, isPodReady } from '#src/api/pod-state.ts';
import { NETWORK_POLICIES, PODS, SERVICES } from '#src/api/resources.ts';
import type { Identity } from '#src/client/client.ts';
import { explainNetworkFlow, type NetworkFlowInputs } from '#src/network/explain-flow.ts';
import type { Registry } from '#src/server/registry/registry.ts';
import { createWorkloadFinder, type WorkloadRef } from '../workloads.ts';
import type { ReachabilityResponse } from './answer.ts';

/**
 * The response names Pods, endpoints and policies of both sides, so the user must be allowed to list these resources.
 */
const NEEDED = [PODS, SERVICES, NETWORK_POLICIES];

interface End {
  namespace: string;
  name: string;
}

export interface ReachabilityQuery {
  /** NAMESPACE/NAME of a Pod or a workload. */
  from: string;
  /** NAMESPACE/NAME of a Service, a Pod or a workload. */
  to: string;
  /** A port number or name; '' selects the target's only port. */
  port: string;
}

/**
 * Parses the source and the destination of a query. @throws ApiError 400 for an invalid query, 403 if the user may not
 * see one of the sides.
 */
export function parseReachabilityEndpoints(question: ReachabilityQuery): { from: End; to: End } {
  return { from: endOf('from', question.from), to: endOf('to', question.to) };
}

function endOf(field: string, text: string): End {
  const [namespace = '', name = '', ...more] = text.split('/');
  if (namespace === '' || name === '' || more.length > 0)
    throw new ApiError(400, 'BadRequest', `${field}: '${text}' must be NAMESPACE/NAME, such as shop/web`);
  return { namespace, name };
}

export function authorizeReachabilityQuery(
  registry: Registry,
  identity: Identity,
  { from, to }: { from: End; to: End },
): void {
  const verbs = registry.verbsFor(identity);
  for (const namespace of new Set([from.namespace, to.namespace]))
    for (const resource of NEEDED) {
      const kind = findKindByResource(resource);
      if (kind !== undefined) verbs.require(kind, 'list', { namespace });
    }
}

export function checkReachability(
  facts: NetworkFlowInputs & { replicaSets: Parameters<typeof createWorkloadFinder>[0] },
  { from, to, port }: { from: End; to: End; port: string },
): ReachabilityResponse {
  const workloadOf = createWorkloadFinder(facts.replicaSets);
  const sender = podFor(facts.pods, from, workloadOf);
  const isService = facts.services.some(
    ({ metadata }) => metadata.namespace === to.namespace && metadata.name === to.name,
  );
  const receiver = isService ? to : podFor(facts.pods, to, workloadOf);
  const verdict = explainNetworkFlow(facts, { from: sender, to: receiver, port: port === '' ? undefined : port });
  return { ...verdict, from: `${sender.namespace}/${sender.name}` };
}

/**
 * Resolves a name to a Pod. For a workload any of its Pods will do, preferably a ready one, because policies select by
 * labels, which these Pods share.
 */
function podFor(pods: readonly Pod[], end: End, workloadOf: (pod: Pod) => WorkloadRef): End {
  const here = pods.filter(({ metadata }) => metadata.namespace === end.namespace);
  if (here.some(({ metadata }) => metadata.name === end.name)) return end;
  const own = here.filter((pod) => isPodActive(pod) && workloadOf(pod).name === end.name);
  const chosen = own.find(isPodReady) ?? own[0];
  return chosen === undefined ? end : { namespace: end.namespace, name: chosen.metadata.name ?? '' };
}
