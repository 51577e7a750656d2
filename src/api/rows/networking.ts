/** Declares the kinds of networking.k8s.io that the API serves. */
import type { ApiKindDefinition } from '../kind.ts';
import * as networking from '../tables/networking.ts';
import { STATUS_SUBRESOURCE } from './subresources.ts';

const GROUP = { group: 'networking.k8s.io', version: 'v1' };

export const NETWORKING_KIND_DEFINITIONS: readonly ApiKindDefinition[] = [
  {
    ...GROUP,
    kind: 'IngressClass',
    resource: 'ingressclasses',
    namespaced: false,
    generationFields: ['spec'],
    ...networking.ingressClassPrinter,
  },
  {
    ...GROUP,
    kind: 'Ingress',
    resource: 'ingresses',
    namespaced: true,
    shortNames: ['ing'],
    subresources: [STATUS_SUBRESOURCE],
    generationFields: ['spec'],
    ...networking.ingressPrinter,
  },
  {
    ...GROUP,
    kind: 'IPAddress',
    resource: 'ipaddresses',
    namespaced: false,
    shortNames: ['ip'],
    selectableFields: [
      'spec.parentRef.group',
      'spec.parentRef.resource',
      'spec.parentRef.namespace',
      'spec.parentRef.name',
    ],
    generationFields: ['spec'],
    ...networking.ipAddressPrinter,
  },
  {
    ...GROUP,
    kind: 'NetworkPolicy',
    resource: 'networkpolicies',
    namespaced: true,
    shortNames: ['netpol'],
    generationFields: ['spec'],
    ...networking.networkPolicyPrinter,
  },
  {
    ...GROUP,
    kind: 'ServiceCIDR',
    resource: 'servicecidrs',
    namespaced: false,
    subresources: [STATUS_SUBRESOURCE],
    generationFields: ['spec'],
    ...networking.serviceCidrPrinter,
  },
];
