/**
 * Validation rules for PodSpec, in a Pod and in a template. Source: Kubernetes 1.36
 * pkg/apis/core/validation/validation.go.
 */
import { deepCopy, deepEqual } from '../object.ts';
import {
  dns1123LabelErrors,
  dns1123SubdomainErrors,
  labelValueErrors,
  qualifiedNameErrors,
  ipAddressErrors,
  sysctlNameErrors,
} from '../names.ts';
import type {
  Toleration,
  TopologySpreadConstraint,
  Affinity,
  NodeSelectorRequirement,
  NodeSelectorTerm,
  PodAffinity,
  PodAffinityTerm,
} from '../objects/placement.ts';
import type { Pod, PodSpec } from '../objects/pod.ts';
import type { Volume, DownwardAPIVolumeFile, KeyToPath, VolumeProjection } from '../objects/volume.ts';
import type { ValidationCauses } from './causes.ts';
import { validateContainer } from './container.ts';
import { DOWNWARD_FILE_FIELDS, validateFieldRef, validateResourceFieldRef } from './downward.ts';
import { validateEphemeralContainers } from './ephemeral.ts';
import { validateLabels, validateLabelSelector } from './metadata.ts';
import { POD_VOLUME_SOURCES, validateSingleVolumeSource } from './volume-sources.ts';

const UPDATABLE =
  'pod updates may not change fields other than `spec.containers[*].image`,`spec.initContainers[*].image`,' +
  '`spec.activeDeadlineSeconds`,`spec.tolerations` (only additions to existing tolerations),' +
  '`spec.terminationGracePeriodSeconds` (allow it to be set to 1 if it was previously negative)';

/**
 * Validates a Pod. Its images are checked only here, because a template may have a blank image that a webhook or
 * another controller replaces.
 */
export function validatePod(causes: ValidationCauses, { spec }: Pod): void {
  validatePodSpec(causes, 'spec', spec);
  for (const group of ['containers', 'initContainers', 'ephemeralContainers'] as const)
    for (const [index, { image = '' }] of (spec?.[group] ?? []).entries())
      if (image.trim() !== image)
        causes.invalid(`spec.${group}[${index}].image`, image, 'must not have leading or trailing whitespace');
}

/** Validates a PodSpec. `claims` names the volumes that the Pod gets without an entry in its spec. */
export function validatePodSpec(
  causes: ValidationCauses,
  field: string,
  spec: PodSpec | undefined,
  claims: readonly string[] = [],
): void {
  const pod = spec ?? ({} as Partial<PodSpec>);
  const volumes = new Set<string>();
  for (const [index, volume] of (pod.volumes ?? []).entries()) {
    validateVolume(causes, `${field}.volumes[${index}]`, volume, volumes);
  }
  // A volume claim template replaces a volume of the same name.
  for (const claim of claims) volumes.add(claim);
  if (pod.containers === undefined || pod.containers.length === 0) causes.required(`${field}.containers`);
  const names = new Set<string>();
  for (const group of ['containers', 'initContainers', 'ephemeralContainers'] as const) {
    for (const [index, container] of (pod[group] ?? []).entries()) {
      const path = `${field}.${group}[${index}]`;
      validateContainer(causes, path, container, { group, volumes });
      causes.unique(`${path}.name`, container.name, names);
    }
  }
  validateEphemeralContainers(causes, field, pod);
  validatePodScalars(causes, field, pod);
  validateLabels(causes, `${field}.nodeSelector`, pod.nodeSelector);
  for (const [index, toleration] of (pod.tolerations ?? []).entries()) {
    validateToleration(causes, `${field}.tolerations[${index}]`, toleration);
  }
  for (const [index, constraint] of (pod.topologySpreadConstraints ?? []).entries()) {
    validateSpread(causes, `${field}.topologySpreadConstraints[${index}]`, constraint);
  }
  validateAffinity(causes, `${field}.affinity`, pod.affinity);
  validatePodNames(causes, field, pod);
}

