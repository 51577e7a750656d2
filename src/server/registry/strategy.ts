/**
 * Fields that the system writes into new and changed objects of some kinds: the strategies of Kubernetes. They run after
 * mutating admission and before validation (writes/write.ts). Pure.
 */
import { decodeObject } from '#src/api/decode.ts';
import { jobHasNoOwnLabels } from '#src/api/defaults/workloads.ts';
import { findTypeSchema, jsonFieldsOfType } from '#src/api/facts/facts.ts';
import type { ApiKind } from '#src/api/kinds.ts';
import { mergeMatchLabelKeys } from '#src/api/match-label-keys.ts';
import { deepEqual, formatTime } from '#src/api/object.ts';
import type { CertificateSigningRequest, CertificateSigningRequestCondition } from '#src/api/objects/access.ts';
import type {
  AllocatedDeviceStatus,
  AllocationResult,
  DeviceTaintRule,
  ResourceClaim,
  ResourceSlice,
} from '#src/api/objects/devices.ts';
import type { Job } from '#src/api/objects/jobs.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import type { Service } from '#src/api/objects/service.ts';
import type { PersistentVolume, PersistentVolumeClaim } from '#src/api/objects/storage.ts';
import type { DaemonSet, StatefulSet } from '#src/api/objects/workloads.ts';
import { qosClassOf } from '#src/api/pod-qos.ts';
import { JOB_NAME_LABEL, JOB_UID_LABEL } from '#src/api/well-known.ts';
import type { Identity } from '#src/client/client.ts';
import type { NamedObject } from './reads/raw.ts';

export interface RestStrategyRequest {
  identity: Identity;
  nowMs: number;
  /** The subresource being written, or '' for the object itself. */
  subresource: string;
}

interface Strategy {
  create?: (object: never, request: RestStrategyRequest) => void;
  /**
   * Prepares an update. If the write may not change the status or the spec, `updated` already has that part from
   * `current`.
   */
  update?: (updated: never, current: never, request: RestStrategyRequest) => void;
}

const STRATEGIES: Record<string, Strategy> = {
  'v1 Pod': { create: startPod },
  'v1 Node': { create: dropConfigSource },
  'v1 Service': { update: dropTrafficPolicy },
  'v1 ServiceAccount': { create: keepSecretNames, update: keepSecretNames },
  'apps/v1 StatefulSet': { create: typeClaimTemplates },
  'discovery.k8s.io/v1 EndpointSlice': { create: dropTopology, update: dropTopology },
  'resource.k8s.io/v1 ResourceSlice': {
    create: (slice: ResourceSlice, { nowMs }) => stampTaints(slice, undefined, nowMs),
    update: (slice: ResourceSlice, current: ResourceSlice, { nowMs }) => stampTaints(slice, current, nowMs),
  },
  'resource.k8s.io/v1 DeviceTaintRule': {
    create: (rule: DeviceTaintRule, { nowMs }) => stampRuleTaint(rule, undefined, nowMs),
    update: (rule: DeviceTaintRule, current: DeviceTaintRule, { nowMs }) => stampRuleTaint(rule, current, nowMs),
  },
  'batch/v1 Job': { create: generateSelector },
  'apps/v1 DaemonSet': { create: startTemplateGeneration, update: countTemplateGeneration },
  'v1 PersistentVolume': { create: startPhase, update: notePhase },
  'v1 PersistentVolumeClaim': { create: normalizeDataSources, update: normalizeDataSources },
  'resource.k8s.io/v1 ResourceClaim': { update: forgetReturnedDevices },
  'certificates.k8s.io/v1 CertificateSigningRequest': { create: setRequester, update: keepRequest },
};

/** The kinds whose initial status is set by writes/create.ts. */
const OWN_STATUS: ReadonlySet<string> = new Set([
  'v1 Namespace',
  'v1 Node',
  'v1 Pod',
  'v1 Service',
  'apps/v1 Deployment',
  'apps/v1 ReplicaSet',
]);

function keyOf(kind: ApiKind): string {
  return `${kind.apiVersion} ${kind.kind}`;
}

