/**
 * Names for multi-cluster Services (KEP-1645). Each is backed by an ordinary Service in its namespace, which provides
 * its addresses and proxy rules.
 */
import { sha256, toHex } from '#src/base/sha256.ts';

/** The DNS suffix of multi-cluster Services. */
export const CLUSTERSET_ZONE = 'clusterset.local';
/** The EndpointSlice label that names the cluster in which the endpoints are. */
export const SOURCE_CLUSTER_LABEL = 'multicluster.kubernetes.io/source-cluster';
const SUFFIX = '-clusterset';
const NAME_CHARS_MAX = 63;
const HASH_DIGITS = 10;

/**
 * Returns the name of the ordinary Service that backs a multi-cluster Service. Long names are truncated and made unique
 * with a hash.
 */
export function importedServiceName(name: string): string {
  if (name.length + SUFFIX.length <= NAME_CHARS_MAX) return `${name}${SUFFIX}`;
  const hash = toHex(sha256(new TextEncoder().encode(name))).slice(0, HASH_DIGITS);
  return `${name.slice(0, NAME_CHARS_MAX - SUFFIX.length - HASH_DIGITS - 1)}-${hash}${SUFFIX}`;
}

/**
 * Returns the name of the EndpointSlice that points to the relays, which forward a multi-cluster Service's traffic to
 * other clusters.
 */
export const relayEndpointSliceName = (service: string): string => `${service}-far`;
