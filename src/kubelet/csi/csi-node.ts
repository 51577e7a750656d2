/** Publishes this node's CSI drivers to the cluster: in its CSINode, and in labels and an annotation of its Node. */
import { isApiError } from '#src/api/api-error.ts';
import { CSI_CONTROLLER_ANNOTATION } from '#src/api/csi-volumes.ts';
import { deepEqual } from '#src/api/object.ts';
import type { Node } from '#src/api/objects/node.ts';
import type { CSINode } from '#src/api/objects/storage.ts';
import { CSI_NODES, NODES } from '#src/api/resources.ts';
import type { Client } from '#src/client/client.ts';
import type { RegisteredCsiDriver } from './driver-capabilities.ts';

const NODE_IDS = 'csi.volume.kubernetes.io/nodeid';

/** Reads the node's CSINode; undefined if it has none. */
export async function readCsiNode(client: Client, nodeName: string): Promise<CSINode | undefined> {
  return await client.get<CSINode>(CSI_NODES, nodeName).catch((error: unknown) => {
    if (isApiError(error, 'NotFound')) return undefined;
    throw error;
  });
}

export async function writeCsiNodeMetadata(
  client: Client,
  nodeName: string,
  drivers: readonly RegisteredCsiDriver[],
): Promise<void> {
  const labels = Object.assign({}, ...drivers.map(({ topology }) => topology)) as Record<string, string>;
  const ids = Object.fromEntries(drivers.map(({ nodeDriver }) => [nodeDriver.name, nodeDriver.nodeID]));
  const { metadata } = await client.get<Node>(NODES, nodeName);
  const annotations = { [NODE_IDS]: JSON.stringify(ids) };
  const isSame = Object.entries(labels).every(([key, value]) => metadata.labels?.[key] === value);
  if (isSame && metadata.annotations?.[NODE_IDS] === annotations[NODE_IDS]) return;
  await client.patch(NODES, nodeName, { type: 'merge', body: { metadata: { labels, annotations } } });
}

/**
 * Writes the CSINode. If `isComplete` is true, drivers that are not in the list are removed. Otherwise they are kept,
 * since they may still register.
 */
export async function writeCsiNode(
  client: Client,
  nodeName: string,
  { drivers, isComplete }: { drivers: readonly RegisteredCsiDriver[]; isComplete: boolean },
): Promise<void> {
  const before = await readCsiNode(client, nodeName);
  const names = new Set(drivers.map(({ nodeDriver }) => nodeDriver.name));
  const others = isComplete ? [] : (before?.spec.drivers ?? []).filter(({ name }) => !names.has(name));
  const nodeDrivers = [...others, ...drivers.map((driver) => driver.nodeDriver)].toSorted((a, b) =>
    a.name < b.name ? -1 : 1,
  );
  const capabilities = JSON.stringify(
    Object.fromEntries(
      drivers.filter((one) => one.capabilities.length > 0).map((one) => [one.nodeDriver.name, one.capabilities]),
    ),
  );
  const annotations = { ...before?.metadata.annotations, [CSI_CONTROLLER_ANNOTATION]: capabilities };
  if (before === undefined) {
    const { metadata } = await client.get<Node>(NODES, nodeName);
    const ownerReferences = [{ apiVersion: 'v1', kind: 'Node', name: nodeName, uid: metadata.uid ?? '' }];
    const made = { name: nodeName, annotations, ownerReferences };
    await client.create<CSINode>(CSI_NODES, {
      apiVersion: 'storage.k8s.io/v1',
      metadata: made,
      spec: { drivers: nodeDrivers },
    });
  } else if (!deepEqual(before.spec.drivers, nodeDrivers) || !deepEqual(before.metadata.annotations, annotations))
    await client.update<CSINode>(CSI_NODES, {
      ...before,
      metadata: { ...before.metadata, annotations },
      spec: { drivers: nodeDrivers },
    });
}