/** Applies the create strategy of the kind. Modifies the object in place. */
export function prepareForCreate(kind: ApiKind, object: NamedObject, request: RestStrategyRequest): void {
  if (kind.hasStatus && !OWN_STATUS.has(keyOf(kind))) resetStatus(kind, object as NamedObject & { status?: unknown });
  const create = STRATEGIES[keyOf(kind)]?.create as
    | ((object: NamedObject, request: RestStrategyRequest) => void)
    | undefined;
  create?.(object, request);
}

/** Applies the update strategy of the kind. Modifies `updated` in place, never `current`. */
export function prepareForUpdate(
  kind: ApiKind,
  updated: NamedObject,
  current: NamedObject,
  request: RestStrategyRequest,
): void {
  const update = STRATEGIES[keyOf(kind)]?.update as
    | ((updated: NamedObject, current: NamedObject, request: RestStrategyRequest) => void)
    | undefined;
  update?.(updated, current, request);
}

/**
 * Replaces the submitted status with an empty one, which has only the fields that Go always serializes and the initial
 * phase of a volume.
 */
function resetStatus(kind: ApiKind, object: { status?: unknown }): void {
  const type = findTypeSchema(kind.typeName)?.byName.get('status')?.type;
  // The type table has no custom resources: their status is removed.
  if (type === undefined) {
    delete object.status;
    return;
  }
  const status = { ...decodeObject({}, type, { fieldValidation: 'Ignore' }).object };
  // These fields are optional but always serialized: for example, a PodDisruptionBudget reports that it allows 0
  // disruptions.
  for (const { name, type: leaf, shape, omitEmpty, pointer } of jsonFieldsOfType(type)) {
    if (omitEmpty || pointer || status[name] !== undefined) continue;
    if (shape === 'list') status[name] = [];
    else if (shape === 'single' && (leaf === 'int32' || leaf === 'int64')) status[name] = 0;
  }
  const isVolume = kind.group === '' && kind.resource.startsWith('persistentvolume');
  if (isVolume) status['phase'] = 'Pending';
  if (kind.resource === 'ingresses') status['loadBalancer'] = {};
  object.status = status;
}

/**
 * Sets the initial status of a Pod: its phase, its QoS class and, if it has scheduling gates, the matching condition.
 */
function startPod(pod: Pod, { nowMs }: RestStrategyRequest): void {
  mergeMatchLabelKeys(pod);
  copyAppArmorAnnotations(pod);
  const isGated = (pod.spec?.schedulingGates ?? []).length > 0;
  const gated = {
    type: 'PodScheduled',
    status: 'False',
    lastProbeTime: null as unknown as string,
    lastTransitionTime: formatTime(nowMs),
    reason: 'SchedulingGated',
    message: 'Scheduling is blocked due to non-empty scheduling gates',
  };
  pod.status = { phase: 'Pending', ...(isGated ? { conditions: [gated] } : {}), qosClass: qosClassOf(pod) };
}

const APP_ARMOR_ANNOTATION = 'container.apparmor.security.beta.kubernetes.io/';

function profileOf(annotation: string | undefined): { type: string; localhostProfile?: string } | undefined {
  if (annotation === 'unconfined') return { type: 'Unconfined' };
  if (annotation === 'runtime/default') return { type: 'RuntimeDefault' };
  const name = /^localhost\/(\S+)$/.exec(annotation ?? '')?.[1];
  return name === undefined ? undefined : { type: 'Localhost', localhostProfile: name };
}

/**
 * Copies each container's deprecated AppArmor annotation into its field, unless the Pod-level profile is the same
 * (KEP-24).
 */
function copyAppArmorAnnotations({ metadata: { annotations }, spec }: Pod): void {
  if (annotations === undefined || spec === undefined || spec.os?.name === 'windows') return;
  for (const container of [...(spec.initContainers ?? []), ...(spec.containers ?? [])]) {
    const profile = profileOf(annotations[APP_ARMOR_ANNOTATION + container.name]);
    if (profile !== undefined && !deepEqual(profile, spec.securityContext?.appArmorProfile))
      container.securityContext = { appArmorProfile: profile, ...container.securityContext };
  }
}

/** Drops `configSource`, because Kubernetes removed dynamic kubelet configuration in 1.24. */
function dropConfigSource({ spec }: { spec?: { configSource?: unknown } }): void {
  delete spec?.configSource;
}

/**
 * Drops the `internalTrafficPolicy` left over from the previous type when a Service becomes an ExternalName Service.
 */
