/**
 * The informers of the control loops, with their indexes. They are part of the node's cache and stay warm on every
 * voter.
 */
import { type ApiKind, BUILT_IN_KINDS } from '#src/api/kinds.ts';
import type { KubeObject } from '#src/api/object.ts';
import type { ConfigMap, Lease, Namespace, Secret, ServiceAccount } from '#src/api/objects/namespace.ts';
import type { Node } from '#src/api/objects/node.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import type { PodDisruptionBudget } from '#src/api/objects/policy.ts';
import type { Endpoints, EndpointSlice, Service } from '#src/api/objects/service.ts';
import type { PersistentVolumeClaim } from '#src/api/objects/storage.ts';
import type { Deployment, ReplicaSet, ReplicationController } from '#src/api/objects/workloads.ts';
import * as resources from '#src/api/resources.ts';
import type { ResourceRef } from '#src/api/resources.ts';
import { SERVICE_ACCOUNT_NAME_ANNOTATION, SERVICE_ACCOUNT_TOKEN_TYPE } from '#src/api/well-known.ts';
import { assert } from '#src/base/errors.ts';
import { type CacheSetup, createServerCache, type MetadataOnlyObject, type ServerCache } from '#src/client/cache.ts';
import {
  indexByController,
  indexByName,
  indexByNamespace,
  indexByNodeName,
  indexByOwner,
  indexBySelector,
  indexByService,
  indexByType,
  indexByVolumeSource,
} from '#src/client/indices.ts';
import type { ChangeHandler } from '#src/client/object-copy.ts';
import type { Informer } from '#src/client/informer.ts';
import type { IndexFunction } from '#src/client/object-copy.ts';
import { createCustomInformers, type CustomInformers } from './custom-informers.ts';

/** The namespace of the nodes' Leases. Leases elsewhere are not heartbeats. */
export const NODE_LEASE_NAMESPACE = 'kube-node-lease';

export interface Informers {
  readonly pods: Informer<Pod>;
  readonly nodes: Informer<Node>;
  readonly namespaces: Informer<Namespace>;
  readonly services: Informer<Service>;
  readonly endpointSlices: Informer<EndpointSlice>;
  readonly endpoints: Informer<Endpoints>;
  readonly replicaSets: Informer<ReplicaSet>;
  readonly replicationControllers: Informer<ReplicationController>;
  readonly deployments: Informer<Deployment>;
  readonly leases: Informer<Lease>;
  /** All ConfigMaps, which is a second copy of them in memory. Only for a controller that has them in its `reads`. */
  readonly configMaps: Informer<ConfigMap>;
  /** The ConfigMaps with the name `ROOT_CA_CONFIG_MAP`. */
  readonly rootCaMaps: Informer<ConfigMap>;
  readonly serviceAccounts: Informer<ServiceAccount>;
  /** The Secrets that hold a ServiceAccount token. Of other Secrets only the metadata is cached. */
  readonly tokenSecrets: Informer<Secret>;
  readonly disruptionBudgets: Informer<PodDisruptionBudget>;
  /** Every kind that may own or be owned, for the garbage collector. */
  readonly collected: readonly { kind: ApiKind; informer: Informer<MetadataOnlyObject> }[];
  /** The informers for custom resources, which start and stop with their definitions. */
  readonly custom: CustomInformers;
  /** Returns the informer of a resource whose full objects are cached. */
  readonly whole: <T extends KubeObject>(resource: ResourceRef) => Informer<T>;
  /** Returns the metadata-only informer of a resource; undefined if it is not watched. */
  readonly metadata: (resource: ResourceRef) => Informer<MetadataOnlyObject> | undefined;
  /** An alias of `metadata`. */
  readonly of: (resource: ResourceRef) => Informer<MetadataOnlyObject> | undefined;
  /**
   * Wraps a handler that only queues work, so that it is skipped while the controllers are stopped, as on followers. When
   * they start, they look at every object.
   */
  readonly whileActive: <T>(handler: ChangeHandler<T>) => ChangeHandler<T>;
  start(): void;
  stop(): void;
  synced(): Promise<void>;
  /**
   * Resolves when all informers except `custom` have seen everything that this node's store had at the time of the
   * call.
   */
  caughtUp(): Promise<unknown>;
}

export const BY_OWNER_INDEX = 'owner';
export const BY_NAMESPACE_INDEX = 'namespace';
export const BY_NODE_NAME_INDEX = 'node';
export const BY_SERVICE_INDEX = 'service';
export const BY_VOLUME_SOURCE_INDEX = 'volumeSource';
export const BY_SELECTOR_INDEX = 'selector';
export const BY_SERVICE_ACCOUNT_INDEX = 'account';

/** The index of objects by their controller. Objects without one are under `orphan/NAMESPACE`. */
export const BY_CONTROLLER_INDEX = 'controller';

/** The resources that are cached as full objects for control loops outside the controller table. */
const READ_WHOLE = [
  resources.API_SERVICES,
  resources.CLUSTER_ROLES,
  resources.CLUSTER_ROLE_BINDINGS,
  resources.FLOW_SCHEMAS,
  resources.STATEFUL_SETS,
  resources.RESOURCE_CLAIM_TEMPLATES,
  resources.CSI_DRIVERS,
  resources.RESOURCE_SLICES,
  resources.DEVICE_TAINT_RULES,
  resources.STORAGE_VERSION_MIGRATIONS,
];
export const ROOT_CA_CONFIG_MAP = 'kube-root-ca.crt';
const EVERY_INDEX = {
  [BY_OWNER_INDEX]: indexByOwner,
  [BY_CONTROLLER_INDEX]: indexByController,
  [BY_NAMESPACE_INDEX]: indexByNamespace,
};

