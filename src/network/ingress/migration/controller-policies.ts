/**
 * Finds the NetworkPolicies that keep visitors from an old controller's own Pods. Our proxy is no Pod, so such a policy would
 * select nothing here, and a site for the LAN would be open to everybody. Pure.
 */
import { labelSelectorMatcher } from '#src/api/selectors.ts';
import type { NetworkPolicy } from '#src/api/objects/networking.ts';
import { visitorAddressesAmong } from './controller-addresses.ts';
import type { ControllerWorkload } from './controller-workload.ts';
import { type ClusterExport, exportedTitleOf } from './export.ts';

type PolicyRule = NonNullable<NonNullable<NetworkPolicy['spec']>['ingress']>[number];

/** Returns the title of a policy if one of the ports that visitors use may not be open to everybody. */
export function findPolicyThatLimitsVisitors(workload: ControllerWorkload, cluster: ClusterExport): string | undefined {
  const { object, podLabels, container, addresses } = workload;
  // The rules of a network plugin's own policies are not read, so each that can select the controller counts.
  const unread = cluster.all.find(
    ({ kind = '', metadata }) =>
      /.NetworkPolicy$/.test(kind) &&
      (/Cluster|Global|Admin/.test(kind) || metadata?.namespace === object.metadata?.namespace),
  );
  if (unread !== undefined) return exportedTitleOf(unread);
  const policies = cluster
    .ofKind<NetworkPolicy>('NetworkPolicy')
    .filter(
      ({ metadata, spec }) =>
        metadata.namespace === object.metadata?.namespace &&
        (spec?.policyTypes ?? ['Ingress']).includes('Ingress') &&
        labelSelectorMatcher(spec?.podSelector ?? {}).matches(podLabels),
    );
  const [first] = policies;
  if (first === undefined) return undefined;
  // Policies add up, so one rule of any of them opens a port.
  const open = policies.flatMap(({ spec }) => spec?.ingress ?? []).filter(admitsEverybody);
  const isOpen = (number: number): boolean => {
    const name = container.ports?.find(({ containerPort }) => containerPort === number)?.name;
    return open.some(
      ({ ports = [] }) =>
        ports.length === 0 || ports.some(({ port }) => port === undefined || port === number || port === name),
    );
  };
  const used = visitorAddressesAmong(addresses).flatMap(({ ports }) => ports.map(({ containerPort }) => containerPort));
  return used.every(isOpen) ? undefined : exportedTitleOf(first);
}

const admitsEverybody = ({ from = [] }: PolicyRule): boolean =>
  from.length === 0 || from.some(({ ipBlock }) => ipBlock?.cidr === '0.0.0.0/0' && (ipBlock.except ?? []).length === 0);