function dropTrafficPolicy({ spec }: Service, { spec: before }: Service): void {
  if (spec?.type !== 'ExternalName' || before?.type === 'ExternalName') return;
  if (spec.internalTrafficPolicy === before?.internalTrafficPolicy) delete spec.internalTrafficPolicy;
}

/**
 * Keeps only the names of Secret references, because a ServiceAccount can refer only to Secrets in its own namespace.
 */
function keepSecretNames(account: { secrets?: { name?: string }[] }): void {
  if (account.secrets !== undefined) account.secrets = account.secrets.map(({ name }) => (name ? { name } : {}));
}

function typeClaimTemplates({ spec }: StatefulSet): void {
  for (const claim of spec?.volumeClaimTemplates ?? [])
    Object.assign(claim, { apiVersion: 'v1', kind: 'PersistentVolumeClaim' });
}

/** Drops `deprecatedTopology`, which cannot be written through discovery.k8s.io/v1. */
function dropTopology({ endpoints = [] }: { endpoints?: { deprecatedTopology?: unknown }[] }): void {
  for (const endpoint of endpoints) delete endpoint.deprecatedTopology;
}

/**
 * Sets `timeAdded` on device taints. Toleration periods count from this time, so it is preserved when a driver sends
 * the same taint again.
 */
function stampTaints(slice: ResourceSlice, current: ResourceSlice | undefined, nowMs: number): void {
  for (const { name, taints = [] } of slice.spec?.devices ?? [])
    for (const taint of taints) {
      const before = current?.spec?.devices?.find((device) => device.name === name)?.taints;
      taint.timeAdded ??=
        before?.find(({ key, effect }) => key === taint.key && effect === taint.effect)?.timeAdded ?? formatTime(nowMs);
    }
}

/** Sets `timeAdded`. A new effect starts the toleration periods again, unless the client has set a new time itself. */
function stampRuleTaint({ spec }: DeviceTaintRule, current: DeviceTaintRule | undefined, nowMs: number): void {
  const taint = spec?.taint;
  const before = current?.spec.taint;
  if (taint === undefined) return;
  const time = taint.timeAdded ?? before?.timeAdded;
  const isRestarted = taint.effect !== before?.effect && time === before?.timeAdded;
  taint.timeAdded = time === undefined || isRestarted ? formatTime(nowMs) : time;
}

/** Generates a selector from the Job's unique uid, unless the user sets `manualSelector`. */
function generateSelector(job: Job): void {
  const spec = job.spec;
  if (spec?.template === undefined || spec.manualSelector === true) return;
  const { name = '', uid = '' } = job.metadata;
  const labels = { ...spec.template.metadata?.labels };
  // An existing label with a different value is kept, so that validation rejects it.
  for (const key of ['job-name', JOB_NAME_LABEL]) labels[key] ??= name;
  for (const key of ['controller-uid', JOB_UID_LABEL]) labels[key] ??= uid;
  spec.template.metadata = { ...spec.template.metadata, labels };
  spec.selector = {
    ...spec.selector,
    matchLabels: { [JOB_UID_LABEL]: uid, ...spec.selector?.matchLabels },
  };
  // Kubernetes sets these labels whenever it reads the Job, so that clients see them from the first moment.
  if (jobHasNoOwnLabels(job)) job.metadata = { ...job.metadata, labels: { ...job.metadata.labels, ...labels } };
}

const TEMPLATE_GENERATION = 'deprecated.daemonset.template.generation';

function setTemplateGeneration(object: DaemonSet, generation: number): void {
  const annotations = { ...object.metadata.annotations, [TEMPLATE_GENERATION]: String(generation) };
  object.metadata = { ...object.metadata, annotations };
}

function startTemplateGeneration(object: DaemonSet): void {
  setTemplateGeneration(object, 1);
}

/** Increments the template generation of a DaemonSet when its template changes. A client cannot set the number. */
function countTemplateGeneration(updated: DaemonSet, current: DaemonSet): void {
  const before = Number(current.metadata.annotations?.[TEMPLATE_GENERATION] ?? 1);
  const changed = !deepEqual(updated.spec?.template, current.spec?.template);
  setTemplateGeneration(updated, (Number.isSafeInteger(before) ? before : 1) + (changed ? 1 : 0));
}

function startPhase(volume: PersistentVolume, request: RestStrategyRequest): void {
  volume.status = { ...volume.status, lastPhaseTransitionTime: formatTime(request.nowMs) };
}

