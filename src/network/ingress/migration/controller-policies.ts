/**
 * Finds the NetworkPolicies that keep visitors from an old controller's own Pods. Our proxy is no Pod, so such a policy would
 * select nothing here, and a site for the LAN would be open to everybody. Pure.
 */
import type { KubeObject } from '#src/api/object.ts';
import { labelSelectorMatcher } from '#src/api/selectors.ts';
import type { NetworkPolicy } from '#src/api/objects/networking.ts';
import { visitorAddressesAmong } from './controller-addresses.ts';
import type { ControllerWorkload } from './controller-workload.ts';
import { type ClusterExport, exportedTitleOf } from './export.ts';

const ENVOY_GATEWAY_NAMESPACE = 'envoy-gateway-system';

type PolicyRule = NonNullable<NonNullable<NetworkPolicy['spec']>['ingress']>[number];

/** Returns the title of a policy if one of the ports that visitors use may not be open to everybody. */
export function findPolicyThatLimitsVisitors(workload: ControllerWorkload, cluster: ClusterExport): string | undefined {
  const { object, podLabels, container, addresses } = workload;
  const unread = findPluginPolicyIn([object.metadata?.namespace], cluster);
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

/** The Pods of a Gateway are made by its controller, in one of two namespaces, so each policy there may select them. */
export function mayPolicyLimitGateway({ metadata }: KubeObject, cluster: ClusterExport): boolean {
  const isEnvoys = ({ metadata: { namespace } }: NetworkPolicy): boolean => namespace === ENVOY_GATEWAY_NAMESPACE;
  return (
    cluster.ofKind<NetworkPolicy>('NetworkPolicy').some(isEnvoys) ||
    findPluginPolicyIn([ENVOY_GATEWAY_NAMESPACE, metadata?.namespace], cluster) !== undefined
  );
}

/** The rules of a network plugin's own policies are not read, so each that can select a Pod of these namespaces counts. */
const findPluginPolicyIn = (namespaces: (string | undefined)[], cluster: ClusterExport): KubeObject | undefined =>
  cluster.all.find(
    ({ kind = '', metadata }) =>
      /.NetworkPolicy$/.test(kind) && (/Cluster|Global|Admin/.test(kind) || namespaces.includes(metadata?.namespace)),
  );

const admitsEverybody = ({ from = [] }: PolicyRule): boolean =>
  from.length === 0 || from.some(({ ipBlock }) => ipBlock?.cidr === '0.0.0.0/0' && (ipBlock.except ?? []).length === 0);
