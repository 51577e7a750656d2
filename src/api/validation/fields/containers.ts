/** Validation rules for containers and their parts. Source: Kubernetes 1.36 pkg/apis/core/validation/validation.go. */
import {
  configMapKeyErrors,
  dns1123SubdomainErrors,
  envVarNameErrors,
  portNameErrors,
  portNumberErrors,
} from '../../names.ts';
import type {
  Container,
  ContainerPort,
  EnvVar,
  EphemeralContainer,
  Probe,
  VolumeMount,
} from '../../objects/container.ts';
import type { ValidationCauses } from '../causes.ts';
import { isContainedRelativePath } from '../vocabulary.ts';
import {
  CHECK_EMPTY_STRING,
  CHECK_EVEN_IF_EMPTY,
  type CheckContext,
  checkDnsLabel,
  checkDnsSubdomain,
  checkEnumValue,
  checkNoBacksteps,
  checkNonNegative,
  checkPort,
  checkProtocol,
  checkRelativePath,
  FIELD_REQUIRED,
  type FieldRules,
  type FieldRuleTable,
  invalidIf,
  makeStringFieldCheck,
  mustBeBetween,
  mustBeOneOf,
  mustBePositive,
  mustHaveAtMostBytes,
  mustHaveUniqueItems,
  mustSatisfy,
  mustSetExactlyOne,
  onlyIf,
  type TypeRules,
} from './checks.ts';
import { checkEnvFieldRef, checkEnvResourceRef } from './downward.ts';
import { checkHugePages, checkNotOvercommitted } from './resources.ts';

const RULES_MAX = 20;
const ENV_SOURCE: TypeRules = {
  external: { name: [FIELD_REQUIRED, makeStringFieldCheck((name) => dns1123SubdomainErrors(name.replace(/-$/, 'a')))] },
};
const localPath = mustSatisfy(isContainedRelativePath, "must be a relative path without '..'");

const NOT_IN_EPHEMERAL = 'cannot be set for an Ephemeral Container';

const ANY_CONTAINER: FieldRules = {
  name: [FIELD_REQUIRED, checkDnsLabel],
  // A template may have a blank image, which a webhook or another controller replaces.
  image: [
    FIELD_REQUIRED,
    invalidIf(
      ({ image }: Container, { kind }) => kind === 'Pod' && image?.trim() !== image,
      'must not have leading or trailing whitespace',
    ),
  ],
  imagePullPolicy: [CHECK_EMPTY_STRING, mustBeOneOf('Always', 'IfNotPresent', 'Never')],
  terminationMessagePolicy: [CHECK_EMPTY_STRING, mustBeOneOf('FallbackToLogsOnError', 'File')],
  ports: [uniquePortNames],
  volumeMounts: [distinctMounts],
  volumeDevices: [distinctDevices],
  'livenessProbe readinessProbe startupProbe': [onlyIf(mayHaveProbes)],
  'livenessProbe startupProbe': [oneSuccessSuffices],
};
const KEY_SELECTOR: TypeRules = {
  always: { name: [CHECK_EVEN_IF_EMPTY, mustSatisfy(Boolean, 'must not be empty')], key: [FIELD_REQUIRED] },
  external: { name: [checkDnsSubdomain], key: [makeStringFieldCheck(configMapKeyErrors)] },
};

