/** Equips a node of a cluster that was started with `--faults`. */
import type { KubeObject } from '#src/api/object.ts';
import { DEFAULT_STORAGE_CLASS_ANNOTATION } from '#src/api/well-known.ts';
import type { PodFaultTools } from '#src/base/ports/pod-fault-tools.ts';
import { POD_FAULT_TOOLS } from '#src/drivers/pod-faults/pod-faults.ts';
import type { NodeConfig } from '#src/node/settings/config.ts';
import { missingHere } from '#src/volumes/process/device.ts';
import { readManifests } from './manifests.ts';

export function faultClusterParts({ hostShare }: NodeConfig): {
  tools: PodFaultTools;
  manifests: typeof readManifests;
} {
  // Where replicated volumes cannot run, claims stay local, and only the faults of disks are refused.
  if (missingHere() !== undefined) return { tools: POD_FAULT_TOOLS, manifests: readManifests };
  return {
    tools: POD_FAULT_TOOLS,
    manifests: async (isThere) =>
      (await readManifests(isThere)).map((one) => withReplicatedDefault(one, hostShare.count)),
  };
}

/** Makes `replicated` the default class, so that an unchanged chart has its claims on a device that can lose power. */
function withReplicatedDefault(object: KubeObject, nodes: number): KubeObject {
  if (object.kind !== 'StorageClass') return object;
  const isReplicated = object.metadata?.name === 'replicated';
  return {
    ...object,
    metadata: { ...object.metadata, annotations: { [DEFAULT_STORAGE_CLASS_ANNOTATION]: String(isReplicated) } },
    ...(isReplicated && nodes === 1 && { parameters: { copies: '1' } }),
  };
}
