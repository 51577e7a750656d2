/**
 * The relations between nodes and objects, by which the Node authorizer decides: a node runs a Pod, the Pod names Secrets,
 * ConfigMaps, an account and claims, a claim is bound to a volume, and the volume names Secrets. Read from the local state.
 */
import { type ApiKind, findKindByResource } from '#src/api/kinds.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import type { PersistentVolume, PersistentVolumeClaim } from '#src/api/objects/storage.ts';
import { PERSISTENT_VOLUMES, PODS, VOLUME_ATTACHMENTS, VOLUME_CLAIMS, type ResourceRef } from '#src/api/resources.ts';
import { localPathOf } from '#src/api/local-path.ts';
import { MIRROR_POD_ANNOTATION } from '#src/api/well-known.ts';
import { BoundedCache, MIB } from '#src/base/bounded-cache.ts';
import { assert } from '#src/base/errors.ts';
import type { StoredValue, StoreKey } from '#src/base/store/command.ts';
import type { StoreReader } from '#src/base/store/view.ts';
import { keyAfter, objectKeyRange, objectStoreKey } from '../keys.ts';
import type { IsRelatedToNode } from './node-authorizer.ts';
import { decodeObjectAsKind, storedRawObject, type DecodedObjectCache, type NamedObject } from '../reads/raw.ts';
import { parseObjectSelection } from '../reads/read.ts';

/** The kinds that Pods name. */
export const RESOURCES_USED_BY_PODS = [
  'secrets',
  'configmaps',
  'serviceaccounts',
  'persistentvolumeclaims',
  'resourceclaims',
];

/** The kinds that name their node in `spec.nodeName`. */
const PLACED: Record<string, ResourceRef> = {
  pods: PODS,
  volumeattachments: VOLUME_ATTACHMENTS,
  resourceslices: { group: 'resource.k8s.io', version: 'v1', resource: 'resourceslices' },
};

/**
 * The size of the cache of Pods that prove a relation, enough for 20,000 relations. Without a cached Pod, the
 * namespace's Pods are searched.
 */
const WITNESS_BYTES_MAX = 16 * MIB;
/** The number of Pods read from the store at a time while searching for a Pod that relates a node to an object. */
const SEARCH_STEP = 512;
const SEARCH_STEP_BYTES = 1024 * 1024;

function kindOf(resource: ResourceRef): ApiKind {
  const kind = findKindByResource(resource);
  assert(kind !== undefined, `${resource.resource} is a fixed kind`);
  return kind;
}

export function createNodeRelationCheck(reader: StoreReader, decoded: DecodedObjectCache): IsRelatedToNode {
  const pods = kindOf(PODS);
  /**
   * For each relation, the key of the Pod that last proved it. The Pod is read again each time, so a relation ends with
   * its Pod.
   */
  const witnesses = new BoundedCache<string, StoreKey>({ bytesMax: WITNESS_BYTES_MAX });

  function find<T>(resource: ResourceRef, namespace: string | undefined, name: string): (NamedObject & T) | undefined {
    const kind = kindOf(resource);
    const value = reader.local().get(objectStoreKey(kind, namespace, name));
    return value && (decoded.peek(kind, value) as NamedObject & T);
  }

  /**
   * Whether the node runs a Pod for which `uses` is true. Mirror Pods are ignored, since the node creates them itself.
   */
  function runs(
    node: string,
    { relation, namespace }: { relation: string; namespace?: string | undefined },
    uses: (pod: Pod) => boolean,
  ): boolean {
    const view = reader.local();
    const selection = parseObjectSelection(pods, {
      fieldSelector: `spec.nodeName=${node.replaceAll(/[\\,=]/g, '\\$&')}`,
    });
    const shows = (value: StoredValue | undefined): boolean => {
      if (value === undefined) return false;
      const decode = (): NamedObject => decodeObjectAsKind(pods, value);
      if (!selection.selects(storedRawObject(pods, value), { decode })) return false;
      const pod = decode() as Pod;
      return pod.metadata.annotations?.[MIRROR_POD_ANNOTATION] === undefined && uses(pod);
    };
    const id = `${node} ${relation}`;
    const known = witnesses.get(id);
    if (known !== undefined && shows(view.get(known))) return true;
    witnesses.delete(id);
    const range = objectKeyRange(pods, namespace);
    for (let { from } = range; ;) {
      const { items, more } = view.range({
        from,
        to: range.to,
        limit: SEARCH_STEP,
        bytesMax: SEARCH_STEP_BYTES,
        uncounted: true,
      });
      const found = items.find(({ value }) => shows(value));
      if (found !== undefined) {
        witnesses.set(id, found.key);
        return true;
      }
      const last = items.at(-1);
      if (!more || last === undefined) return false;
      from = keyAfter(last.key);
    }
  }

  function usesVolume(node: string, name: string): boolean {
    const volume = find<PersistentVolume>(PERSISTENT_VOLUMES, undefined, name);
    if (localPathOf(volume)?.node === node) return true;
    const { claimRef } = volume?.spec ?? {};
    return (
      claimRef?.namespace !== undefined &&
      isUsed(node, { resource: 'persistentvolumeclaims', namespace: claimRef.namespace, name: claimRef.name ?? '' })
    );
  }

  /**
   * Returns the volumes of a Pod's claims. A claim may name any volume, so the volume's own claimRef must confirm the
   * binding.
   */
  function volumesOf(pod: Pod): PersistentVolume[] {
    const { namespace } = pod.metadata;
    return claimsOf(pod).flatMap((claim) => {
      const name = find<PersistentVolumeClaim>(VOLUME_CLAIMS, namespace, claim)?.spec?.volumeName ?? '';
      const volume = name === '' ? undefined : find<PersistentVolume>(PERSISTENT_VOLUMES, undefined, name);
      const ref = volume?.spec?.claimRef;
      return volume !== undefined && ref?.namespace === namespace && ref?.name === claim ? [volume] : [];
    });
  }

  function isUsed(
    node: string,
    { resource, namespace, name }: { resource: string; namespace: string; name: string },
  ): boolean {
    const names = (object: unknown, home: string | undefined): boolean =>
      findReferencedObjects(object, resource).some((one) => one.name === name && (one.namespace ?? home) === namespace);
    const relation = `${resource} ${namespace}/${name}`;
    if (runs(node, { relation, namespace }, (pod) => names(pod, pod.metadata.namespace))) return true;
    // The Secrets of a volume may be in another namespace than its claim.
    return (
      resource === 'secrets' &&
      runs(node, { relation: `volume's ${relation}` }, (pod) =>
        volumesOf(pod).some((one) => names(one, pod.metadata.namespace)),
      )
    );
  }

  return (node, { resource, namespace, name }) => {
    const placed = PLACED[resource];
    if (placed !== undefined) {
      const { namespaced } = kindOf(placed);
      if (namespaced && namespace === undefined) return false;
      return (
        find<{ spec?: { nodeName?: string } }>(placed, namespaced ? namespace : undefined, name)?.spec?.nodeName ===
        node
      );
    }
    if (resource === 'persistentvolumes') return usesVolume(node, name);
    return namespace !== undefined && isUsed(node, { resource, namespace, name });
  };
}

