/**
 * The permissions that a cluster needs in another cluster for an object that it sends there: to write the object, and
 * for what the object does beyond that. Roles grant the latter as virtual subresources, which no ordinary role
 * includes. Pure.
 *
 *   pods/privileged        Pods with access to their machine: host paths, host network, privileged containers, control plane nodes
 *   pods/account           Pods that run as a ServiceAccount, given by name, that has permissions here
 *   services/externalips   Services that claim addresses which are not their own
 */
import type { ApiKind } from '#src/api/kinds.ts';
import type { KubeObject } from '#src/api/object.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import { podSecurityViolations } from '#src/api/pod-security.ts';
import { NAMESPACE_NAME_LABEL, OWNER_CLUSTER_LABEL } from '#src/api/well-known.ts';
import { podTemplateOf } from '../placement/dependencies.ts';

export interface RequiredPermission {
  verb: string;
  group: string;
  resource: string;
  subresource?: string;
  namespace?: string;
  name?: string;
  /** What the permission is needed for, if not for writing the object itself. */
  why?: string;
}

/** The context of an object in the receiving cluster. */
export interface ReceivingClusterContext {
  /** Whether this cluster's roles grant anything to a ServiceAccount that did not come from the sending cluster. */
  hasRights(account: { namespace: string; name: string }): boolean;
  /** The existing object with this name, if any. */
  stored: KubeObject | undefined;
  home: string;
}

type Placed = Pick<ApiKind, 'group' | 'resource'>;

export function requiredPermissionsOf(
  object: KubeObject,
  { group, resource }: Placed,
  here: ReceivingClusterContext,
): RequiredPermission[] {
  const { name = '', namespace } = object.metadata ?? {};
  const place = namespace === undefined ? {} : { namespace };
  if (object.kind === 'Namespace' && isPlain(object, here)) return [];
  const write: RequiredPermission = { verb: 'create', group, resource, name, ...place };
  return [write, ...permissionsRequiredBeyondWrite(object, namespace ?? '', here)];
}

/** The permissions needed for what the object does, apart from writing it. */
export function permissionsRequiredBeyondWrite(
  object: KubeObject,
  namespace: string,
  here: ReceivingClusterContext,
): RequiredPermission[] {
  const needs: RequiredPermission[] = [];
  const add = (resource: string, subresource: string, why: string, name = object.metadata?.name ?? ''): void =>
    void needs.push({ verb: 'create', group: '', resource, subresource, namespace, name, why });
  const template = podTemplateOf(object);
  if (template?.spec !== undefined) {
    const dangers = hostAccessOf(template as Pod);
    if (dangers.length > 0) add('pods', 'privileged', `its Pods have host access (${dangers.join(', ')})`);
    const { serviceAccountName: account = 'default' } = template.spec;
    if (here.hasRights({ namespace, name: account }))
      add('pods', 'account', `its Pods run as the ServiceAccount ${account}, which has permissions here`, account);
  }
  if (object.kind === 'ServiceAccount' && here.hasRights({ namespace, name: object.metadata?.name ?? '' }))
    add('pods', 'account', 'a ServiceAccount of this name has permissions here');
  const { externalIPs = [] } = (object as { spec?: { externalIPs?: string[] } }).spec ?? {};
  if (object.kind === 'Service' && externalIPs.length > 0)
    add('services', 'externalips', `it takes the addresses ${externalIPs.join(', ')}`);
  return needs;
}

/**
 * Whether a Namespace needs no permission of its own. It must have no labels, because those grant privileges through
 * Pod Security, NetworkPolicies and webhooks.
 */
function isPlain({ metadata = {} }: KubeObject, { stored, home }: ReceivingClusterContext): boolean {
  const labels = Object.keys(metadata.labels ?? {}).filter(
    (one) => one !== OWNER_CLUSTER_LABEL && one !== NAMESPACE_NAME_LABEL,
  );
  return labels.length === 0 && (stored === undefined || stored.metadata?.labels?.[OWNER_CLUSTER_LABEL] === home);
}

const CONTROL_PLANE = /^node-role\.kubernetes\.io\/(control-plane|master)$/u;
const CRITICAL = /^system-(cluster|node)-critical$/u;

/**
 * The features that give a Pod more access to its machine than containers have: what the baseline Pod Security Standard
 * forbids, and placement on the control plane.
 */
function hostAccessOf(pod: Pod): string[] {
  const { nodeName, priorityClassName = '', tolerations = [] } = pod.spec ?? {};
  return [
    ...podSecurityViolations('baseline', Number.POSITIVE_INFINITY, pod).map(({ reason }) => reason),
    ...(nodeName === undefined || nodeName === '' ? [] : [`node ${nodeName}`]),
    ...(CRITICAL.test(priorityClassName) ? [`priority ${priorityClassName}`] : []),
    ...(tolerations.some(({ key = '' }) => CONTROL_PLANE.test(key)) ? ['nodes of the control plane'] : []),
  ];
}
