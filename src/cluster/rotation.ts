/**
 * How a trust root is replaced while everything runs. First all nodes learn to trust the next one; then it signs, and all
 * certificates are renewed; at last the former one is not trusted any more. Each state is in the sealed record of the roots, so
 * that any leader can resume from it. Pure but for the making of keys and certificates.
 * Read next: rotator.ts (takes the steps).
 */
import type { Crypto } from '#src/base/ports/crypto.ts';
import { Fault } from '#src/base/fault.ts';
import { hasSurelyPassed, isDueAgain, type ClockReading } from '#src/base/stored-time.ts';
import { hashOf } from './join.ts';
import { madeMsOf, createSuccessor, ROOTS, type Root, type Trust, type TrustName } from './pki.ts';

/** Earlier keys of ServiceAccount tokens that are still accepted. */
const FORMER_ACCOUNTS_MAX = 8;
/** Authorities that are remembered when nobody trusts them any more. */
const ENDED_MAX = 20;
/** Clients outside of the nodes, such as aggregated API servers, read the next root in this time. */
export const SPREAD_MS = 10_000;
/** A root is replaced without being asked when this part of its life is left. */
const LIFE_LEFT = 1 / 3;

/** One certificate of a node. */
export interface CertificateView {
  use: 'peer' | 'serving';
  subject: string;
  /** The name of the authority that has signed it. */
  authority: string;
  notAfterMs: number;
  /** When the node renews it. */
  renewMs: number;
}

/** What a node reports of its certificates. Programs of earlier releases report nothing. */
export interface CertificateReport {
  /** Names of the authorities, and ids of the keys, that the node trusts. */
  trusts: string[];
  certificates: CertificateView[];
  /** The id of the cluster's next own key, when the node has written that down. */
  nextKey?: string;
}

/** What depends on a rotation. */
export interface RotationFacts extends ClockReading {
  /** The clock has not jumped since this node started. */
  isSteadySinceStart?: boolean;
  /** The names of all nodes that are members. */
  nodes: readonly string[];
  /** Those of agents, which have certificates for links only. */
  agents: readonly string[];
  reports: ReadonlyMap<string, CertificateReport>;
  /** Human-readable names of what works only with this authority: kubeconfigs, and Pods that started when there was no other. */
  dependents: (root: Root, authority: string) => string[];
}

export const authorityName = (crypto: Crypto, pem: string): string => crypto.describeCertificate(pem).commonName;

/** Faults: CLUSTER_ROTATING. */
export async function beginRotation(crypto: Crypto, trust: Trust, name: TrustName, nowMs: number): Promise<Trust> {
  const running = trust.rotations?.[name];
  if (running !== undefined) {
    const former = running.state === 'signing' ? `; finish it first: 'kontiki certs rotate ${name} --finish'` : '';
    throw new Fault('CLUSTER_ROTATING', `${name} is already being rotated${former}`, 'never');
  }
  const started = { state: 'spreading', sinceMs: nowMs } as const;
  const rotations =
    name === 'serviceAccount'
      ? { ...trust.rotations, serviceAccount: { ...started, next: await crypto.generateKeyPair() } }
      : { ...trust.rotations, [name]: { ...started, next: await createSuccessor(crypto, trust, name) } };
  return { ...trust, rotations };
}

/** The next one signs from now on. */
export async function signWithNext(crypto: Crypto, trust: Trust, name: TrustName, nowMs: number): Promise<Trust> {
  const { [name]: running, ...rotations } = trust.rotations ?? {};
  if (running?.state !== 'spreading') return trust;
  if (name === 'serviceAccount') {
    const { publicKeyPem } = trust.serviceAccount;
    const formerAccounts = [publicKeyPem, ...(trust.formerAccounts ?? [])].slice(0, FORMER_ACCOUNTS_MAX);
    return { ...trust, serviceAccount: trust.rotations!.serviceAccount!.next, rotations, formerAccounts };
  }
  const next = running.next as Trust[Root];
  const signing = {
    state: 'signing',
    sinceMs: nowMs,
    former: trust[name].certificatePem,
    crossed: await crypto.crossSign(trust[name], next.certificatePem),
  } as const;
  return { ...trust, [name]: next, rotations: { ...rotations, [name]: signing } };
}

