/** Computes the observation from which a Service's machine (life.ts) decides. Pure. */
import { type AddressRange, isInAddressPool } from '#src/api/address-pool.ts';
import type { Service } from '#src/api/objects/service.ts';
import type { ActorObservation } from '../plan.ts';
import { type EndpointSlicesPlan, planEndpointSlices, type ServiceInput } from './plan.ts';

export interface ObservedService extends ServiceInput {
  /** The addresses of the built-in load balancer; read only for a Service that is being deleted. */
  pool?: () => readonly AddressRange[];
}

export interface ServiceObservation extends ActorObservation {
  readonly service: Service;
  /** The writes that bring the Service's EndpointSlices and Endpoints in line with its Pods. */
  readonly changes: Omit<EndpointSlicesPlan, 'notes'>;
  /**
   * The number of ready endpoints in the Service's stored slices, whoever manages them. A Pod counts once for each IP
   * family.
   */
  readonly ready: number;
  /** The number of endpoints that are terminating but still serving. They get traffic while no endpoint is ready. */
  readonly terminating: number;
  /** True if a load balancer has assigned the Service an address or a host name. */
  readonly hasAddress: boolean;
  /** True if the Service is being deleted and still has an address of the built-in load balancer. */
  readonly keepsPoolAddress: boolean;
}

export function observeService(input: ObservedService): ServiceObservation {
  const { service, slices, pool = () => [] } = input;
  const { notes = [], ...changes } = planEndpointSlices(input);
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
    ingress.some(({ ip = '' }) => isInAddressPool(pool(), ip));
  return { service, changes, notes, ready, terminating, hasAddress: ingress.length > 0, keepsPoolAddress };
}
