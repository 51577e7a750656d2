/** Validation rules for Pods and their templates. Source: Kubernetes 1.36 pkg/apis/core/validation/validation.go. */
import { dns1123SubdomainErrors, qualifiedNameErrors } from '../../names.ts';
import type { Container, EphemeralContainer } from '../../objects/container.ts';
import type { TopologySpreadConstraint } from '../../objects/placement.ts';
import type { Pod, PodSpec, PodTemplateSpec } from '../../objects/pod.ts';
import type { StatefulSet } from '../../objects/workloads.ts';
import type { ValidationCauses } from '../causes.ts';
import { validateAnnotations, validateLabels } from '../metadata.ts';
import { containersWithFieldPaths } from '../vocabulary.ts';
import { checkPodAnnotations, checkProfileAnnotations } from './annotations.ts';
import {
  CHECK_EMPTY_STRING,
  CHECK_EVEN_IF_EMPTY,
  checkContainerResourceName,
  type CheckContext,
  checkDnsLabel,
  checkDnsSubdomain,
  checkEachItem,
  checkIpAddress,
  checkIpSyntax,
  checkMapKeys,
  checkMapValues,
  checkNonNegativeQuantity,
  checkQualifiedName,
  FIELD_REQUIRED,
  type FieldCheck,
  type FieldRuleTable,
  incompleteIf,
  invalidIf,
  makeStringFieldCheck,
  mustBeBetween,
  mustBeOneOf,
  mustBeUniqueBy,
  mustHaveAtMostBytes,
  mustSatisfy,
  mustSetExactlyOne,
  onlyIf,
  requiredIf,
  SKIP_TYPE_RULES,
} from './checks.ts';
import { validatePodResize } from './pod-resize.ts';
import { validateEphemeralContainersUpdate, validatePodUpdate } from './pod-updates.ts';
import { checkContainersFitPod, checkPodResources } from './resources.ts';
import { checkHostProcesses, checkHostSysctls, checkPodOsFields, checkUserNamespace } from './security.ts';
import { checkPodStatus } from './status.ts';

export const PREEMPTION_POLICY_RULES = [
  requiredIf(({ preemptionPolicy }: PodSpec) => preemptionPolicy === ''),
  mustBeOneOf('Never', 'PreemptLowerPriority'),
];

