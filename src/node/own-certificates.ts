/**
 * The certificates that a node signs for itself, with the sealed trust roots that each server node has: when one is due, and how the
 * next is made.
 * Read next: certificates.ts (does it while the node runs).
 */
import type { Ports } from '#src/base/ports/ports.ts';
import { servingNames } from '#src/cluster/cluster.ts';
import { type Keys, memberNameOf, writeKeys } from '#src/cluster/identity.ts';
import { openOwnTrust } from '#src/cluster/own-key.ts';
import { issuePeer, issueServing, madeMsOf, NODE_DAYS, publicTrust, ROOTS, type Trust } from '#src/cluster/pki.ts';
import type { CertificateView } from '#src/cluster/rotation.ts';
import { addressesOf, type NodeIdentity } from './bootstrap.ts';
import type { NodeConfig } from './config.ts';
import type { NodeAddresses } from './network-address.ts';

export const DAY_MS = 86_400_000;
/** Clocks that differ by less count as the same. */
const CLOCKS_APART_MS = 5 * 60_000;
const EXTENDED_DAYS = 365;
/** A certificate is renewed when this part of its life is left, and a little earlier, so that nodes do not all do it at once. */
const LEFT = 1 / 3;
const JITTER = 1 / 15;
/** One that ends later than this many lives from now was made by an earlier release, or by a clock that was wrong. */
const LIVES_MAX = 1.5;

export const lifeMsOf = ({ certificates }: Pick<NodeConfig, 'certificates'>): number =>
  certificates === undefined ? NODE_DAYS * DAY_MS : certificates.lifeMinutes * 60_000;

/** When a certificate is to be renewed. The fingerprint makes the jitter, so that a restart changes nothing. */
export function renewalOf(
  { notAfterMs, fingerprint }: { notAfterMs: number; fingerprint: string },
  lifeMs: number,
): number {
  return notAfterMs - lifeMs * (LEFT + JITTER * (parseInt(fingerprint.slice(0, 4), 16) / 0xffff));
}

export interface Own {
  ports: Pick<Ports, 'clock' | 'crypto' | 'disk' | 'log'>;
  config: NodeConfig;
  own: Pick<NodeIdentity, 'identity' | 'keys'>;
}

/**
 * The trust roots. One that expired while all nodes were off is extended: each node derives the same name and key, so that
 * they can connect, and their leader then replaces it.
 */
export async function openOwn({ ports: { crypto, clock }, own: { keys } }: Own, sealed: string): Promise<Trust> {
  const trust = await openOwnTrust(crypto, keys, sealed);
  for (const root of ROOTS)
    if (crypto.describeCertificate(trust[root].certificatePem).notAfterMs <= clock.wallMs() + DAY_MS)
      trust[root] = await crypto.extendAuthority(trust[root], EXTENDED_DAYS);
  return trust;
}

/** Before this node talks to any other: one that was off for long makes itself a new certificate for its links. */
export async function requireValidPeer(options: Own): Promise<void> {
  const { ports, config, own } = options;
  const { crypto, clock } = ports;
  const { peer, sealedTrust } = own.keys;
  if (sealedTrust === undefined || clock.wallMs() < crypto.describeCertificate(peer.certificatePem).notAfterMs) return;
  const trust = await openOwn(options, sealedTrust);
  const lifeDays = lifeMsOf(config) / DAY_MS;
  own.keys.peer = await issuePeer(crypto, trust, memberNameOf(own.identity), lifeDays);
  own.keys.trust = publicTrust(trust);
  await writeKeys(ports.disk, own.keys);
  ports.log.info('the certificate of this node expired while it was down, and has been renewed');
}

export interface Facts {
  peer: CertificateView;
  serving: CertificateView;
  /** The names and addresses in the serving certificate. */
  names: string[];
}

export function factsOf({ ports: { crypto }, config, own: { keys } }: Own): Facts {
  const lifeMs = lifeMsOf(config);
  const view = (use: 'peer' | 'serving'): CertificateView => {
    const described = crypto.describeCertificate(keys[use].certificatePem);
    const { commonName: subject, issuerCommonName: authority, notAfterMs } = described;
    return { use, subject, authority, notAfterMs, renewMs: Math.round(renewalOf(described, lifeMs)) };
  };
  const { dnsNames, ipAddresses } = crypto.describeCertificate(keys.serving.certificatePem);
  return { peer: view('peer'), serving: view('serving'), names: [...dnsNames, ...ipAddresses] };
}

/** Whether another certificate is wanted, as far as its dates say. */
export function isDue(
  { notAfterMs, renewMs }: CertificateView,
  { nowMs, lifeMs }: { nowMs: number; lifeMs: number },
): boolean {
  return nowMs >= renewMs || notAfterMs - nowMs > LIVES_MAX * lifeMs;
}

/** The certificates that these roots make for this node in the place of those that are due. */
export async function issueDue(
  {
    ports: { crypto, clock },
    config,
    own: { identity },
    addresses,
    otherNames,
  }: Own & { addresses: NodeAddresses; otherNames: () => readonly string[] },
  trust: Trust,
  facts: Facts,
  isNamed: boolean,
): Promise<Partial<Pick<Keys, 'peer' | 'serving'>>> {
  const lifeMs = lifeMsOf(config);
  const nowMs = clock.wallMs();
  const lifeDays = lifeMs / DAY_MS;
  const isToRenew = (view: CertificateView): boolean => {
    const root = crypto.describeCertificate(trust[view.use].certificatePem);
    // A clock that is before the root's beginning is wrong.
    if (nowMs < root.notBeforeMs) return false;
    if (view.authority !== root.commonName) return true;
    // This clock, or that which made the root, is wrong. A certificate that ends earlier may have expired for the others.
    if (nowMs < madeMsOf(root) - CLOCKS_APART_MS && nowMs < view.renewMs) return false;
    // One that ends with its root would end at the same time again.
    const gainMs = Math.min(nowMs + lifeMs, root.notAfterMs) - view.notAfterMs;
    return isDue(view, { nowMs, lifeMs }) && Math.abs(gainMs) > lifeMs * JITTER;
  };
  const leaves: Partial<Pick<Keys, 'peer' | 'serving'>> = {};
  if (isToRenew(facts.peer)) leaves.peer = await issuePeer(crypto, trust, memberNameOf(identity), lifeDays);
  if (isToRenew(facts.serving) || !isNamed) {
    const host = addressesOf(config);
    const isIp = (name: string): boolean => /^[\d.]+$|:/.test(name);
    const others = [addresses.node, ...otherNames()];
    const names = servingNames(
      {
        dnsNames: [...host.dnsNames, ...others.filter((name) => !isIp(name))],
        ipAddresses: [...host.ipAddresses, addresses.api.ip, ...others.filter(isIp)],
      },
      identity.ranges.services,
      identity.podCidr,
    );
    leaves.serving = await issueServing(crypto, trust, config.name, names, lifeDays);
  }
  return leaves;
}
