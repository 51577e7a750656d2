/**
 * Plug-ins that bring devices as countable resources (`nvidia.com/gpu: 1`): they register at a socket of the node and say which
 * devices there are, and what a container needs to use them (Kubernetes' device plugin API, v1beta1).
 * Owns: the resources of plug-ins, and who has their devices. For claims of devices see ../devices.ts.
 * Read next: registry.ts.
 */
import type { Pod } from '#src/api/objects/pod.ts';
import type { Clock, Log } from '#src/base/ports/clock.ts';
import type { Plugins, PluginFolder, PluginInfo } from '#src/base/ports/plugins.ts';
import { messageOf, Fault } from '#src/base/fault.ts';
import { createPluginRegistry, DEVICE_PLUGIN, type PluginRegistry, type Resource } from './registry.ts';
import type { Container } from '#src/api/objects/container.ts';
import { parseQuantity, quantityValue } from '#src/api/quantity.ts';
import type { ContainerMount, ContainerSpec } from '#src/base/ports/runtime.ts';
import { createSequences } from '#src/base/loop.ts';
import type { ExpiringProblemKind } from '#src/base/ports/problems.ts';

const ALLOCATIONS_UNKNOWN: ExpiringProblemKind = {
  part: 'device-plugins',
  effect: 'A device that is in use may be given to another Pod.',
  remedy: 'Remove the cause and restart the node.',
  afterMs: 0,
  expiresMs: Infinity,
};

/** The resources of plug-ins for the status of the node. */
export interface PluginResources {
  capacity: Record<string, string>;
  allocatable: Record<string, string>;
}

export interface DevicePlugins extends Pick<Allocations, 'grant' | 'release' | 'sweep'> {
  register: PluginRegistry['registerFound'];
  gone: PluginRegistry['gone'];
  resources(): PluginResources;
  start(): void;
  stop(): void;
}

const noteOf = (resource: string): string => `plugin-resource.${resource}`;

export function createDevicePlugins(options: {
  plugins: Plugins;
  clock: Clock;
  log: Log;
  pods: () => Pod[];
  changed: () => void;
}): DevicePlugins {
  const { plugins, pods } = options;
  const { folder } = plugins;
  const log = options.log.scope('devices');
  const recovered = Promise.withResolvers<readonly Allocation[]>();
  const noted = new Set<string>();
  const registry = createPluginRegistry({
    ...options,
    log,
    changed() {
      for (const { name } of registry.list()) {
        if (noted.has(name)) continue;
        noted.add(name);
        folder
          .save(noteOf(name), { pluginResource: name })
          .catch((error: unknown) => log.warn('a resource is not noted', { resource: name, error: messageOf(error) }));
      }
      options.changed();
    },
  });
  const allocations = createAllocations({ plugins, folder, registry, recovered: recovered.promise });
  const closing: (() => void)[] = [];

  /** The node's status has what plug-ins had: that it is none now is known only by its name. */
  const recover = async (): Promise<void> => {
    let notes: object[] = [];
    try {
      notes = (await folder.notes()) as object[];
    } catch (error) {
      log.error('who has which devices is not known', { error: messageOf(error) }, ALLOCATIONS_UNKNOWN);
    }
    const names = notes.flatMap((note) => ('pluginResource' in note ? String(note.pluginResource) : []));
    for (const name of names) noted.add(name);
    registry.recall(names);
    recovered.resolve(notes.filter((note): note is Allocation => 'allocated' in note));
    if (names.length > 0) options.changed();
  };

  return {
    ...allocations,
    register: registry.registerFound,
    gone: registry.gone,
    resources() {
      const capacity: Record<string, string> = {};
      const allocatable: Record<string, string> = {};
      for (const { name, devices } of registry.list()) {
        capacity[name] = String(devices.size);
        allocatable[name] = String([...devices.values()].filter(({ isHealthy }) => isHealthy).length);
      }
      return { capacity, allocatable };
    },
    start() {
      void recover();
      const Register = async (request: object): Promise<object> => {
        await registry.register(request);
        return {};
      };
      const lister = podResources({ pods, allocations: allocations.list, resources: registry.list });
      const { List, GetAllocatableResources } = lister;
      const older = { 'v1alpha1.PodResourcesLister': { List, GetAllocatableResources } as typeof lister };
      const answer = plugins.answer?.bind(plugins);
      if (answer === undefined) return;
      closing.push(
        answer('device-plugins/kubelet.sock', { 'v1beta1.Registration': { Register } }),
        answer('pod-resources/kubelet.sock', { 'v1.PodResourcesLister': lister, ...older }),
      );
    },
    stop() {
      for (const close of closing.splice(0)) close();
      registry.stop();
    },
  };
}

