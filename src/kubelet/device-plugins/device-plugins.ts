/**
 * Device plug-ins, which provide devices as countable resources (`nvidia.com/gpu: 1`). They register at a socket of the
 * node, and report their devices and what a container needs to use them (Kubernetes' device plugin API, v1beta1).
 * Owns: the plug-ins' resources and their allocations. For device claims see ../devices.ts.
 * Read next: registry.ts.
 */
import type { Pod } from '#src/api/objects/pod.ts';
import { errorMessageOf } from '#src/base/errors.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import type { Log } from '#src/base/ports/log.ts';
import type { Plugins } from '#src/base/ports/plugins.ts';
import type { ExpiringProblemKind } from '#src/base/ports/problems.ts';
import { createDeviceAllocations, type DeviceAllocation, type DeviceAllocations } from './allocations.ts';
import { createPodResourcesService } from './pod-resources.ts';
import { createDevicePluginRegistry, type DevicePluginRegistry } from './registry.ts';

const ALLOCATIONS_UNKNOWN: ExpiringProblemKind = {
  part: 'device-plugins',
  effect: 'A device that is in use may be given to another Pod.',
  remedy: 'Remove the cause and restart the node.',
  afterMs: 0,
  expiresMs: Infinity,
};

/** The plug-ins' resources, for the node's status. */
export interface DevicePluginResources {
  capacity: Record<string, string>;
  allocatable: Record<string, string>;
}

export interface DevicePlugins extends Pick<DeviceAllocations, 'grant' | 'release' | 'sweep'> {
  register: DevicePluginRegistry['registerFound'];
  gone: DevicePluginRegistry['gone'];
  resources(): DevicePluginResources;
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
  const recovered = Promise.withResolvers<readonly DeviceAllocation[]>();
  const noted = new Set<string>();
  const registry = createDevicePluginRegistry({
    ...options,
    log,
    changed() {
      for (const { name } of registry.list()) {
        if (noted.has(name)) continue;
        noted.add(name);
        folder.save(noteOf(name), { pluginResource: name }).catch((error: unknown) =>
          log.warn('failed to save the resource name of a device plug-in', {
            resource: name,
            error: errorMessageOf(error),
          }),
        );
      }
      options.changed();
    },
  });
  const allocations = createDeviceAllocations({ plugins, folder, registry, recovered: recovered.promise });
  const closing: (() => void)[] = [];

  /**
   * Restores the names of the device plug-in resources from before a restart. The node's status still lists them, and
   * they can be reported as zero only if their names are known.
   */
  const recover = async (): Promise<void> => {
    let notes: object[] = [];
    try {
      notes = (await folder.notes()) as object[];
    } catch (error) {
      log.error('failed to read the saved device allocations', { error: errorMessageOf(error) }, ALLOCATIONS_UNKNOWN);
    }
    const names = notes.flatMap((note) => ('pluginResource' in note ? String(note.pluginResource) : []));
    for (const name of names) noted.add(name);
    registry.recall(names);
    recovered.resolve(notes.filter((note): note is DeviceAllocation => 'allocated' in note));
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
      const lister = createPodResourcesService({ pods, allocations: allocations.list, resources: registry.list });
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
