/**
 * The certificates that a node signs for itself, using the encrypted trust roots that every server has: when a
 * certificate is due for renewal, and how the next one is issued.
 * Read next: certificates.ts (renews them while the node runs).
 */
import type { Ports } from '#src/base/ports/ports.ts';
import { servingCertificateNames } from '#src/cluster/cluster.ts';
import { memberNameOf, type NodeKeys, writeNodeKeys } from '#src/cluster/identity.ts';
import { decryptTrustBundle } from '#src/cluster/own-key.ts';
import {
  issuePeerCertificate,
  issueServingCertificate,
  NODE_CERTIFICATE_DAYS,
  rootCaCreatedAtMs,
  toPublicTrustBundle,
  TRUST_ROOT_NAMES,
  type TrustBundle,
} from '#src/cluster/pki.ts';
import type { CertificateView } from '#src/cluster/rotation.ts';
import { apiCertificateNamesOf, type NodeIdentity } from '../membership/bootstrap.ts';
import type { NodeConfig } from '../settings/config.ts';
import type { NodeAddresses } from '../network/network-address.ts';

export const DAY_MS = 86_400_000;
/** The tolerated clock skew: clocks that differ by less count as equal. */
const CLOCKS_APART_MS = 5 * 60_000;
const EXTENDED_DAYS = 365;
/**
 * A certificate is renewed when this fraction of its lifetime is left, or slightly earlier (`JITTER`), so that nodes do
 * not all renew at once.
 */
const LEFT = 1 / 3;
const JITTER = 1 / 15;
/**
 * The maximum remaining validity of a certificate, in normal lifetimes. A certificate that expires later was issued by
 * an earlier release, or under a wrong clock.
 */
const LIVES_MAX = 1.5;

export const certificateLifetimeMs = ({ certificates }: Pick<NodeConfig, 'certificates'>): number =>
  certificates === undefined ? NODE_CERTIFICATE_DAYS * DAY_MS : certificates.lifeMinutes * 60_000;

/**
 * Returns the time at which to renew a certificate. The jitter is derived from the fingerprint, so a restart does not
 * change it.
 */
export function certificateRenewalTimeMs(
  { notAfterMs, fingerprint }: { notAfterMs: number; fingerprint: string },
  lifeMs: number,
): number {
  return notAfterMs - lifeMs * (LEFT + JITTER * (parseInt(fingerprint.slice(0, 4), 16) / 0xffff));
}

export interface NodeCertificateContext {
  ports: Pick<Ports, 'clock' | 'crypto' | 'disk' | 'log'>;
  config: NodeConfig;
  own: Pick<NodeIdentity, 'identity' | 'keys'>;
}

/**
 * Decrypts the trust roots. A root that expired while all nodes were off is extended: every node derives the same name
 * and key, so they can connect, and their leader then rotates it.
 */
export async function decryptRootCasExtendingExpired(
  { ports: { crypto, clock }, own: { keys } }: NodeCertificateContext,
  sealed: string,
): Promise<TrustBundle> {
  const trust = await decryptTrustBundle(crypto, keys, sealed);
  for (const root of TRUST_ROOT_NAMES)
    if (crypto.describeCertificate(trust[root].certificatePem).notAfterMs <= clock.wallMs() + DAY_MS)
      trust[root] = await crypto.extendAuthority(trust[root], EXTENDED_DAYS);
  return trust;
}

/**
 * Ensures a valid peer certificate before this node contacts any other. A node that was off for a long time issues
 * itself a new one.
 */
export async function ensureValidPeerCertificate(options: NodeCertificateContext): Promise<void> {
  const { ports, config, own } = options;
  const { crypto, clock } = ports;
  const { peer, sealedTrust } = own.keys;
  if (sealedTrust === undefined || clock.wallMs() < crypto.describeCertificate(peer.certificatePem).notAfterMs) return;
  const trust = await decryptRootCasExtendingExpired(options, sealedTrust);
  const lifeDays = certificateLifetimeMs(config) / DAY_MS;
  own.keys.peer = await issuePeerCertificate(crypto, trust, memberNameOf(own.identity), lifeDays);
  own.keys.trust = toPublicTrustBundle(trust);
  await writeNodeKeys(ports.disk, own.keys);
  ports.log.info('the certificate of this node expired while it was down, and has been renewed');
}

