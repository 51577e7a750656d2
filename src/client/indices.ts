/** Functions that say under which keys a cached object is found. Readers that pass the same function share one index. */
import { controllerOf, type KubeObject } from '#src/api/object.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import type { PersistentVolumeClaim } from '#src/api/objects/storage.ts';
import type { EndpointSlice, Service } from '#src/api/objects/service.ts';
import { claimSourceOf } from '#src/api/snapshots.ts';
import { SERVICE_NAME_LABEL } from '#src/api/well-known.ts';

/** The uids of all owners. */
export const byOwner = (object: KubeObject): string[] =>
  (object.metadata?.ownerReferences ?? []).map((owner) => owner.uid);

/** The uid of the controller; an object without one is under `orphan/NAMESPACE`, where it can be found for adoption. */
export const byController = (object: KubeObject): string[] => [
  controllerOf(object)?.uid ?? `orphan/${object.metadata?.namespace ?? ''}`,
];

export const byNamespace = ({ metadata }: KubeObject): string[] => [metadata?.namespace ?? ''];

/** `snapshot/NAMESPACE/NAME` or `claim/…` of what a claim without a volume is to be made from. */
export const byVolumeSource = (claim: PersistentVolumeClaim): string[] => {
  const source = ['Bound', 'Lost'].includes(claim.status?.phase ?? '') ? undefined : claimSourceOf(claim);
  return source === undefined ? [] : [`${source.kind}/${claim.metadata.namespace}/${source.name}`];
};

/** The name of a Pod's node, '' for a Pod without one. */
export const byNode = ({ spec }: Pod): string[] => [spec?.nodeName ?? ''];

/** `NAMESPACE/NAME` of the Service that an EndpointSlice belongs to. */
export const byService = ({ metadata: { namespace, labels } }: EndpointSlice): string[] => [
  `${namespace}/${labels?.[SERVICE_NAME_LABEL] ?? ''}`,
];

/**
 * The first pair of a Service's selector. The labels of a Pod lead to these keys, and so to every Service that may select it.
 */
export const bySelector = ({ metadata: { namespace = '' }, spec }: Service): string[] =>
  Object.entries(spec?.selector ?? {})
    .slice(0, 1)
    .map(([key, value]) => selectorKey(namespace, key, value));

export const selectorKey = (namespace: string, key: string, value: string): string => `${namespace}/${key}=${value}`;