/** The former one is not trusted any more. */
export function distrustFormer(crypto: Crypto, trust: Trust, name: TrustName): Trust {
  if (name === 'serviceAccount') return { ...trust, formerAccounts: [] };
  const { [name]: running, ...rotations } = trust.rotations ?? {};
  if (running?.state !== 'signing') return trust;
  const ended = [hashOf(crypto, running.former), ...(trust.ended ?? [])].slice(0, ENDED_MAX);
  return { ...trust, rotations, ended };
}

export type Step = { step: 'begin' | 'sign' | 'distrust' } | { waitsFor: string[] };
const NOTHING: Step = { waitsFor: [] };

/** What may happen next with this root, or what it waits for. `isFinal`: kubeconfigs are not waited for. */
export function nextStep(
  crypto: Crypto,
  trust: Trust,
  name: TrustName,
  facts: RotationFacts & { isFinal?: boolean },
): Step {
  const running = trust.rotations?.[name];
  if (running === undefined)
    return name !== 'serviceAccount' && isOld(crypto, trust, name, facts) ? { step: 'begin' } : NOTHING;
  const nodes = name === 'peer' ? [...facts.nodes, ...facts.agents] : facts.nodes;
  const reportOf = (node: string): CertificateReport | undefined => facts.reports.get(node);
  if (running.state === 'spreading') {
    const { next } = running;
    const id =
      'certificatePem' in next
        ? authorityName(crypto, next.certificatePem)
        : crypto.describePublicKey(next.publicKeyPem).keyId;
    const lacking = nodes.filter((node) => reportOf(node)?.trusts.includes(id) !== true);
    if (lacking.length > 0) return { waitsFor: lacking.map((node) => troubleOf(node, reportOf(node))) };
    return isDueAgain(running.sinceMs, SPREAD_MS, facts.nowMs) ? { step: 'sign' } : { waitsFor: ['a few seconds'] };
  }
  const root = name as Root;
  const former = authorityName(crypto, running.former);
  const isOver = crypto.describeCertificate(running.former).notAfterMs <= facts.nowMs;
  const unrenewed = nodes.filter(
    (node) => reportOf(node)?.certificates.every(({ authority }) => authority !== former) !== true,
  );
  const dependents = isOver || facts.isFinal === true ? [] : facts.dependents(root, former);
  if (unrenewed.length === 0 && dependents.length === 0) return { step: 'distrust' };
  return {
    waitsFor: [...unrenewed.map((node) => troubleOf(node, reportOf(node))), ...dependents],
  };
}

export const troubleOf = (node: string, report: CertificateReport | undefined): string =>
  report === undefined ? `node ${node}, which is off or has an earlier release` : `node ${node}`;

/** When a root is replaced without being asked. */
export const renewalOfRoot = (root: { notBeforeMs: number; notAfterMs: number }): number =>
  root.notAfterMs - LIFE_LEFT * (root.notAfterMs - madeMsOf(root));

/**
 * A root that is made while the clock is years ahead would not be valid after its correction. But one that had expired when the
 * node started cannot wait until the clock is believed: no client can connect meanwhile.
 */
function isOld(crypto: Crypto, trust: Trust, root: Root, now: RotationFacts): boolean {
  const certificate = crypto.describeCertificate(trust[root].certificatePem);
  const hasExpired = now.isSteadySinceStart === true && certificate.notAfterMs <= now.nowMs;
  return hasExpired || hasSurelyPassed(renewalOfRoot(certificate), now);
}

/** Whether anything is being replaced. */
export const isRotating = ({ rotations }: Trust): boolean =>
  rotations !== undefined && [...ROOTS, 'serviceAccount' as const].some((name) => rotations[name] !== undefined);
