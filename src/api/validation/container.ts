/** Validation rules for a container. Source: Kubernetes 1.36 pkg/apis/core/validation/validation.go. */
import {
  dns1123LabelErrors,
  envVarNameErrors,
  portNameErrors,
  portNumberErrors,
  qualifiedNameErrors,
} from '../names.ts';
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
import { compareQuantity, isQuantity, parseQuantity } from '../quantity.ts';
import type { ValidationCauses } from './causes.ts';
import { DOWNWARD_ENV_FIELDS, validateFieldRef, validateResourceFieldRef } from './downward.ts';
import { CONTAINER_RESOURCE_PATTERN, isExtendedResource, isFractionalQuantity, PORT_PROTOCOLS } from './vocabulary.ts';

export interface ContainerValidationContext {
  group: 'containers' | 'initContainers' | 'ephemeralContainers';
  /** The names of the Pod's volumes. */
  volumes: ReadonlySet<string>;
}

export function validateContainer(
  causes: ValidationCauses,
  field: string,
  container: Container | EphemeralContainer,
  { group, volumes }: ContainerValidationContext,
): void {
  causes.requiredAndValid(`${field}.name`, container.name, dns1123LabelErrors);
  if (!container.image) causes.required(`${field}.image`);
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
    if (!volumes.has(mount.name)) causes.notFound(`${path}.name`, mount.name);
    if (!mount.mountPath) causes.required(`${path}.mountPath`);
    else if (paths.has(mount.mountPath)) causes.invalid(`${path}.mountPath`, mount.mountPath, 'must be unique');
    paths.add(mount.mountPath);
    if (mount.subPath?.startsWith('/') === true)
      causes.invalid(`${path}.subPath`, mount.subPath, 'must be a relative path');
    if (mount.subPath?.split('/').includes('..') === true)
      causes.invalid(`${path}.subPath`, mount.subPath, "must not contain '..'");
    if (container.volumeDevices?.some(({ name }) => name === mount.name))
      causes.invalid(`${path}.name`, mount.name, 'must not already exist in volumeDevices');
    if (container.volumeDevices?.some(({ devicePath }) => devicePath === mount.mountPath))
      causes.invalid(`${path}.mountPath`, mount.mountPath, 'must not already exist as a path in volumeDevices');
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
  causes: ValidationCauses,
  field: string,
  { volumeDevices = [], volumeMounts = [] }: Container | EphemeralContainer,
  volumes: ReadonlySet<string>,
): void {
  const paths = new Set<string>();
  const names = new Set<string>();
  for (const [index, { name, devicePath }] of volumeDevices.entries()) {
    const path = `${field}.volumeDevices[${index}]`;
    if (!name) causes.required(`${path}.name`);
    if (!volumes.has(name)) causes.notFound(`${path}.name`, name);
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

/** Validates `recursiveReadOnly` of a volume mount (KEP-3857). */
function validateRecursion(
  causes: ValidationCauses,
  field: string,
  { recursiveReadOnly, readOnly, mountPropagation = 'None' }: VolumeMount,
): void {
  causes.oneOf(field, recursiveReadOnly, ['Disabled', 'Enabled', 'IfPossible']);
  if (recursiveReadOnly !== 'Enabled' && recursiveReadOnly !== 'IfPossible') return;
  if (readOnly !== true) causes.forbidden(field, 'may only be specified when readOnly is true');
  if (mountPropagation !== 'None')
    causes.forbidden(field, 'may only be specified when mountPropagation is None or not specified');
}

function validatePorts(causes: ValidationCauses, field: string, ports: readonly ContainerPort[]): void {
  const names = new Set<string>();
  for (const [index, port] of ports.entries()) {
    const path = `${field}[${index}]`;
    if (port.name !== undefined && port.name !== '') {
      const problems = portNameErrors(port.name);
      causes.invalidEach(`${path}.name`, port.name, problems);
      if (problems.length === 0 && names.has(port.name)) causes.duplicate(`${path}.name`, port.name);
      names.add(port.name);
    }
    causes.requiredAndValid(`${path}.containerPort`, port.containerPort, portNumberErrors);
    if (port.hostPort !== undefined && port.hostPort !== 0) {
      causes.invalidEach(`${path}.hostPort`, port.hostPort, portNumberErrors(port.hostPort));
    }
    if (!port.protocol) causes.required(`${path}.protocol`);
    else causes.oneOf(`${path}.protocol`, port.protocol, PORT_PROTOCOLS);
  }
}

function validateEnv(causes: ValidationCauses, field: string, variable: EnvVar): void {
  causes.requiredAndValid(`${field}.name`, variable.name, envVarNameErrors);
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
  if (from.fieldRef !== undefined)
    validateFieldRef(causes, `${field}.valueFrom.fieldRef`, from.fieldRef, DOWNWARD_ENV_FIELDS);
  if (from.resourceFieldRef !== undefined)
    validateResourceFieldRef(causes, `${field}.valueFrom.resourceFieldRef`, from.resourceFieldRef, false);
  for (const key of ['configMapKeyRef', 'secretKeyRef'] as const) {
    const reference = from[key];
    if (reference === undefined) continue;
    if (!reference.name) causes.invalid(`${field}.valueFrom.${key}.name`, '', 'must not be empty');
    if (!reference.key) causes.required(`${field}.valueFrom.${key}.key`);
  }
}

export function validateResources(causes: ValidationCauses, field: string, resources: ResourceRequirements): void {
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

function validateAmounts(causes: ValidationCauses, field: string, amounts: Record<string, string> | undefined): void {
  for (const [name, amount] of Object.entries(amounts ?? {})) {
    causes.invalidEach(`${field}[${name}]`, name, qualifiedNameErrors(name));
    const standard = name === 'storage' || CONTAINER_RESOURCE_PATTERN.test(name);
    if (!name.includes('/') && !standard)
      causes.invalid(`${field}[${name}]`, name, 'must be a standard resource type or fully qualified');
    causes.nonNegativeQuantity(`${field}[${name}]`, amount);
    if (isExtendedResource(name) && isFractionalQuantity(amount))
      causes.invalid(`${field}[${name}]`, amount, 'must be an integer');
  }
}

function validateProbes(causes: ValidationCauses, field: string, container: Container | EphemeralContainer): void {
  for (const key of ['livenessProbe', 'readinessProbe', 'startupProbe'] as const) {
    const probe = container[key];
    if (probe === undefined) continue;
    validateProbe(causes, `${field}.${key}`, probe);
    if (key !== 'readinessProbe' && probe.successThreshold !== undefined && probe.successThreshold !== 1) {
      causes.invalid(`${field}.${key}.successThreshold`, probe.successThreshold, 'must be 1');
    }
  }
}

function validateProbe(causes: ValidationCauses, field: string, probe: Probe): void {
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
function validateHandlerOf(causes: ValidationCauses, field: string, handler: Handler | undefined): void {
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
    if (typeof port === 'string') causes.invalidEach(`${field}.${kind}.port`, port, portNameErrors(port));
    else causes.invalidEach(`${field}.${kind}.port`, port ?? 0, portNumberErrors(port ?? 0));
  }
  if (handler.httpGet !== undefined) {
    if (!handler.httpGet.path) causes.required(`${field}.httpGet.path`);
    causes.oneOf(`${field}.httpGet.scheme`, handler.httpGet.scheme, ['HTTP', 'HTTPS']);
  }
}
