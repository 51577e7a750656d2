/** The keys of objects in the store, and marker keys, whose presence is a condition of other writes. */
import type { ApiKind } from '#src/api/kinds.ts';
import type { StoreKey } from '#src/base/store/command.ts';

function prefixOf(kind: ApiKind, namespace: string | undefined): string {
  // The core group has an empty name: `pods/` becomes `core/pods/`.
  const isCore = kind.storagePrefix.indexOf('/') === kind.storagePrefix.length - 1;
  const base = `/registry/${isCore ? 'core/' : ''}${kind.storagePrefix}`;
  return namespace === undefined ? base : `${base}${namespace}/`;
}

export function objectStoreKey(kind: ApiKind, namespace: string | undefined, name: string): StoreKey {
  return prefixOf(kind, kind.namespaced ? (namespace ?? '') : undefined) + name;
}

/**
 * Returns the key range of a kind's objects. It covers all keys below the prefix's slash, because '0' is the code unit
 * after '/'.
 */
export function objectKeyRange(kind: ApiKind, namespace: string | undefined): { from: StoreKey; to: StoreKey } {
  const from = prefixOf(kind, kind.namespaced ? namespace : undefined);
  return { from, to: `${from.slice(0, -1)}0` };
}

/**
 * Returns the marker key that exists while a namespace accepts new objects. Every create in the namespace has this key
 * as a condition, and deleting the namespace removes it.
 */
export function openNamespaceKey(namespace: string): StoreKey {
  return `/kontiki/open-namespaces/${namespace}`;
}

/** Returns the marker key that exists while a Service owns this address. */
export function serviceIpKey(ip: string): StoreKey {
  return `/kontiki/service-ips/${ip}`;
}

/** Returns the marker key that exists while a Service owns this node port. Each protocol has its own ports. */
export function nodePortKey(protocol: string, port: number): StoreKey {
  return `/kontiki/node-ports/${protocol.toLowerCase()}/${port}`;
}

/** Returns the key that is written with every CRD of the group, and deleted with the last one. */
export function crdGroupNamesKey(group: string): StoreKey {
  return `/kontiki/definition-names/${group}`;
}

/** The smallest key after `key`. */
export function keyAfter(key: StoreKey): StoreKey {
  return `${key}\u0000`;
}

export const QUOTA_COUNTERS_PREFIX = '/kontiki/quota/';

/** Returns the key of the counter for one resource's usage in the quota with this uid. */
export function quotaCounterKey(namespace: string, uid: string, resource: string): StoreKey {
  return `${QUOTA_COUNTERS_PREFIX}${namespace}/${uid}/${resource}`;
}

/** The pseudo resource name of the counter that records requests to recount a quota. */
export const QUOTA_RECOUNT_COUNTER_NAME = 'recount';