export const CONTAINER_FIELD_RULES: FieldRuleTable = {
  'core.v1.Container': {
    always: ANY_CONTAINER,
    external: {
      restartPolicy: [mustBeOneOf('Always', 'Never', 'OnFailure')],
      resizePolicy: [mustHaveUniqueItems('resourceName')],
      readinessProbe: [noGracePeriod],
      resources: [checkNotOvercommitted, checkHugePages],
      whole: [restartRules, propagation],
    },
  },
  'core.v1.EphemeralContainer': { always: { ...ANY_CONTAINER, whole: [ephemeralRestrictions] } },
  'core.v1.ContainerPort': {
    always: {
      name: [checkPort],
      containerPort: [
        CHECK_EVEN_IF_EMPTY,
        (causes, field, port: number) => causes.requiredAndValid(field, port, portNumberErrors),
      ],
      hostPort: [onlyIf(({ hostPort }: ContainerPort) => hostPort !== 0), checkPort],
      protocol: [FIELD_REQUIRED, checkProtocol],
    },
  },
  'core.v1.EnvVar': {
    always: { name: [FIELD_REQUIRED, makeStringFieldCheck(envVarNameErrors)], valueFrom: [oneValueSource] },
  },
  'core.v1.EnvVarSource': { always: { fieldRef: [checkEnvFieldRef], resourceFieldRef: [checkEnvResourceRef] } },
  'core.v1.EnvFromSource': {
    external: {
      prefix: [makeStringFieldCheck(envVarNameErrors)],
      whole: [mustSetExactlyOne('configMapRef', 'secretRef')],
    },
  },
  'core.v1.ConfigMapEnvSource': ENV_SOURCE,
  'core.v1.SecretEnvSource': ENV_SOURCE,
  'core.v1.ConfigMapKeySelector': KEY_SELECTOR,
  'core.v1.SecretKeySelector': KEY_SELECTOR,
  'core.v1.FileKeySelector': {
    external: { volumeName: [FIELD_REQUIRED, checkDnsLabel], key: [FIELD_REQUIRED], path: [FIELD_REQUIRED, localPath] },
  },
  'core.v1.VolumeMount': {
    always: {
      'name mountPath': [FIELD_REQUIRED],
      subPath: [checkRelativePath, checkNoBacksteps],
      recursiveReadOnly: [mustBeOneOf('Disabled', 'Enabled', 'IfPossible'), recursionNeedsReadOnly],
    },
    external: { mountPropagation: [checkEnumValue], subPathExpr: [localPath], whole: [oneSubPath] },
  },
  'core.v1.VolumeDevice': { always: { 'name devicePath': [FIELD_REQUIRED] } },
  'core.v1.Probe': {
    always: {
      whole: [oneAction],
      'initialDelaySeconds timeoutSeconds periodSeconds successThreshold failureThreshold': [checkNonNegative],
      terminationGracePeriodSeconds: [mustBePositive('must be greater than 0')],
    },
  },
  'core.v1.LifecycleHandler': { always: { whole: [oneAction] } },
  'core.v1.ExecAction': { always: { command: [FIELD_REQUIRED] } },
  'core.v1.TCPSocketAction': { always: { port: [CHECK_EVEN_IF_EMPTY, checkPort] } },
  'core.v1.HTTPGetAction': {
    always: {
      port: [CHECK_EVEN_IF_EMPTY, checkPort],
      path: [FIELD_REQUIRED],
      scheme: [CHECK_EMPTY_STRING, checkEnumValue],
    },
  },
  'core.v1.GRPCAction': { external: { port: [mustBeBetween(1, 65_535)] } },
  'core.v1.HTTPHeader': {
    external: {
      name: [
        CHECK_EVEN_IF_EMPTY,
        mustSatisfy(
          (name: string) => /^[-A-Za-z0-9]+$/.test(name),
          "a valid HTTP header must consist of alphanumeric characters or '-'",
        ),
      ],
    },
  },
  'core.v1.Lifecycle': { external: { stopSignal: [checkEnumValue] } },
  'core.v1.ContainerResizePolicy': {
    external: {
      resourceName: [FIELD_REQUIRED, mustBeOneOf('cpu', 'memory')],
      restartPolicy: [FIELD_REQUIRED, mustBeOneOf('NotRequired', 'RestartContainer')],
    },
  },
  'core.v1.ContainerRestartRule': {
    external: {
      action: [CHECK_EVEN_IF_EMPTY, mustBeOneOf('Restart', 'RestartAllContainers')],
      exitCodes: [FIELD_REQUIRED],
    },
  },
  'core.v1.ContainerRestartRuleOnExitCodes': {
    external: {
      // The limit on `values` counts items, but its error is "Too long", as it originally was in Kubernetes.
      operator: [CHECK_EVEN_IF_EMPTY, mustBeOneOf('In', 'NotIn')],
      values: [mustHaveAtMostBytes(255)],
    },
  },
};

/** Returns true for ordinary containers and sidecars. The probes of others are forbidden, whatever they contain. */
function mayHaveProbes({ restartPolicy }: Container, { parentPath }: CheckContext): boolean {
  return restartPolicy === 'Always' || parentPath.includes('.containers[');
}

function oneSuccessSuffices(causes: ValidationCauses, field: string, { successThreshold = 1 }: Probe): void {
  if (successThreshold !== 1) causes.invalid(`${field}.successThreshold`, successThreshold, 'must be 1');
}

function oneAction(causes: ValidationCauses, field: string, handler: Record<string, unknown>): void {
  const actions = ['exec', 'httpGet', 'tcpSocket', 'grpc', 'sleep'].filter((action) => handler[action] !== undefined);
  if (actions.length === 0) causes.required(field, 'must specify a handler type');
  for (const extra of actions.slice(1))
    causes.forbidden(`${field}.${extra}`, 'may not specify more than 1 handler type');
}

