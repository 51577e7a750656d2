/**
 * The support status of each field of a Pod and of a Service, with one row for each field of their constituent types.
 * The kubelet rejects Pods according to this table (src/kubelet/spec/refused-fields.ts), a section of
 * docs/reference/fields.md is generated from it (`npx node .build/generators/fields.ts`), and test/api/effects.test.ts fails
 * if a field of the type schemas has no row. Other kinds get their own file next to pod.ts, and a line in `FIELD_SUPPORT_TABLES`.
 */
import {
  DROPPED_ALPHA_FIELD,
  REJECTED_ALPHA_FIELD,
  placementFieldSupport,
  podFieldSupport,
  securityFieldSupport,
  serviceFieldSupport,
  volumeFieldSupport,
  fieldsWithSameSupport,
  fieldSupportByRuntime,
  ignoredField,
  inapplicableField,
  rejectedField,
  supportedField,
  type FieldSupport,
  type FieldSupportByType,
} from './pod.ts';

const container: FieldSupportByType[string] = {
  name: supportedField(),
  image: fieldSupportByRuntime(
    supportedField(),
    supportedField('programs of the host run; `kontiki/demo` is inside Kontiki'),
  ),
  ...fieldsWithSameSupport('command args workingDir env envFrom', supportedField()),
  ports: supportedField(),
  resources: fieldSupportByRuntime(
    supportedField(),
    supportedField('the scheduler counts them; nothing enforces them'),
  ),
  resizePolicy: fieldSupportByRuntime(supportedField(), supportedField('a resize is counted, not enforced')),
  restartPolicy: supportedField(),
  restartPolicyRules: supportedField(),
  volumeMounts: fieldSupportByRuntime(
    supportedField(),
    supportedField('a directory of the host, named by `KONTIKI_VOLUME_<NAME>`'),
  ),
  volumeDevices: fieldSupportByRuntime(
    supportedField('with volumes of CSI drivers, and `local` ones'),
    rejectedField('programs of the host cannot be given devices; containers can, with Docker or containerd'),
  ),
  ...fieldsWithSameSupport('livenessProbe readinessProbe startupProbe lifecycle', supportedField()),
  terminationMessagePath: fieldSupportByRuntime(
    supportedField(),
    supportedField('the file is named by `KONTIKI_TERMINATION_MESSAGE`'),
  ),
  terminationMessagePolicy: supportedField(),
  imagePullPolicy: supportedField(),
  securityContext: supportedField(),
  hostCgroupNamespace: REJECTED_ALPHA_FIELD,
  ...fieldsWithSameSupport('stdin stdinOnce tty', supportedField()),
};