function notePhase(updated: PersistentVolume, current: PersistentVolume, request: RestStrategyRequest): void {
  if (request.subresource !== 'status' || updated.status?.phase === current.status?.phase) return;
  const { lastPhaseTransitionTime: given } = updated.status ?? {};
  if (given !== undefined && given !== current.status?.lastPhaseTransitionTime) return;
  updated.status = { ...updated.status, lastPhaseTransitionTime: formatTime(request.nowMs) };
}

/** dataSource and dataSourceRef get the same value where both can have it (KEP-1495). */
function normalizeDataSources(claim: PersistentVolumeClaim): void {
  const spec = claim.spec;
  if (spec === undefined) return;
  const { dataSource, dataSourceRef } = spec;
  if (dataSource !== undefined && dataSourceRef === undefined) {
    spec.dataSourceRef = { ...dataSource };
  } else if (dataSource === undefined && dataSourceRef !== undefined && !dataSourceRef.namespace) {
    const { namespace: _none, ...local } = dataSourceRef;
    spec.dataSource = local;
  }
}

/** Removes the status of each device that is no longer allocated to the claim. */
function forgetReturnedDevices(
  updated: ResourceClaim,
  current: ResourceClaim,
  { subresource }: RestStrategyRequest,
): void {
  const { devices, ...status } = updated.status ?? {};
  if (subresource !== 'status' || devices === undefined) return;
  const idOf = ({ driver, pool, device }: Pick<AllocatedDeviceStatus, 'driver' | 'pool' | 'device'>): string =>
    `${driver}/${pool}/${device}`;
  const idsOf = (allocation: AllocationResult | undefined): Set<string> =>
    new Set((allocation?.devices?.results ?? []).map(idOf));
  const now = idsOf(status.allocation);
  const returned = idsOf(current.status?.allocation).difference(now);
  const kept = now.size === 0 && returned.size > 0 ? [] : devices.filter((one) => !returned.has(idOf(one)));
  updated.status = kept.length === 0 ? status : { ...status, devices: kept };
}

/** Sets the username, groups and uid of a CertificateSigningRequest to those of the caller. */
function setRequester(object: CertificateSigningRequest, { identity }: RestStrategyRequest): void {
  const { username: _user, uid: _uid, groups: _groups, extra: _extra, ...spec } = object.spec ?? {};
  object.spec = {
    ...spec,
    username: identity.user,
    ...(identity.uid === undefined ? {} : { uid: identity.uid }),
    groups: [...identity.groups],
    ...(identity.extra === undefined ? {} : { extra: identity.extra }),
  } as CertificateSigningRequest['spec'];
}

const VERDICTS = ['Approved', 'Denied'];

/**
 * Restricts updates of a CertificateSigningRequest. The spec never changes. A write to `approval` changes only
 * conditions. A write to `status` changes everything except the Approved and Denied conditions, which validation
 * checks.
 */
function keepRequest(
  updated: CertificateSigningRequest,
  current: CertificateSigningRequest,
  request: RestStrategyRequest,
): void {
  updated.spec = current.spec;
  if (request.subresource === '') return;
  const isApproval = request.subresource === 'approval';
  const known = current.status?.conditions ?? [];
  const conditions = (updated.status?.conditions ?? []).map((condition) => {
    const before = known.find(({ type }) => type === condition.type);
    const isKept = before !== undefined && !isApproval && VERDICTS.includes(condition.type);
    return isKept ? before : stamped(condition, known, request);
  });
  const { conditions: _sent, ...rest } = (isApproval ? current.status : updated.status) ?? {};
  updated.status = { ...rest, ...(conditions.length === 0 ? {} : { conditions }) };
}

function stamped(
  condition: CertificateSigningRequestCondition,
  known: readonly CertificateSigningRequestCondition[],
  { nowMs }: RestStrategyRequest,
): CertificateSigningRequestCondition {
  const before = known.find(({ type }) => type === condition.type);
  const now = formatTime(nowMs);
  const lastTransitionTime =
    condition.lastTransitionTime ??
    (before?.status === condition.status ? before.lastTransitionTime : undefined) ??
    now;
  return { ...condition, lastUpdateTime: condition.lastUpdateTime ?? now, lastTransitionTime };
}
