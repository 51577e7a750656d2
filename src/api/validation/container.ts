/** Rules of a container. Source: Kubernetes 1.36 pkg/apis/core/validation/validation.go. */
import { isDns1123Label, isEnvVarName, isPortName, isPortNumber, isQualifiedName } from '../names.ts';
import { deepEqual } from '../object.ts';
import type {
  Container,
  ContainerPort,
  EnvVar,
  EphemeralContainer,
  LifecycleHandler,
  Probe,
  ResourceRequirements,
  VolumeMount,
} from '../objects/container.ts';
import type { Pod, PodSpec } from '../objects/pod.ts';
import type { ObjectFieldSelector, ResourceFieldSelector } from '../objects/volume.ts';
import { qosClassOf } from '../pod-requests.ts';
import { compareQuantity, isQuantity, parseQuantity } from '../quantity.ts';
import { MIRROR_ANNOTATION } from '../well-known.ts';
import type { Causes } from './causes.ts';
import { CONTAINER_RESOURCE, hasFraction, PROTOCOLS } from './vocabulary.ts';

export interface ContainerPlace {
  group: 'containers' | 'initContainers' | 'ephemeralContainers';
  /** The names of the Pod's volumes. */
  volumes: ReadonlySet<string>;
}

export function validateContainer(
  causes: Causes,
  field: string,
  container: Container | EphemeralContainer,
  { group, volumes }: ContainerPlace,
): void {
  if (!container.name) causes.required(`${field}.name`);
  else causes.invalidEach(`${field}.name`, container.name, isDns1123Label(container.name));
  validateImage(causes, `${field}.image`, container.image);
  causes.oneOf(`${field}.imagePullPolicy`, container.imagePullPolicy, ['Always', 'IfNotPresent', 'Never']);
  causes.oneOf(`${field}.terminationMessagePolicy`, container.terminationMessagePolicy, [
    'FallbackToLogsOnError',
    'File',
  ]);
  validatePorts(causes, `${field}.ports`, container.ports ?? []);
  for (const [index, variable] of (container.env ?? []).entries())
    validateEnv(causes, `${field}.env[${index}]`, variable);
  const paths = new Set<string>();
  for (const [index, mount] of (container.volumeMounts ?? []).entries()) {
    const path = `${field}.volumeMounts[${index}]`;
    if (!mount.name) causes.required(`${path}.name`);
    else if (!volumes.has(mount.name)) causes.notFound(`${path}.name`, mount.name);
    if (!mount.mountPath) causes.required(`${path}.mountPath`);
    else if (paths.has(mount.mountPath)) causes.invalid(`${path}.mountPath`, mount.mountPath, 'must be unique');
    paths.add(mount.mountPath);
    if (mount.subPath?.startsWith('/') === true)
      causes.invalid(`${path}.subPath`, mount.subPath, 'must be a relative path');
    if (mount.subPath?.split('/').includes('..') === true)
      causes.invalid(`${path}.subPath`, mount.subPath, "must not contain '..'");
    validateRecursion(causes, `${path}.recursiveReadOnly`, mount);
  }
  validateDevices(causes, field, container, volumes);
  validateResources(causes, `${field}.resources`, container.resources ?? {});
  if (group === 'containers' || container.restartPolicy === 'Always') validateProbes(causes, field, container);
  else if (group === 'initContainers') {
    for (const key of ['livenessProbe', 'readinessProbe', 'startupProbe'] as const) {
      if (container[key] !== undefined)
        causes.forbidden(`${field}.${key}`, 'may not be set for init containers without restartPolicy=Always');
    }
  }
  validateHandlerOf(causes, `${field}.lifecycle.postStart`, container.lifecycle?.postStart);
  validateHandlerOf(causes, `${field}.lifecycle.preStop`, container.lifecycle?.preStop);
}

function validateDevices(
  causes: Causes,
  field: string,
  { volumeDevices = [], volumeMounts = [] }: Container | EphemeralContainer,
  volumes: ReadonlySet<string>,
): void {
  const [paths, names] = [new Set<string>(), new Set<string>()];
  for (const [index, { name, devicePath }] of volumeDevices.entries()) {
    const path = `${field}.volumeDevices[${index}]`;
    if (!name) causes.required(`${path}.name`);
    else if (!volumes.has(name)) causes.notFound(`${path}.name`, name);
    else if (names.has(name)) causes.invalid(`${path}.name`, name, 'must be unique');
    if (volumeMounts.some((mount) => mount.name === name))
      causes.invalid(`${path}.name`, name, 'must not already exist in volumeMounts');
    if (!devicePath) causes.required(`${path}.devicePath`);
    else if (paths.has(devicePath)) causes.invalid(`${path}.devicePath`, devicePath, 'must be unique');
    else if (devicePath.split('/').includes('..'))
      causes.invalid(`${path}.devicePath`, devicePath, "can not contain backsteps ('..')");
    if (volumeMounts.some((mount) => mount.mountPath === devicePath))
      causes.invalid(`${path}.devicePath`, devicePath, 'must not already exist as a path in volumeMounts');
    names.add(name);
    paths.add(devicePath);
  }
}

