/**
 * Validation rules for the fields of Pods and their containers. Those for users and profiles are in security.ts, and
 * those for volumes in storage.ts.
 */
import { configMapKeyErrors, dns1123SubdomainErrors, envVarNameErrors, labelValueErrors } from '../../names.ts';
import type { Container, Probe, VolumeMount } from '../../objects/container.ts';
import type { NodeSelectorTerm, PodAffinityTerm, TopologySpreadConstraint } from '../../objects/placement.ts';
import type { Pod, PodSpec, PodTemplateSpec } from '../../objects/pod.ts';
import type { ValidationCauses } from '../causes.ts';
import { validateNodeSelector, validateToleration } from '../pod.ts';
import { isContainedRelativePath } from '../vocabulary.ts';
import {
  mustBeAtLeast,
  mustHaveAtMostBytes,
  mustBeBetween,
  checkContainerResourceName,
  checkEachItem,
  CHECK_EVEN_IF_EMPTY,
  mustSetExactlyOne,
  checkIpAddress,
  checkMapKeys,
  checkEnumValue,
  checkDnsLabel,
  mustSatisfy,
  checkNonNegativeQuantity,
  mustBeOneOf,
  checkQualifiedName,
  FIELD_REQUIRED,
  checkDnsSubdomain,
  makeStringFieldCheck,
  mustHaveUniqueItems,
  mustBeUniqueBy,
  checkMapValues,
  type FieldRuleTable,
  type TypeFieldRules,
} from './checks.ts';

const RULES_MAX = 20;
const KEY_SELECTOR: TypeFieldRules = {
  fields: { name: [checkDnsSubdomain], key: [makeStringFieldCheck(configMapKeyErrors)] },
};
const ENV_SOURCE: TypeFieldRules = {
  fields: { name: [FIELD_REQUIRED, makeStringFieldCheck((name) => dns1123SubdomainErrors(name.replace(/-$/, 'a')))] },
};
const localPath = mustSatisfy(isContainedRelativePath, "must be a relative path without '..'");