interface Named {
  /** The namespace; by default that of the referring object. */
  namespace?: string;
  name: string;
}

/**
 * The patterns of fields that name a Secret or ConfigMap. Secrets in `controllerPublishSecretRef` and the like are
 * excluded, since only the leader uses them.
 */
const FIELDS: Record<string, RegExp> = { secrets: /^(?!controller).*secret/i, configmaps: /configMap/i };

/**
 * Returns the objects of this resource that a Pod or a volume refers to. They are found by field name, since each
 * volume type refers to a Secret in its own way, but always with a telling name: `secretName`, `secretRef`,
 * `imagePullSecrets`, `configMapKeyRef`. Pure.
 */
export function findReferencedObjects(object: unknown, resource: string): Named[] {
  const field = FIELDS[resource];
  if (field !== undefined) return underFields((object as { spec?: unknown } | undefined)?.spec ?? object, field);
  const pod = object as Pod;
  if (resource === 'serviceaccounts') {
    const name = pod.spec?.serviceAccountName || (pod.spec?.serviceAccount ?? '');
    return name === '' ? [] : [{ name }];
  }
  if (resource === 'persistentvolumeclaims') return claimsOf(pod).map((name) => ({ name }));
  if (resource !== 'resourceclaims') return [];
  const claims = [...(pod.spec?.resourceClaims ?? []), ...(pod.status?.resourceClaimStatuses ?? [])];
  return [...claims, pod.status?.extendedResourceClaimStatus ?? { resourceClaimName: undefined }].flatMap(
    ({ resourceClaimName: name }) => (name === undefined ? [] : [{ name }]),
  );
}

/** The names of the claims whose volumes the Pod uses. */
function claimsOf({ metadata, spec }: Pod): string[] {
  return (spec?.volumes ?? []).flatMap(({ name, persistentVolumeClaim, ephemeral }) => {
    if (persistentVolumeClaim !== undefined) return [persistentVolumeClaim.claimName];
    return ephemeral === undefined ? [] : [`${metadata.name}-${name}`];
  });
}

function underFields(value: unknown, field: RegExp): Named[] {
  if (Array.isArray(value)) return value.flatMap((item) => underFields(item, field));
  if (typeof value !== 'object' || value === null) return [];
  return Object.entries(value).flatMap(([key, inner]) => [
    ...(field.test(key) ? namesOf(inner) : []),
    ...underFields(inner, field),
  ]);
}

function namesOf(value: unknown): Named[] {
  if (typeof value === 'string') return [{ name: value }];
  if (Array.isArray(value)) return value.flatMap(namesOf);
  const { name, namespace } = (value ?? {}) as { name?: unknown; namespace?: unknown };
  if (typeof name !== 'string') return [];
  return [{ name, ...(typeof namespace === 'string' ? { namespace } : {}) }];
}
