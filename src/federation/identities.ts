/**
 * The users and groups as which other clusters act in this one. They have only the permissions that this cluster's RBAC
 * grants to these names, so its administrator decides what it accepts with ordinary roles and bindings. Pure.
 */
import { sha256, toHex } from '#src/base/sha256.ts';
import type { ClusterName } from './shared-records.ts';

/** Enough to make a second certificate with the same digits infeasible. */
const FINGERPRINT_DIGITS = 32;

export interface Sender {
  user: string;
  groups: string[];
}

/** Every cluster of a federation is in this group. */
export const groupOf = (federationName: string): string => `kontiki:federation:${federationName}`;
/**
 * The group for what a cluster wrote, as relayed by the federation's leader. It is for ordinary workloads, which must
 * continue when their home is lost and cannot confirm anything.
 */
export const homeGroupOf = (federationName: string, home: ClusterName, certificatePem: string | undefined): string =>
  `${groupOf(federationName)}:from:${home}:${certificatePem === undefined ? 'unknown' : fingerprintOf(certificatePem)}`;
/** The group that is authorized for objects in a namespace that does not exist yet. */
export const newNamespacesGroupOf = (federationName: string): string => `${groupOf(federationName)}:new-namespaces`;
/** The users of all clusters, for any request. */
export const anyVisitorOf = (federationName: string): string => `${groupOf(federationName)}:any-visitor`;
/** The same users, for requests that their own cluster allows. */
export const visitorsGroupOf = (federationName: string): string => `${groupOf(federationName)}:visitors`;

/**
 * Identifies a cluster by its certificate, since any member may remove a cluster and admit another under the same name. A
 * cluster without a certificate has no permissions of its own.
 */
export const userOf = (cluster: ClusterName, certificatePem: string | undefined): string =>
  `kontiki:cluster:${cluster}:${certificatePem === undefined ? 'unknown' : fingerprintOf(certificatePem)}`;

/**
 * The users of a cluster, when they access this one. They do not inherit their cluster's permissions: its objects are checked
 * for what they do, but their requests are not.
 */
export const visitorOf = (cluster: ClusterName, certificatePem: string | undefined): string =>
  userOf(cluster, certificatePem).replace('cluster', 'visitor');

/** `CLUSTER:FINGERPRINT`: a cluster that rejoins under its name is a different author. */
export type Author = string;

export const authorOf = (cluster: ClusterName, certificatePem: string | undefined): Author =>
  `${cluster}:${certificatePem === undefined ? 'unknown' : fingerprintOf(certificatePem)}`;

export const clusterOfAuthor = (author: Author): ClusterName => author.split(':', 1)[0]!;

const fingerprintOf = (certificatePem: string): string =>
  toHex(sha256(new TextEncoder().encode(certificatePem.trim()))).slice(0, FINGERPRINT_DIGITS);

/** The same subject with its cluster's new certificate. */
export const knownBy = (subject: string, certificatePem: string): string =>
  subject.replace(/[^:]*$/u, fingerprintOf(certificatePem));

const ONE = /^kontiki:(?:cluster|visitor|federation:[^:]+:from):([^:]+):/u;

/** The cluster that a user or group stands for; undefined for other subjects, and for those of all clusters. */
export const clusterOf = (subject: string): ClusterName | undefined => ONE.exec(subject)?.[1];
