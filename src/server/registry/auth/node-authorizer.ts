/**
 * The Node authorizer: what a node may do just by being a node. Most rules apply only to objects that are related to
 * the node. Which fields it may change in them is decided by ../admission/node-restriction.ts. Pure. Source: Kubernetes
 * 1.36 plugin/pkg/auth/authorizer/node/node_authorizer.go.
 */
import type { ResourceRef } from '#src/api/resources.ts';
import { LOADED_IMAGES_CONFIG_MAP } from '#src/api/well-known.ts';
import {
  EVENT_WRITER_RULES,
  builtInRuleAllows,
  BUILT_IN_READ_VERBS,
  builtInAccessRule,
  BUILT_IN_WRITE_VERBS,
  type BuiltInAccessRule,
} from './fixed-rules.ts';

/**
 * The subresource for the reduced lists of node-view.ts. It is a separate permission, so that an access review of
 * whether a node may list Pods, such as the dashboard's, is denied.
 */
export const REDUCED_NODE_VIEW_SUBRESOURCE = 'reduced';

export interface NodeAccessQuery {
  verb: string;
  resource: ResourceRef;
  subresource?: string | undefined;
  namespace?: string | undefined;
  name?: string | undefined;
  /** The node that the field selector of a list or watch requires in `spec.nodeName`. */
  selectedNode?: string | undefined;
}

/** Whether a node runs this object, or runs a Pod that uses it (node-relations.ts). */
export type IsRelatedToNode = (
  node: string,
  object: { resource: string; namespace?: string | undefined; name: string },
) => boolean;

type Condition = (node: string, question: NodeAccessQuery, isRelated: IsRelatedToNode) => boolean;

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

const RULES: readonly (readonly [BuiltInAccessRule, Condition?])[] = [
  [builtInAccessRule('', ['secrets', 'configmaps', 'pods'], BUILT_IN_READ_VERBS), related],
  [builtInAccessRule('', ['serviceaccounts', 'persistentvolumeclaims', 'persistentvolumes'], ['get']), related],
  [builtInAccessRule('', ['serviceaccounts/token'], ['create']), related],
  [builtInAccessRule('', ['persistentvolumeclaims/status'], CHANGE), related],
  [builtInAccessRule('', ['pods'], BUILT_IN_READ_VERBS), selected],
  [builtInAccessRule('', ['pods'], ['create', 'delete'])],
  [builtInAccessRule('', ['pods/status'], CHANGE)],
  [builtInAccessRule('', ['pods/eviction'], ['create'])],
  [builtInAccessRule('', ['nodes'], BUILT_IN_READ_VERBS), ownName],
  [builtInAccessRule('', ['nodes'], ['create', ...CHANGE])],
  [builtInAccessRule('', ['nodes/status'], CHANGE)],
  [builtInAccessRule('', ['services'], BUILT_IN_READ_VERBS)],
  [builtInAccessRule('', ['endpoints'], ['get'])],
  [builtInAccessRule('coordination.k8s.io', ['leases'], ['get', ...BUILT_IN_WRITE_VERBS]), ownLease],
  [builtInAccessRule('storage.k8s.io', ['csinodes'], ['get', ...BUILT_IN_WRITE_VERBS]), ownName],
  [builtInAccessRule('storage.k8s.io', ['csidrivers'], BUILT_IN_READ_VERBS)],
  [builtInAccessRule('storage.k8s.io', ['volumeattachments'], ['get']), related],
  [builtInAccessRule('node.k8s.io', ['runtimeclasses'], BUILT_IN_READ_VERBS)],
  [builtInAccessRule('resource.k8s.io', ['resourceclaims'], ['get']), related],
  [builtInAccessRule('resource.k8s.io', ['resourceslices'], ['create'])],
  [builtInAccessRule('resource.k8s.io', ['resourceslices'], ['get', ...CHANGE, 'delete']), related],
  [builtInAccessRule('resource.k8s.io', ['resourceslices'], BUILT_IN_READ_VERBS), selected],
  [builtInAccessRule('authentication.k8s.io', ['tokenreviews'], ['create'])],
  [builtInAccessRule('authorization.k8s.io', ['subjectaccessreviews', 'localsubjectaccessreviews'], ['create'])],
  [builtInAccessRule('certificates.k8s.io', ['certificatesigningrequests'], ['create', ...BUILT_IN_READ_VERBS])],
  [builtInAccessRule('certificates.k8s.io', ['clustertrustbundles'], BUILT_IN_READ_VERBS)],
  ...EVENT_WRITER_RULES.map((one) => [one] as const),

  // The remaining rules go beyond Kubernetes (docs/reference/threat-model.md lists them).
  // kubeadm grants the first of them through a binding: it makes the signing controller approve a node's request for
  // its own certificate.
  [builtInAccessRule('certificates.k8s.io', ['certificatesigningrequests/selfnodeclient'], ['create'])],
  // A node acts as its own kube-proxy, network plugin and DNS server.
  [builtInAccessRule('', ['nodes', 'namespaces'], ['list', 'watch'])],
  [builtInAccessRule('discovery.k8s.io', ['endpointslices'], ['list', 'watch'])],
  [builtInAccessRule('networking.k8s.io', ['networkpolicies'], ['list', 'watch'])],
  [
    builtInAccessRule(
      '',
      [`pods/${REDUCED_NODE_VIEW_SUBRESOURCE}`, `persistentvolumes/${REDUCED_NODE_VIEW_SUBRESOURCE}`],
      BUILT_IN_READ_VERBS,
    ),
  ],
  [builtInAccessRule('storage.k8s.io', [`volumeattachments/${REDUCED_NODE_VIEW_SUBRESOURCE}`], ['get'])],
  // A node reports whether a volume's directory is in use or has been removed.
  [builtInAccessRule('', ['persistentvolumes'], ['patch']), related],
  // A node keeps every image that was loaded into the cluster.
  [builtInAccessRule('', ['configmaps'], ['get']), loadedImages],
];

/** Returns the position, starting at 1, of the first rule that allows the request; undefined if none does. */
export function matchingNodeAuthorizerRule(
  node: string,
  question: NodeAccessQuery,
  isRelated: IsRelatedToNode = () => false,
): number | undefined {
  const at = RULES.findIndex(
    ([one, holds]) => builtInRuleAllows(one, question) && (holds?.(node, question, isRelated) ?? true),
  );
  return at === -1 ? undefined : at + 1;
}
