/**
 * Tracks the device plug-ins of this node and the devices that each reports. A plug-in registers again after it or the
 * node has restarted; until then its devices count as unavailable.
 */
import type { Clock, Timer } from '#src/base/ports/clock.ts';
import type { Log } from '#src/base/ports/log.ts';
import type { PluginInfo, Plugins } from '#src/base/ports/plugins.ts';
import { errorMessageOf, KontikiError } from '#src/base/errors.ts';
import type { ExpiringProblemKind } from '#src/base/ports/problems.ts';

const REFUSED: ExpiringProblemKind = {
  part: 'device-plugins',
  effect: 'Its devices cannot be used on this node.',
  afterMs: 0,
  expiresMs: 600_000,
};

export const DEVICE_PLUGIN_SERVICE = 'v1beta1.DevicePlugin';
const VERSION = 'v1beta1';
/** How long the resource of an absent plug-in is kept, as in Kubernetes, since the plug-in may be being updated. */
const AWAY_MS = 300_000;
/** Matches extended resource names such as `vendor.example/name`; all other names are reserved for the node. */
const RESOURCE =
  /^(?!(?:[\w.-]+\.)?kubernetes\.io\/)[a-z0-9]([a-z0-9.-]{0,251}[a-z0-9])?\/[A-Za-z0-9]([\w.-]{0,61}[A-Za-z0-9])?$/;
const ENDPOINT = /^(?!\.{1,2}$)[^/]{1,255}$/;
const RESOURCES_MAX = 1000;
const DEVICES_MAX = 10_000;

export interface PluginDevice {
  id: string;
  isHealthy: boolean;
  /** The NUMA nodes that the device is close to. */
  numaNodes: number[];
}

export interface DevicePluginResource {
  name: string;
  /** The plug-in; undefined while it is disconnected. */
  plugin: PluginInfo | undefined;
  preStartRequired: boolean;
  choosesDevices: boolean;
  devices: ReadonlyMap<string, PluginDevice>;
}

export interface DevicePluginRegistry {
  /** Handles a plug-in's `Register` call. @throws KUBELET_PLUGIN. */
  register(request: object): Promise<void>;
  /** Registers a plug-in that was discovered through its own socket. */
  registerFound: (plugin: PluginInfo) => Promise<void>;
  gone: (plugin: PluginInfo) => void;
  /** Restores the resources from earlier runs of this node, with none of their devices present. */
  recall(names: readonly string[]): void;
  find(name: string): DevicePluginResource | undefined;
  list: () => DevicePluginResource[];
  stop(): void;
}

interface Kept extends DevicePluginResource {
  end: () => void;
  timer?: Timer | undefined;
}

/** A plug-in's registration request. */
interface Registration {
  version: string;
  endpoint: string;
  resourceName: string;
  options: Options | null;
}

interface Options {
  preStartRequired?: boolean;
  getPreferredAllocationAvailable?: boolean;
}

const refusal = (why: string): KontikiError => new KontikiError('KUBELET_PLUGIN', why, 'never');

export function createDevicePluginRegistry(options: {
  plugins: Plugins;
  clock: Clock;
  log: Log;
  /** Called when resources that the node's status shows have changed. */
  changed: () => void;
}): DevicePluginRegistry {
  const { plugins, clock, log, changed } = options;
  const resources = new Map<string, Kept>();

  const leave = (resource: Kept): void => {
    resource.end();
    resource.plugin = undefined;
    resource.devices = new Map([...resource.devices].map(([id, one]) => [id, { ...one, isHealthy: false }]));
    resource.timer = clock.after(AWAY_MS, () => {
      resource.devices = new Map();
      changed();
    });
    changed();
  };

  const take = (name: string, plugin: PluginInfo, given: Options | null): void => {
    const before = resources.get(name);
    if (before === undefined && resources.size >= RESOURCES_MAX)
      throw refusal(`${RESOURCES_MAX} resources of plug-ins are the limit of a node`);
    before?.end();
    before?.timer?.cancel();
    const resource: Kept = {
      name,
      plugin,
      preStartRequired: given?.preStartRequired === true,
      choosesDevices: given?.getPreferredAllocationAvailable === true,
      devices: before?.devices ?? new Map(),
      end: () => undefined,
    };
    resources.set(name, resource);
    const end = plugins.follow?.(plugin, `${DEVICE_PLUGIN_SERVICE}/ListAndWatch`, {
      heard(message) {
        resource.devices = devicesOf(message);
        changed();
      },
      ended(why) {
        if (resources.get(name) !== resource || resource.plugin === undefined) return;
        log.warn('a device plug-in disconnected; its devices are unavailable until it registers again', {
          resource: name,
          error: errorMessageOf(why),
        });
        leave(resource);
      },
    });
    resource.end = end ?? resource.end;
    log.info('registered a device plug-in', { resource: name });
  };

  return {
    async register(request) {
      const { version, endpoint, resourceName: name, options: given } = request as Registration;
      const why = objectionTo(request as Registration);
      if (why !== undefined) {
        log.warn('refused the registration of a device plug-in', { resource: name, error: why }, REFUSED);
        throw refusal(why);
      }
      const path = plugins.folder.hostPath(`device-plugins/${endpoint}`);
      take(name, { type: 'DevicePlugin', name, endpoint: path, versions: [version] }, given);
      await Promise.resolve();
    },
    async registerFound(plugin) {
      if (!plugin.versions.includes(VERSION))
        throw refusal(`${VERSION} is spoken here, not ${plugin.versions.join(', ')}`);
      if (!RESOURCE.test(plugin.name)) throw refusal(`"${plugin.name}" is no name of the form vendor.example/device`);
      const given = await plugins.call(plugin, `${DEVICE_PLUGIN_SERVICE}/GetDevicePluginOptions`, {}, 10_000);
      take(plugin.name, plugin, given);
    },
    gone({ name, endpoint }) {
      const resource = resources.get(name);
      if (resource?.plugin?.endpoint === endpoint) leave(resource);
    },
    recall(names) {
      for (const name of names)
        if (!resources.has(name))
          resources.set(name, {
            name,
            plugin: undefined,
            preStartRequired: false,
            choosesDevices: false,
            devices: new Map(),
            end: () => undefined,
          });
    },
    find: (name) => resources.get(name),
    list: () => [...resources.values()],
    stop() {
      for (const { end, timer } of resources.values()) {
        end();
        timer?.cancel();
      }
    },
  };
}

function devicesOf(message: object): Map<string, PluginDevice> {
  const { devices } = message as {
    devices: { id: string; health: string; topology: { nodes: { id: number }[] } | null }[];
  };
  return new Map(
    devices
      .slice(0, DEVICES_MAX)
      .map(({ id, health, topology }) => [
        id,
        { id, isHealthy: health === 'Healthy', numaNodes: (topology?.nodes ?? []).map((node) => Number(node.id)) },
      ]),
  );
}

/** The reason why a plug-in cannot be registered. */
function objectionTo({ version, endpoint, resourceName }: Registration): string | undefined {
  if (version !== VERSION) return `version: ${VERSION} is spoken here, not "${version}"`;
  if (!RESOURCE.test(resourceName))
    return `resource_name: "${resourceName}" is no name of the form vendor.example/device`;
  if (!ENDPOINT.test(endpoint)) return `endpoint: "${endpoint}" is no name of a socket in the folder device-plugins`;
  return undefined;
}
