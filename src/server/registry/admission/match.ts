/** Decides if a webhook or policy applies to a write: rules, scope, equivalent versions of a kind, selectors. */
import { convertToStorageVersion, convertToVersion } from '#src/api/convert.ts';
import { BUILT_IN_KINDS, type ApiKind } from '#src/api/kinds.ts';
import type { KubeObject } from '#src/api/object.ts';
import type { LabelSelector } from '#src/api/objects/reference.ts';
import type { RuleWithOperations } from '#src/api/objects/admission.ts';
import { labelSelectorMatcher } from '#src/api/selectors.ts';
import { isNamespaceKind } from '../namespaces.ts';
import type { NamedObject } from '../reads/raw.ts';
import { requireBuiltInKind, type AdmissionAttributes } from './attributes.ts';

const NAMESPACES = requireBuiltInKind('', 'v1', 'namespaces');

/**
 * The resources that configure admission itself. Webhooks are not called for them; otherwise nobody could remove a bad
 * webhook.
 */
const EXEMPT = [
  'validatingwebhookconfigurations',
  'mutatingwebhookconfigurations',
  'validatingadmissionpolicies',
  'validatingadmissionpolicybindings',
  'mutatingadmissionpolicies',
  'mutatingadmissionpolicybindings',
];
/** Subresources whose body is the object itself. */
const WHOLE_SUBRESOURCES = ['', 'status', 'finalize', 'ephemeralcontainers', 'resize', 'approval'];

export interface AdmissionMatchCriteria {
  rules?: RuleWithOperations[];
  /** Rules that exclude writes. */
  excluded?: RuleWithOperations[];
  matchPolicy?: string;
  namespaceSelector?: LabelSelector;
  objectSelector?: LabelSelector;
}

export function isExemptFromWebhooks({ kind, subresource, body }: AdmissionAttributes): boolean {
  const isConfiguration = kind.group === 'admissionregistration.k8s.io' && EXEMPT.includes(kind.resource);
  return isConfiguration || (body === undefined && !WHOLE_SUBRESOURCES.includes(subresource));
}

/** Returns the kind and version in which the webhook or policy sees the write; undefined if it does not apply. */
export function admissionMatchedKind(
  matching: AdmissionMatchCriteria,
  attributes: AdmissionAttributes,
): ApiKind | undefined {
  const isUnder = (kind: ApiKind): boolean =>
    (matching.rules ?? []).some((rule) => matchesAdmissionRule(rule, kind, attributes)) &&
    !(matching.excluded ?? []).some((rule) => matchesAdmissionRule(rule, kind, attributes));
  const { kind } = attributes;
  const shown = isUnder(kind)
    ? kind
    : matching.matchPolicy === 'Exact'
      ? undefined
      : equivalents(attributes).find(isUnder);
  if (shown === undefined || !selectsNamespace(matching.namespaceSelector, attributes)) return undefined;
  return selectsObject(matching.objectSelector, attributes) ? shown : undefined;
}

/** Other versions that serve the same objects. */
function equivalents({ core, kind }: AdmissionAttributes): ApiKind[] {
  const kinds = kind.custom === undefined ? BUILT_IN_KINDS : core.kinds.all();
  return kinds.filter((other) => other.apiVersion !== kind.apiVersion && other.storagePrefix === kind.storagePrefix);
}

/**
 * Converts the object to the version that the webhook or policy sees. The body of a subresource has only one version.
 */
export function toMatchedVersion(attributes: AdmissionAttributes, shown: ApiKind, object: NamedObject): NamedObject {
  const { kind, body, asSent } = attributes;
  if (body !== undefined) return object;
  return convertBetweenVersions(kind, shown, object === attributes.object && asSent !== undefined ? asSent() : object);
}

/**
 * Converts an object between versions. @throws ConversionNeeded for a custom resource whose versions a webhook
 * converts.
 */
export function convertBetweenVersions(from: ApiKind, to: ApiKind, object: NamedObject): NamedObject {
  if (from === to) return object;
  if (to.custom !== undefined) return to.custom.fromWritten(object) as NamedObject;
  return convertToVersion(to, convertToStorageVersion(from, object)) as NamedObject;
}

function has(list: readonly string[] | undefined, value: string): boolean {
  return list?.includes('*') === true || list?.includes(value) === true;
}

export function matchesAdmissionRule(
  rule: RuleWithOperations,
  kind: ApiKind,
  { operation, subresource }: Pick<AdmissionAttributes, 'operation' | 'subresource'>,
): boolean {
  const scope = rule.scope ?? '*';
  if (scope === 'Namespaced' && !kind.namespaced) return false;
  if (scope === 'Cluster' && kind.namespaced) return false;
  if (!has(rule.operations, operation) || !has(rule.apiGroups, kind.group) || !has(rule.apiVersions, kind.version)) {
    return false;
  }
  return (rule.resources ?? []).some((wanted) => {
    const [resource, sub = ''] = wanted.split('/');
    return (resource === '*' || resource === kind.resource) && (sub === '*' || sub === subresource);
  });
}

function isEverything(selector: LabelSelector | undefined): boolean {
  return Object.keys(selector?.matchLabels ?? {}).length === 0 && (selector?.matchExpressions ?? []).length === 0;
}

/**
 * Matches a namespaceSelector against the labels of the object's namespace, or of the Namespace itself when that is
 * being written. A cluster-scoped object always matches.
 */
function selectsNamespace(selector: LabelSelector | undefined, attributes: AdmissionAttributes): boolean {
  if (isEverything(selector)) return true;
  const { kind, object, old } = attributes;
  if (isNamespaceKind(kind)) return labelSelectorMatcher(selector).matches((object ?? old)?.metadata.labels ?? {});
  const namespace = storedNamespaceOfWrite(attributes);
  return namespace === undefined || labelSelectorMatcher(selector).matches(namespace.metadata.labels ?? {});
}

/** Returns the stored Namespace of a write; undefined for cluster-scoped kinds. */
export function storedNamespaceOfWrite({ core, view, namespace, kind }: AdmissionAttributes): NamedObject | undefined {
  return kind.namespaced && namespace !== undefined
    ? core.objectCache.one(view, NAMESPACES, undefined, namespace)
    : undefined;
}

function selectsObject(selector: LabelSelector | undefined, { object, old }: AdmissionAttributes): boolean {
  if (isEverything(selector)) return true;
  const matcher = labelSelectorMatcher(selector);
  // The options objects of exec and similar requests have no metadata, so no object selector matches them.
  return [object, old].some((one: KubeObject | undefined) => {
    return one?.metadata !== undefined && matcher.matches(one.metadata.labels ?? {});
  });
}
