/**
 * The steps for rotating a trust root without downtime. First all nodes learn to trust the next root. Then it starts
 * signing, and all certificates are renewed. Finally the former root is distrusted. Each state is stored in the
 * encrypted record of the roots, so that any leader can resume from it. Pure, except for generating keys and
 * certificates.
 * Read next: rotator.ts (carries out the steps).
 */
import type { Crypto } from '#src/base/ports/crypto.ts';
import { KontikiError } from '#src/base/errors.ts';
import { hasExpiredOnTrustedClock, isPeriodicWorkDue, type ClockReading } from '#src/base/stored-time.ts';
import { sha256HexOfText } from './join.ts';
import {
  rootCaCreatedAtMs,
  createNextRootCa,
  TRUST_ROOT_NAMES,
  type TrustRootName,
  type TrustBundle,
  type TrustBundleEntryName,
} from './pki.ts';

/** The maximum number of earlier ServiceAccount token keys that are still accepted. */
const FORMER_ACCOUNTS_MAX = 8;
/** The maximum number of distrusted CAs that are remembered. */
const ENDED_MAX = 20;
/** The time that clients outside the nodes, such as aggregated API servers, are given to read the next root. */
export const ROOT_CA_PROPAGATION_MS = 10_000;
/** A root is rotated automatically when this fraction of its lifetime is left. */
const LIFE_LEFT = 1 / 3;

/** One certificate of a node. */
export interface CertificateView {
  use: 'peer' | 'serving';
  subject: string;
  /** The name of the CA that signed the certificate. */
  authority: string;
  notAfterMs: number;
  /** The time at which the node will renew the certificate. */
  renewMs: number;
}

/** A node's report about its certificates. Earlier releases send none. */
export interface CertificateReport {
  /** The names of the CAs and the ids of the keys that the node trusts. */
  trusts: string[];
  certificates: CertificateView[];
  /** The id of the next cluster key, once the node has stored that key. */
  nextKey?: string;
}

/** The cluster state that decides whether a rotation can take its next step. */
export interface CaRotationInputs extends ClockReading {
  /** The clock has not jumped since this node started. */
  isSteadySinceStart?: boolean;
  /** The names of all nodes that are members. */
  nodes: readonly string[];
  /** The names of the agents, which have certificates only for peer links. */
  agents: readonly string[];
  reports: ReadonlyMap<string, CertificateReport>;
  /**
   * Returns human-readable names of everything that works only with this CA: kubeconfigs, and Pods that started when it
   * was the only trusted CA.
   */
  dependents: (root: TrustRootName, authority: string) => string[];
}

export const caCommonNameOf = (crypto: Crypto, pem: string): string => crypto.describeCertificate(pem).commonName;

/** Starts a rotation by generating the next root or key. @throws CLUSTER_ROTATING. */
export async function beginCaRotation(
  crypto: Crypto,
  trust: TrustBundle,
  name: TrustBundleEntryName,
  nowMs: number,
): Promise<TrustBundle> {
  const running = trust.rotations?.[name];
  if (running !== undefined) {
    const former = running.state === 'signing' ? `; finish it first: 'kontiki certs rotate ${name} --finish'` : '';
    throw new KontikiError('CLUSTER_ROTATING', `${name} is already being rotated${former}`, 'never');
  }
  const started = { state: 'spreading', sinceMs: nowMs } as const;
  const rotations =
    name === 'serviceAccount'
      ? { ...trust.rotations, serviceAccount: { ...started, next: await crypto.generateKeyPair() } }
      : { ...trust.rotations, [name]: { ...started, next: await createNextRootCa(crypto, trust, name) } };
  return { ...trust, rotations };
}

/** Makes the next root CA the signing CA. */
export async function switchSigningToNextCa(
  crypto: Crypto,
  trust: TrustBundle,
  name: TrustBundleEntryName,
  nowMs: number,
): Promise<TrustBundle> {
  const { [name]: running, ...rotations } = trust.rotations ?? {};
  if (running?.state !== 'spreading') return trust;
  if (name === 'serviceAccount') {
    const { publicKeyPem } = trust.serviceAccount;
    const formerAccounts = [publicKeyPem, ...(trust.formerAccounts ?? [])].slice(0, FORMER_ACCOUNTS_MAX);
    return { ...trust, serviceAccount: trust.rotations!.serviceAccount!.next, rotations, formerAccounts };
  }
  const next = running.next as TrustBundle[TrustRootName];
  const signing = {
    state: 'signing',
    sinceMs: nowMs,
    former: trust[name].certificatePem,
    crossed: await crypto.crossSign(trust[name], next.certificatePem),
  } as const;
  return { ...trust, [name]: next, rotations: { ...rotations, [name]: signing } };
}

