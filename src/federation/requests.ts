/** The requests that clusters exchange during a join, and their validation. */
import { KontikiError } from '#src/base/errors.ts';
import { quoteReceivedValue } from '#src/cluster/join.ts';
import type { PeerClusters } from './own-records.ts';
import type { ClusterLocation, ClusterName } from './shared-records.ts';

/**
 * The version of the federation protocol. It is incremented when clusters with an older version become incompatible.
 */
export const FEDERATION_PROTOCOL_VERSION = 1;
const LABELS_MAX = 32;
const ADDRESSES_MAX = 16;
const TEXT_MAX = 253;
const PEM_MAX = 8192;
const CLUSTER_NAME = /^[a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?$/;
const ADDRESS = /^[\w.-]{1,253}:(\d{1,5})$/;

export interface FederationJoinRequest {
  protocol: number;
  secret: string;
  cluster: ClusterName;
  certificatePem: string;
  addresses: string[];
  place: ClusterLocation;
  release: string;
  isWitness: boolean;
  /** The joining cluster's wall-clock time. */
  nowMs: number;
}

export interface FederationJoinResponse {
  federationId: string;
  federationName: string;
  member: string;
  others: PeerClusters;
}

function bad(field: string, value: unknown, want: string): never {
  throw new KontikiError('FEDERATION_REQUEST', `${field} is ${quoteReceivedValue(value)}; it must be ${want}`, 'never');
}

/** Validates a cluster or federation name. @throws FEDERATION_REQUEST. */
export function validateClusterName(value: unknown, field: string): string {
  if (typeof value === 'string' && CLUSTER_NAME.test(value)) return value;
  return bad(field, value, 'a DNS-1123 label: lower-case letters, digits and -, at most 63 characters');
}

export function validateClusterAddresses(value: unknown): string[] {
  const isAddress = (one: unknown): boolean => {
    const port = typeof one === 'string' ? Number(ADDRESS.exec(one)?.[1]) : NaN;
    return port >= 1 && port <= 65_535;
  };
  if (!Array.isArray(value) || value.length > ADDRESSES_MAX)
    return bad('addresses', value, `up to ${ADDRESSES_MAX} addresses`);
  for (const one of value) if (!isAddress(one)) bad('address', one, 'HOST:PORT');
  return value as string[];
}

/** Validates region, zone and labels; absent fields stay absent. */
export function validateClusterTopology(input: unknown): ClusterLocation {
  const { region, zone, labels } = (input ?? {}) as Record<string, unknown>;
  const place: ClusterLocation = {};
  for (const [field, value] of Object.entries({ region, zone })) {
    if (value === undefined) continue;
    if (typeof value !== 'string' || !/^[\w.-]{1,63}$/.test(value))
      bad(field, value, 'a name of up to 63 letters, digits, - _ and .');
    place[field as 'region' | 'zone'] = value as string;
  }
  if (labels === undefined) return place;
  if (typeof labels !== 'object' || labels === null || Object.keys(labels).length > LABELS_MAX)
    return bad('labels', labels, `up to ${LABELS_MAX} labels`);
  for (const [key, value] of Object.entries(labels))
    if (typeof value !== 'string' || value.length > 63 || key.length > TEXT_MAX || !/^[\w./-]+$/.test(key))
      bad(`label ${key.slice(0, 63)}`, value, 'KEY=VALUE as labels of Kubernetes are');
  return { ...place, labels: labels as Record<string, string> };
}

/** Parses and validates a join request. @throws FEDERATION_REQUEST, FEDERATION_VERSION. */
export function parseFederationJoinRequest(body: unknown): FederationJoinRequest {
  const given = (body ?? {}) as Partial<Record<keyof FederationJoinRequest, unknown>>;
  if (given.protocol !== FEDERATION_PROTOCOL_VERSION) {
    const message = `the cluster that wants to join speaks version ${typeof given.protocol === 'number' ? given.protocol : 'none'} of the federation's protocol, and this one ${FEDERATION_PROTOCOL_VERSION}; upgrade the older one`;
    throw new KontikiError('FEDERATION_VERSION', message, 'never');
  }
  const { secret, certificatePem, release, isWitness, nowMs } = given;
  if (typeof secret !== 'string' || secret.length > TEXT_MAX) bad('secret', typeof secret, 'text');
  if (
    typeof certificatePem !== 'string' ||
    certificatePem.length > PEM_MAX ||
    !certificatePem.startsWith('-----BEGIN CERT')
  )
    bad('certificatePem', typeof certificatePem, 'a certificate');
  if (typeof release !== 'string' || release.length > TEXT_MAX) bad('release', release, 'text');
  if (typeof isWitness !== 'boolean') bad('isWitness', isWitness, 'true or false');
  if (typeof nowMs !== 'number' || !Number.isFinite(nowMs)) bad('nowMs', nowMs, 'a time');
  return {
    protocol: FEDERATION_PROTOCOL_VERSION,
    secret: secret as string,
    cluster: validateClusterName(given.cluster, 'the name of the cluster'),
    certificatePem: certificatePem as string,
    addresses: validateClusterAddresses(given.addresses),
    place: validateClusterTopology(given.place),
    release: release as string,
    isWitness: isWitness as boolean,
    nowMs: nowMs as number,
  };
}
