/**
 * The Node authorizer: what a node may do just by being a node. Most rules apply only to objects that are related to
 * the node. Which fields it may change in them is decided by admission/node-restriction.ts. Pure. Source: Kubernetes
 * 1.36 plugin/pkg/auth/authorizer/node/node_authorizer.go.
 */
import type { ResourceRef } from '#src/api/resources.ts';
import { LOADED_IMAGES_CONFIG_MAP } from '#src/api/well-known.ts';
import { EVENTS, fits, READ, rule, WRITE, type FixedRule } from './fixed-rules.ts';

/**
 * The subresource for the reduced lists of node-view.ts. It is a separate permission, so that an access review of
 * whether a node may list Pods, such as the dashboard's, is denied.
 */
export const REDUCED = 'reduced';

export interface NodeQuestion {
  verb: string;
  resource: ResourceRef;
  subresource?: string | undefined;
  namespace?: string | undefined;
  name?: string | undefined;
  /** The node that the field selector of a list or watch requires in `spec.nodeName`. */
  selectedNode?: string | undefined;
}

/** Whether a node runs this object, or runs a Pod that uses it (node-relations.ts). */
export type IsRelated = (
  node: string,
  object: { resource: string; namespace?: string | undefined; name: string },
) => boolean;

type Condition = (node: string, question: NodeQuestion, isRelated: IsRelated) => boolean;

const related: Condition = (node, { resource: { resource }, namespace, name }, isRelated) =>
  name !== undefined && isRelated(node, { resource, namespace, name });
const selected: Condition = (node, { verb, selectedNode }) => verb !== 'get' && selectedNode === node;
/**
 * Requires the node's own name. A create is allowed without one, because only admission knows the new object's name.
 */
const ownName: Condition = (node, { verb, name }) => name === node || (verb === 'create' && name === undefined);
const ownLease: Condition = (node, question, isRelated) =>
  question.namespace === 'kube-node-lease' && ownName(node, question, isRelated);

const loadedImages: Condition = (_node, { namespace, name }) =>
  namespace === LOADED_IMAGES_CONFIG_MAP.namespace && name === LOADED_IMAGES_CONFIG_MAP.name;

const CHANGE = ['update', 'patch'];

const RULES: readonly (readonly [FixedRule, Condition?])[] = [
  [rule('', ['secrets', 'configmaps', 'pods'], READ), related],
  [rule('', ['serviceaccounts', 'persistentvolumeclaims', 'persistentvolumes'], ['get']), related],
  [rule('', ['serviceaccounts/token'], ['create']), related],
  [rule('', ['persistentvolumeclaims/status'], CHANGE), related],
  [rule('', ['pods'], READ), selected],
  [rule('', ['pods'], ['create', 'delete'])],
  [rule('', ['pods/status'], CHANGE)],
  [rule('', ['pods/eviction'], ['create'])],
  [rule('', ['nodes'], READ), ownName],
  [rule('', ['nodes'], ['create', ...CHANGE])],
  [rule('', ['nodes/status'], CHANGE)],
  [rule('', ['services'], READ)],
  [rule('', ['endpoints'], ['get'])],
  [rule('coordination.k8s.io', ['leases'], ['get', ...WRITE]), ownLease],
  [rule('storage.k8s.io', ['csinodes'], ['get', ...WRITE]), ownName],
  [rule('storage.k8s.io', ['csidrivers'], READ)],
  [rule('storage.k8s.io', ['volumeattachments'], ['get']), related],
  [rule('node.k8s.io', ['runtimeclasses'], READ)],
  [rule('resource.k8s.io', ['resourceclaims'], ['get']), related],
  [rule('resource.k8s.io', ['resourceslices'], ['create'])],
  [rule('resource.k8s.io', ['resourceslices'], ['get', ...CHANGE, 'delete']), related],
  [rule('resource.k8s.io', ['resourceslices'], READ), selected],
  [rule('authentication.k8s.io', ['tokenreviews'], ['create'])],
  [rule('authorization.k8s.io', ['subjectaccessreviews', 'localsubjectaccessreviews'], ['create'])],
  [rule('certificates.k8s.io', ['certificatesigningrequests'], ['create', ...READ])],
  ...EVENTS.map((one) => [one] as const),

  // The remaining rules go beyond Kubernetes (docs/access.md lists them).
  // kubeadm grants this one through a binding: it makes the signing controller approve a node's request for its own
  // certificate.
  [rule('certificates.k8s.io', ['certificatesigningrequests/selfnodeclient'], ['create'])],
  // A node acts as its own kube-proxy, network plugin and DNS server.
  [rule('', ['nodes', 'namespaces'], ['list', 'watch'])],
  [rule('discovery.k8s.io', ['endpointslices'], ['list', 'watch'])],
  [rule('networking.k8s.io', ['networkpolicies'], ['list', 'watch'])],
  [rule('', [`pods/${REDUCED}`, `persistentvolumes/${REDUCED}`], READ)],
  [rule('storage.k8s.io', [`volumeattachments/${REDUCED}`], ['get'])],
  // A node reports whether a volume's directory is in use or has been removed.
  [rule('', ['persistentvolumes'], ['patch']), related],
  // A node keeps every image that was loaded into the cluster.
  [rule('', ['configmaps'], ['get']), loadedImages],
];

/** Returns the position, starting at 1, of the first rule that allows the request; undefined if none does. */
export function nodeRuleOf(
  node: string,
  question: NodeQuestion,
  isRelated: IsRelated = () => false,
): number | undefined {
  const at = RULES.findIndex(([one, holds]) => fits(one, question) && (holds?.(node, question, isRelated) ?? true));
  return at === -1 ? undefined : at + 1;
}
