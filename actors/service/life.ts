/**
 * The state machine of a Service, which keeps its EndpointSlices in line with its Pods. Load balancer addresses are
 * assigned for all Services together (load-balancers.ts), since an address is free only if no Service has it.
 */
import { setupLifecycleMachine } from '../machine.ts';
import type { ServiceObservation } from './facts.ts';
import type { EndpointSlicesPlan } from './plan.ts';

export type ServiceIntent =
  | ({ readonly kind: 'writeSlices' } & EndpointSlicesPlan)
  | { readonly kind: 'releaseAddress' };

export const serviceMachine = setupLifecycleMachine<ServiceObservation, ServiceIntent>()({
  id: 'service',
  intents: ['writeSlices', 'releaseAddress'],
  guards: {
    hasOutdatedSlices: ({ event }) => {
      const { create, update, remove, endpoints } = event.facts.changes;
      return create.length + update.length + remove.length > 0 || endpoints !== undefined;
    },
    isDeletedWithAddress: ({ event: { facts } }) => isDeleted(facts) && facts.hasAddress,
    needsAddress: ({ event: { facts } }) =>
      facts.service.spec?.type === 'LoadBalancer' && !facts.hasAddress && !isDeleted(facts),
    isExternalName: ({ event }) => event.facts.service.spec?.type === 'ExternalName',
    hasReadyEndpoints: ({ event }) => event.facts.ready > 0,
    hasTerminatingEndpoints: ({ event }) => event.facts.terminating > 0,
  },
  actions: {
    writeSlices: ({ event }) => ({ kind: 'writeSlices', ...event.facts.changes }),
    // Return the address of a deleted Service to the built-in pool. Other load balancers release their own addresses.
    releaseAddress: ({ event }) => (event.facts.keepsPoolAddress ? { kind: 'releaseAddress' } : undefined),
  },
  states: {
    observing: {
      always: [
        { guard: 'hasOutdatedSlices', target: 'writing' },
        { guard: 'isDeletedWithAddress', target: 'releasingLoadBalancer' },
        { guard: 'needsAddress', target: 'awaitingAddress' },
        { guard: 'isExternalName', target: 'external' },
        { guard: 'hasReadyEndpoints', target: 'serving' },
        { guard: 'hasTerminatingEndpoints', target: 'onlyTerminating' },
        { target: 'noEndpoints' },
      ],
    },
    writing: { meta: { waitsFor: 'its EndpointSlices to be written' }, entry: ['writeSlices'] },
    releasingLoadBalancer: {
      meta: { waitsFor: 'its load balancer to release the address', formerName: 'settled' },
      entry: ['releaseAddress'],
    },
    awaitingAddress: { meta: { waitsFor: 'a load balancer to give it an address', formerName: 'settled' } },
    external: { meta: { isSettled: true, formerName: 'settled' } },
    serving: { meta: { isSettled: true, formerName: 'settled' } },
    onlyTerminating: { meta: { waitsFor: 'a ready endpoint', isSettled: true, formerName: 'settled' } },
    noEndpoints: { meta: { waitsFor: 'a ready endpoint', isSettled: true, formerName: 'settled' } },
  },
});

function isDeleted({ service }: ServiceObservation): boolean {
  return service.metadata.deletionTimestamp !== undefined;
}
