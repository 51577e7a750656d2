/**
 * Records which container has which devices. A container keeps them across its own restarts and those of the node,
 * until its Pod has terminated. The plug-in's Allocate response is stored too.
 */
import type { Container } from '#src/api/objects/container.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import { parseQuantity, quantityWholeValue } from '#src/api/quantity.ts';
import { KontikiError } from '#src/base/errors.ts';
import { createPerKeyTaskQueue } from '#src/base/in-sequence.ts';
import type { PluginFolder, PluginInfo, Plugins } from '#src/base/ports/plugins.ts';
import type { ContainerMount, ContainerSpec } from '#src/base/ports/runtime.ts';
import { DEVICE_PLUGIN_SERVICE, type DevicePluginRegistry, type DevicePluginResource } from './registry.ts';

/** The timeout for a plug-in call. It is long because the plug-in may reset a device. */
const CALL_MS = 45_000;

/** The changes to a container that a plug-in requests. */
interface Allocated {
  envs: Record<string, string>;
  mounts: { containerPath: string; hostPath: string; readOnly: boolean }[];
  devices: { containerPath: string; hostPath: string; permissions: string }[];
  annotations: Record<string, string>;
  cdiDevices: { name: string }[];
}

export interface DeviceAllocation {
  podUid: string;
  container: string;
  /** True for an init container, whose devices can be reused by later containers of its Pod. */
  isInit: boolean;
  resource: string;
  deviceIds: string[];
  allocated: Allocated;
}

export interface GrantedDevices extends Pick<ContainerSpec, 'env' | 'mounts'> {
  devices: NonNullable<ContainerSpec['devices']>;
  annotations: Record<string, string>;
  cdiDevices: string[];
}

export interface DeviceAllocations {
  list: () => DeviceAllocation[];
  /**
   * Allocates a container's devices each time it is created. Undefined if it requests no plug-in resource.
   * @throws KUBELET_DEVICES.
   */
  grant(pod: Pod, container: Container): Promise<GrantedDevices | undefined>;
  release(podUid: string): Promise<void>;
  /** Releases the devices of Pods that no longer exist. */
  sweep(podUids: ReadonlySet<string>): void;
}

const idOf = ({ podUid, container, resource }: DeviceAllocation): string =>
  `allocated.${podUid}.${container}.${resource}`;

export function createDeviceAllocations(options: {
  plugins: Plugins;
  folder: PluginFolder;
  registry: DevicePluginRegistry;
  /** Resolves with the allocations that earlier processes of this node have made. */
  recovered: Promise<readonly DeviceAllocation[]>;
}): DeviceAllocations {
  const { plugins, folder, registry } = options;
  const all = new Map<string, DeviceAllocation>();
  const known = options.recovered.then((before) => {
    for (const one of before) all.set(idOf(one), one);
  });
  /** Runs one allocation at a time for each resource: two Pods must not get the same device. */
  const inSequence = createPerKeyTaskQueue();

  const callPlugin = async (
    plugin: PluginInfo,
    method: string,
    request: object,
  ): Promise<{ containerResponses: object[] }> =>
    (await plugins.call(plugin, `${DEVICE_PLUGIN_SERVICE}/${method}`, request, CALL_MS)) as {
      containerResponses: object[];
    };

  const allocate = async (
    resource: DevicePluginResource,
    wanted: Omit<DeviceAllocation, 'deviceIds' | 'allocated'>,
    count: number,
  ) => {
    const { plugin, name } = resource;
    const wait = (why: string): never => {
      throw new KontikiError('KUBELET_DEVICES', why, 'later');
    };
    if (plugin === undefined)
      return wait(`the plug-in of ${name} is not registered on this node: the Pod waits for it`);
    const { reused, free } = freeFor(wanted.podUid, resource, [...all.values()]);
    if (reused.length + free.length < count)
      wait(
        `requested number of devices unavailable for ${name}. Requested: ${count}, Available: ${reused.length + free.length}`,
      );
    const prefer = async (available: string[], mustInclude: string[]): Promise<string[]> => {
      const request = { containerRequests: [{ available, mustInclude, size: count }] };
      const [first] = (await callPlugin(plugin, 'GetPreferredAllocation', request)).containerResponses;
      return (first as { ids: string[] } | undefined)?.ids ?? [];
    };
    const deviceIds = await chooseDevices({
      reused,
      free,
      count,
      prefer: resource.choosesDevices ? prefer : undefined,
    });
    const answer = await callPlugin(plugin, 'Allocate', { containerRequests: [{ ids: deviceIds }] });
    const [allocated] = answer.containerResponses as Allocated[];
    if (allocated === undefined) return wait(`the plug-in of ${name} said nothing of the devices that it gives`);
    const allocation = { ...wanted, deviceIds, allocated };
    await folder.save(idOf(allocation), allocation);
    all.set(idOf(allocation), allocation);
    return allocation;
  };

  const release = async (podUid: string): Promise<void> => {
    await known;
    for (const [id, one] of all) {
      if (one.podUid !== podUid) continue;
      await folder.forget(id);
      all.delete(id);
    }
  };

  return {
    list: () => [...all.values()],
    async grant(pod, container) {
      await known;
      const given: Allocated[] = [];
      for (const [name, text] of Object.entries(container.resources?.limits ?? {})) {
        const resource = registry.find(name);
        const count = resource === undefined ? 0 : quantityWholeValue(parseQuantity(text));
        if (resource === undefined || count === 0) continue;
        const isInit =
          container.restartPolicy !== 'Always' &&
          (pod.spec?.initContainers ?? []).some((one) => one.name === container.name);
        const wanted = { podUid: pod.metadata.uid ?? '', container: container.name, isInit, resource: name };
        const own = await inSequence(name, async () => {
          const before = all.get(idOf({ ...wanted, deviceIds: [], allocated: undefined as never }));
          return before ?? (await allocate(resource, wanted, count));
        });
        if (resource.preStartRequired && resource.plugin !== undefined)
          await plugins.call(
            resource.plugin,
            `${DEVICE_PLUGIN_SERVICE}/PreStartContainer`,
            { ids: own.deviceIds },
            CALL_MS,
          );
        given.push(own.allocated);
      }
      return given.length === 0 ? undefined : grantedOf(given, folder);
    },
    release,
    sweep(podUids) {
      for (const podUid of new Set([...all.values()].map((one) => one.podUid)).difference(podUids))
        void release(podUid);
    },
  };
}