function validatePodScalars(causes: ValidationCauses, field: string, pod: Partial<PodSpec>): void {
  causes.oneOf(`${field}.restartPolicy`, pod.restartPolicy, ['Always', 'OnFailure', 'Never']);
  causes.oneOf(`${field}.dnsPolicy`, pod.dnsPolicy, ['ClusterFirst', 'ClusterFirstWithHostNet', 'Default', 'None']);
  if (pod.dnsPolicy === 'None' && !pod.dnsConfig?.nameservers?.length) {
    causes.required(
      `${field}.dnsConfig${pod.dnsConfig === undefined ? '' : '.nameservers'}`,
      'must provide at least one DNS nameserver when `dnsPolicy` is None',
    );
  }
  if (pod.preemptionPolicy === '') causes.required(`${field}.preemptionPolicy`);
  else causes.oneOf(`${field}.preemptionPolicy`, pod.preemptionPolicy, ['Never', 'PreemptLowerPriority']);
  causes.between(`${field}.activeDeadlineSeconds`, pod.activeDeadlineSeconds, 1, 2147483647);
  if (pod.serviceAccountName) {
    causes.invalidEach(
      `${field}.serviceAccountName`,
      pod.serviceAccountName,
      dns1123SubdomainErrors(pod.serviceAccountName),
    );
  }
  if (pod.nodeName) causes.invalidEach(`${field}.nodeName`, pod.nodeName, dns1123SubdomainErrors(pod.nodeName));
  if (pod.hostname) causes.invalidEach(`${field}.hostname`, pod.hostname, dns1123LabelErrors(pod.hostname));
  if (pod.subdomain) causes.invalidEach(`${field}.subdomain`, pod.subdomain, dns1123LabelErrors(pod.subdomain));
  if (pod.runtimeClassName !== undefined) {
    causes.invalidEach(`${field}.runtimeClassName`, pod.runtimeClassName, dns1123SubdomainErrors(pod.runtimeClassName));
  }
  if (pod.shareProcessNamespace === true && pod.hostPID === true) {
    causes.invalid(`${field}.shareProcessNamespace`, true, 'ShareProcessNamespace and HostPID cannot both be enabled');
  }
}

function validateVolume(causes: ValidationCauses, field: string, volume: Volume, names: Set<string>): void {
  const { name } = volume;
  causes.requiredAndValid(`${field}.name`, name, dns1123LabelErrors);
  causes.unique(`${field}.name`, name, names);
  validateSingleVolumeSource(causes, field, volume, POD_VOLUME_SOURCES);
  if (volume.hostPath !== undefined && !volume.hostPath.path) causes.required(`${field}.hostPath.path`);
  if (volume.hostPath?.path.split('/').includes('..') === true) {
    causes.invalid(`${field}.hostPath.path`, volume.hostPath.path, "must not contain '..'");
  }
  if (volume.secret !== undefined && !volume.secret.secretName) causes.required(`${field}.secret.secretName`);
  if (volume.configMap !== undefined && !volume.configMap.name) causes.required(`${field}.configMap.name`);
  if (volume.persistentVolumeClaim !== undefined && !volume.persistentVolumeClaim.claimName) {
    causes.required(`${field}.persistentVolumeClaim.claimName`);
  }
  validateVolumeFiles(causes, field, volume);
}

export function validateToleration(causes: ValidationCauses, field: string, toleration: Toleration): void {
  const { key = '', operator = 'Equal', value = '', effect } = toleration;
  if (key !== '') causes.invalidEach(`${field}.key`, key, qualifiedNameErrors(key));
  else if (operator !== 'Exists') {
    causes.invalid(
      `${field}.operator`,
      operator,
      'operator must be Exists when `key` is empty, which means "match all values and all keys"',
    );
  }
  // Accept the toleration operators Gt and Lt here, since stored templates may have them and their Pods must still be
  // created. fields/pods.ts rejects new uses.
  causes.oneOf(`${field}.operator`, operator, ['Equal', 'Exists', 'Gt', 'Lt']);
  if (operator === 'Equal') causes.invalidEach(`${field}.operator`, value, labelValueErrors(value));
  if (operator === 'Exists' && value !== '') {
    causes.invalid(`${field}.operator`, toleration, "value must be empty when `operator` is 'Exists'");
  }
  if (effect) causes.oneOf(`${field}.effect`, effect, ['NoSchedule', 'PreferNoSchedule', 'NoExecute']);
  if (toleration.tolerationSeconds !== undefined && effect !== 'NoExecute') {
    causes.invalid(`${field}.effect`, effect ?? '', "effect must be 'NoExecute' when `tolerationSeconds` is set");
  }
}

function validateSpread(causes: ValidationCauses, field: string, constraint: TopologySpreadConstraint): void {
  if (!(constraint.maxSkew > 0))
    causes.invalid(`${field}.maxSkew`, constraint.maxSkew ?? 0, 'must be greater than zero');
  if (!constraint.topologyKey) causes.required(`${field}.topologyKey`, 'can not be empty');
  if (constraint.labelSelector !== undefined) {
    validateLabelSelector(causes, `${field}.labelSelector`, constraint.labelSelector);
  }
  causes.oneOf(`${field}.whenUnsatisfiable`, constraint.whenUnsatisfiable ?? '', ['DoNotSchedule', 'ScheduleAnyway']);
}