type Answers = Record<string, (request: object) => Promise<object>>;

/** Tells programs that watch devices (DCGM exporter, Multus, …) which container of which Pod has which device. */
function podResources(from: {
  pods: () => Pod[];
  allocations: () => Allocation[];
  resources: () => Resource[];
}): Answers {
  const topologyOf = (resource: string, ids: readonly string[]): { topology?: object } => {
    const devices = from.resources().find(({ name }) => name === resource)?.devices;
    const nodes = [...new Set(ids.flatMap((id) => devices?.get(id)?.numaNodes ?? []))];
    return nodes.length === 0 ? {} : { topology: { nodes: nodes.map((id) => ({ id })) } };
  };
  const resourcesOf = ({ metadata, spec }: Pod): object => {
    const own = from.allocations().filter(({ podUid }) => podUid === metadata.uid);
    const containers = [
      ...(spec?.initContainers ?? []).filter((one) => one.restartPolicy === 'Always'),
      ...(spec?.containers ?? []),
    ];
    return {
      name: metadata.name,
      namespace: metadata.namespace,
      containers: containers.map(({ name }) => ({
        name,
        devices: own
          .filter(({ container }) => container === name)
          .map(({ resource, deviceIds }) => ({
            resourceName: resource,
            deviceIds,
            ...topologyOf(resource, deviceIds),
          })),
      })),
    };
  };
  return {
    List: () => Promise.resolve({ podResources: from.pods().map(resourcesOf) }),
    GetAllocatableResources: () =>
      Promise.resolve({
        devices: from
          .resources()
          .flatMap(({ name, devices }) =>
            [...devices.values()]
              .filter(({ isHealthy }) => isHealthy)
              .map(({ id }) => ({ resourceName: name, deviceIds: [id], ...topologyOf(name, [id]) })),
          ),
      }),
    async Get(request) {
      const { podName, podNamespace } = request as Record<'podName' | 'podNamespace', string>;
      const pod = from.pods().find(({ metadata }) => metadata.name === podName && metadata.namespace === podNamespace);
      if (pod === undefined)
        throw new Fault('KUBELET_PLUGIN', `pod ${podName} in namespace ${podNamespace} not found`, 'never');
      return await Promise.resolve({ podResources: resourcesOf(pod) });
    },
  };
}

// Records which container has which devices. A container keeps them over its restarts and those of the node, until its Pod has
// ended. The plug-in's answer to the allocation is kept, too.

/** The plug-in may reset a device. */
const CALL_MS = 45_000;

/** The changes to a container that a plug-in wants. */
interface Allocated {
  envs: Record<string, string>;
  mounts: { containerPath: string; hostPath: string; readOnly: boolean }[];
  devices: { containerPath: string; hostPath: string; permissions: string }[];
  annotations: Record<string, string>;
  cdiDevices: { name: string }[];
}

interface Allocation {
  podUid: string;
  container: string;
  /** The devices of an init container are free for later containers of its Pod. */
  isInit: boolean;
  resource: string;
  deviceIds: string[];
  allocated: Allocated;
}

export interface Granted extends Pick<ContainerSpec, 'env' | 'mounts'> {
  devices: NonNullable<ContainerSpec['devices']>;
  annotations: Record<string, string>;
  cdiDevices: string[];
}

interface Allocations {
  list: () => Allocation[];
  /** Called each time that a container is made. Undefined: it requests nothing that a plug-in has. Faults: KUBELET_DEVICES. */
  grant(pod: Pod, container: Container): Promise<Granted | undefined>;
  release(podUid: string): Promise<void>;
  /** Release the devices of Pods that are gone. */
  sweep(podUids: ReadonlySet<string>): void;
}