function grantedOf(given: readonly Allocated[], folder: PluginFolder): GrantedDevices {
  const mounts = given
    .flatMap((one) => one.mounts)
    .map(({ hostPath, containerPath, readOnly }, at): ContainerMount => {
      // A plug-in in a Pod reports paths under the standard kubelet directory, which are mapped to this node's own
      // folder.
      return { volume: `device-${at}`, hostPath: folder.ownPath(hostPath), containerPath, readOnly };
    });
  return {
    env: given.flatMap(({ envs }) => Object.entries(envs).map(([name, value]) => ({ name, value }))),
    mounts,
    devices: given.flatMap(({ devices }) => devices),
    annotations: Object.assign({}, ...given.map(({ annotations }) => annotations)) as Record<string, string>,
    cdiDevices: given.flatMap(({ cdiDevices }) => cdiDevices.map(({ name }) => name)),
  };
}

/**
 * The available devices in allocation order: devices of an earlier container of the same Pod come before devices that
 * other Pods could use.
 */
function freeFor(
  podUid: string,
  { devices, name }: DevicePluginResource,
  all: readonly DeviceAllocation[],
): { reused: string[]; free: string[] } {
  const own = all.filter(({ resource }) => resource === name);
  const taken = new Set(own.filter((one) => one.podUid !== podUid || !one.isInit).flatMap((one) => one.deviceIds));
  const lent = new Set(own.flatMap((one) => one.deviceIds)).difference(taken);
  const healthy = [...devices.values()].flatMap(({ id, isHealthy }) => (isHealthy && !taken.has(id) ? id : []));
  return { reused: healthy.filter((id) => lent.has(id)), free: healthy.filter((id) => !lent.has(id)) };
}

/** Chooses the devices of a container: those that its plug-in prefers, or else the first free ones. */
async function chooseDevices(from: {
  /** The devices of an earlier container of the same Pod, which are allocated first. */
  reused: readonly string[];
  free: readonly string[];
  /** The number of devices to choose; at least as many are free. */
  count: number;
  /** Asks the plug-in for its preference; undefined if it has none. */
  prefer: ((available: string[], mustInclude: string[]) => Promise<string[]>) | undefined;
}): Promise<string[]> {
  const { reused, free, count, prefer } = from;
  const available = [...reused, ...free];
  const must = reused.slice(0, count);
  if (must.length === count || prefer === undefined) return available.slice(0, count);
  const preferred = await prefer(available, must);
  // The preference is only a hint: if it names unavailable devices, or too few, others are used.
  const wished = preferred.filter((id) => available.includes(id));
  return [...new Set([...must, ...wished, ...available])].slice(0, count);
}
