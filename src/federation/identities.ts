/**
 * The user and group names under which other clusters act in this one. They have only the permissions that this
 * cluster's RBAC grants to these names, so its administrator decides what it accepts with ordinary roles and bindings.
 * Pure.
 */
import { sha256, toHex } from '#src/base/sha256.ts';
import type { ClusterName } from './shared-records.ts';

/**
 * The number of hex digits of a certificate fingerprint, enough to make finding a second certificate with the same
 * digits infeasible.
 */
const FINGERPRINT_DIGITS = 32;

export interface RemoteClusterIdentity {
  user: string;
  groups: string[];
}

/** The group that contains every cluster of a federation. */
export const federationGroupName = (federationName: string): string => `kontiki:federation:${federationName}`;
/**
 * The RBAC group under which objects written by the owner cluster `home` are authorized when the federation's leader
 * relays them. It is used for ordinary workloads, which must keep running when their owner cluster is down and cannot
 * confirm anything.
 */
export const ownerClusterGroupName = (
  federationName: string,
  home: ClusterName,
  certificatePem: string | undefined,
): string =>
  `${federationGroupName(federationName)}:from:${home}:${certificatePem === undefined ? 'unknown' : fingerprintOf(certificatePem)}`;
/** The group that is authorized for objects in a namespace that does not exist yet. */
export const newNamespacesGroupName = (federationName: string): string =>
  `${federationGroupName(federationName)}:new-namespaces`;
/** The RBAC group of users from other clusters. Every request that they proxy to this cluster has this group. */
export const anyRemoteUserGroupName = (federationName: string): string =>
  `${federationGroupName(federationName)}:any-visitor`;
/** Like `anyRemoteUserGroupName`, but a request has this group only if the user's own cluster allows that request. */
export const remoteUsersGroupName = (federationName: string): string =>
  `${federationGroupName(federationName)}:visitors`;

/**
 * The user name of another cluster. It includes the certificate's fingerprint, because any member may remove a cluster
 * and admit a different one under the same name. A cluster without a certificate has no permissions of its own.
 */
export const clusterUserName = (cluster: ClusterName, certificatePem: string | undefined): string =>
  `kontiki:cluster:${cluster}:${certificatePem === undefined ? 'unknown' : fingerprintOf(certificatePem)}`;

/**
 * The user name under which another cluster's users act in this cluster. They do not inherit their cluster's
 * permissions, because the content of a cluster's objects is checked, but that of its users' requests is not.
 */
export const remoteUserName = (cluster: ClusterName, certificatePem: string | undefined): string =>
  clusterUserName(cluster, certificatePem).replace('cluster', 'visitor');

/**
 * The identity of a cluster as the author of records, in the form `CLUSTER:FINGERPRINT`. A cluster that rejoins under
 * the same name is a different author.
 */
export type ClusterAuthorId = string;

export const clusterAuthorId = (cluster: ClusterName, certificatePem: string | undefined): ClusterAuthorId =>
  `${cluster}:${certificatePem === undefined ? 'unknown' : fingerprintOf(certificatePem)}`;

export const clusterOfAuthorId = (author: ClusterAuthorId): ClusterName => author.split(':', 1)[0]!;

const fingerprintOf = (certificatePem: string): string =>
  toHex(sha256(new TextEncoder().encode(certificatePem.trim()))).slice(0, FINGERPRINT_DIGITS);

/** Replaces the fingerprint in an RBAC subject name with that of the cluster's new certificate. */
export const withCertificateFingerprint = (subject: string, certificatePem: string): string =>
  subject.replace(/[^:]*$/u, fingerprintOf(certificatePem));

const ONE = /^kontiki:(?:cluster|visitor|federation:[^:]+:from):([^:]+):/u;

/** The cluster that a user or group name refers to; undefined for unrelated subjects and for groups of all clusters. */
export const clusterOfRbacSubject = (subject: string): ClusterName | undefined => ONE.exec(subject)?.[1];
