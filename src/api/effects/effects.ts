/**
 * The support status of each field of a Pod and of a Service, with one row for each field of their constituent types.
 * The kubelet rejects Pods according to this table (src/kubelet/spec/security.ts), a section of
 * docs/reference/fields.md is generated from it (`npx node test/scripts/fields.ts`), and test/api/effects.test.ts fails
 * if a field of the type schemas has no row. Other kinds get their own file next to pod.ts, and a line in `TABLES`.
 */
import {
  placementEffects,
  podEffects,
  securityEffects,
  serviceEffects,
  volumeEffects,
  all,
  byRuntime,
  ignored,
  meaningless,
  refused,
  works,
  type Effect,
  type Effects,
} from './pod.ts';

const container: Effects[string] = {
  name: works(),
  image: byRuntime(works(), works('programs of the host run; `kontiki/demo` is inside Kontiki')),
  ...all('command args workingDir env envFrom', works()),
  ports: works(),
  resources: byRuntime(works(), works('the scheduler counts them; nothing enforces them')),
  resizePolicy: byRuntime(works(), works('a resize is counted, not enforced')),
  restartPolicy: works(),
  restartPolicyRules: works(),
  volumeMounts: byRuntime(works(), works('a directory of the host, named by `KONTIKI_VOLUME_<NAME>`')),
  volumeDevices: byRuntime(
    works('with volumes of CSI drivers, and `local` ones'),
    refused('programs of the host cannot be given devices; containers can, with Docker or containerd'),
  ),
  ...all('livenessProbe readinessProbe startupProbe lifecycle', works()),
  terminationMessagePath: byRuntime(works(), works('the file is named by `KONTIKI_TERMINATION_MESSAGE`')),
  terminationMessagePolicy: works(),
  imagePullPolicy: works(),
  securityContext: works(),
  ...all('stdin stdinOnce tty', works()),
};

/** The support status of the fields of all kinds of containers, and of their probes, hooks and environment. */
const containerEffects: Effects = {
  Container: container,
  EphemeralContainer: { ...container, targetContainerName: works() },
  ContainerPort: {
    ...all('name containerPort protocol', works()),
    ...all('hostPort hostIP', works('without nftables the node forwards the connections, and servers see its address')),
  },
  ContainerResizePolicy: all('resourceName restartPolicy', works()),
  EnvFromSource: all('prefix configMapRef secretRef', works()),
  ConfigMapEnvSource: all('name optional', works()),
  SecretEnvSource: all('name optional', works()),
  EnvVar: all('name value valueFrom', works()),
  EnvVarSource: all('fieldRef resourceFieldRef configMapKeyRef secretKeyRef fileKeyRef', works()),
  FileKeySelector: all('volumeName path key optional', works()),
  ConfigMapKeySelector: all('name key optional', works()),
  SecretKeySelector: all('name key optional', works()),
  ResourceRequirements: {
    ...all(
      'limits requests',
      works(
        'for cpu, memory, ephemeral-storage and [device plug-ins](../volumes.md#device-plug-ins); others are counted, not enforced',
      ),
    ),
    claims: byRuntime(
      works('the container gets these devices of `resourceClaims`'),
      meaningless('programs have the devices of the host'),
    ),
  },
  ResourceClaim: all('name request', works()),
  VolumeDevice: all('name devicePath', works()),
  VolumeMount: {
    ...all('name mountPath', works()),
    ...all('subPath subPathExpr', works()),
    readOnly: byRuntime(works(), ignored('programs of the host write where their user may')),
    recursiveReadOnly: byRuntime(
      works('with Docker 25 or containerd 2, and Linux 5.12'),
      refused('programs of the host write where their user may', 'Disabled', 'IfPossible'),
    ),
    mountPropagation: byRuntime(works(), meaningless('nothing is mounted')),
  },
  Probe: {
    ...all('exec httpGet tcpSocket initialDelaySeconds timeoutSeconds', works()),
    ...all('periodSeconds successThreshold failureThreshold', works()),
    ...all('grpc terminationGracePeriodSeconds', works()),
  },
  GRPCAction: all('port service', works()),
  ExecAction: all('command', works()),
  HTTPGetAction: all('path port host scheme httpHeaders', works()),
  HTTPHeader: all('name value', works()),
  TCPSocketAction: all('port host', works()),
  Lifecycle: { ...all('postStart preStop stopSignal', works()) },
  LifecycleHandler: {
    ...all('exec httpGet sleep', works()),
    tcpSocket: refused('a hook needs exec, httpGet or sleep'),
  },
  ContainerRestartRule: { action: refused('a rule restarts its own container only', 'Restart'), exitCodes: works() },
  ContainerRestartRuleOnExitCodes: all('operator values', works()),
  SleepAction: all('seconds', works()),
};

export type { Effect, FieldEffect } from './pod.ts';

export interface EffectTable {
  title: string;
  /** The root type of the table, such as PodSpec. */
  root: string;
  types: Effects;
}

export const TABLES: readonly EffectTable[] = [
  {
    title: 'Pods',
    root: 'PodSpec',
    types: { ...podEffects, ...containerEffects, ...securityEffects, ...volumeEffects, ...placementEffects },
  },
  { title: 'Services', root: 'ServiceSpec', types: serviceEffects },
];

/** Returns the support status of a field under a runtime; undefined for a type or field that is in no table. */
export function effectOf(type: string, field: string, runtime: 'docker' | 'process'): Effect | undefined {
  for (const { types } of TABLES) {
    const found = types[type]?.[field];
    if (found !== undefined) return 'is' in found ? found : found[runtime];
  }
  return undefined;
}