/** Validates a Pod update. Nearly all of a Pod's spec is immutable. */
export function validatePodUpdate(causes: ValidationCauses, updated: Pod, current: Pod): void {
  if (updated.spec === undefined || current.spec === undefined) return;
  const before = current.spec;
  const after = updated.spec;
  if ((after.containers?.length ?? 0) !== (before.containers?.length ?? 0)) {
    causes.forbidden('spec.containers', 'pod updates may not add or remove containers');
    return;
  }
  if ((after.initContainers?.length ?? 0) !== (before.initContainers?.length ?? 0)) {
    causes.forbidden('spec.initContainers', 'pod updates may not add or remove containers');
    return;
  }
  const deadline = after.activeDeadlineSeconds;
  if (before.activeDeadlineSeconds !== undefined && deadline !== before.activeDeadlineSeconds) {
    if (deadline === undefined)
      causes.invalid('spec.activeDeadlineSeconds', null, 'must not update from a positive integer to nil value');
    else if (deadline > before.activeDeadlineSeconds) {
      causes.invalid('spec.activeDeadlineSeconds', deadline, `must be less than or equal to previous value`);
    }
  }
  const present = new Set((after.tolerations ?? []).map(tolerationIdentity));
  const kept = (before.tolerations ?? []).every((toleration) => present.has(tolerationIdentity(toleration)));
  if (!kept)
    causes.forbidden('spec.tolerations', 'existing toleration can not be modified except its tolerationSeconds');
  // Scheduling gates can only be removed (KEP-3521).
  for (const [index, { name }] of (after.schedulingGates ?? []).entries())
    if (before.schedulingGates?.some((gate) => gate.name === name) !== true)
      causes.forbidden(
        `spec.schedulingGates[${index}].name`,
        `only deletion is allowed, but found new scheduling gate '${name}'`,
      );
  if (isGated(before)) validateNarrowing(causes, after, before);
  if (!deepEqual(fixedPart(after, before), before)) causes.forbidden('spec', UPDATABLE);
}

const isGated = (spec: PodSpec): boolean => (spec.schedulingGates ?? []).length > 0;

/**
 * Checks that an update only narrows the choice of nodes. That is allowed for a Pod with scheduling gates, which has no
 * node yet (KEP-3838).
 */
function validateNarrowing(causes: ValidationCauses, after: PodSpec, before: PodSpec): void {
  if (Object.entries(before.nodeSelector ?? {}).some(([key, value]) => after.nodeSelector?.[key] !== value)) {
    const text = 'only additions to spec.nodeSelector are allowed (no mutations or deletions)';
    causes.invalid('spec.nodeSelector', after.nodeSelector, text);
  }
  const termsOf = ({ affinity }: PodSpec) => affinity?.nodeAffinity?.[REQUIRED]?.nodeSelectorTerms ?? [];
  const terms = termsOf(after);
  const oldTerms = termsOf(before);
  const field = `spec.affinity.nodeAffinity.${REQUIRED}.nodeSelectorTerms`;
  // Node selector terms are ORed, so adding a term would allow more nodes.
  if (oldTerms.length > 0 && terms.length !== oldTerms.length) {
    causes.invalid(field, terms, 'no additions/deletions to non-empty NodeSelectorTerms list are allowed');
    return;
  }
  for (const [index, old] of oldTerms.entries()) {
    const isKept = (list: 'matchExpressions' | 'matchFields'): boolean =>
      (old[list] ?? []).every((requirement, at) => deepEqual(requirement, terms[index]?.[list]?.[at]));
    if (!isKept('matchExpressions') || !isKept('matchFields'))
      causes.invalid(`${field}[${index}]`, terms[index], 'only additions are allowed (no mutations or deletions)');
  }
}

/** Returns a key for a toleration that ignores tolerationSeconds, which may change. */
function tolerationIdentity({ key, operator, value, effect }: Toleration): string {
  return JSON.stringify([key, operator, value, effect]);
}