/** KEP-3857. */
function validateRecursion(
  causes: Causes,
  field: string,
  { recursiveReadOnly, readOnly, mountPropagation = 'None' }: VolumeMount,
): void {
  causes.oneOf(field, recursiveReadOnly, ['Disabled', 'Enabled', 'IfPossible']);
  if (recursiveReadOnly !== 'Enabled' && recursiveReadOnly !== 'IfPossible') return;
  if (readOnly !== true) causes.forbidden(field, 'may only be specified when readOnly is true');
  if (mountPropagation !== 'None')
    causes.forbidden(field, 'may only be specified when mountPropagation is None or not specified');
}

function validateImage(causes: Causes, field: string, image: string | undefined): void {
  if (image === undefined || image === '') causes.required(field);
  else if (image.trim() !== image) causes.invalid(field, image, 'must not have leading or trailing whitespace');
}

function validatePorts(causes: Causes, field: string, ports: readonly ContainerPort[]): void {
  const names = new Set<string>();
  for (const [index, port] of ports.entries()) {
    const path = `${field}[${index}]`;
    if (port.name !== undefined && port.name !== '') {
      const problems = isPortName(port.name);
      causes.invalidEach(`${path}.name`, port.name, problems);
      if (problems.length === 0 && names.has(port.name)) causes.duplicate(`${path}.name`, port.name);
      names.add(port.name);
    }
    if (!port.containerPort) causes.required(`${path}.containerPort`);
    else causes.invalidEach(`${path}.containerPort`, port.containerPort, isPortNumber(port.containerPort));
    if (port.hostPort !== undefined && port.hostPort !== 0) {
      causes.invalidEach(`${path}.hostPort`, port.hostPort, isPortNumber(port.hostPort));
    }
    if (!port.protocol) causes.required(`${path}.protocol`);
    else causes.oneOf(`${path}.protocol`, port.protocol, PROTOCOLS);
  }
}

function validateEnv(causes: Causes, field: string, variable: EnvVar): void {
  if (!variable.name) causes.required(`${field}.name`);
  else causes.invalidEach(`${field}.name`, variable.name, isEnvVarName(variable.name));
  const from = variable.valueFrom;
  if (from === undefined) return;
  const sources = Object.values(from).filter((source) => source !== undefined).length;
  if (variable.value !== undefined && variable.value !== '') {
    if (sources > 0) causes.invalid(`${field}.valueFrom`, '', 'may not be specified when `value` is not empty');
  } else if (sources === 0) {
    causes.invalid(
      `${field}.valueFrom`,
      '',
      'must specify one of: `fieldRef`, `resourceFieldRef`, `configMapKeyRef`, `secretKeyRef` or `fileKeyRef`',
    );
  } else if (sources > 1)
    causes.invalid(`${field}.valueFrom`, '', 'may not have more than one field specified at a time');
  if (from.fieldRef !== undefined) validateFieldRef(causes, `${field}.valueFrom.fieldRef`, from.fieldRef, ENV_FIELDS);
  if (from.resourceFieldRef !== undefined)
    validateResourceFieldRef(causes, `${field}.valueFrom.resourceFieldRef`, from.resourceFieldRef, false);
  for (const key of ['configMapKeyRef', 'secretKeyRef'] as const) {
    const reference = from[key];
    if (reference === undefined) continue;
    if (!reference.name) causes.invalid(`${field}.valueFrom.${key}.name`, '', 'must not be empty');
    if (!reference.key) causes.required(`${field}.valueFrom.${key}.key`);
  }
}