export interface NodeCertificateInfo {
  peer: CertificateView;
  serving: CertificateView;
  /** The names and addresses in the serving certificate. */
  names: string[];
}

export function describeNodeCertificates({
  ports: { crypto },
  config,
  own: { keys },
}: NodeCertificateContext): NodeCertificateInfo {
  const lifeMs = certificateLifetimeMs(config);
  const view = (use: 'peer' | 'serving'): CertificateView => {
    const described = crypto.describeCertificate(keys[use].certificatePem);
    const { commonName: subject, issuerCommonName: authority, notAfterMs } = described;
    return { use, subject, authority, notAfterMs, renewMs: Math.round(certificateRenewalTimeMs(described, lifeMs)) };
  };
  const { dnsNames, ipAddresses } = crypto.describeCertificate(keys.serving.certificatePem);
  return { peer: view('peer'), serving: view('serving'), names: [...dnsNames, ...ipAddresses] };
}

/** Whether a certificate's dates call for renewing it. */
export function isCertificateRenewalDue(
  { notAfterMs, renewMs }: CertificateView,
  { nowMs, lifeMs }: { nowMs: number; lifeMs: number },
): boolean {
  return nowMs >= renewMs || notAfterMs - nowMs > LIVES_MAX * lifeMs;
}

/** Issues new certificates from the given roots to replace those that are due. */
export async function issueDueCertificates(
  {
    ports: { crypto, clock },
    config,
    own: { identity },
    addresses,
    otherNames,
  }: NodeCertificateContext & { addresses: NodeAddresses; otherNames: () => readonly string[] },
  trust: TrustBundle,
  facts: NodeCertificateInfo,
  isNamed: boolean,
): Promise<Partial<Pick<NodeKeys, 'peer' | 'serving'>>> {
  const lifeMs = certificateLifetimeMs(config);
  const nowMs = clock.wallMs();
  const lifeDays = lifeMs / DAY_MS;
  const isToRenew = (view: CertificateView): boolean => {
    const root = crypto.describeCertificate(trust[view.use].certificatePem);
    // If the clock is before the start of the root's validity, the clock is wrong.
    if (nowMs < root.notBeforeMs) return false;
    if (view.authority !== root.commonName) return true;
    // Either this clock or the clock that created the root is wrong. A certificate with an earlier expiry could already
    // be expired for the other nodes.
    if (nowMs < rootCaCreatedAtMs(root) - CLOCKS_APART_MS && nowMs < view.renewMs) return false;
    // If the certificate already expires together with its root CA, a new certificate would expire at the same time, so
    // renewing gains nothing.
    const gainMs = Math.min(nowMs + lifeMs, root.notAfterMs) - view.notAfterMs;
    return isCertificateRenewalDue(view, { nowMs, lifeMs }) && Math.abs(gainMs) > lifeMs * JITTER;
  };
  const leaves: Partial<Pick<NodeKeys, 'peer' | 'serving'>> = {};
  if (isToRenew(facts.peer)) leaves.peer = await issuePeerCertificate(crypto, trust, memberNameOf(identity), lifeDays);
  if (isToRenew(facts.serving) || !isNamed) {
    const host = apiCertificateNamesOf(config);
    const isIp = (name: string): boolean => /^[\d.]+$|:/.test(name);
    const others = [addresses.node, ...otherNames()];
    const names = servingCertificateNames(
      {
        dnsNames: [...host.dnsNames, ...others.filter((name) => !isIp(name))],
        ipAddresses: [...host.ipAddresses, addresses.api.ip, ...others.filter(isIp)],
      },
      identity.ranges.services,
      identity.podCidr,
    );
    leaves.serving = await issueServingCertificate(crypto, trust, config.name, names, lifeDays);
  }
  return leaves;
}