/** Returns `spec` with its mutable fields reset to those of `before`. */
function fixedPart(spec: PodSpec, before: PodSpec): PodSpec {
  const part = deepCopy(spec);
  for (const group of ['containers', 'initContainers'] as const) {
    for (const [index, container] of (part[group] ?? []).entries()) container.image = before[group]?.[index]?.image;
  }
  part.activeDeadlineSeconds = before.activeDeadlineSeconds;
  part.tolerations = before.tolerations;
  const grace = before.terminationGracePeriodSeconds;
  if (grace !== undefined && grace < 0 && part.terminationGracePeriodSeconds === 1)
    part.terminationGracePeriodSeconds = grace;
  if (isGated(before)) {
    part.nodeSelector = before.nodeSelector;
    const { nodeAffinity: _judgedBefore, ...others } = part.affinity ?? {};
    const { nodeAffinity: _old, ...oldOthers } = before.affinity ?? {};
    if (deepEqual(others, oldOthers)) part.affinity = before.affinity;
  }
  part.schedulingGates = before.schedulingGates;
  return part;
}

const NAMESERVERS_MAX = 3;
const SEARCHES_MAX = 32;

/**
 * Rejects names in a Pod's spec that can never be valid, so that the user finds out at once rather than when the Pod
 * starts.
 */
function validatePodNames(causes: ValidationCauses, field: string, pod: Partial<PodSpec>): void {
  validateSysctls(causes, `${field}.securityContext.sysctls`, pod.securityContext?.sysctls ?? []);
  validateDnsConfig(causes, `${field}.dnsConfig`, pod.dnsConfig ?? {});
  for (const [index, { ip = '', hostnames = [] }] of (pod.hostAliases ?? []).entries()) {
    const path = `${field}.hostAliases[${index}]`;
    causes.invalidEach(`${path}.ip`, ip, ipAddressErrors(ip));
    for (const [at, name] of hostnames.entries())
      causes.invalidEach(`${path}.hostnames[${at}]`, name, dns1123SubdomainErrors(name));
  }
  for (const [index, { conditionType = '' }] of (pod.readinessGates ?? []).entries()) {
    causes.invalidEach(
      `${field}.readinessGates[${index}].conditionType`,
      conditionType,
      qualifiedNameErrors(conditionType),
    );
  }
  const gates = new Set<string>();
  for (const [index, { name = '' }] of (pod.schedulingGates ?? []).entries()) {
    causes.invalidEach(`${field}.schedulingGates[${index}]`, name, qualifiedNameErrors(name));
    causes.unique(`${field}.schedulingGates[${index}]`, name, gates);
  }
}

function validateSysctls(causes: ValidationCauses, field: string, sysctls: readonly { name?: string }[]): void {
  const names = new Set<string>();
  for (const [index, { name = '' }] of sysctls.entries()) {
    const path = `${field}[${index}].name`;
    causes.requiredAndValid(path, name, sysctlNameErrors);
    causes.unique(path, name, names);
  }
}

function validateDnsConfig(causes: ValidationCauses, field: string, config: NonNullable<PodSpec['dnsConfig']>): void {
  const { nameservers = [], searches = [], options = [] } = config;
  if (nameservers.length > NAMESERVERS_MAX) {
    causes.invalid(`${field}.nameservers`, nameservers, `must not have more than ${NAMESERVERS_MAX} nameservers`);
  }
  for (const [index, address] of nameservers.entries())
    causes.invalidEach(`${field}.nameservers[${index}]`, address, ipAddressErrors(address));
  if (searches.length > SEARCHES_MAX) {
    causes.invalid(`${field}.searches`, searches, `must not have more than ${SEARCHES_MAX} search paths`);
  }
  for (const [index, search] of searches.entries()) {
    // Search domains may contain underscores or be the root, although host names may not (allowed since Kubernetes
    // 1.34).
    const name = search.replace(/\.$/, '').replaceAll('_', 'x');
    if (search !== '.') causes.invalidEach(`${field}.searches[${index}]`, search, dns1123SubdomainErrors(name));
  }
  for (const [index, { name = '' }] of options.entries())
    if (name === '') causes.required(`${field}.options[${index}]`, 'must not be empty');
}

const MODE = 'must be a number between 0 and 0777 (octal), both inclusive';
const TOKEN_SECONDS_MIN = 600;
const TOKEN_SECONDS_MAX = 2 ** 32;

/**
 * Validates volumes that project objects and fields into files. Source: Kubernetes 1.36
 * pkg/apis/core/validation/validation.go.
 */
