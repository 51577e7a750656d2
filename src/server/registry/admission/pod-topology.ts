/** PodTopologyLabels: a Pod gets the zone and region of its node as labels, so that its containers can read them (KEP-4742). */
import type { Pod } from '#src/api/objects/pod.ts';
import { REGION_LABEL, ZONE_LABEL } from '#src/api/well-known.ts';
import type { StoreView } from '#src/base/store/view.ts';
import type { RegistryCore } from '../core.ts';
import { isPodKind, requireBuiltInKind, type AdmissionPlugin } from './attributes.ts';

const NODES = requireBuiltInKind('', 'v1', 'nodes');
const KEYS = [REGION_LABEL, ZONE_LABEL] as const;

/** This plugin covers Pods that are created with a node name; other Pods get the labels with their binding. */
export const podTopologyPlugin: AdmissionPlugin = {
  name: 'PodTopologyLabels',
  mutate({ core, view, operation, kind, subresource, object }) {
    if (operation !== 'CREATE' || subresource !== '' || !isPodKind(kind)) return;
    const { metadata, spec } = object as Pod;
    const labels = topologyLabels(core, view, spec?.nodeName ?? '');
    if (labels !== undefined) metadata.labels = { ...metadata.labels, ...labels };
  },
};

/** Returns a node's zone and region labels; undefined if the node has none, or does not exist (yet). */
export function topologyLabels(
  { objectCache }: Pick<RegistryCore, 'objectCache'>,
  view: StoreView,
  node: string,
): Record<string, string> | undefined {
  const all = node === '' ? undefined : objectCache.one(view, NODES, undefined, node)?.metadata.labels;
  const found = KEYS.flatMap((key) => (all?.[key] === undefined ? [] : [[key, all[key]] as const]));
  return found.length === 0 ? undefined : Object.fromEntries(found);
}
