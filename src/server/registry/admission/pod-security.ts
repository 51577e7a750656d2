/**
 * PodSecurity: applies the Pod Security Standards that the labels of a namespace name. `enforce` refuses; `warn` and `audit`
 * report.
 */
import {
  enforcedPodSecurityLevel,
  POD_SECURITY_LEVEL_ANNOTATION,
  processRuntimeRejectionMessage,
  usesProcessRuntime,
} from '#src/api/isolation.ts';
import type { ApiKind } from '#src/api/kinds.ts';
import { deepEqual } from '#src/api/object.ts';
import type { Node } from '#src/api/objects/node.ts';
import type { Pod, PodSpec } from '#src/api/objects/pod.ts';
import type { PodSecurityLevel, PodSecurityMode, PodSecurityPolicyLevel } from '#src/api/pod-security.ts';
import { nodeNameOfIdentity } from '../auth/authorize.ts';
import { objectKeyRange, objectStoreKey } from '../keys.ts';
import type { NamedObject } from '../reads/raw.ts';
import { forbiddenError } from '../refusals.ts';
import { type AdmissionAttributes, type AdmissionPlugin, isPodKind, requireBuiltInKind } from './attributes.ts';
import { validateNamespacePodSecurity } from './pod-security-namespaces.ts';
import { formatPodSecurityPolicy, podSecurityPoliciesFor } from './pod-security-policy.ts';
import { formatPodSecurityViolations } from './pod-security-verdict.ts';

const NAMESPACES = requireBuiltInKind('', 'v1', 'namespaces');
const NODES = requireBuiltInKind('', 'v1', 'nodes');
const PREFIX = 'pod-security.kubernetes.io/';
/** The subresources whose writes add no new containers. */
const EXEMPT_SUBRESOURCES = [
  'exec',
  'attach',
  'binding',
  'eviction',
  'log',
  'portforward',
  'proxy',
  'status',
  'resize',
];
/**
 * The path of the Pod template in kinds that create Pods. These kinds are reported by warn and audit, but never
 * rejected.
 */
const TEMPLATE_PATHS: Record<string, string[]> = {
  podtemplates: ['template'],
  cronjobs: ['spec', 'jobTemplate', 'spec', 'template'],
};
const WORKLOADS = ['replicationcontrollers', 'replicasets', 'deployments', 'statefulsets', 'daemonsets', 'jobs'];

export const podSecurityPlugin: AdmissionPlugin = {
  name: 'PodSecurity',
  mutate(attributes) {
    const { operation, kind, object, old } = attributes;
    if (!isPodKind(kind) || object === undefined) return;
    const level =
      operation === 'CREATE' ? enforcedLevel(attributes, object as Pod) : enforcedPodSecurityLevel(old as Pod);
    if (level === undefined || enforcedPodSecurityLevel(object as Pod) === level) return;
    object.metadata.annotations = { ...object.metadata.annotations, [POD_SECURITY_LEVEL_ANNOTATION]: level };
  },
  validate(attributes) {
    const { operation, subresource, object } = attributes;
    if (operation === 'DELETE' || object === undefined) return undefined;
    if (attributes.kind === NAMESPACES) {
      if (subresource === '') validateNamespacePodSecurity(attributes, object);
      return undefined;
    }
    if (isPodKind(attributes.kind) && !EXEMPT_SUBRESOURCES.includes(subresource)) validatePod(attributes, object);
    else if (subresource === '') validateTemplate(attributes, object);
    return undefined;
  },
};

function validatePod(attributes: AdmissionAttributes, object: NamedObject): void {
  const pod = object as NamedObject & Pod;
  const old = attributes.old as Pod | undefined;
  // An admitted Pod is not rejected later, even if the policy has become stricter; it is checked again only if its
  // containers change.
  if (old !== undefined && deepEqual(containersOf(old), containersOf(pod))) return;
  if (isExempt(attributes, pod)) return;
  const policies = podSecurityPoliciesFor(labelsOf(attributes), attributes.core.config.podSecurity);
  attributes.annotations[`${PREFIX}enforce-policy`] = formatPodSecurityPolicy(policies.enforce);
  const enforced = formatPodSecurityViolations(policies.enforce, pod);
  if (enforced !== undefined) {
    throw forbiddenError(attributes.kind, attributes.name, `violates ${enforced}`);
  }
  if (old === undefined) requireIsolatingNode(attributes, pod);
  warnAndAudit(attributes, policies, pod);
}