export function validateResources(causes: Causes, field: string, resources: ResourceRequirements): void {
  validateAmounts(causes, `${field}.limits`, resources.limits);
  validateAmounts(causes, `${field}.requests`, resources.requests);
  for (const [name, request] of Object.entries(resources.requests ?? {})) {
    const limit = resources.limits?.[name];
    if (limit === undefined || !isQuantity(limit) || !isQuantity(request)) continue;
    if (compareQuantity(parseQuantity(request), parseQuantity(limit)) > 0) {
      causes.invalid(`${field}.requests`, request, `must be less than or equal to ${name} limit of ${limit}`);
    }
  }
}

function validateAmounts(causes: Causes, field: string, amounts: Record<string, string> | undefined): void {
  for (const [name, amount] of Object.entries(amounts ?? {})) {
    causes.invalidEach(`${field}[${name}]`, name, isQualifiedName(name));
    const standard = name === 'storage' || CONTAINER_RESOURCE.test(name);
    if (!name.includes('/') && !standard)
      causes.invalid(`${field}[${name}]`, name, 'must be a standard resource type or fully qualified');
    if (!isQuantity(amount)) continue;
    const quantity = parseQuantity(amount);
    if (quantity.nano < 0n) causes.invalid(`${field}[${name}]`, amount, 'must be greater than or equal to 0');
    if (name.includes('/') && hasFraction(amount)) causes.invalid(`${field}[${name}]`, amount, 'must be an integer');
  }
}

function validateProbes(causes: Causes, field: string, container: Container | EphemeralContainer): void {
  for (const key of ['livenessProbe', 'readinessProbe', 'startupProbe'] as const) {
    const probe = container[key];
    if (probe === undefined) continue;
    validateProbe(causes, `${field}.${key}`, probe);
    if (key !== 'readinessProbe' && probe.successThreshold !== undefined && probe.successThreshold !== 1) {
      causes.invalid(`${field}.${key}.successThreshold`, probe.successThreshold, 'must be 1');
    }
  }
}

function validateProbe(causes: Causes, field: string, probe: Probe): void {
  validateHandlerOf(causes, field, probe);
  for (const key of [
    'initialDelaySeconds',
    'timeoutSeconds',
    'periodSeconds',
    'successThreshold',
    'failureThreshold',
  ] as const) {
    causes.nonNegative(`${field}.${key}`, probe[key]);
  }
  const grace = probe.terminationGracePeriodSeconds;
  if (grace !== undefined && grace <= 0)
    causes.invalid(`${field}.terminationGracePeriodSeconds`, grace, 'must be greater than 0');
}

type Handler = LifecycleHandler & Pick<Probe, 'grpc'>;

/** A handler must have exactly one action. */
function validateHandlerOf(causes: Causes, field: string, handler: Handler | undefined): void {
  if (handler === undefined) return;
  const kinds = (['exec', 'httpGet', 'tcpSocket', 'grpc', 'sleep'] as const).filter(
    (kind) => handler[kind] !== undefined,
  );
  if (kinds.length === 0) causes.required(field, 'must specify a handler type');
  for (const extra of kinds.slice(1)) causes.forbidden(`${field}.${extra}`, 'may not specify more than 1 handler type');
  if (handler.exec !== undefined && !handler.exec.command?.length) causes.required(`${field}.exec.command`);
  for (const kind of ['httpGet', 'tcpSocket'] as const) {
    const port = handler[kind]?.port;
    if (handler[kind] === undefined) continue;
    if (typeof port === 'string') causes.invalidEach(`${field}.${kind}.port`, port, isPortName(port));
    else causes.invalidEach(`${field}.${kind}.port`, port ?? 0, isPortNumber(port ?? 0));
  }
  if (handler.httpGet !== undefined) {
    if (!handler.httpGet.path) causes.required(`${field}.httpGet.path`);
    causes.oneOf(`${field}.httpGet.scheme`, handler.httpGet.scheme, ['HTTP', 'HTTPS']);
  }
}

// Rules of references from a Pod to its own fields. Source: Kubernetes 1.36 pkg/apis/core/validation/validation.go.

/** Fields that variables may have. */
const ENV_FIELDS = [
  ...['metadata.name', 'metadata.namespace', 'metadata.uid', 'spec.nodeName', 'spec.serviceAccountName'],
  ...['status.hostIP', 'status.hostIPs', 'status.podIP', 'status.podIPs'],
];
/** Fields that files may have. */
export const FILE_FIELDS = [
  ...['metadata.annotations', 'metadata.labels', 'metadata.name', 'metadata.namespace', 'metadata.uid'],
];
/** All that the API converts, whether it can be used or not. */
const KNOWN = new Set([...ENV_FIELDS, ...FILE_FIELDS, 'spec.restartPolicy', 'spec.schedulerName', 'status.phase']);
/** The name of a field in old manifests. */
const OLD_NAMES: Readonly<Record<string, string>> = { 'spec.host': 'spec.nodeName' };
const WITH_KEYS = ['metadata.annotations', 'metadata.labels'];