/** Stops trusting the former root. */
export function distrustFormerCa(crypto: Crypto, trust: TrustBundle, name: TrustBundleEntryName): TrustBundle {
  if (name === 'serviceAccount') return { ...trust, formerAccounts: [] };
  const { [name]: running, ...rotations } = trust.rotations ?? {};
  if (running?.state !== 'signing') return trust;
  const ended = [sha256HexOfText(crypto, running.former), ...(trust.ended ?? [])].slice(0, ENDED_MAX);
  return { ...trust, rotations, ended };
}

export type CaRotationStep = { step: 'begin' | 'sign' | 'distrust' } | { waitsFor: string[] };
const NOTHING: CaRotationStep = { waitsFor: [] };

/**
 * Returns the next step of a root's rotation, or what it is waiting for. With `isFinal`, it does not wait for
 * kubeconfigs.
 */
export function nextCaRotationStep(
  crypto: Crypto,
  trust: TrustBundle,
  name: TrustBundleEntryName,
  facts: CaRotationInputs & { isFinal?: boolean },
): CaRotationStep {
  const running = trust.rotations?.[name];
  if (running === undefined)
    return name !== 'serviceAccount' && isOld(crypto, trust, name, facts) ? { step: 'begin' } : NOTHING;
  const nodes = name === 'peer' ? [...facts.nodes, ...facts.agents] : facts.nodes;
  const reportOf = (node: string): CertificateReport | undefined => facts.reports.get(node);
  if (running.state === 'spreading') {
    const { next } = running;
    const id =
      'certificatePem' in next
        ? caCommonNameOf(crypto, next.certificatePem)
        : crypto.describePublicKey(next.publicKeyPem).keyId;
    const lacking = nodes.filter((node) => reportOf(node)?.trusts.includes(id) !== true);
    if (lacking.length > 0)
      return { waitsFor: lacking.map((node) => describeNodeBlockingRotation(node, reportOf(node))) };
    return isPeriodicWorkDue(running.sinceMs, ROOT_CA_PROPAGATION_MS, facts.nowMs)
      ? { step: 'sign' }
      : { waitsFor: ['a few seconds'] };
  }
  const root = name as TrustRootName;
  const former = caCommonNameOf(crypto, running.former);
  const isOver = crypto.describeCertificate(running.former).notAfterMs <= facts.nowMs;
  const unrenewed = nodes.filter(
    (node) => reportOf(node)?.certificates.every(({ authority }) => authority !== former) !== true,
  );
  const dependents = isOver || facts.isFinal === true ? [] : facts.dependents(root, former);
  if (unrenewed.length === 0 && dependents.length === 0) return { step: 'distrust' };
  return {
    waitsFor: [...unrenewed.map((node) => describeNodeBlockingRotation(node, reportOf(node))), ...dependents],
  };
}

export const describeNodeBlockingRotation = (node: string, report: CertificateReport | undefined): string =>
  report === undefined ? `node ${node}, which is off or has an earlier release` : `node ${node}`;

/** Returns the time at which a root is rotated automatically. */
export const rootCaRenewalTime = (root: { notBeforeMs: number; notAfterMs: number }): number =>
  root.notAfterMs - LIFE_LEFT * (root.notAfterMs - rootCaCreatedAtMs(root));

/**
 * Whether a root is due for automatic rotation. This normally needs a trusted clock, because a root created while the
 * clock is years ahead would be invalid after the correction. But a root that had already expired when the node started
 * cannot wait, since no client can connect in the meantime.
 */
function isOld(crypto: Crypto, trust: TrustBundle, root: TrustRootName, now: CaRotationInputs): boolean {
  const certificate = crypto.describeCertificate(trust[root].certificatePem);
  const hasExpired = now.isSteadySinceStart === true && certificate.notAfterMs <= now.nowMs;
  return hasExpired || hasExpiredOnTrustedClock(rootCaRenewalTime(certificate), now);
}

/** Whether any trust root or the ServiceAccount key is being rotated. */
export const isTrustRotationInProgress = ({ rotations }: TrustBundle): boolean =>
  rotations !== undefined &&
  [...TRUST_ROOT_NAMES, 'serviceAccount' as const].some((name) => rotations[name] !== undefined);
