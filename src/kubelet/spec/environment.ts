/** Builds a container's environment, commands and mounts from its Pod's spec. */
import type { Container, EnvVarSource } from '#src/api/objects/container.ts';
import type { ConfigMap, Secret } from '#src/api/objects/namespace.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import type { Service } from '#src/api/objects/service.ts';
import { parseQuantity, quantityMilliValue, quantityWholeValue } from '#src/api/quantity.ts';
import type { ContainerResources } from '#src/base/ports/runtime.ts';
import { KontikiError } from '#src/base/errors.ts';
import type { CsiObjectLookup } from '../csi/volume-source.ts';
import type { VolumeClaimLookup } from '../volumes/claims.ts';
import { valueInEnvFile } from './env-file.ts';

/** Reads the objects that a Pod refers to; a missing object is undefined. */
export interface PodReferenceLookup extends VolumeClaimLookup, CsiObjectLookup {
  configMap(name: string): Promise<ConfigMap | undefined>;
  secret(name: string): Promise<Secret | undefined>;
  services(): Service[];
}

export interface DownwardApiValues {
  podIp: string | undefined;
  /** The Pod's address in the second IP family; absent if it has none. */
  secondIp?: string | undefined;
  hostIp: string;
  nodeName: string;
  /** The allocatable resources of the node, which serve as the limits of containers that have none. */
  allocatable?: Readonly<Record<string, string>>;
}

export function decodeBase64(data: string): Uint8Array {
  return Uint8Array.from(atob(data), (char) => char.charCodeAt(0));
}

/** The value of a variable or, if its bytes are not text, the name of their source. */
type Value = string | { binarySource: string };

/**
 * Decodes a value as strict UTF-8, which engines require, keeping any byte order mark. For invalid UTF-8 it returns the
 * name of the value's source, and the container does not start.
 */
function valueOf(bytes: Uint8Array, source: string): Value {
  try {
    return new TextDecoder('utf-8', { fatal: true, ignoreBOM: true }).decode(bytes);
  } catch {
    return { binarySource: source };
  }
}

export interface EnvironmentSources {
  pod: Pod;
  downwardApi: DownwardApiValues;
  references: PodReferenceLookup;
  /** Reads a file in one of the Pod's volumes; undefined if it does not exist. */
  readFile: (volume: string, path: string) => Promise<Uint8Array | undefined>;
}

function missing(what: string): never {
  throw new KontikiError('KUBELET_CONFIG', what, 'later');
}

/** The value of a Downward API field (KEP-24) from the Pod's own metadata, spec or status. */
export function downwardApiField(pod: Pod, path: string, downwardApi: DownwardApiValues): string {
  const keyed = /^metadata\.(labels|annotations)\['(.+)'\]$/.exec(path);
  if (keyed) return pod.metadata[keyed[1] as 'labels' | 'annotations']?.[keyed[2] ?? ''] ?? '';
  switch (path) {
    case 'metadata.name':
      return pod.metadata.name ?? '';
    case 'metadata.namespace':
      return pod.metadata.namespace ?? '';
    case 'metadata.uid':
      return pod.metadata.uid ?? '';
    case 'spec.nodeName':
      return downwardApi.nodeName;
    case 'spec.serviceAccountName':
      return pod.spec?.serviceAccountName ?? 'default';
    case 'status.hostIP':
    case 'status.hostIPs':
      return downwardApi.hostIp;
    case 'status.podIP':
      return downwardApi.podIp ?? '';
    case 'status.podIPs':
      return [downwardApi.podIp ?? [], downwardApi.secondIp ?? []].flat().join();
    case 'metadata.labels':
      return mapLines(pod.metadata.labels);
    case 'metadata.annotations':
      return mapLines(pod.metadata.annotations);
    default:
      return missing(`unsupported fieldPath: ${path}`);
  }
}

function mapLines(map: Record<string, string> | undefined): string {
  return Object.entries(map ?? {})
    .toSorted(([a], [b]) => (a < b ? -1 : 1))
    .map(([key, value]) => `${key}=${JSON.stringify(value)}`)
    .join('\n');
}