export const POD_FIELD_RULES: FieldRuleTable = {
  'core.v1.PodSpec': {
    fields: {
      hostnameOverride: [mustHaveAtMostBytes(64), checkDnsSubdomain],
      priorityClassName: [checkDnsSubdomain],
      overhead: [checkMapKeys(checkContainerResourceName), checkMapValues(checkNonNegativeQuantity)],
      resourceClaims: [mustBeUniqueBy('name')],
      topologySpreadConstraints: [spreadOnce],
    },
    whole: [hostNames, hostPorts, references, sleeps, restartsForResize, hooksOfInit],
  },
  'core.v1.Pod': { whole: [gatesBeforeNode, ownClaims, imagesOfVolumes] },
  'core.v1.HostAlias': { fields: { ip: [checkIpAddress] } },
  'core.v1.PodDNSConfig': {
    fields: {
      nameservers: [checkEachItem(checkIpAddress)],
      searches: [
        mustSatisfy(
          (names: string[]) => names.join(' ').length <= 2048,
          'must not have more than 2048 characters together',
        ),
      ],
    },
  },
  'core.v1.PodTemplateSpec': { whole: [noEphemeralContainers] },
  'core.v1.PodOS': { fields: { name: [FIELD_REQUIRED, mustBeOneOf('linux', 'windows')] } },
  'core.v1.PodResourceClaim': {
    fields: {
      name: [FIELD_REQUIRED, checkDnsLabel],
      'resourceClaimName resourceClaimTemplateName': [checkDnsSubdomain],
    },
    whole: [mustSetExactlyOne('resourceClaimName', 'resourceClaimTemplateName')],
  },
  'core.v1.Container': {
    fields: {
      restartPolicy: [mustBeOneOf('Always', 'Never', 'OnFailure')],
      resizePolicy: [mustHaveUniqueItems('resourceName')],
      readinessProbe: [noGraceOfItsOwn],
    },
    whole: [restartRules],
  },
  'core.v1.Lifecycle': { fields: { stopSignal: [checkEnumValue] } },
  'core.v1.ContainerResizePolicy': {
    fields: {
      resourceName: [FIELD_REQUIRED, mustBeOneOf('cpu', 'memory')],
      restartPolicy: [FIELD_REQUIRED, mustBeOneOf('NotRequired', 'RestartContainer')],
    },
  },
  'core.v1.ContainerRestartRule': {
    fields: {
      action: [CHECK_EVEN_IF_EMPTY, mustBeOneOf('Restart', 'RestartAllContainers')],
      exitCodes: [FIELD_REQUIRED],
    },
  },
  'core.v1.ContainerRestartRuleOnExitCodes': {
    // The limit on `values` counts items, but its error is "Too long", as it originally was in Kubernetes.
    fields: { operator: [CHECK_EVEN_IF_EMPTY, mustBeOneOf('In', 'NotIn')], values: [mustHaveAtMostBytes(255)] },
  },
  'core.v1.ResourceRequirements': { fields: { claims: [mustHaveUniqueItems('name', 'request')] } },
  'core.v1.ResourceClaim': { fields: { name: [FIELD_REQUIRED], request: [checkDnsLabel] } },
  'core.v1.EnvFromSource': {
    fields: { prefix: [makeStringFieldCheck(envVarNameErrors)] },
    whole: [mustSetExactlyOne('configMapRef', 'secretRef')],
  },
  'core.v1.ConfigMapEnvSource': ENV_SOURCE,
  'core.v1.SecretEnvSource': ENV_SOURCE,
  'core.v1.ConfigMapKeySelector': KEY_SELECTOR,
  'core.v1.SecretKeySelector': KEY_SELECTOR,
  'core.v1.FileKeySelector': {
    fields: { volumeName: [FIELD_REQUIRED, checkDnsLabel], key: [FIELD_REQUIRED], path: [FIELD_REQUIRED, localPath] },
  },
  'core.v1.VolumeMount': {
    fields: { mountPropagation: [checkEnumValue], subPathExpr: [localPath] },
    whole: [oneSubPath],
  },
  'core.v1.GRPCAction': { fields: { port: [mustBeBetween(1, 65_535)] } },
  'core.v1.HTTPHeader': {
    fields: {
      name: [
        CHECK_EVEN_IF_EMPTY,
        mustSatisfy(
          (name: string) => /^[-A-Za-z0-9]+$/.test(name),
          "a valid HTTP header must consist of alphanumeric characters or '-'",
        ),
      ],
    },
  },
  'core.v1.Toleration': { fields: { operator: [mustBeOneOf('Equal', 'Exists')] }, whole: [validateToleration] },
  'core.v1.NodeSelector': { whole: [validateNodeSelector, requiredValues] },
  'core.v1.NodeSelectorTerm': { whole: [nodeNames] },
  'core.v1.PodAffinityTerm': {
    fields: {
      namespaces: [checkEachItem(checkDnsLabel)],
      'matchLabelKeys mismatchLabelKeys': [checkEachItem(checkQualifiedName)],
    },
    whole: [keysNeedSelector, keysOnce],
  },
  'core.v1.TopologySpreadConstraint': {
    fields: {
      matchLabelKeys: [checkEachItem(checkQualifiedName)],
      minDomains: [mustBeAtLeast(1)],
      'nodeAffinityPolicy nodeTaintsPolicy': [checkEnumValue],
    },
    whole: [keysNeedSelector, keysOnce, domainsAreRequired],
  },
};

/** Returns all containers of a Pod, each with its field path. */
export function containersWithFieldPaths(field: string, spec: PodSpec): [field: string, container: Container][] {
  return (['initContainers', 'containers', 'ephemeralContainers'] as const).flatMap((group) =>
    (spec[group] ?? []).map((one, index): [string, Container] => [`${field}.${group}[${index}]`, one]),
  );
}

function hostNames(causes: ValidationCauses, field: string, spec: PodSpec): void {
  if (spec.hostnameOverride === undefined) return;
  for (const other of ['hostNetwork', 'setHostnameAsFQDN'] as const)
    if (spec[other] === true)
      causes.forbidden(`${field}.hostnameOverride`, `may not be specified when ${other} is true`);
}

function hostPorts(causes: ValidationCauses, field: string, spec: PodSpec): void {
  const taken = new Set<string>();
  for (const group of ['containers', 'initContainers'] as const)
    for (const [index, { ports = [] }] of (spec[group] ?? []).entries()) {
      // Init containers run one after another, so their host ports cannot conflict.
      if (group === 'initContainers') taken.clear();
      for (const [at, { hostPort = 0, containerPort, protocol, hostIP = '' }] of ports.entries()) {
        if (hostPort === 0) continue;
        const path = `${field}.${group}[${index}].ports[${at}].hostPort`;
        const place = `${protocol}/${hostIP}/${hostPort}`;
        causes.unique(path, place, taken);
        if (group === 'containers' && spec.hostNetwork === true && hostPort !== containerPort)
          causes.invalid(path, hostPort, 'must match `containerPort` when `hostNetwork` is true');
      }
    }
}

