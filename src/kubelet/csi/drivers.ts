/** The CSI drivers of this node: taken up when they register, and shown to the cluster in its CSINode. */
import { createLoop } from '#src/base/loop.ts';
import type { Clock, Log } from '#src/base/ports/clock.ts';
import type { PluginInfo, Plugins } from '#src/base/ports/plugins.ts';
import type { Client } from '#src/client/client.ts';
import { Fault, messageOf } from '#src/base/fault.ts';
import { isApiError } from '#src/api/api-error.ts';
import { CONTROLLER_ANNOTATION, type ControllerAbility } from '#src/api/volume-binding.ts';
import { deepEqual } from '#src/api/object.ts';
import type { Node } from '#src/api/objects/node.ts';
import type { CSINode, CSINodeDriver } from '#src/api/objects/storage.ts';
import { CSI_NODES, NODES } from '#src/api/resources.ts';
import { Causes } from '#src/api/validation/causes.ts';
import { validateLabels } from '#src/api/validation/metadata.ts';
import { validateCsiNode } from '#src/api/validation/storage.ts';

const RETRY_MS = 5_000;
/** The time in which drivers from before this process may register again. */
const RETURN_MS = 60_000;

export interface Driver {
  readonly plugin: PluginInfo;
  readonly stages: boolean;
  readonly expands: boolean;
  /** Tells a volume for one Pod from one for the Pods of a node. */
  readonly tellsOnePod: boolean;
  /** Mounts for a group, which then need not be given all files. */
  readonly takesGroup: boolean;
  call(method: string, request: object, timeoutMs: number): Promise<object>;
}

export interface Drivers {
  /** Faults: KUBELET_VOLUME when there is none. */
  driver(name: string): Driver;
  register(plugin: PluginInfo): Promise<void>;
  gone(plugin: PluginInfo): void;
  start(): void;
  stop(): void;
}

export function createDrivers(options: {
  plugins: Plugins;
  client: Client;
  clock: Clock;
  log: Log;
  nodeName: string;
}): Drivers {
  const { plugins, client, clock, log, nodeName } = options;
  const drivers = new Map<string, Registered>();
  let isStopped = false;
  /** Drivers that this process has not heard of yet may still register. */
  let isComplete = false;

  /** The objects say what is registered. Tried until it is so. */
  const showing = createLoop({
    ...{ clock, pauseMs: Infinity, retryMs: RETRY_MS },
    async look() {
      await writeNode(client, nodeName, [...drivers.values()]);
      await writeCsiNode(client, nodeName, { drivers: [...drivers.values()], isComplete });
    },
    failed: (error) => log.debug('the drivers of this node are not shown yet', { error: messageOf(error) }),
    log,
    problem: {
      part: 'csi-drivers',
      effect: 'The scheduler does not know the CSI drivers of this node.',
      needsLeader: true,
    },
  });
  showing.start(Infinity);

  /** A node that has and had no drivers writes nothing. */
  const showIfKnown = async (): Promise<void> => {
    const before = await readCsiNode(client, nodeName).catch(() => undefined);
    if (before !== undefined || drivers.size > 0) showing.soon();
  };

  return {
    driver(name) {
      const found = drivers.get(name);
      if (found !== undefined) return found;
      const why = `driver name ${name} not found in the list of registered CSI drivers of ${nodeName}`;
      throw new Fault('KUBELET_VOLUME', why, 'later');
    },
    async register(plugin) {
      if (!plugin.versions.some((version) => /^v?1\./.test(version)))
        throw new Fault('KUBELET_PLUGIN', `CSI 1.x is spoken here, not ${plugin.versions.join(', ')}`, 'never');
      drivers.set(plugin.name, await askDriver(plugins, plugin));
      showing.soon();
    },
    gone({ name, endpoint }) {
      // A successor may have registered beside it.
      if (drivers.get(name)?.plugin.endpoint !== endpoint) return;
      drivers.delete(name);
      showing.soon();
    },
    start() {
      clock.after(RETURN_MS, () => {
        isComplete = true;
        if (!isStopped) void showIfKnown();
      });
    },
    stop() {
      isStopped = true;
      showing.stop();
    },
  };
}