/** The support status of the fields of all kinds of containers, and of their probes, hooks and environment. */
const containerEffects: FieldSupportByType = {
  Container: container,
  EphemeralContainer: { ...container, targetContainerName: supportedField() },
  ContainerPort: {
    ...fieldsWithSameSupport('name containerPort protocol', supportedField()),
    ...fieldsWithSameSupport(
      'hostPort hostIP',
      supportedField('without nftables the node forwards the connections, and servers see its address'),
    ),
  },
  ContainerResizePolicy: fieldsWithSameSupport('resourceName restartPolicy', supportedField()),
  EnvFromSource: fieldsWithSameSupport('prefix configMapRef secretRef', supportedField()),
  ConfigMapEnvSource: fieldsWithSameSupport('name optional', supportedField()),
  SecretEnvSource: fieldsWithSameSupport('name optional', supportedField()),
  EnvVar: fieldsWithSameSupport('name value valueFrom', supportedField()),
  EnvVarSource: fieldsWithSameSupport(
    'fieldRef resourceFieldRef configMapKeyRef secretKeyRef fileKeyRef',
    supportedField(),
  ),
  FileKeySelector: fieldsWithSameSupport('volumeName path key optional', supportedField()),
  ConfigMapKeySelector: fieldsWithSameSupport('name key optional', supportedField()),
  SecretKeySelector: fieldsWithSameSupport('name key optional', supportedField()),
  ResourceRequirements: {
    ...fieldsWithSameSupport(
      'limits requests',
      supportedField(
        'for cpu, memory, ephemeral-storage and [device plug-ins](plug-ins.md#device-plug-ins); others are counted, not enforced',
      ),
    ),
    claims: fieldSupportByRuntime(
      supportedField('the container gets these devices of `resourceClaims`'),
      inapplicableField('programs have the devices of the host'),
    ),
  },
  ResourceClaim: fieldsWithSameSupport('name request', supportedField()),
  VolumeDevice: fieldsWithSameSupport('name devicePath', supportedField()),
  VolumeMount: {
    ...fieldsWithSameSupport('name mountPath', supportedField()),
    ...fieldsWithSameSupport('subPath subPathExpr', supportedField()),
    readOnly: fieldSupportByRuntime(supportedField(), ignoredField('programs of the host write where their user may')),
    recursiveReadOnly: fieldSupportByRuntime(
      supportedField('with Docker 25 or containerd 2, and Linux 5.12'),
      rejectedField('programs of the host write where their user may', 'Disabled', 'IfPossible'),
    ),
    mountPropagation: fieldSupportByRuntime(supportedField(), inapplicableField('nothing is mounted')),
    bindMountOptions: REJECTED_ALPHA_FIELD,
  },
  Probe: {
    ...fieldsWithSameSupport('exec httpGet tcpSocket initialDelaySeconds timeoutSeconds', supportedField()),
    ...fieldsWithSameSupport('periodSeconds successThreshold failureThreshold', supportedField()),
    ...fieldsWithSameSupport('grpc terminationGracePeriodSeconds', supportedField()),
  },
  GRPCAction: { ...fieldsWithSameSupport('port service', supportedField()), mode: DROPPED_ALPHA_FIELD },
  ExecAction: fieldsWithSameSupport('command', supportedField()),
  HTTPGetAction: {
    ...fieldsWithSameSupport('path port host scheme httpHeaders', supportedField()),
    protocol: DROPPED_ALPHA_FIELD,
  },
  HTTPHeader: fieldsWithSameSupport('name value', supportedField()),
  TCPSocketAction: fieldsWithSameSupport('port host', supportedField()),
  Lifecycle: { ...fieldsWithSameSupport('postStart preStop stopSignal', supportedField()) },
  LifecycleHandler: {
    ...fieldsWithSameSupport('exec httpGet sleep', supportedField()),
    tcpSocket: rejectedField('a hook needs exec, httpGet or sleep'),
  },
  ContainerRestartRule: {
    action: rejectedField('a rule restarts its own container only', 'Restart'),
    exitCodes: supportedField(),
  },
  ContainerRestartRuleOnExitCodes: fieldsWithSameSupport('operator values', supportedField()),
  SleepAction: fieldsWithSameSupport('seconds', supportedField()),
};

export type { FieldSupport, RuntimeFieldSupport } from './pod.ts';

export interface FieldSupportTable {
  title: string;
  /** The root type of the table, such as PodSpec. */
  root: string;
  types: FieldSupportByType;
}

export const FIELD_SUPPORT_TABLES: readonly FieldSupportTable[] = [
  {
    title: 'Pods',
    root: 'PodSpec',
    types: {
      ...podFieldSupport,
      ...containerEffects,
      ...securityFieldSupport,
      ...volumeFieldSupport,
      ...placementFieldSupport,
    },
  },
  { title: 'Services', root: 'ServiceSpec', types: serviceFieldSupport },
];

/** Returns the support status of a field under a runtime; undefined for a type or field that is in no table. */
export function fieldSupportOf(type: string, field: string, runtime: 'docker' | 'process'): FieldSupport | undefined {
  for (const { types } of FIELD_SUPPORT_TABLES) {
    const found = types[type]?.[field];
    if (found !== undefined) return 'is' in found ? found : found[runtime];
  }
  return undefined;
}
