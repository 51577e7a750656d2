/**
 * Index functions, which return the keys under which a cached object is found. Readers that pass the same function
 * share one index.
 */
import { controllerOf, type KubeObject } from '#src/api/object.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import type { PersistentVolumeClaim } from '#src/api/objects/storage.ts';
import type { EndpointSlice, Service } from '#src/api/objects/service.ts';
import { claimDataSourceOf } from '#src/api/snapshots.ts';
import { SERVICE_NAME_LABEL } from '#src/api/well-known.ts';

/** Indexes an object by the uids of all its owners. */
export const indexByOwner = (object: KubeObject): string[] =>
  (object.metadata?.ownerReferences ?? []).map((owner) => owner.uid);

/**
 * Indexes an object by the uid of its controller. An object without a controller is indexed under `orphan/NAMESPACE`,
 * where it can be found for adoption.
 */
export const indexByController = (object: KubeObject): string[] => [
  controllerOf(object)?.uid ?? `orphan/${object.metadata?.namespace ?? ''}`,
];

export const indexByName = ({ metadata }: KubeObject): string[] => [metadata?.name ?? ''];

export const indexByNamespace = ({ metadata }: KubeObject): string[] => [metadata?.namespace ?? ''];

/** Indexes a Secret by its type. */
export const indexByType = ({ type }: KubeObject & { type?: string }): string[] => [type ?? ''];

/** Indexes an unbound claim by its data source, as `snapshot/NAMESPACE/NAME` or `claim/NAMESPACE/NAME`. */
export const indexByVolumeSource = (claim: PersistentVolumeClaim): string[] => {
  const source = ['Bound', 'Lost'].includes(claim.status?.phase ?? '') ? undefined : claimDataSourceOf(claim);
  return source === undefined ? [] : [`${source.kind}/${claim.metadata.namespace}/${source.name}`];
};

/** Indexes a Pod by its node name, or under '' if it has no node. */
export const indexByNodeName = ({ spec }: Pod): string[] => [spec?.nodeName ?? ''];

/** Indexes an EndpointSlice by the `NAMESPACE/NAME` of its Service. */
export const indexByService = ({ metadata: { namespace, labels } }: EndpointSlice): string[] => [
  `${namespace}/${labels?.[SERVICE_NAME_LABEL] ?? ''}`,
];

/**
 * Indexes a Service by the first label of its selector. Looking up each of a Pod's labels then finds every Service that
 * may select it.
 */
export const indexBySelector = ({ metadata: { namespace = '' }, spec }: Service): string[] =>
  Object.entries(spec?.selector ?? {})
    .slice(0, 1)
    .map(([key, value]) => selectorIndexKey(namespace, key, value));

export const selectorIndexKey = (namespace: string, key: string, value: string): string =>
  `${namespace}/${key}=${value}`;