/** Shows the CSI drivers of this node to the cluster: in its CSINode, and in labels and an annotation of its Node. */

const NODE_IDS = 'csi.volume.kubernetes.io/nodeid';

/** Undefined: the node has none. */
async function readCsiNode(client: Client, nodeName: string): Promise<CSINode | undefined> {
  return await client.get<CSINode>(CSI_NODES, nodeName).catch((error: unknown) => {
    if (isApiError(error, 'NotFound')) return undefined;
    throw error;
  });
}

async function writeNode(client: Client, nodeName: string, drivers: readonly Registered[]): Promise<void> {
  const labels = Object.assign({}, ...drivers.map(({ topology }) => topology)) as Record<string, string>;
  const ids = Object.fromEntries(drivers.map(({ shown }) => [shown.name, shown.nodeID]));
  const { metadata } = await client.get<Node>(NODES, nodeName);
  const annotations = { [NODE_IDS]: JSON.stringify(ids) };
  const isSame = Object.entries(labels).every(([key, value]) => metadata.labels?.[key] === value);
  if (isSame && metadata.annotations?.[NODE_IDS] === annotations[NODE_IDS]) return;
  await client.patch(NODES, nodeName, { type: 'merge', body: { metadata: { labels, annotations } } });
}

/** `isComplete`: drivers that are not among these are gone. Until then they may still register, and stay. */
async function writeCsiNode(
  client: Client,
  nodeName: string,
  { drivers, isComplete }: { drivers: readonly Registered[]; isComplete: boolean },
): Promise<void> {
  const before = await readCsiNode(client, nodeName);
  const names = new Set(drivers.map(({ shown }) => shown.name));
  const others = isComplete ? [] : (before?.spec.drivers ?? []).filter(({ name }) => !names.has(name));
  const shown = [...others, ...drivers.map((driver) => driver.shown)].toSorted((a, b) => (a.name < b.name ? -1 : 1));
  const abilities = JSON.stringify(
    Object.fromEntries(drivers.filter((one) => one.abilities.length > 0).map((one) => [one.shown.name, one.abilities])),
  );
  const annotations = { ...before?.metadata.annotations, [CONTROLLER_ANNOTATION]: abilities };
  if (before === undefined) {
    const { metadata } = await client.get<Node>(NODES, nodeName);
    const ownerReferences = [{ apiVersion: 'v1', kind: 'Node', name: nodeName, uid: metadata.uid ?? '' }];
    const made = { name: nodeName, annotations, ownerReferences };
    await client.create<CSINode>(CSI_NODES, {
      apiVersion: 'storage.k8s.io/v1',
      metadata: made,
      spec: { drivers: shown },
    });
  } else if (!deepEqual(before.spec.drivers, shown) || !deepEqual(before.metadata.annotations, annotations))
    await client.update<CSINode>(CSI_NODES, {
      ...before,
      metadata: { ...before.metadata, annotations },
      spec: { drivers: shown },
    });
}

const ASK_MS = 10_000;
/** The most unanswered calls to one driver. A driver that hangs then holds up its own Pods, and does not fill the memory. */
const CALLS_MAX = 32;
/** An int32 in the API. */
const COUNT_MAX = 2 ** 31 - 1;

/** csi.v1.NodeServiceCapability.RPC.Type, ControllerServiceCapability.RPC.Type, PluginCapability.Service.Type. */
const NODE_RPC = { stage: 1, expand: 3, onePod: 5, mountGroup: 6 };
const CONTROLLER_RPC: Record<number, ControllerAbility> = {
  1: 'create',
  2: 'attach',
  5: 'snapshot',
  6: 'listSnapshots',
  7: 'clone',
  9: 'expand',
  13: 'onePod',
};
const SERVICE = { controller: 1, topology: 2 };