function gatesBeforeNode(causes: ValidationCauses, _root: string, { spec }: Pod): void {
  if (spec?.nodeName && spec.schedulingGates?.length)
    causes.forbidden('spec.nodeName', 'cannot be set until all schedulingGates have been cleared');
}

/**
 * Checks that no volume references the claim of one of the Pod's own ephemeral volumes. That claim is named after the
 * Pod, and is deleted with it.
 */
function ownClaims(causes: ValidationCauses, _root: string, { metadata, spec }: Pod): void {
  const volumes = spec?.volumes ?? [];
  for (const [index, { persistentVolumeClaim: claim }] of volumes.entries())
    if (claim && volumes.some(({ name, ephemeral }) => ephemeral && claim.claimName === `${metadata.name}-${name}`))
      causes.invalid(
        `spec.volumes[${index}].persistentVolumeClaim.claimName`,
        claim.claimName,
        'must not be the claim of an ephemeral volume',
      );
}

/** Requires the reference of an image volume. This applies only to Pods, since a template may leave it to a webhook. */
function imagesOfVolumes(causes: ValidationCauses, _root: string, { spec }: Pod): void {
  for (const [index, { image }] of (spec?.volumes ?? []).entries())
    if (image !== undefined && !image.reference) causes.required(`spec.volumes[${index}].image.reference`);
}

function hooksOfInit(causes: ValidationCauses, field: string, { initContainers = [] }: PodSpec): void {
  for (const [index, { lifecycle, restartPolicy }] of initContainers.entries())
    if (lifecycle !== undefined && restartPolicy !== 'Always')
      causes.forbidden(
        `${field}.initContainers[${index}].lifecycle`,
        'may not be set for init containers without restartPolicy=Always',
      );
}

function restartsForResize(causes: ValidationCauses, field: string, spec: PodSpec): void {
  if (spec.restartPolicy !== 'Never') return;
  for (const [path, { resizePolicy = [] }] of containersWithFieldPaths(field, spec))
    if (resizePolicy.some(({ restartPolicy }) => restartPolicy !== 'NotRequired'))
      causes.invalid(`${path}.resizePolicy`, resizePolicy, "must be 'NotRequired' when `restartPolicy` is 'Never'");
}

function noEphemeralContainers(causes: ValidationCauses, field: string, { spec }: PodTemplateSpec): void {
  if (spec?.ephemeralContainers?.length)
    causes.forbidden(`${field}.spec.ephemeralContainers`, 'ephemeral containers not allowed in pod template');
}

/** Checks that the resource claims and volumes that containers reference exist in their Pod. */
function references(causes: ValidationCauses, field: string, spec: PodSpec): void {
  const volumeNamed = (name: string) => spec.volumes?.find((volume) => volume.name === name);
  for (const [path, { resources, env = [], volumeDevices = [] }] of containersWithFieldPaths(field, spec)) {
    for (const [index, { name }] of (resources?.claims ?? []).entries())
      if (name && spec.resourceClaims?.some((claim) => claim.name === name) !== true)
        causes.notFound(`${path}.resources.claims[${index}]`, name);
    for (const [index, { valueFrom }] of env.entries()) {
      const name = valueFrom?.fileKeyRef?.volumeName;
      if (name === undefined) continue;
      const at = `${path}.env[${index}].valueFrom.fileKeyRef.volumeName`;
      const volume = volumeNamed(name);
      if (volume === undefined) causes.notFound(at, name);
      else if (volume.emptyDir === undefined) causes.invalid(at, name, 'must name a volume of type emptyDir');
    }
    for (const [index, { name }] of volumeDevices.entries()) {
      const volume = volumeNamed(name);
      if (volume !== undefined && (volume.persistentVolumeClaim ?? volume.ephemeral) === undefined)
        causes.invalid(
          `${path}.volumeDevices[${index}].name`,
          name,
          'can only use volume source type of PersistentVolumeClaim or Ephemeral for block mode',
        );
    }
  }
}

function sleeps(causes: ValidationCauses, field: string, spec: PodSpec): void {
  const { terminationGracePeriodSeconds: grace = Infinity } = spec;
  for (const [path, { lifecycle }] of containersWithFieldPaths(field, spec))
    for (const hook of ['postStart', 'preStop'] as const) {
      const seconds = lifecycle?.[hook]?.sleep?.seconds;
      if (seconds !== undefined && (seconds < 0 || seconds > grace))
        causes.invalid(
          `${path}.lifecycle.${hook}.sleep`,
          seconds,
          `must be non-negative and less than terminationGracePeriodSeconds (${grace})`,
        );
    }
}

