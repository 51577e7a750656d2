/** Queries a CSI driver's capabilities when it registers. */
import type { CsiControllerCapability } from '#src/api/csi-volumes.ts';
import type { CSINodeDriver } from '#src/api/objects/storage.ts';
import { ValidationCauses } from '#src/api/validation/causes.ts';
import { validateLabels } from '#src/api/validation/metadata.ts';
import { checkValueRules } from '#src/api/validation/fields/walk.ts';
import { KontikiError } from '#src/base/errors.ts';
import type { PluginInfo, Plugins } from '#src/base/ports/plugins.ts';

export interface CsiNodeDriverClient {
  readonly plugin: PluginInfo;
  readonly stages: boolean;
  readonly expands: boolean;
  /** True if the driver distinguishes single-Pod access (ReadWriteOncePod) from access by all Pods of a node. */
  readonly supportsSinglePod: boolean;
  /** True if the driver applies fsGroup at mount time, so that the kubelet need not change the group of every file. */
  readonly takesGroup: boolean;
  call(method: string, request: object, timeoutMs: number, signal?: AbortSignal): Promise<object>;
}

const ASK_MS = 10_000;
/**
 * The maximum number of pending calls to one driver. A driver that hangs then blocks only its own Pods, and does not
 * fill the memory.
 */
const CALLS_MAX = 32;
/** The largest volume count, which is an int32 in the API. */
const COUNT_MAX = 2 ** 31 - 1;

/**
 * The values of csi.v1.NodeServiceCapability.RPC.Type, followed by those of ControllerServiceCapability.RPC.Type and
 * PluginCapability.Service.Type.
 */
const NODE_RPC = { stage: 1, expand: 3, onePod: 5, mountGroup: 6 };
const CONTROLLER_RPC: Record<number, CsiControllerCapability> = {
  1: 'create',
  2: 'attach',
  5: 'snapshot',
  6: 'listSnapshots',
  7: 'clone',
  9: 'expand',
  13: 'onePod',
};
const SERVICE = { controller: 1, topology: 2 };

export interface RegisteredCsiDriver extends CsiNodeDriverClient {
  readonly nodeDriver: CSINodeDriver;
  readonly topology: Readonly<Record<string, string>>;
  readonly capabilities: readonly CsiControllerCapability[];
}

/** Queries a driver's node information and capabilities. @throws KUBELET_PLUGIN if the response is unusable. */
export async function queryCsiDriver(plugins: Plugins, plugin: PluginInfo): Promise<RegisteredCsiDriver> {
  const call = callerOf(plugins, plugin);
  const query = async <T>(method: string): Promise<T> => (await call(`csi.v1.${method}`, {}, ASK_MS)) as T;
  const node = await query<NodeInfo>('Node/NodeGetInfo');
  if (!node.nodeId) throw new KontikiError('KUBELET_PLUGIN', `${plugin.name} gives no node id (NodeGetInfo)`, 'later');
  const rpcs = typesOf(await query<Capabilities>('Node/NodeGetCapabilities'));
  const { capabilities } = await query<{ capabilities: { service: { type: number } | null }[] }>(
    'Identity/GetPluginCapabilities',
  );
  const services = capabilities.flatMap(({ service }) => service?.type ?? []);
  const controllerRpcs = services.includes(SERVICE.controller)
    ? // A driver that was started in node-only mode may advertise the controller service without serving it.
      await query<Capabilities>('Controller/ControllerGetCapabilities').then(typesOf, () => [])
    : [];
  const topology = node.accessibleTopology?.segments ?? {};
  const count = node.maxVolumesPerNode;
  const nodeDriver: CSINodeDriver = {
    name: plugin.name,
    nodeID: node.nodeId,
    topologyKeys: Object.keys(topology),
    ...(count > 0 ? { allocatable: { count: Math.min(count, COUNT_MAX) } } : {}),
  };
  refuseNonsense(nodeDriver, topology);
  return {
    plugin,
    call,
    topology,
    stages: rpcs.includes(NODE_RPC.stage),
    expands: rpcs.includes(NODE_RPC.expand),
    supportsSinglePod: rpcs.includes(NODE_RPC.onePod),
    takesGroup: rpcs.includes(NODE_RPC.mountGroup),
    capabilities: [
      ...controllerRpcs.flatMap((type) => CONTROLLER_RPC[type] ?? []),
      ...(services.includes(SERVICE.topology) ? (['topology'] as const) : []),
    ],
    nodeDriver,
  };
}

function callerOf(plugins: Plugins, plugin: PluginInfo): CsiNodeDriverClient['call'] {
  let open = 0;
  return async (method, request, timeoutMs, signal) => {
    if (open >= CALLS_MAX)
      throw new KontikiError(
        'PLUGIN_UNAVAILABLE',
        `${plugin.name} has not answered ${open} calls; it may hang`,
        'later',
      );
    open += 1;
    try {
      return await plugins.call(plugin, method, request, timeoutMs, signal);
    } finally {
      open -= 1;
    }
  };
}

/**
 * Rejects invalid information from a CSI driver. The API would otherwise reject the whole CSINode, including the node's
 * other drivers.
 */
function refuseNonsense(nodeDriver: CSINodeDriver, topology: Record<string, string>): void {
  const causes = new ValidationCauses();
  const object = { metadata: {}, spec: { drivers: [nodeDriver] } };
  checkValueRules(causes, 'always', { kind: { kind: 'CSINode', typeName: 'io.k8s.api.storage.v1.CSINode' }, object });
  validateLabels(causes, 'accessibleTopology', topology);
  const [first] = causes.list;
  if (first !== undefined) throw new KontikiError('KUBELET_PLUGIN', `${first.field}: ${first.message}`, 'later');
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
