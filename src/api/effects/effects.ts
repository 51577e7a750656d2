/**
 * The support status of each field of a Pod and of a Service, with one row for each field of their constituent types.
 * The kubelet rejects Pods according to this table (src/kubelet/spec/security.ts), a section of
 * docs/reference/fields.md is generated from it (`npx node test/scripts/fields.ts`), and test/api/effects.test.ts fails
 * if a field of the type schemas has no row. Other kinds get their own file next to pod.ts, and a line in `FIELD_SUPPORT_TABLES`.
 */
import {
  placementFieldSupport,
  podFieldSupport,
  securityFieldSupport,
  serviceFieldSupport,
  volumeFieldSupport,
  sameSupportFor,
  supportByRuntime,
  ignoredField,
  inapplicableField,
  rejectedField,
  supportedField,
  type FieldSupport,
  type FieldSupportByType,
} from './pod.ts';

const container: FieldSupportByType[string] = {
  name: supportedField(),
  image: supportByRuntime(
    supportedField(),
    supportedField('programs of the host run; `kontiki/demo` is inside Kontiki'),
  ),
  ...sameSupportFor('command args workingDir env envFrom', supportedField()),
  ports: supportedField(),
  resources: supportByRuntime(supportedField(), supportedField('the scheduler counts them; nothing enforces them')),
  resizePolicy: supportByRuntime(supportedField(), supportedField('a resize is counted, not enforced')),
  restartPolicy: supportedField(),
  restartPolicyRules: supportedField(),
  volumeMounts: supportByRuntime(
    supportedField(),
    supportedField('a directory of the host, named by `KONTIKI_VOLUME_<NAME>`'),
  ),
  volumeDevices: supportByRuntime(
    supportedField('with volumes of CSI drivers, and `local` ones'),
    rejectedField('programs of the host cannot be given devices; containers can, with Docker or containerd'),
  ),
  ...sameSupportFor('livenessProbe readinessProbe startupProbe lifecycle', supportedField()),
  terminationMessagePath: supportByRuntime(
    supportedField(),
    supportedField('the file is named by `KONTIKI_TERMINATION_MESSAGE`'),
  ),
  terminationMessagePolicy: supportedField(),
  imagePullPolicy: supportedField(),
  securityContext: supportedField(),
  ...sameSupportFor('stdin stdinOnce tty', supportedField()),
};

/** The support status of the fields of all kinds of containers, and of their probes, hooks and environment. */
const containerEffects: FieldSupportByType = {
  Container: container,
  EphemeralContainer: { ...container, targetContainerName: supportedField() },
  ContainerPort: {
    ...sameSupportFor('name containerPort protocol', supportedField()),
    ...sameSupportFor(
      'hostPort hostIP',
      supportedField('without nftables the node forwards the connections, and servers see its address'),
    ),
  },
  ContainerResizePolicy: sameSupportFor('resourceName restartPolicy', supportedField()),
  EnvFromSource: sameSupportFor('prefix configMapRef secretRef', supportedField()),
  ConfigMapEnvSource: sameSupportFor('name optional', supportedField()),
  SecretEnvSource: sameSupportFor('name optional', supportedField()),
  EnvVar: sameSupportFor('name value valueFrom', supportedField()),
  EnvVarSource: sameSupportFor('fieldRef resourceFieldRef configMapKeyRef secretKeyRef fileKeyRef', supportedField()),
  FileKeySelector: sameSupportFor('volumeName path key optional', supportedField()),
  ConfigMapKeySelector: sameSupportFor('name key optional', supportedField()),
  SecretKeySelector: sameSupportFor('name key optional', supportedField()),
  ResourceRequirements: {
    ...sameSupportFor(
      'limits requests',
      supportedField(
        'for cpu, memory, ephemeral-storage and [device plug-ins](../volumes.md#device-plug-ins); others are counted, not enforced',
      ),
    ),
    claims: supportByRuntime(
      supportedField('the container gets these devices of `resourceClaims`'),
      inapplicableField('programs have the devices of the host'),
    ),
  },
  ResourceClaim: sameSupportFor('name request', supportedField()),
  VolumeDevice: sameSupportFor('name devicePath', supportedField()),
  VolumeMount: {
    ...sameSupportFor('name mountPath', supportedField()),
    ...sameSupportFor('subPath subPathExpr', supportedField()),
    readOnly: supportByRuntime(supportedField(), ignoredField('programs of the host write where their user may')),
    recursiveReadOnly: supportByRuntime(
      supportedField('with Docker 25 or containerd 2, and Linux 5.12'),
      rejectedField('programs of the host write where their user may', 'Disabled', 'IfPossible'),
    ),
    mountPropagation: supportByRuntime(supportedField(), inapplicableField('nothing is mounted')),
  },
  Probe: {
    ...sameSupportFor('exec httpGet tcpSocket initialDelaySeconds timeoutSeconds', supportedField()),
    ...sameSupportFor('periodSeconds successThreshold failureThreshold', supportedField()),
    ...sameSupportFor('grpc terminationGracePeriodSeconds', supportedField()),
  },
  GRPCAction: sameSupportFor('port service', supportedField()),
  ExecAction: sameSupportFor('command', supportedField()),
  HTTPGetAction: sameSupportFor('path port host scheme httpHeaders', supportedField()),
  HTTPHeader: sameSupportFor('name value', supportedField()),
  TCPSocketAction: sameSupportFor('port host', supportedField()),
  Lifecycle: { ...sameSupportFor('postStart preStop stopSignal', supportedField()) },
  LifecycleHandler: {
    ...sameSupportFor('exec httpGet sleep', supportedField()),
    tcpSocket: rejectedField('a hook needs exec, httpGet or sleep'),
  },
  ContainerRestartRule: {
    action: rejectedField('a rule restarts its own container only', 'Restart'),
    exitCodes: supportedField(),
  },
  ContainerRestartRuleOnExitCodes: sameSupportFor('operator values', supportedField()),
  SleepAction: sameSupportFor('seconds', supportedField()),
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