function validateVolumeFiles(causes: ValidationCauses, field: string, volume: Volume): void {
  for (const key of ['secret', 'configMap', 'downwardAPI', 'projected'] as const) {
    validateMode(causes, `${field}.${key}.defaultMode`, volume[key]?.defaultMode);
  }
  for (const key of ['secret', 'configMap'] as const) validateItems(causes, `${field}.${key}`, volume[key]?.items);
  for (const item of volume.downwardAPI?.items ?? []) validateField(causes, `${field}.downwardAPI`, item);
  for (const [index, source] of (volume.projected?.sources ?? []).entries())
    validateSource(causes, `${field}.projected.sources[${index}]`, source);
}

function validateSource(causes: ValidationCauses, field: string, source: VolumeProjection): void {
  const [, second] = Object.entries(source).filter(([, value]) => value !== undefined);
  if (second !== undefined) causes.forbidden(field, 'may not specify more than 1 volume type per source');
  for (const key of ['secret', 'configMap'] as const) {
    const named = source[key];
    if (named === undefined) continue;
    if (!named.name) causes.required(`${field}.${key}.name`);
    validateItems(causes, `${field}.${key}`, named.items);
  }
  for (const item of source.downwardAPI?.items ?? []) validateField(causes, `${field}.downwardAPI`, item);
  const token = source.serviceAccountToken;
  if (token === undefined) return;
  const { expirationSeconds: seconds = TOKEN_SECONDS_MIN } = token;
  const path = `${field}.serviceAccountToken.expirationSeconds`;
  if (seconds < TOKEN_SECONDS_MIN) causes.invalid(path, seconds, 'may not specify a duration less than 10 minutes');
  if (seconds > TOKEN_SECONDS_MAX) causes.invalid(path, seconds, 'may not specify a duration larger than 2^32 seconds');
  validatePath(causes, `${field}.serviceAccountToken.path`, token.path);
}

function validateItems(causes: ValidationCauses, field: string, items: readonly KeyToPath[] = []): void {
  for (const [index, { key, path, mode }] of items.entries()) {
    if (!key) causes.required(`${field}.items[${index}].key`);
    validatePath(causes, `${field}.items[${index}].path`, path);
    validateMode(causes, `${field}.items[${index}].mode`, mode);
  }
}

/** Validates a downward API item. As in Kubernetes, the messages do not give the item's index. */
function validateField(causes: ValidationCauses, field: string, item: DownwardAPIVolumeFile): void {
  validatePath(causes, `${field}.path`, item.path);
  const { fieldRef, resourceFieldRef, mode } = item;
  if (fieldRef !== undefined) {
    validateFieldRef(causes, `${field}.fieldRef`, fieldRef, DOWNWARD_FILE_FIELDS);
    if (resourceFieldRef !== undefined)
      causes.invalid(field, 'resource', 'fieldRef and resourceFieldRef can not be specified simultaneously');
  } else if (resourceFieldRef === undefined) causes.required(field, 'one of fieldRef and resourceFieldRef is required');
  else validateResourceFieldRef(causes, `${field}.resourceFieldRef`, resourceFieldRef, true);
  validateMode(causes, `${field}.mode`, mode);
}

function validateMode(causes: ValidationCauses, field: string, mode: number | undefined): void {
  if (mode !== undefined && (mode < 0 || mode > 0o777)) causes.invalid(field, mode, MODE);
}

/** Checks that a file path stays inside its volume and does not begin with two dots, which the kubelet reserves. */
function validatePath(causes: ValidationCauses, field: string, path: string | undefined): void {
  if (!path) {
    causes.required(field);
    return;
  }
  if (path.startsWith('/')) causes.invalid(field, path, 'must be a relative path');
  if (path.split('/').includes('..')) causes.invalid(field, path, "must not contain '..'");
  else if (path.startsWith('..')) causes.invalid(field, path, "must not start with '..'");
}

const REQUIRED = 'requiredDuringSchedulingIgnoredDuringExecution';
const PREFERRED = 'preferredDuringSchedulingIgnoredDuringExecution';

/**
 * Validates affinity, which the scheduler relies on. Source: Kubernetes 1.36 pkg/apis/core/validation/validation.go.
 */
function validateAffinity(causes: ValidationCauses, field: string, affinity: Affinity | undefined): void {
  const node = affinity?.nodeAffinity;
  const required = node?.requiredDuringSchedulingIgnoredDuringExecution;
  if (required !== undefined) validateNodeSelector(causes, `${field}.nodeAffinity.${REQUIRED}`, required);
  for (const [index, { weight, preference }] of (
    node?.preferredDuringSchedulingIgnoredDuringExecution ?? []
  ).entries()) {
    const path = `${field}.nodeAffinity.${PREFERRED}[${index}]`;
    validateWeight(causes, `${path}.weight`, weight);
    validateNodeTerm(causes, `${path}.preference`, preference ?? {});
  }
  validatePodAffinity(causes, `${field}.podAffinity`, affinity?.podAffinity);
  validatePodAffinity(causes, `${field}.podAntiAffinity`, affinity?.podAntiAffinity);
}