/**
 * Returns the level enforced for a new Pod; undefined if none is. A mirror Pod is exempt, since it only reflects what
 * its node already runs.
 */
function enforcedLevel(attributes: AdmissionAttributes, pod: Pod): PodSecurityLevel | undefined {
  const { level } = podSecurityPoliciesFor(labelsOf(attributes), attributes.core.config.podSecurity).enforce;
  const isMirror = nodeNameOfIdentity(attributes.identity) !== undefined;
  return level === 'privileged' || isMirror || isExempt(attributes, pod) ? undefined : level;
}

/**
 * Rejects a Pod that no node in the cluster could isolate, so that its creator learns why immediately. @throws ApiError
 * 403.
 */
function requireIsolatingNode({ core, view, kind, name }: AdmissionAttributes, pod: Pod): void {
  const level = enforcedPodSecurityLevel(pod);
  if (level === undefined) return;
  const nodeName = pod.spec?.nodeName ?? '';
  const key = objectStoreKey(NODES, undefined, nodeName);
  const range = nodeName === '' ? objectKeyRange(NODES, undefined) : { from: key, to: `${key}\0` };
  const haveNoContainers = (limit: number): boolean => {
    const { items } = view.range({ ...range, limit, bytesMax: Infinity, uncounted: true });
    return items.length > 0 && items.every(({ value }) => usesProcessRuntime(core.decoded.peek(NODES, value) as Node));
  };
  // One node is checked before all nodes are listed, because in most clusters the first node is enough to decide.
  if (haveNoContainers(1) && haveNoContainers(0))
    throw forbiddenError(kind, name, processRuntimeRejectionMessage(level));
}

/** Returns the mutable parts of a Pod that matter for PodSecurity. Scheduling gates and tolerations do not. */
const containersOf = ({ spec }: Pod): unknown[] =>
  [spec?.initContainers, spec?.containers, spec?.ephemeralContainers].map((containers) => containers ?? []);

function validateTemplate(attributes: AdmissionAttributes, object: NamedObject): void {
  const template = podTemplateOf(attributes.kind, object);
  if (template?.spec === undefined || isExempt(attributes, template)) return;
  warnAndAudit(attributes, podSecurityPoliciesFor(labelsOf(attributes), attributes.core.config.podSecurity), template);
}

/** Whether the settings exempt the write's namespace, user or runtime class. */
function isExempt({ core, namespace = '', identity, annotations }: AdmissionAttributes, { spec }: Pod): boolean {
  const { namespaces, usernames, runtimeClasses } = core.config.podSecurity.exemptions;
  const reason = namespaces.includes(namespace)
    ? 'namespace'
    : usernames.includes(identity.user)
      ? 'user'
      : runtimeClasses.includes(spec?.runtimeClassName ?? '')
        ? 'runtimeClass'
        : undefined;
  if (reason !== undefined) annotations[`${PREFIX}exempt`] = reason;
  return reason !== undefined;
}

function warnAndAudit(
  attributes: AdmissionAttributes,
  policies: Record<PodSecurityMode, PodSecurityPolicyLevel>,
  pod: Pod,
): void {
  const warned = formatPodSecurityViolations(policies.warn, pod);
  if (warned !== undefined) attributes.warnings.push(`would violate ${warned}`);
  const audited = formatPodSecurityViolations(policies.audit, pod);
  if (audited !== undefined) {
    attributes.annotations[`${PREFIX}audit-violations`] = `would violate ${audited}`;
  }
}

function labelsOf({ core, view, namespace }: AdmissionAttributes): Record<string, string> {
  return core.objectCache.one(view, NAMESPACES, undefined, namespace ?? '')?.metadata.labels ?? {};
}

/** The Pod template of a kind that creates Pods. */
export function podTemplateOf(kind: ApiKind, object: NamedObject): (Pod & { spec?: PodSpec }) | undefined {
  const path = TEMPLATE_PATHS[kind.resource] ?? (WORKLOADS.includes(kind.resource) ? ['spec', 'template'] : undefined);
  if (path === undefined || kind.custom !== undefined) return undefined;
  let at: unknown = object;
  for (const part of path) at = (at as Record<string, unknown> | undefined)?.[part];
  return at as Pod | undefined;
}
