/** Builds the runtime request for a container from its spec and its Pod's. */
import type { Pod } from '#src/api/objects/pod.ts';
import type { ContainerMount, ContainerSpec } from '#src/base/ports/runtime.ts';
import type { Volumes } from '#src/base/ports/volumes.ts';
import type { GrantedDevices } from '../device-plugins/allocations.ts';
import { cdiDevicesOfContainer, type DraDevicesByClaim } from '../devices.ts';
import {
  buildContainerEnvironment,
  containerRuntimeResources,
  type DownwardApiValues,
  expandEnvReferences,
  type PodReferenceLookup,
} from '../spec/environment.ts';
import type { ResolvedContainer } from '../spec/resolve.ts';
import { type ContainerDefaults, oomScoreOf, resolveContainerSecurity } from '../spec/security.ts';
import { buildContainerMounts, volumeDevicesOf } from './mounts.ts';

const ENV_FILE_BYTES_MAX = 1024 * 1024;

export interface ContainerSpecSources {
  pod: Pod;
  spec: ResolvedContainer;
  attempt: number;
  downwardApi: DownwardApiValues;
  references: PodReferenceLookup;
  volumes: () => Map<string, string>;
  devices: () => Promise<DraDevicesByClaim>;
  labels: Record<string, string>;
  /** The container whose process namespace this one shares; undefined if it has its own. */
  target: string | undefined;
}

/** Builds the runtime's ContainerSpec. @throws KUBELET_CONFIG (CreateContainerConfigError), KUBELET_VOLUME_UNUSABLE. */
export async function buildContainerSpec(
  sources: ContainerSpecSources,
  from: {
    imageUser: string;
    memoryBytes: number;
    defaults?: ContainerDefaults | undefined;
    cover: (mounts: ContainerMount[]) => Promise<ContainerMount[]>;
    readFile: Volumes['readFile'];
    /** Returns the changes that device plug-ins request. The Pod's own settings take precedence. */
    grant: () => Promise<GrantedDevices | undefined>;
  },
): Promise<ContainerSpec> {
  const { pod, spec, downwardApi, references, target } = sources;
  const volumes = sources.volumes();
  const granted = await from.grant();
  const hasClaims = (spec.resources?.claims ?? []).length > 0;
  const claimed = hasClaims ? cdiDevicesOfContainer(spec, await sources.devices()) : [];
  const cdiDevices = [...new Set([...claimed, ...(granted?.cdiDevices ?? [])])];
  const readFile = async (volume: string, path: string): Promise<Uint8Array | undefined> => {
    const hostPath = volumes.get(volume);
    return hostPath === undefined ? undefined : await from.readFile({ hostPath, path, bytesMax: ENV_FILE_BYTES_MAX });
  };
  const env = await buildContainerEnvironment(spec, { pod, downwardApi, references, readFile });
  const own = [...env].map(([name, value]) => ({ name, value }));
  const mounts = await from.cover(buildContainerMounts(pod, spec, { volumes, env }));
  const devices = [...volumeDevicesOf(pod, spec, volumes), ...(granted?.devices ?? [])];
  const taken = new Set(mounts.map(({ containerPath }) => containerPath));
  const stopSignal = spec.lifecycle?.stopSignal;
  return {
    name: spec.name,
    attempt: sources.attempt,
    image: spec.image ?? '',
    ...(spec.command ? { command: spec.command.map((part) => expandEnvReferences(part, env)) } : {}),
    ...(spec.args ? { args: spec.args.map((part) => expandEnvReferences(part, env)) } : {}),
    ...(spec.workingDir ? { workingDir: spec.workingDir } : {}),
    env: [...(granted?.env.filter(({ name }) => !env.has(name)) ?? []), ...own],
    mounts: [...(granted?.mounts.filter(({ containerPath }) => !taken.has(containerPath)) ?? []), ...mounts],
    ...(devices.length === 0 ? {} : { devices }),
    ...(granted === undefined ? {} : { annotations: granted.annotations }),
    resources: containerRuntimeResources(pod, spec),
    ...(cdiDevices.length === 0 ? {} : { cdiDevices }),
    ...resolveContainerSecurity(pod, spec, from),
    ...(from.defaults ? { processesMax: from.defaults.processesMax } : {}),
    oomScoreAdj: oomScoreOf(pod, spec, from.memoryBytes),
    isOomGroup: from.defaults?.singleProcessOOMKill !== true,
    ...(stopSignal === undefined ? {} : { stopSignal }),
    terminationMessage: {
      path: spec.terminationMessagePath,
      orLogs: spec.terminationMessagePolicy === 'FallbackToLogsOnError',
    },
    ...(target === undefined ? {} : { targetContainerId: target }),
    tty: spec.tty ?? false,
    stdin: spec.stdin ?? false,
    stdinOnce: spec.stdinOnce ?? false,
    labels: { ...sources.labels, 'io.kubernetes.container.name': spec.name },
  };
}