/** The value of a resource field such as `limits.cpu`, divided by its divisor and rounded up. */
export function downwardApiResource(
  container: Container,
  { resource, divisor = '1' }: { resource: string; divisor?: string },
  downwardApi: DownwardApiValues,
): string {
  const [kind, ...rest] = resource.split('.');
  const name = rest.join('.');
  const source = kind === 'limits' ? container.resources?.limits : container.resources?.requests;
  const given = source?.[name] ?? '0';
  const isUnlimited = kind === 'limits' && quantityMilliValue(parseQuantity(given)) === 0;
  const value = isUnlimited ? (downwardApi.allocatable?.[name] ?? '0') : given;
  const unit = divisor === '' || divisor === '0' ? '1' : divisor;
  return String(Math.ceil(quantityMilliValue(parseQuantity(value)) / quantityMilliValue(parseQuantity(unit))));
}

export function findPodContainer({ spec }: Pod, name: string | undefined): Container | undefined {
  return [...(spec?.containers ?? []), ...(spec?.initContainers ?? [])].find((one) => one.name === name);
}

async function valueFrom(
  from: EnvVarSource,
  container: Container,
  { pod, downwardApi, references, readFile }: EnvironmentSources,
): Promise<Value | undefined> {
  if (from.fieldRef) return downwardApiField(pod, from.fieldRef.fieldPath, downwardApi);
  if (from.resourceFieldRef)
    return downwardApiResource(
      findPodContainer(pod, from.resourceFieldRef.containerName) ?? container,
      from.resourceFieldRef,
      downwardApi,
    );
  if (from.configMapKeyRef) {
    const { name = '', key, optional } = from.configMapKeyRef;
    const map = await references.configMap(name);
    const value = map?.data?.[key];
    if (value !== undefined) return value;
    if (optional) return undefined;
    return missing(
      map ? `couldn't find key ${key} in ConfigMap ${pod.metadata.namespace}/${name}` : `configmap "${name}" not found`,
    );
  }
  if (from.secretKeyRef) {
    const { name = '', key, optional } = from.secretKeyRef;
    const secret = await references.secret(name);
    const value = secret?.data?.[key];
    if (value !== undefined) return valueOf(decodeBase64(value), `key ${key} of Secret ${name}`);
    if (optional) return undefined;
    return missing(
      secret ? `couldn't find key ${key} in Secret ${pod.metadata.namespace}/${name}` : `secret "${name}" not found`,
    );
  }
  if (from.fileKeyRef) {
    const { volumeName, path, key, optional } = from.fileKeyRef;
    const source = `file ${path} of volume ${volumeName}`;
    const bytes = await readFile(volumeName, path);
    const text = bytes && valueOf(bytes, source);
    const value = typeof text === 'string' ? valueInEnvFile(text, key, source) : text;
    if (value !== undefined || optional) return value;
    return missing(bytes ? `couldn't find key ${key} in ${source}` : `${source} not found`);
  }
  return undefined;
}

/** The variables such as HELLO_SERVICE_HOST, for the Services in the Pod's namespace. */
function serviceVariables(pod: Pod, services: Service[]): Map<string, string> {
  const result = new Map<string, string>();
  for (const service of services) {
    const isApi = service.metadata.name === 'kubernetes' && service.metadata.namespace === 'default';
    if (!isApi && (pod.spec?.enableServiceLinks === false || service.metadata.namespace !== pod.metadata.namespace))
      continue;
    const ip = service.spec?.clusterIP;
    const first = service.spec?.ports?.[0];
    if (!ip || ip === 'None' || !first) continue;
    const name = (service.metadata.name ?? '').toUpperCase().replaceAll('-', '_');
    result.set(`${name}_SERVICE_HOST`, ip);
    result.set(`${name}_SERVICE_PORT`, String(first.port));
    for (const port of service.spec?.ports ?? []) {
      if (port.name)
        result.set(`${name}_SERVICE_PORT_${port.name.toUpperCase().replaceAll('-', '_')}`, String(port.port));
      const protocol = port.protocol ?? 'TCP';
      const prefix = `${name}_PORT_${port.port}_${protocol}`;
      if (port === first) result.set(`${name}_PORT`, `${protocol.toLowerCase()}://${ip}:${port.port}`);
      result.set(prefix, `${protocol.toLowerCase()}://${ip}:${port.port}`);
      result.set(`${prefix}_PROTO`, protocol.toLowerCase());
      result.set(`${prefix}_PORT`, String(port.port));
      result.set(`${prefix}_ADDR`, ip);
    }
  }
  return result;
}