function noGraceOfItsOwn(
  causes: ValidationCauses,
  field: string,
  { terminationGracePeriodSeconds: grace }: Probe,
): void {
  if (grace !== undefined)
    causes.invalid(`${field}.terminationGracePeriodSeconds`, grace, 'must not be set for readinessProbes');
}

function restartRules(
  causes: ValidationCauses,
  field: string,
  { restartPolicy, restartPolicyRules = [] }: Container,
): void {
  if (restartPolicyRules.length > 0 && restartPolicy === undefined)
    causes.required(`${field}.restartPolicy`, 'must specify restartPolicy when restart rules are used');
  causes.atMostItems(`${field}.restartPolicyRules`, restartPolicyRules, RULES_MAX);
}

function oneSubPath(causes: ValidationCauses, field: string, { subPath, subPathExpr }: VolumeMount): void {
  if (subPath && subPathExpr)
    causes.invalid(`${field}.subPathExpr`, subPathExpr, 'subPathExpr and subPath are mutually exclusive');
}

/** Rejects values in a required node selector term that no label can have, since the term would never match. */
function requiredValues(
  causes: ValidationCauses,
  field: string,
  { nodeSelectorTerms = [] }: { nodeSelectorTerms?: NodeSelectorTerm[] },
): void {
  for (const [index, { matchExpressions = [] }] of nodeSelectorTerms.entries())
    for (const [at, { values: given = [] }] of matchExpressions.entries())
      for (const [position, value] of given.entries())
        causes.invalidEach(
          `${field}.nodeSelectorTerms[${index}].matchExpressions[${at}].values[${position}]`,
          value,
          labelValueErrors(value),
        );
}

function nodeNames(causes: ValidationCauses, field: string, { matchFields = [] }: NodeSelectorTerm): void {
  for (const [index, { values: names = [] }] of matchFields.entries())
    for (const [at, name] of names.entries())
      causes.invalidEach(`${field}.matchFields[${index}].values[${at}]`, name, dns1123SubdomainErrors(name));
}

function keysNeedSelector(causes: ValidationCauses, field: string, term: Record<string, unknown>): void {
  for (const list of ['matchLabelKeys', 'mismatchLabelKeys'])
    if (term[list] !== undefined && term['labelSelector'] === undefined)
      causes.forbidden(`${field}.${list}`, 'must not be specified when labelSelector is not set');
}

/**
 * Checks that the user's selector does not also use a key of matchLabelKeys. One occurrence in the selector is allowed,
 * because a new Pod's keys have already been merged into it (match-label-keys.ts).
 */
function keysOnce(causes: ValidationCauses, field: string, term: Partial<PodAffinityTerm>): void {
  const { labelSelector: { matchLabels = {}, matchExpressions = [] } = {}, matchLabelKeys = [] } = term;
  for (const [index, key] of matchLabelKeys.entries()) {
    const at = `${field}.matchLabelKeys[${index}]`;
    if (term.mismatchLabelKeys?.includes(key))
      causes.invalid(at, key, 'exists in both matchLabelKeys and mismatchLabelKeys');
    const uses = [...Object.keys(matchLabels), ...matchExpressions.map((one) => one.key)].filter(
      (used) => used === key,
    );
    if (uses.length > 1) causes.invalid(at, key, 'exists in both matchLabelKeys and labelSelector');
  }
}

/** Rejects duplicate topology spread constraints. Like Kubernetes, it reports the earlier of the two. */
function spreadOnce(causes: ValidationCauses, field: string, constraints: TopologySpreadConstraint[]): void {
  const pairs = constraints.map(({ topologyKey, whenUnsatisfiable }) => `{${topologyKey}, ${whenUnsatisfiable}}`);
  const last = new Map(pairs.map((pair, index) => [pair, index]));
  for (const [index, pair] of pairs.entries())
    if (last.get(pair) !== index) causes.duplicate(`${field}[${index}]`, pair);
}

function domainsAreRequired(
  causes: ValidationCauses,
  field: string,
  { minDomains, whenUnsatisfiable }: TopologySpreadConstraint,
): void {
  if (minDomains !== undefined && whenUnsatisfiable !== 'DoNotSchedule')
    causes.invalid(`${field}.minDomains`, minDomains, 'can only use minDomains if whenUnsatisfiable=DoNotSchedule');
}
