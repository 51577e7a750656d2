/**
 * Renews the certificates of agents, which have none of the cluster's keys and cannot sign their own. A server issues a
 * new certificate when a third of its lifetime is left, or when the cluster's trust roots differ from the agent's.
 */
import { splitPemBlocks } from '#src/base/pem.ts';
import type { Crypto } from '#src/base/ports/crypto.ts';
import type { NodeKeys } from './identity.ts';
import { sha256HexOfText } from './join.ts';
import { decryptTrustBundle } from './own-key.ts';
import { AGENT_CERTIFICATE_DAYS, issueAgentCertificate, type LeafCertificate, type PublicTrustBundle } from './pki.ts';
import type { ClusterRecords } from './records.ts';
import { caCommonNameOf, type CertificateReport } from './rotation.ts';

const DAY_MS = 86_400_000;
const LIFE_MS = AGENT_CERTIFICATE_DAYS * DAY_MS;
const LEFT = 1 / 3;

/** What an agent reports about its keys. */
export interface AgentKeysView {
  /** The wall-clock time at which the agent's certificate expires. */
  endsMs: number;
  /** The name of the CA that signed the agent's certificate. */
  authority: string;
  /** A hash of the trust roots that the agent trusts. */
  trustHash: string;
}

export interface AgentKeys {
  peer: LeafCertificate;
  trust: PublicTrustBundle;
}

export function describeAgentKeys(crypto: Crypto, { peer, trust }: Pick<NodeKeys, 'peer' | 'trust'>): AgentKeysView {
  const { notAfterMs, issuerCommonName } = crypto.describeCertificate(peer.certificatePem);
  return { endsMs: notAfterMs, authority: issuerCommonName, trustHash: sha256HexOfText(crypto, JSON.stringify(trust)) };
}

/** Issues new keys for an agent, or returns undefined if its current keys are still valid. */
export async function renewAgentKeysIfNeeded(
  options: { crypto: Crypto; keys: NodeKeys; records: Pick<ClusterRecords, 'sealedTrust'>; nowMs: number },
  member: string,
  { endsMs, trustHash }: AgentKeysView,
): Promise<AgentKeys | undefined> {
  const { crypto, keys, records, nowMs } = options;
  // Returns how much later a new certificate would expire. If the current certificate expires together with its root
  // CA, renewing gains nothing.
  const gainMs = (): number => {
    const root = crypto.describeCertificate(keys.trust.peer);
    return Math.min(nowMs + LIFE_MS, root.notAfterMs) - endsMs;
  };
  const isOld = endsMs - nowMs < LIFE_MS * LEFT && gainMs() > DAY_MS;
  if (!isOld && trustHash === sha256HexOfText(crypto, JSON.stringify(keys.trust))) return undefined;
  const trust = await decryptTrustBundle(crypto, keys, await records.sealedTrust());
  return { peer: await issueAgentCertificate(crypto, trust, member), trust: keys.trust };
}

/**
 * Builds the certificate report for an agent whose keys need no renewal. Such an agent trusts the same roots as this
 * server.
 */
export function buildAgentTrustReport(
  crypto: Crypto,
  { trust }: Pick<NodeKeys, 'trust'>,
  member: string,
  { endsMs, authority }: AgentKeysView,
): CertificateReport {
  const renewMs = Math.round(endsMs - LIFE_MS * LEFT);
  return {
    trusts: splitPemBlocks(trust.peer).map((pem) => caCommonNameOf(crypto, pem)),
    certificates: [{ use: 'peer', subject: member, authority, notAfterMs: endsMs, renewMs }],
  };
}