/**
 * Returns all kinds that may own objects or be owned, one per storage prefix. Events are left out: they own nothing and
 * expire by age.
 */
function collectedKinds(): ApiKind[] {
  return BUILT_IN_KINDS.filter(
    (kind) =>
      kind.verbs.includes('watch') &&
      kind.verbs.includes('delete') &&
      kind.resource !== 'events' &&
      kind.storedAs.apiVersion === kind.apiVersion,
  );
}

const byAccount = ({ metadata }: Secret) => [
  `${metadata.namespace}/${metadata.annotations?.[SERVICE_ACCOUNT_NAME_ANNOTATION] ?? ''}`,
];

/**
 * Creates the informers. `reads` lists additional resources that controllers need. `cache` is the node's shared cache;
 * if absent, a private one is created.
 */
export function createInformers(
  setup: CacheSetup & { cache?: ServerCache | undefined; isActive?: () => boolean },
  reads: readonly ResourceRef[] = [],
): Informers {
  const cache = setup.cache ?? createServerCache(setup);
  const whole = new Map<string, Informer<KubeObject>>();
  const hold = <T extends KubeObject>(resource: ResourceRef, indices: Record<string, IndexFunction<T>> = {}) => {
    const informer = cache.whole<T>(resource, { indices });
    whole.set(resources.groupQualifiedResourceName(resource), informer as unknown as Informer<KubeObject>);
    return informer;
  };
  const main = {
    pods: hold<Pod>(resources.PODS, {
      [BY_OWNER_INDEX]: indexByOwner,
      [BY_CONTROLLER_INDEX]: indexByController,
      [BY_NAMESPACE_INDEX]: indexByNamespace,
      [BY_NODE_NAME_INDEX]: indexByNodeName,
    }),
    nodes: hold<Node>(resources.NODES),
    namespaces: hold<Namespace>(resources.NAMESPACES),
    services: hold<Service>(resources.SERVICES, {
      [BY_NAMESPACE_INDEX]: indexByNamespace,
      [BY_SELECTOR_INDEX]: indexBySelector,
    }),
    endpointSlices: hold<EndpointSlice>(resources.ENDPOINT_SLICES, {
      [BY_OWNER_INDEX]: indexByOwner,
      [BY_SERVICE_INDEX]: indexByService,
    }),
    endpoints: hold<Endpoints>(resources.ENDPOINTS),
    replicaSets: hold<ReplicaSet>(resources.REPLICA_SETS, EVERY_INDEX),
    replicationControllers: hold<ReplicationController>(resources.REPLICATION_CONTROLLERS, EVERY_INDEX),
    deployments: hold<Deployment>(resources.DEPLOYMENTS, { [BY_NAMESPACE_INDEX]: indexByNamespace }),
    leases: hold<Lease>(resources.LEASES),
    serviceAccounts: hold<ServiceAccount>(resources.SERVICE_ACCOUNTS, { [BY_NAMESPACE_INDEX]: indexByNamespace }),
    disruptionBudgets: hold<PodDisruptionBudget>(resources.DISRUPTION_BUDGETS, {
      [BY_NAMESPACE_INDEX]: indexByNamespace,
    }),
  };
  hold<PersistentVolumeClaim>(resources.VOLUME_CLAIMS, {
    ...EVERY_INDEX,
    [BY_VOLUME_SOURCE_INDEX]: indexByVolumeSource,
  });
  const tokenSecrets = cache.whole<Secret>(resources.SECRETS, {
    indices: { [BY_SERVICE_ACCOUNT_INDEX]: byAccount },
    only: { index: indexByType, key: SERVICE_ACCOUNT_TOKEN_TYPE },
  });
  const rootCaMaps = cache.whole<ConfigMap>(resources.CONFIG_MAPS, {
    only: { index: indexByName, key: ROOT_CA_CONFIG_MAP },
  });
  // CustomResourceDefinitions determine which custom kinds exist, and APIServices determine where remote API groups are
  // served.
  const definitions = hold(resources.CUSTOM_RESOURCE_DEFINITIONS);
  for (const resource of [...READ_WHOLE, ...reads])
    if (!whole.has(resources.groupQualifiedResourceName(resource))) hold(resource, EVERY_INDEX);
  const collected = collectedKinds().map((kind) => ({ kind, informer: cache.metadata(kind) }));
  const byName = new Map(collected.map(({ kind, informer }) => [resources.groupQualifiedResourceName(kind), informer]));
  const custom = createCustomInformers({ client: setup.client, cache, definitions });
  const metadataOf = (resource: ResourceRef) => byName.get(resources.groupQualifiedResourceName(resource));
  const all = [...whole.values(), tokenSecrets, rootCaMaps, ...byName.values()];
  return {
    ...main,
    get configMaps() {
      return this.whole<ConfigMap>(resources.CONFIG_MAPS);
    },
    rootCaMaps,
    tokenSecrets,
    collected,
    custom,
    whole<T extends KubeObject>(resource: ResourceRef) {
      const name = resources.groupQualifiedResourceName(resource);
      const informer = whole.get(name);
      assert(informer !== undefined, `of ${name} only metadata is held; name it in the controller's \`reads\``);
      return informer as unknown as Informer<T>;
    },
    metadata: metadataOf,
    of: metadataOf,
    whileActive: (handler) => (type, object, previous) => {
      if (setup.isActive?.() !== false) handler(type, object, previous);
    },
    start() {
      for (const informer of all) informer.start();
    },
    stop() {
      for (const informer of all) informer.stop();
      custom.stop();
    },
    async synced() {
      for (const informer of all) await informer.synced();
    },
    caughtUp: () => Promise.all(all.map((informer) => informer.caughtUp())),
  };
}