export const POD_FIELD_RULES: FieldRuleTable = {
  'core.v1.Pod': {
    external: {
      whole: [
        gatesBeforeNode,
        noEphemeralClaimReference,
        imagesOfVolumes,
        checkPodAnnotations,
        checkProfileAnnotations,
        checkPodStatus,
      ],
    },
    create: [startsWithoutEphemeralContainers],
    update: [validatePodUpdate],
    externalUpdate: [sameQosClass],
    ephemeralcontainers: [validateEphemeralContainersUpdate],
    resize: [validatePodResize],
  },
  'core.v1.PodTemplateSpec': {
    always: { whole: [templateMetadata] },
    external: { whole: [noEphemeralContainers, checkPodAnnotations] },
  },
  'core.v1.PodSpec': {
    always: {
      volumes: [mustBeUniqueBy('name')],
      containers: [FIELD_REQUIRED],
      initContainers: [checkEachItem(probesOnlyInSidecar)],
      ephemeralContainers: [targetsExist],
      whole: [containerAndVolumeNames, ownNameservers],
      restartPolicy: [CHECK_EMPTY_STRING, mustBeOneOf('Always', 'OnFailure', 'Never')],
      dnsPolicy: [CHECK_EMPTY_STRING, mustBeOneOf('ClusterFirst', 'ClusterFirstWithHostNet', 'Default', 'None')],
      preemptionPolicy: PREEMPTION_POLICY_RULES,
      activeDeadlineSeconds: [mustBeBetween(1, 2 ** 31 - 1)],
      'serviceAccountName nodeName runtimeClassName': [checkDnsSubdomain],
      // A StatefulSet gives each Pod its own hostname and subdomain, whatever the template says.
      'hostname subdomain': [onlyIf((_spec, { kind }) => kind !== 'StatefulSet'), checkDnsLabel],
      shareProcessNamespace: [
        invalidIf(
          (spec: PodSpec) => spec.shareProcessNamespace === true && spec.hostPID === true,
          'ShareProcessNamespace and HostPID cannot both be enabled',
        ),
      ],
      nodeSelector: [validateLabels],
      'tolerations topologySpreadConstraints affinity securityContext dnsConfig hostAliases readinessGates': [],
      schedulingGates: [gateNames],
      // checkPodResources applies the rules of the type.
      resources: [SKIP_TYPE_RULES],
    },
    external: {
      hostnameOverride: [mustHaveAtMostBytes(64), checkDnsSubdomain],
      priorityClassName: [checkDnsSubdomain],
      overhead: [checkMapKeys(checkContainerResourceName), checkMapValues(checkNonNegativeQuantity)],
      resourceClaims: [mustBeUniqueBy('name')],
      topologySpreadConstraints: [uniqueSpreadConstraints],
      whole: [
        hostNames,
        hostPorts,
        references,
        sleepsWithinGracePeriod,
        restartsForResize,
        hooksOnlyInSidecar,
        checkPodOsFields,
        checkUserNamespace,
        checkHostSysctls,
        checkHostProcesses,
        checkPodResources,
        checkContainersFitPod,
      ],
    },
  },
  'core.v1.HostAlias': {
    always: { ip: [CHECK_EVEN_IF_EMPTY, checkIpSyntax], hostnames: [checkEachItem(checkDnsSubdomain)] },
    external: { ip: [checkIpAddress] },
  },
  'core.v1.PodDNSConfig': {
    always: {
      nameservers: [atMost(3, 'nameservers'), checkEachItem(checkIpSyntax)],
      searches: [atMost(32, 'search paths'), checkEachItem(makeStringFieldCheck(searchDomainErrors))],
    },
    external: {
      nameservers: [checkEachItem(checkIpAddress)],
      searches: [
        mustSatisfy(
          (names: string[]) => names.join(' ').length <= 2048,
          'must not have more than 2048 characters together',
        ),
      ],
    },
  },
  'core.v1.PodDNSConfigOption': {
    always: { whole: [incompleteIf(({ name }: { name?: string }) => !name, 'must not be empty')] },
  },
  'core.v1.PodReadinessGate': { always: { conditionType: [CHECK_EVEN_IF_EMPTY, checkQualifiedName] } },
  'core.v1.PodOS': { external: { name: [FIELD_REQUIRED, mustBeOneOf('linux', 'windows')] } },
  'core.v1.PodResourceClaim': {
    external: {
      name: [FIELD_REQUIRED, checkDnsLabel],
      'resourceClaimName resourceClaimTemplateName': [checkDnsSubdomain],
      whole: [mustSetExactlyOne('resourceClaimName', 'resourceClaimTemplateName')],
    },
  },
};

function atMost(most: number, what: string): FieldCheck {
  return mustSatisfy((items: string[]) => items.length <= most, `must not have more than ${most} ${what}`);
}

/** Unlike a host name, a search domain may contain underscores or be the root (since Kubernetes 1.34). */
function searchDomainErrors(domain: string): string[] {
  return domain === '.' ? [] : dns1123SubdomainErrors(domain.replace(/\.$/, '').replaceAll('_', 'x'));
}

function gateNames(causes: ValidationCauses, field: string, gates: { name?: string }[]): void {
  const names = new Set<string>();
  for (const [index, { name = '' }] of gates.entries()) {
    causes.invalidEach(`${field}[${index}]`, name, qualifiedNameErrors(name));
    causes.unique(`${field}[${index}]`, name, names);
  }
}

function templateMetadata(causes: ValidationCauses, field: string, { metadata }: PodTemplateSpec): void {
  validateLabels(causes, `${field}.labels`, metadata?.labels);
  validateAnnotations(causes, `${field}.annotations`, metadata?.annotations);
}

