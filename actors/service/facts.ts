/** The facts from which a Service's machine (life.ts) decides. Pure. */
import { type AddressRange, isInPool } from '#src/api/address-pool.ts';
import type { Service } from '#src/api/objects/service.ts';
import type { Observation } from '../plan.ts';
import { planSlices, type ServiceInput, type SlicesPlan } from './plan.ts';

export interface ObservedService extends ServiceInput {
  /** The addresses of the built-in load balancer; read only for a Service that is being deleted. */
  pool?: () => readonly AddressRange[];
}

export interface ServiceFacts extends Observation {
  readonly service: Service;
  /** The writes after which its EndpointSlices and Endpoints list its Pods. */
  readonly changes: Omit<SlicesPlan, 'notes'>;
  /** The endpoints in its stored slices, whoever manages them. A Pod counts once for each IP family. */
  readonly ready: number;
  /** Those that are terminating and still serve. They get traffic while none is ready. */
  readonly terminating: number;
  /** A load balancer has given it an address or a host name. */
  readonly hasAddress: boolean;
  /** It is being deleted, and has an address of the built-in load balancer. */
  readonly keepsPoolAddress: boolean;
}

export function serviceFacts(input: ObservedService): ServiceFacts {
  const { service, slices, pool = () => [] } = input;
  const { notes = [], ...changes } = planSlices(input);
  let ready = 0;
  let terminating = 0;
  for (const { endpoints } of slices) {
    for (const { conditions } of endpoints ?? []) {
      if (conditions?.ready !== false) ready += 1;
      else if (conditions.terminating === true && conditions.serving !== false) terminating += 1;
    }
  }
  const ingress = service.status?.loadBalancer?.ingress ?? [];
  const keepsPoolAddress =
    service.metadata.deletionTimestamp !== undefined &&
    !service.spec?.loadBalancerClass &&
    ingress.some(({ ip = '' }) => isInPool(pool(), ip));
  return { service, changes, notes, ready, terminating, hasAddress: ingress.length > 0, keepsPoolAddress };
}
