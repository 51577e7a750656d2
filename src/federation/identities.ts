/**
 * As whom other clusters act in this one. They have no rights but those that roles and bindings of this cluster give to these names, so its
 * administrator decides what it accepts, with the means that he knows. Pure.
 */
import { sha256, toHex } from '#src/base/sha256.ts';
import type { ClusterName } from './shared-records.ts';

/** Enough that nobody finds another certificate with the same ones. */
const FINGERPRINT_DIGITS = 32;

export interface Sender {
  user: string;
  groups: string[];
}

/** Every cluster of a federation is in this group. */
export const groupOf = (federationName: string): string => `kontiki:federation:${federationName}`;
/**
 * What a cluster has written, as the cluster that leads the federation relays it: for ordinary workloads, which must continue when their home
 * is lost and can confirm nothing.
 */
export const homeGroupOf = (federationName: string, home: ClusterName, certificatePem: string | undefined): string =>
  `${groupOf(federationName)}:from:${home}:${certificatePem === undefined ? 'unknown' : fingerprintOf(certificatePem)}`;
/** As such they ask for what is to be in a namespace that is not there yet. */
export const newNamespacesGroupOf = (federationName: string): string => `${groupOf(federationName)}:new-namespaces`;
/** The people of all clusters, whatever they ask for. */
export const anyVisitorOf = (federationName: string): string => `${groupOf(federationName)}:any-visitor`;
/** The same, when they ask for what they may do at home. */
export const visitorsGroupOf = (federationName: string): string => `${groupOf(federationName)}:visitors`;

/**
 * A cluster by its certificate, since anybody in a federation may remove a cluster and let another one in under the same name. Without a
 * certificate nobody has rights of his own.
 */
export const userOf = (cluster: ClusterName, certificatePem: string | undefined): string =>
  `kontiki:cluster:${cluster}:${certificatePem === undefined ? 'unknown' : fingerprintOf(certificatePem)}`;

/**
 * The people of a cluster, when they look into this one. What their cluster may send is judged by what it does; what they ask for is not, so
 * they have no part in its rights.
 */
export const visitorOf = (cluster: ClusterName, certificatePem: string | undefined): string =>
  userOf(cluster, certificatePem).replace('cluster', 'visitor');

/** `CLUSTER:FINGERPRINT`: a cluster that joins again under its name is another author. */
export type Author = string;

export const authorOf = (cluster: ClusterName, certificatePem: string | undefined): Author =>
  `${cluster}:${certificatePem === undefined ? 'unknown' : fingerprintOf(certificatePem)}`;

export const clusterOfAuthor = (author: Author): ClusterName => author.split(':', 1)[0]!;

const fingerprintOf = (certificatePem: string): string =>
  toHex(sha256(new TextEncoder().encode(certificatePem.trim()))).slice(0, FINGERPRINT_DIGITS);

/** The same subject, when its cluster has another certificate. */
export const knownBy = (subject: string, certificatePem: string): string =>
  subject.replace(/[^:]*$/u, fingerprintOf(certificatePem));

const ONE = /^kontiki:(?:cluster|visitor|federation:[^:]+:from):([^:]+):/u;

/** The cluster that a user or group stands for; undefined: it is for others, or for all. */
export const clusterOf = (subject: string): ClusterName | undefined => ONE.exec(subject)?.[1];