function startsWithoutEphemeralContainers(causes: ValidationCauses, { spec }: Pod): void {
  if (spec?.ephemeralContainers?.length) causes.forbidden('spec.ephemeralContainers', 'cannot be set on create');
}

/** The QoS class may be set or removed, but not changed. */
function sameQosClass(causes: ValidationCauses, { status }: Pod, current: Pod): void {
  if (status?.qosClass !== undefined)
    causes.unchanged('status.qosClass', status.qosClass, current.status?.qosClass ?? status.qosClass);
}

function ownNameservers(causes: ValidationCauses, field: string, { dnsPolicy, dnsConfig }: PodSpec): void {
  if (dnsPolicy !== 'None' || dnsConfig?.nameservers?.length) return;
  const path = `${field}.dnsConfig${dnsConfig === undefined ? '' : '.nameservers'}`;
  causes.required(path, 'must provide at least one DNS nameserver when `dnsPolicy` is None');
}

/** Checks that the names of all containers differ, and that the volumes which they use exist. */
function containerAndVolumeNames(
  causes: ValidationCauses,
  field: string,
  spec: PodSpec,
  { kind, object }: CheckContext,
): void {
  const volumes = new Set(spec.volumes?.map(({ name }) => name));
  if (kind === 'StatefulSet')
    for (const { metadata } of (object as StatefulSet).spec?.volumeClaimTemplates ?? [])
      volumes.add(metadata?.name ?? '');
  const names = new Set<string>();
  for (const group of ['containers', 'initContainers', 'ephemeralContainers'] as const)
    spec[group]?.forEach((container, index) => {
      const path = `${field}.${group}[${index}]`;
      causes.unique(`${path}.name`, container.name, names);
      container.volumeMounts?.forEach(({ name }, at) => {
        if (!volumes.has(name)) causes.notFound(`${path}.volumeMounts[${at}].name`, name);
      });
      if (container.volumeDevices === undefined) return;
      const devices = new Set<string>();
      for (const [at, { name }] of container.volumeDevices.entries()) {
        if (!volumes.has(name)) causes.notFound(`${path}.volumeDevices[${at}].name`, name);
        else if (devices.has(name)) causes.invalid(`${path}.volumeDevices[${at}].name`, name, 'must be unique');
        devices.add(name);
      }
    });
}

function probesOnlyInSidecar(causes: ValidationCauses, field: string, container: Container): void {
  for (const probe of ['livenessProbe', 'readinessProbe', 'startupProbe'] as const)
    if (container[probe] !== undefined && container.restartPolicy !== 'Always')
      causes.forbidden(`${field}.${probe}`, 'may not be set for init containers without restartPolicy=Always');
}

function targetsExist(
  causes: ValidationCauses,
  field: string,
  ephemeral: EphemeralContainer[],
  { parent }: CheckContext,
): void {
  const { containers = [], initContainers = [] } = parent as Partial<PodSpec>;
  const names = new Set([...containers, ...initContainers].map(({ name }) => name));
  for (const [index, { targetContainerName: target }] of ephemeral.entries())
    if (target && !names.has(target)) causes.notFound(`${field}[${index}].targetContainerName`, target);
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
function noEphemeralClaimReference(causes: ValidationCauses, _root: string, { metadata, spec }: Pod): void {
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

function hooksOnlyInSidecar(causes: ValidationCauses, field: string, { initContainers = [] }: PodSpec): void {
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

function sleepsWithinGracePeriod(causes: ValidationCauses, field: string, spec: PodSpec): void {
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

/** Rejects duplicate topology spread constraints. Like Kubernetes, it reports the earlier of the two. */
function uniqueSpreadConstraints(
  causes: ValidationCauses,
  field: string,
  constraints: TopologySpreadConstraint[],
): void {
  const pairs = constraints.map(({ topologyKey, whenUnsatisfiable }) => `{${topologyKey}, ${whenUnsatisfiable}}`);
  const last = new Map(pairs.map((pair, index) => [pair, index]));
  for (const [index, pair] of pairs.entries())
    if (last.get(pair) !== index) causes.duplicate(`${field}[${index}]`, pair);
}