const idOf = ({ podUid, container, resource }: Allocation): string => `allocated.${podUid}.${container}.${resource}`;

function createAllocations(options: {
  plugins: Plugins;
  folder: PluginFolder;
  registry: PluginRegistry;
  /** Resolves when what earlier lives of this node have given is known. */
  recovered: Promise<readonly Allocation[]>;
}): Allocations {
  const { plugins, folder, registry } = options;
  const all = new Map<string, Allocation>();
  const known = options.recovered.then((before) => {
    for (const one of before) all.set(idOf(one), one);
  });
  /** Runs one allocation at a time for each resource: two Pods must not get the same device. */
  const inSequence = createSequences();

  const ask = async (plugin: PluginInfo, method: string, request: object): Promise<{ containerResponses: object[] }> =>
    (await plugins.call(plugin, `${DEVICE_PLUGIN}/${method}`, request, CALL_MS)) as { containerResponses: object[] };

  const allocate = async (resource: Resource, wanted: Omit<Allocation, 'deviceIds' | 'allocated'>, count: number) => {
    const { plugin, name } = resource;
    const wait = (why: string): never => {
      throw new Fault('KUBELET_DEVICES', why, 'later');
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
      const [first] = (await ask(plugin, 'GetPreferredAllocation', request)).containerResponses;
      return (first as { ids: string[] } | undefined)?.ids ?? [];
    };
    const deviceIds = await chooseDevices({
      reused,
      free,
      count,
      prefer: resource.choosesDevices ? prefer : undefined,
    });
    const answer = await ask(plugin, 'Allocate', { containerRequests: [{ ids: deviceIds }] });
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
        const count = resource === undefined ? 0 : quantityValue(parseQuantity(text));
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
          await plugins.call(resource.plugin, `${DEVICE_PLUGIN}/PreStartContainer`, { ids: own.deviceIds }, CALL_MS);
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

function grantedOf(given: readonly Allocated[], folder: PluginFolder): Granted {
  const mounts = given
    .flatMap((one) => one.mounts)
    .map(({ hostPath, containerPath, readOnly }, at): ContainerMount => {
      // A plug-in in a Pod knows the folder by the name that it has for all.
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
 * The free devices in the order in which they are taken: those of an earlier container of the Pod come before those that
 * others may want.
 */
function freeFor(
  podUid: string,
  { devices, name }: Resource,
  all: readonly Allocation[],
): { reused: string[]; free: string[] } {
  const own = all.filter(({ resource }) => resource === name);
  const taken = new Set(own.filter((one) => one.podUid !== podUid || !one.isInit).flatMap((one) => one.deviceIds));
  const lent = new Set(own.flatMap((one) => one.deviceIds)).difference(taken);
  const healthy = [...devices.values()].flatMap(({ id, isHealthy }) => (isHealthy && !taken.has(id) ? id : []));
  return { reused: healthy.filter((id) => lent.has(id)), free: healthy.filter((id) => !lent.has(id)) };
}

/** Chooses the devices of a container: those that its plug-in prefers, or else the first that are free. */

async function chooseDevices(from: {
  /** Devices of an earlier container of the Pod, which are taken first. */
  reused: readonly string[];
  free: readonly string[];
  /** The number of devices to choose; at least as many are free. */
  count: number;
  /** Asks the plug-in for its preference; undefined: it has none. */
  prefer: ((available: string[], mustInclude: string[]) => Promise<string[]>) | undefined;
}): Promise<string[]> {
  const { reused, free, count, prefer } = from;
  const available = [...reused, ...free];
  const must = reused.slice(0, count);
  if (must.length === count || prefer === undefined) return available.slice(0, count);
  const preferred = await prefer(available, must);
  // The preference is a wish: devices that are not available, or too few, are replaced by others.
  const wished = preferred.filter((id) => available.includes(id));
  return [...new Set([...must, ...wished, ...available])].slice(0, count);
}
