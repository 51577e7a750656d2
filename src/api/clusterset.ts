/** Services of several clusters (KEP-1645). Each has an ordinary Service in its namespace, which gives it addresses and rules. */
import { sha256, toHex } from '#src/base/sha256.ts';

/** Their names end with it. */
export const CLUSTERSET_ZONE = 'clusterset.local';
/** On an EndpointSlice: the cluster that has these endpoints. */
export const SOURCE_LABEL = 'multicluster.kubernetes.io/source-cluster';
const SUFFIX = '-clusterset';
const NAME_CHARS_MAX = 63;
const HASH_DIGITS = 10;

/** The name of that Service. Long names are cut, with a hash that distinguishes them. */
export function importedName(name: string): string {
  if (name.length + SUFFIX.length <= NAME_CHARS_MAX) return `${name}${SUFFIX}`;
  const hash = toHex(sha256(new TextEncoder().encode(name))).slice(0, HASH_DIGITS);
  return `${name.slice(0, NAME_CHARS_MAX - SUFFIX.length - HASH_DIGITS - 1)}-${hash}${SUFFIX}`;
}

/** The EndpointSlice of such a Service that leads to the relays, and by them to other clusters. */
export const relaySliceName = (service: string): string => `${service}-far`;