export function validateNodeSelector(
  causes: ValidationCauses,
  field: string,
  selector: { nodeSelectorTerms?: NodeSelectorTerm[] },
): void {
  const path = `${field}.nodeSelectorTerms`;
  const terms = selector.nodeSelectorTerms ?? [];
  if (terms.length === 0) causes.required(path, 'must have at least one node selector term');
  for (const [index, term] of terms.entries()) validateNodeTerm(causes, `${path}[${index}]`, term);
}

function validateWeight(causes: ValidationCauses, field: string, weight: number | undefined): void {
  if (weight === undefined || weight < 1 || weight > 100)
    causes.invalid(field, weight ?? 0, 'must be in the range 1-100');
}

function validateNodeTerm(causes: ValidationCauses, field: string, term: NodeSelectorTerm): void {
  for (const [index, requirement] of (term.matchExpressions ?? []).entries()) {
    validateNodeRequirement(causes, `${field}.matchExpressions[${index}]`, requirement);
    causes.invalidEach(
      `${field}.matchExpressions[${index}].key`,
      requirement.key ?? '',
      qualifiedNameErrors(requirement.key ?? ''),
    );
  }
  for (const [index, requirement] of (term.matchFields ?? []).entries()) {
    const path = `${field}.matchFields[${index}]`;
    if (requirement.key !== 'metadata.name')
      causes.invalid(`${path}.key`, requirement.key ?? '', 'not a valid field selector key');
    if (requirement.operator !== 'In' && requirement.operator !== 'NotIn') {
      causes.invalid(`${path}.operator`, requirement.operator ?? '', 'not a valid selector operator');
    } else if (requirement.values?.length !== 1) {
      causes.required(
        `${path}.values`,
        "must be only one value when `operator` is 'In' or 'NotIn' for node field selector",
      );
    }
  }
}

function validateNodeRequirement(
  causes: ValidationCauses,
  field: string,
  { operator, values }: NodeSelectorRequirement,
): void {
  const count = values?.length ?? 0;
  switch (operator) {
    case 'In':
    case 'NotIn':
      if (count === 0) causes.required(`${field}.values`, "must be specified when `operator` is 'In' or 'NotIn'");
      return;
    case 'Exists':
    case 'DoesNotExist':
      if (count > 0)
        causes.forbidden(`${field}.values`, "may not be specified when `operator` is 'Exists' or 'DoesNotExist'");
      return;
    case 'Gt':
    case 'Lt':
      if (count !== 1)
        causes.required(`${field}.values`, "must be specified single value when `operator` is 'Lt' or 'Gt'");
      return;
    default:
      causes.invalid(`${field}.operator`, operator ?? '', 'not a valid selector operator');
  }
}

function validatePodAffinity(causes: ValidationCauses, field: string, affinity: PodAffinity | undefined): void {
  for (const [index, term] of (affinity?.requiredDuringSchedulingIgnoredDuringExecution ?? []).entries()) {
    validatePodTerm(causes, `${field}.${REQUIRED}[${index}]`, term);
  }
  for (const [index, preferred] of (affinity?.preferredDuringSchedulingIgnoredDuringExecution ?? []).entries()) {
    const path = `${field}.${PREFERRED}[${index}]`;
    validateWeight(causes, `${path}.weight`, preferred.weight);
    validatePodTerm(causes, `${path}.podAffinityTerm`, preferred.podAffinityTerm ?? {});
  }
}

function validatePodTerm(causes: ValidationCauses, field: string, term: Partial<PodAffinityTerm>): void {
  const { topologyKey = '' } = term;
  if (topologyKey === '') causes.required(`${field}.topologyKey`, 'can not be empty');
  causes.invalidEach(
    `${field}.topologyKey`,
    topologyKey,
    topologyKey === '' ? ['must be the key of a label'] : qualifiedNameErrors(topologyKey),
  );
  if (term.labelSelector !== undefined) validateLabelSelector(causes, `${field}.labelSelector`, term.labelSelector);
  if (term.namespaceSelector !== undefined)
    validateLabelSelector(causes, `${field}.namespaceSelector`, term.namespaceSelector);
}