const AMOUNTS = ['cpu', 'ephemeral-storage', 'memory'];
const RESOURCES = ['limits', 'requests'].flatMap((kind) => AMOUNTS.map((name) => `${kind}.${name}`));
const HUGE_PAGES = /^(?:limits|requests)\.hugepages-./;
const BYTE_UNITS = [
  '1',
  ...['k', 'M', 'G', 'T', 'P', 'E', 'Ki', 'Mi', 'Gi', 'Ti', 'Pi', 'Ei'].map((unit) => `1${unit}`),
];

export function validateFieldRef(
  causes: Causes,
  field: string,
  { apiVersion = 'v1', fieldPath }: ObjectFieldSelector,
  usable: readonly string[],
): void {
  if (!fieldPath) {
    causes.required(`${field}.fieldPath`);
    return;
  }
  const wrong = (why: string): void =>
    causes.invalid(`${field}.fieldPath`, fieldPath, `error converting fieldPath: ${why}`);
  const [, path = fieldPath, key] = /^(.+?)\['(.+)'\]$/.exec(fieldPath) ?? [];
  if (apiVersion !== 'v1') wrong(`unsupported pod version: ${apiVersion}`);
  else if (key !== undefined) {
    if (!WITH_KEYS.includes(path)) wrong(`field label does not support subscript: ${fieldPath}`);
    else causes.invalidEach(field, key, isQualifiedName(path === 'metadata.annotations' ? key.toLowerCase() : key));
  } else {
    const name = OLD_NAMES[path] ?? path;
    if (!KNOWN.has(name)) wrong(`field label not supported: ${fieldPath}`);
    else if (!usable.includes(name)) causes.notSupported(`${field}.fieldPath`, name, usable);
  }
}

/** `isFile`: a volume belongs to no container, so the reference must name one. */
export function validateResourceFieldRef(
  causes: Causes,
  field: string,
  { containerName, resource, divisor }: ResourceFieldSelector,
  isFile: boolean,
): void {
  if (isFile && !containerName) causes.required(`${field}.containerName`);
  else if (!resource) causes.required(`${field}.resource`);
  else if (!RESOURCES.includes(resource) && !HUGE_PAGES.test(resource))
    causes.notSupported(`${field}.resource`, resource, RESOURCES);
  if (!resource || divisor === undefined || divisor === '0') return;
  const name = resource.replace(/^\w+\./, '').replace(/^hugepages-.*/, 'hugepages');
  const units = name === 'cpu' ? ['1m', '1'] : BYTE_UNITS;
  if (units.includes(divisor)) return;
  const list = name === 'cpu' ? '1m and 1' : units.join(', ');
  causes.invalid(
    `${field}.divisor`,
    resource,
    `only divisor's values ${list} are supported with the ${name === 'ephemeral-storage' ? 'local ephemeral storage' : name} resource`,
  );
}

// Rules of ephemeral containers. Source: Kubernetes 1.36 pkg/apis/core/validation/validation.go.

const NOT_FOR_THEM = 'cannot be set for an Ephemeral Container';
const FORBIDDEN = [
  'ports',
  'resources',
  'resizePolicy',
  'restartPolicy',
  'livenessProbe',
  'readinessProbe',
  'startupProbe',
  'lifecycle',
] as const;

/** The rules for ephemeral containers only; those for every container are checked with the others. */
export function validateEphemeralContainers(causes: Causes, field: string, spec: Partial<PodSpec>): void {
  const names = new Set([...(spec.containers ?? []), ...(spec.initContainers ?? [])].map(({ name }) => name));
  for (const [index, container] of (spec.ephemeralContainers ?? []).entries()) {
    const path = `${field}.ephemeralContainers[${index}]`;
    for (const key of FORBIDDEN) if (isSet(container, key)) causes.forbidden(`${path}.${key}`, NOT_FOR_THEM);
    for (const [at, mount] of (container.volumeMounts ?? []).entries()) {
      if (mount.subPath) causes.forbidden(`${path}.volumeMounts[${at}].subPath`, NOT_FOR_THEM);
      if (mount.subPathExpr) causes.forbidden(`${path}.volumeMounts[${at}].subPathExpr`, NOT_FOR_THEM);
    }
    const target = container.targetContainerName ?? '';
    if (target !== '' && !names.has(target)) causes.notFound(`${path}.targetContainerName`, target);
  }
}