/**
 * Builds a container's variables from Services, then envFrom, then env; later ones win.
 * @throws KUBELET_CONFIG (CreateContainerConfigError), KUBELET_NOT_TEXT (CreateContainerError).
 */
export async function buildContainerEnvironment(
  container: Container,
  sources: EnvironmentSources,
): Promise<Map<string, string>> {
  const { pod, references } = sources;
  const result = serviceVariables(pod, references.services());
  /** The source of each variable that is not text. A later entry may still replace such a variable. */
  const binary = new Map<string, string>();
  const set = (name: string, value: Value): void => {
    binary.delete(name);
    if (typeof value === 'string') result.set(name, value);
    else binary.set(name, value.binarySource);
  };
  for (const source of container.envFrom ?? []) {
    const prefix = source.prefix ?? '';
    if (source.configMapRef) {
      const name = source.configMapRef.name ?? '';
      const map = await references.configMap(name);
      if (!map && !source.configMapRef.optional) missing(`configmap "${name}" not found`);
      for (const [key, value] of Object.entries(map?.data ?? {})) set(prefix + key, value);
    }
    if (source.secretRef) {
      const name = source.secretRef.name ?? '';
      const secret = await references.secret(name);
      if (!secret && !source.secretRef.optional) missing(`secret "${name}" not found`);
      for (const [key, value] of Object.entries(secret?.data ?? {}))
        set(prefix + key, valueOf(decodeBase64(value), `key ${key} of Secret ${name}`));
    }
  }
  for (const variable of container.env ?? []) {
    const value = variable.valueFrom
      ? await valueFrom(variable.valueFrom, container, sources)
      : expandEnvReferences(variable.value ?? '', result);
    if (value !== undefined) set(variable.name, value);
  }
  for (const [name, source] of binary)
    throw new KontikiError(
      'KUBELET_NOT_TEXT',
      `variable ${name} cannot be set: ${source} is not valid UTF-8; mount it as a file, or store it in base64`,
      'later',
    );
  return result;
}

/** The resources of a container. A container without its own limit may use as much as its Pod as a whole (KEP-2837). */
export function containerRuntimeResources(pod: Pod, container: Container): ContainerResources {
  const { requests } = container.resources ?? {};
  const limits = { ...pod.spec?.resources?.limits, ...container.resources?.limits };
  return {
    ...(limits?.['cpu'] === undefined ? {} : { cpuMillis: quantityMilliValue(parseQuantity(limits['cpu'])) }),
    ...(requests?.['cpu'] === undefined
      ? {}
      : { cpuRequestMillis: quantityMilliValue(parseQuantity(requests['cpu'])) }),
    ...(limits?.['memory'] === undefined ? {} : { memoryBytes: quantityWholeValue(parseQuantity(limits['memory'])) }),
  };
}

/**
 * Matches `$$`, which stands for one `$`, and `$(NAME)`. A name ends at the first `)`, so `$(basename $(DIR))` contains
 * an unknown name; unknown names are left unchanged.
 */
const REFERENCE = /\$\$|\$\(([^)]*)\)/g;

/** Expands `$(NAME)` in commands, arguments and values, as Kubernetes' expansion.go does. Pure. */
export function expandEnvReferences(value: string, known: ReadonlyMap<string, string>): string {
  return value.replaceAll(REFERENCE, (match: string, name: string | undefined) =>
    match === '$$' ? '$' : (known.get(name ?? '') ?? match),
  );
}

/** Expands a subPathExpr, in which an unknown name is an error. @throws KUBELET_CONFIG. */
export function expandSubPathExpr(value: string, known: ReadonlyMap<string, string>): string {
  for (const [match, name] of value.matchAll(REFERENCE))
    if (match !== '$$' && !known.has(name ?? ''))
      throw new KontikiError('KUBELET_CONFIG', `missing value for "${name}" in subPathExpr "${value}"`, 'later');
  return expandEnvReferences(value, known);
}