function uniquePortNames(causes: ValidationCauses, field: string, ports: ContainerPort[]): void {
  const names = new Set<string>();
  for (const [index, { name = '' }] of ports.entries()) {
    if (names.has(name) && portNameErrors(name).length === 0) causes.duplicate(`${field}[${index}].name`, name);
    names.add(name);
  }
}

function oneValueSource(causes: ValidationCauses, field: string, from: object, { parent }: CheckContext): void {
  const sources = Object.values(from).filter((source) => source !== undefined).length;
  const names = '`fieldRef`, `resourceFieldRef`, `configMapKeyRef`, `secretKeyRef` or `fileKeyRef`';
  if ((parent as EnvVar).value) {
    if (sources > 0) causes.invalid(field, '', 'may not be specified when `value` is not empty');
  } else if (sources === 0) causes.invalid(field, '', `must specify one of: ${names}`);
  else if (sources > 1) causes.invalid(field, '', 'may not have more than one field specified at a time');
}

function distinctMounts(
  causes: ValidationCauses,
  field: string,
  mounts: VolumeMount[],
  { parent }: CheckContext,
): void {
  const { volumeDevices } = parent as Container;
  const paths = new Set<string>();
  for (const [index, { name, mountPath }] of mounts.entries()) {
    if (mountPath && paths.has(mountPath)) causes.invalid(`${field}[${index}].mountPath`, mountPath, 'must be unique');
    paths.add(mountPath);
    if (volumeDevices?.some((device) => device.name === name))
      causes.invalid(`${field}[${index}].name`, name, 'must not already exist in volumeDevices');
    if (volumeDevices?.some(({ devicePath }) => devicePath === mountPath))
      causes.invalid(`${field}[${index}].mountPath`, mountPath, 'must not already exist as a path in volumeDevices');
  }
}

function distinctDevices(causes: ValidationCauses, field: string, _devices: unknown, { parent }: CheckContext): void {
  const { volumeDevices = [], volumeMounts = [] } = parent as Container;
  const paths = new Set<string>();
  for (const [index, { name, devicePath }] of volumeDevices.entries()) {
    const at = `${field}[${index}].devicePath`;
    if (volumeMounts.some((mount) => mount.name === name))
      causes.invalid(`${field}[${index}].name`, name, 'must not already exist in volumeMounts');
    if (devicePath && paths.has(devicePath)) causes.invalid(at, devicePath, 'must be unique');
    else if (devicePath?.split('/').includes('..')) causes.invalid(at, devicePath, "can not contain backsteps ('..')");
    if (volumeMounts.some(({ mountPath }) => mountPath === devicePath))
      causes.invalid(at, devicePath, 'must not already exist as a path in volumeMounts');
    paths.add(devicePath);
  }
}

/** Validates `recursiveReadOnly` of a volume mount (KEP-3857). */
function recursionNeedsReadOnly(causes: ValidationCauses, field: string, mode: string, { parent }: CheckContext): void {
  if (mode !== 'Enabled' && mode !== 'IfPossible') return;
  const { readOnly, mountPropagation = 'None' } = parent as VolumeMount;
  if (readOnly !== true) causes.forbidden(field, 'may only be specified when readOnly is true');
  if (mountPropagation !== 'None')
    causes.forbidden(field, 'may only be specified when mountPropagation is None or not specified');
}

function ephemeralRestrictions(causes: ValidationCauses, field: string, container: EphemeralContainer): void {
  const probes = ['livenessProbe', 'readinessProbe', 'startupProbe'] as const;
  // An empty value counts as unset, since defaulting adds an empty `resources`.
  for (const key of ['ports', 'resources', 'resizePolicy', 'restartPolicy', ...probes, 'lifecycle'] as const)
    if (Object.keys(container[key] ?? {}).length > 0) causes.forbidden(`${field}.${key}`, NOT_IN_EPHEMERAL);
  for (const [index, mount] of (container.volumeMounts ?? []).entries())
    for (const key of ['subPath', 'subPathExpr'] as const)
      if (mount[key]) causes.forbidden(`${field}.volumeMounts[${index}].${key}`, NOT_IN_EPHEMERAL);
}

function noGracePeriod(causes: ValidationCauses, field: string, { terminationGracePeriodSeconds: grace }: Probe): void {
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

function propagation(causes: ValidationCauses, field: string, { volumeMounts = [], securityContext }: Container): void {
  for (const [index, { mountPropagation }] of volumeMounts.entries())
    if (mountPropagation === 'Bidirectional' && securityContext?.privileged !== true)
      causes.forbidden(
        `${field}.volumeMounts[${index}].mountPropagation`,
        'Bidirectional mount propagation is available only to privileged containers',
      );
}
