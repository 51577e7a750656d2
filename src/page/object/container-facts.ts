/** Describes a container's command, variables, mounts and probes as text. Pure. */
import type { DashboardKubeObject } from '../cluster/object.ts';

/** The object that a variable or mount comes from. */
export interface ValueSourceRef {
  kind: string;
  name: string;
  key?: string;
}

interface KeyRef {
  name?: string;
  key: string;
  optional?: boolean;
}

export interface ContainerEnvVariable {
  name: string;
  value?: string;
  valueFrom?: {
    configMapKeyRef?: KeyRef;
    secretKeyRef?: KeyRef;
    fieldRef?: { fieldPath: string };
    resourceFieldRef?: { containerName?: string; resource: string };
  };
}

interface Handler {
  httpGet?: { path?: string; port: number | string; scheme?: string };
  tcpSocket?: { port: number | string };
  grpc?: { port: number; service?: string };
  exec?: { command?: string[] };
}

export interface ContainerProbeSpec extends Handler {
  periodSeconds?: number;
  timeoutSeconds?: number;
  failureThreshold?: number;
  initialDelaySeconds?: number;
}

export interface DashboardContainerSpec {
  name: string;
  image?: string;
  command?: string[];
  args?: string[];
  workingDir?: string;
  env?: ContainerEnvVariable[];
  envFrom?: { prefix?: string; configMapRef?: { name: string }; secretRef?: { name: string } }[];
  ports?: { name?: string; containerPort: number; protocol?: string }[];
  resources?: { requests?: Record<string, string>; limits?: Record<string, string> };
  volumeMounts?: { name: string; mountPath: string; subPath?: string; readOnly?: boolean }[];
  livenessProbe?: ContainerProbeSpec;
  readinessProbe?: ContainerProbeSpec;
  startupProbe?: ContainerProbeSpec;
  restartPolicy?: string;
}

interface Source {
  name?: string;
  items?: { key: string }[];
}

interface Volume {
  name: string;
  configMap?: Source;
  secret?: { secretName: string };
  persistentVolumeClaim?: { claimName: string };
  hostPath?: { path: string };
  emptyDir?: { medium?: string; sizeLimit?: string };
  nfs?: { server: string; path: string };
  csi?: { driver: string };
  ephemeral?: object;
  projected?: { sources?: { configMap?: Source; secret?: Source; serviceAccountToken?: object }[] };
}

const quoted = (word: string): string => (/^[\w@%+=:,./-]+$/.test(word) ? word : `'${word.replaceAll("'", "'\\''")}'`);

/** Returns the command as it could be typed into a shell; undefined if the image defines it. */
export function formatContainerCommand({ command = [], args = [] }: DashboardContainerSpec): string | undefined {
  const words = [...command, ...args].map(quoted).join(' ');
  if (words === '') return undefined;
  return command.length === 0 ? `… ${words}` : words;
}

/** The value of a variable as far as the Pod itself determines it, and where it comes from. */
export function resolveEnvVariable(
  { name, value, valueFrom }: ContainerEnvVariable,
  pod: DashboardKubeObject,
): { name: string; value?: string; from?: ValueSourceRef | string } {
  const { configMapKeyRef, secretKeyRef, fieldRef, resourceFieldRef } = valueFrom ?? {};
  if (configMapKeyRef)
    return { name, from: { kind: 'ConfigMap', name: configMapKeyRef.name ?? '', key: configMapKeyRef.key } };
  if (secretKeyRef) return { name, from: { kind: 'Secret', name: secretKeyRef.name ?? '', key: secretKeyRef.key } };
  if (resourceFieldRef) return { name, from: resourceFieldRef.resource };
  if (fieldRef) {
    const found = fieldIn(pod, fieldRef.fieldPath);
    return { name, from: `${fieldRef.fieldPath} of the Pod`, ...(found === undefined ? {} : { value: found }) };
  }
  return { name, value: value ?? '' };
}

/** Reads spec.nodeName, status.podIP or metadata.labels['app']. */
function fieldIn(pod: DashboardKubeObject, path: string): string | undefined {
  const [, map, key] = /^metadata\.(labels|annotations)\['(.+)'\]$/.exec(path) ?? [];
  if (key !== undefined) return pod.metadata[map as 'labels' | 'annotations']?.[key];
  const found = path
    .split('.')
    .reduce<unknown>((value, field) => (value as Record<string, unknown> | undefined)?.[field], pod);
  return typeof found === 'string' ? found : undefined;
}

export interface MountDescription {
  path: string;
  from: ValueSourceRef | string;
  notes: string;
}

export function describeMounts(
  { volumeMounts = [] }: DashboardContainerSpec,
  volumes: readonly Volume[],
): MountDescription[] {
  return volumeMounts.map(({ name, mountPath, subPath, readOnly }) => ({
    path: mountPath,
    from: sourceOf(volumes.find((volume) => volume.name === name)),
    notes: [readOnly && 'read-only', subPath && `subPath ${subPath}`].filter(Boolean).join(', '),
  }));
}

function sourceOf(volume: Volume | undefined): ValueSourceRef | string {
  const { configMap, secret, persistentVolumeClaim, hostPath, emptyDir, nfs, csi, projected } = volume ?? {};
  if (configMap) return { kind: 'ConfigMap', name: configMap.name ?? '' };
  if (secret) return { kind: 'Secret', name: secret.secretName };
  if (persistentVolumeClaim) return { kind: 'PersistentVolumeClaim', name: persistentVolumeClaim.claimName };
  if (hostPath) return `hostPath ${hostPath.path}`;
  if (emptyDir) return emptyDir.medium === 'Memory' ? 'emptyDir in memory' : 'emptyDir';
  if (nfs) return `${nfs.server}:${nfs.path}`;
  if (csi) return `CSI volume (${csi.driver})`;
  if (projected?.sources?.some(({ serviceAccountToken }) => serviceAccountToken)) return 'ServiceAccount token';
  if (projected) return 'projected volume';
  return volume?.ephemeral ? 'ephemeral volume' : (volume?.name ?? 'nothing');
}

function checkOf({ httpGet, tcpSocket, grpc, exec }: Handler): string {
  if (httpGet) return `${httpGet.scheme === 'HTTPS' ? 'HTTPS' : 'HTTP'} GET :${httpGet.port}${httpGet.path ?? '/'}`;
  if (tcpSocket) return `TCP port ${tcpSocket.port}`;
  if (grpc) return `gRPC health on port ${grpc.port}`;
  return (exec?.command ?? []).map(quoted).join(' ');
}

/** Describes each probe in one sentence. */
export function describeProbes({ startupProbe, readinessProbe, livenessProbe }: DashboardContainerSpec): string[] {
  const rhythm = ({ periodSeconds = 10 }: ContainerProbeSpec): string => `every ${periodSeconds} s`;
  const times = ({ failureThreshold = 3 }: ContainerProbeSpec): string =>
    failureThreshold === 1 ? 'once' : `${failureThreshold} times in a row`;
  return [
    startupProbe && `Startup probe, ${rhythm(startupProbe)}: ${checkOf(startupProbe)}`,
    readinessProbe && `Readiness probe, ${rhythm(readinessProbe)}: ${checkOf(readinessProbe)}`,
    livenessProbe &&
      `Liveness probe, ${rhythm(livenessProbe)}, restarts after failing ${times(livenessProbe)}: ${checkOf(livenessProbe)}`,
  ].filter((one) => typeof one === 'string');
}