/** Defaulting leaves an empty `resources`, which does not count as a setting. */
function isSet(container: EphemeralContainer, key: (typeof FORBIDDEN)[number]): boolean {
  const value: unknown = container[key];
  if (value === undefined || value === '') return false;
  return typeof value !== 'object' || value === null || Object.keys(value).length > 0;
}

/** Ephemeral containers may be added through their subresource, but never changed or removed. */
export function validateEphemeralUpdate(causes: Causes, updated: Pod, current: Pod): void {
  const after = updated.spec?.ephemeralContainers ?? [];
  for (const old of current.spec?.ephemeralContainers ?? []) {
    const same = after.find(({ name }) => name === old.name);
    if (same === undefined) {
      causes.forbidden('spec.ephemeralContainers', `existing ephemeral containers "${old.name}" may not be removed\n`);
    } else if (!deepEqual(same, old)) {
      causes.forbidden('spec.ephemeralContainers', `existing ephemeral containers "${old.name}" may not be changed\n`);
    }
  }
}

const GROUPS = ['containers', 'initContainers'] as const;
const RESIZABLE = ['cpu', 'memory'];

/** Rules of pods/resize: cpu and memory of containers may change, nothing else. Source: Kubernetes 1.36 validation.go, ValidatePodResize. */
export function validateResize(causes: Causes, updated: Pod, current: Pod): void {
  if (current.metadata?.annotations?.[MIRROR_ANNOTATION] !== undefined)
    causes.forbidden('', 'static pods cannot be resized');
  if (current.spec?.os?.name === 'windows') causes.forbidden('', 'windows pods cannot be resized');
  const before = current.status?.qosClass ?? qosClassOf(current);
  if (qosClassOf(updated) !== before)
    causes.invalid('spec', before, 'Pod QOS Class may not change as a result of resizing');
  if (!isSupported(current)) causes.forbidden('spec', 'Pod running on node without support for resize');
  for (const group of GROUPS) {
    for (const [index, container] of (updated.spec?.[group] ?? []).entries()) {
      const old = current.spec?.[group]?.[index];
      if (old !== undefined) judgeContainer(causes, `spec.${group}[${index}]`, { container, old, group });
    }
  }
}

function judgeContainer(
  causes: Causes,
  at: string,
  { container, old, group }: { container: Container; old: Container; group: (typeof GROUPS)[number] },
): void {
  if (deepEqual(container.resources ?? {}, old.resources ?? {})) return;
  if (group === 'initContainers' && old.restartPolicy !== 'Always') {
    causes.forbidden(at, 'resources for non-sidecar init containers are immutable');
  }
  for (const sort of ['limits', 'requests'] as const) {
    const [was, is] = [old.resources?.[sort] ?? {}, container.resources?.[sort] ?? {}];
    if (Object.keys(was).some((name) => RESIZABLE.includes(name) && is[name] === undefined))
      causes.forbidden(`${at}.resources.${sort}`, `resource ${sort} cannot be removed`);
    const others = new Set([...Object.keys(was), ...Object.keys(is)].filter((name) => !RESIZABLE.includes(name)));
    if ([...others].some((name) => was[name] !== is[name]))
      causes.forbidden('spec', 'only cpu and memory resources are mutable');
  }
}

/** A kubelet that supports resizing reports the resources of its running containers. */
function isSupported({ status }: Pod): boolean {
  const running = (status?.containerStatuses ?? []).find(({ state }) => state?.running !== undefined);
  return running === undefined || running.resources !== undefined;
}

/** The stored spec with only the resources and resize policies of the sent one, container by container. */
export function resizedSpec(current: Pod['spec'], wanted: Pod['spec']): Pod['spec'] {
  const spec = { containers: [], ...current };
  for (const group of GROUPS) {
    const list = spec[group];
    if (list === undefined) continue;
    spec[group] = list.map((container) => {
      const sent = wanted?.[group]?.find(({ name }) => name === container.name);
      if (sent === undefined) return container;
      const { resources: _resources, resizePolicy: _policy, ...rest } = container;
      const { resources, resizePolicy } = sent;
      return {
        ...rest,
        ...(resources === undefined ? {} : { resources }),
        ...(resizePolicy === undefined ? {} : { resizePolicy }),
      };
    });
  }
  return spec;
}