/** Asks a CSI driver for its abilities when it registers. */
interface Registered extends Driver {
  readonly shown: CSINodeDriver;
  readonly topology: Readonly<Record<string, string>>;
  readonly abilities: readonly ControllerAbility[];
}

/** Asks a driver what it can do. Faults: KUBELET_PLUGIN when the answer is of no use. */
async function askDriver(plugins: Plugins, plugin: PluginInfo): Promise<Registered> {
  const call = callerOf(plugins, plugin);
  const ask = async <T>(method: string): Promise<T> => (await call(`csi.v1.${method}`, {}, ASK_MS)) as T;
  const node = await ask<NodeInfo>('Node/NodeGetInfo');
  if (!node.nodeId) throw new Fault('KUBELET_PLUGIN', `${plugin.name} gives no node id (NodeGetInfo)`, 'later');
  const rpcs = typesOf(await ask<Capabilities>('Node/NodeGetCapabilities'));
  const { capabilities } = await ask<{ capabilities: { service: { type: number } | null }[] }>(
    'Identity/GetPluginCapabilities',
  );
  const services = capabilities.flatMap(({ service }) => service?.type ?? []);
  const abilities = services.includes(SERVICE.controller)
    ? // A driver that was started for nodes only may say so and not serve them.
      await ask<Capabilities>('Controller/ControllerGetCapabilities').then(typesOf, () => [])
    : [];
  const topology = node.accessibleTopology?.segments ?? {};
  const count = node.maxVolumesPerNode;
  const shown: CSINodeDriver = {
    name: plugin.name,
    nodeID: node.nodeId,
    topologyKeys: Object.keys(topology),
    ...(count > 0 ? { allocatable: { count: Math.min(count, COUNT_MAX) } } : {}),
  };
  refuseNonsense(shown, topology);
  return {
    plugin,
    call,
    topology,
    stages: rpcs.includes(NODE_RPC.stage),
    expands: rpcs.includes(NODE_RPC.expand),
    tellsOnePod: rpcs.includes(NODE_RPC.onePod),
    takesGroup: rpcs.includes(NODE_RPC.mountGroup),
    abilities: [
      ...abilities.flatMap((type) => CONTROLLER_RPC[type] ?? []),
      ...(services.includes(SERVICE.topology) ? (['topology'] as const) : []),
    ],
    shown,
  };
}

function callerOf(plugins: Plugins, plugin: PluginInfo): Driver['call'] {
  let open = 0;
  return async (method, request, timeoutMs) => {
    if (open >= CALLS_MAX)
      throw new Fault('PLUGIN_UNAVAILABLE', `${plugin.name} has not answered ${open} calls; it may hang`, 'later');
    open += 1;
    try {
      return await plugins.call(plugin, method, request, timeoutMs);
    } finally {
      open -= 1;
    }
  };
}

/** The API would refuse it, and with it all other drivers of the node. */
function refuseNonsense(shown: CSINodeDriver, topology: Record<string, string>): void {
  const causes = new Causes();
  validateCsiNode(causes, { metadata: {}, spec: { drivers: [shown] } });
  validateLabels(causes, 'accessibleTopology', topology);
  const [first] = causes.list;
  if (first !== undefined) throw new Fault('KUBELET_PLUGIN', `${first.field}: ${first.message}`, 'later');
}

interface NodeInfo {
  nodeId: string;
  maxVolumesPerNode: number;
  accessibleTopology: { segments: Record<string, string> } | null;
}
interface Capabilities {
  capabilities: { rpc: { type: number } | null }[];
}

const typesOf = ({ capabilities }: Capabilities): number[] => capabilities.flatMap(({ rpc }) => rpc?.type ?? []);
