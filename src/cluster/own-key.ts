/**
 * The cluster's own key. It seals the private keys in the store: those of the trust roots, of encrypted Secrets, and of the links to
 * other clusters. The key itself is never in the store, only its id; each server has it in `pki.json`. While it is replaced, and
 * after that, a server has several: what a node reads may have been sealed before.
 * Read next: own-key-rotation.ts (how it is replaced), node/own-certificates.ts (how a server comes to the next one).
 */
import { pemsIn } from '#src/base/pem.ts';
import type { Crypto, PublicKeyFacts } from '#src/base/ports/crypto.ts';
import { isFault } from '#src/base/fault.ts';
import { sha256, toHex } from '#src/base/sha256.ts';
import { OWN_KEY } from '#src/base/store/command.ts';
import { unhex, hashOf } from './join.ts';
import {
  openTrust,
  TRUST_NAMES,
  AGENT_DAYS,
  issueAgent,
  type Trust,
  type TrustName,
  type Leaf,
  type PublicTrust,
} from './pki.ts';
import { getRecord } from './record-data.ts';
import type { Keys, OwnKeys } from './identity.ts';
import type { StoreView } from '#src/base/store/view.ts';
import type { Records } from './records.ts';
import { authorityName, type CertificateReport } from './rotation.ts';

const ID_DIGITS = 16;
/** Earlier keys that a server keeps. */
const FORMER_MAX = 8;

/** How people name it beside the trust roots. */
export const OWN_KEY_NAME = 'clusterKey';
/** What can be replaced while everything runs. */
export type Rotated = TrustName | typeof OWN_KEY_NAME;
export const ROTATED: readonly Rotated[] = [OWN_KEY_NAME, ...TRUST_NAMES];

/** The record at OWN_KEY. Absent: the key is the first one. */
export interface OwnKeyRecord {
  /** Of the key that seals everything in this state; absent: the first one. */
  id?: string;
  madeMs?: number;
  /** The key is being replaced. */
  next?: {
    sinceMs: number;
    /** '': the leader has still to make it. */
    id: string;
    /** The members that may have it. It is given to no other. */
    members: string[];
    /** Trust roots that are replaced as soon as it seals, so that nothing new is ever sealed with the old one. */
    roots: string[];
  };
}

/** Names a key without telling anything of it. Backups name theirs in this way. */
export function keyIdOf(clusterKey: string): string {
  return toHex(sha256(new TextEncoder().encode(`kontiki backup key ${clusterKey}`))).slice(0, ID_DIGITS);
}

export const allKeys = ({ clusterKey, nextClusterKey, formerClusterKeys = [] }: OwnKeys): string[] => [
  clusterKey,
  ...(nextClusterKey === undefined ? [] : [nextClusterKey]),
  ...formerClusterKeys,
];

export const ownKeyRecord = (view: StoreView): OwnKeyRecord | undefined => getRecord<OwnKeyRecord>(view, OWN_KEY);

/** The same keys, in their places as this state has them: `clusterKey` is the one that seals. */
export function keysAt<K extends OwnKeys>(keys: K, view: StoreView): K {
  const id = ownKeyRecord(view)?.id;
  if (id === undefined || keyIdOf(keys.clusterKey) === id) return keys;
  const present = allKeys(keys).find((key) => keyIdOf(key) === id);
  return present === undefined ? keys : withPresent(keys, present);
}

/** This key seals from now on. */
export function withPresent<K extends OwnKeys>(keys: K, clusterKey: string): K {
  const { nextClusterKey, ...rest } = keys;
  if (clusterKey === keys.clusterKey) return keys;
  const former = [keys.clusterKey, ...(keys.formerClusterKeys ?? [])].filter((key) => key !== clusterKey);
  const next = nextClusterKey === clusterKey ? {} : { nextClusterKey };
  return { ...rest, ...next, clusterKey, formerClusterKeys: former.slice(0, FORMER_MAX) } as K;
}

/** The trust roots, with the key that opened them. Faults: SEAL_BROKEN. */
export async function openWithAny(
  crypto: Crypto,
  keys: OwnKeys,
  sealed: string,
): Promise<{ trust: Trust; clusterKey: string }> {
  let first: unknown;
  for (const clusterKey of allKeys(keys)) {
    try {
      return { trust: await openTrust(crypto, unhex(clusterKey), unhex(sealed)), clusterKey };
    } catch (error) {
      if (!isFault(error, 'SEAL_BROKEN')) throw error;
      first ??= error;
    }
  }
  throw first;
}

/** Faults: SEAL_BROKEN. */
export const openOwnTrust = async (crypto: Crypto, keys: OwnKeys, sealed: string): Promise<Trust> =>
  (await openWithAny(crypto, keys, sealed)).trust;

// New certificates for agents, which have no key of the cluster and cannot sign any: a server issues another one when a third of its
// life is left, or when the cluster trusts other roots than the agent knows.

const DAY_MS = 86_400_000;
const LIFE_MS = AGENT_DAYS * DAY_MS;
const LEFT = 1 / 3;

/** What an agent tells of its keys. */
export interface AgentKeysView {
  /** The end of its certificate, wall clock. */
  endsMs: number;
  /** The name of the authority that has signed it. */
  authority: string;
  /** Of the roots that it trusts. */
  trustHash: string;
}

export interface AgentKeys {
  peer: Leaf;
  trust: PublicTrust;
}

export function viewOfKeys(crypto: Crypto, { peer, trust }: Pick<Keys, 'peer' | 'trust'>): AgentKeysView {
  const { notAfterMs, issuerCommonName } = crypto.describeCertificate(peer.certificatePem);
  return { endsMs: notAfterMs, authority: issuerCommonName, trustHash: hashOf(crypto, JSON.stringify(trust)) };
}

/** Undefined: what the agent has is good. */
export async function renewedKeys(
  options: { crypto: Crypto; keys: Keys; records: Pick<Records, 'sealedTrust'>; nowMs: number },
  member: string,
  { endsMs, trustHash }: AgentKeysView,
): Promise<AgentKeys | undefined> {
  const { crypto, keys, records, nowMs } = options;
  // One that ends with its root would end at the same time again.
  const gainMs = (): number => {
    const root = crypto.describeCertificate(keys.trust.peer);
    return Math.min(nowMs + LIFE_MS, root.notAfterMs) - endsMs;
  };
  const isOld = endsMs - nowMs < LIFE_MS * LEFT && gainMs() > DAY_MS;
  if (!isOld && trustHash === hashOf(crypto, JSON.stringify(keys.trust))) return undefined;
  const trust = await openOwnTrust(crypto, keys, await records.sealedTrust());
  return { peer: await issueAgent(crypto, trust, member), trust: keys.trust };
}

/** What the cluster notes of an agent that needs no new keys: it trusts the same roots as this server. */
export function reportOfAgent(
  crypto: Crypto,
  { trust }: Pick<Keys, 'trust'>,
  member: string,
  { endsMs, authority }: AgentKeysView,
): CertificateReport {
  const renewMs = Math.round(endsMs - LIFE_MS * LEFT);
  return {
    trusts: pemsIn(trust.peer).map((pem) => authorityName(crypto, pem)),
    certificates: [{ use: 'peer', subject: member, authority, notAfterMs: endsMs, renewMs }],
  };
}

export interface AccountKeys {
  /** The key that signs. */
  readonly publicKey: PublicKeyFacts;
  /** All keys whose tokens are accepted, first the one that signs. */
  readonly publicKeys: readonly PublicKeyFacts[];
  /** Faults: CLUSTER_UNFINISHED, SEAL_BROKEN. */
  sign(bytes: Uint8Array): Promise<Uint8Array>;
  verify(bytes: Uint8Array, signature: Uint8Array): Promise<boolean>;
  /** Whether the certificate with this fingerprint was withdrawn: a session that began with it is over, too. */
  isWithdrawn(fingerprint: string): boolean;
}

/**
 * The keys of ServiceAccount tokens: every node verifies tokens with the public halves, and unseals the private half when it signs
 * its first token. After a rotation the tokens of earlier keys are accepted until they expire.
 */
export function createAccountKeys(options: {
  crypto: Crypto;
  keys: Keys;
  records: Pick<Records, 'sealedTrust' | 'access'>;
}): AccountKeys {
  const { crypto, keys, records } = options;
  let known: { text: string; pems: string[]; facts: PublicKeyFacts[] } | undefined;
  let secret: { publicPem: string; privatePem: Promise<string> } | undefined;
  const current = (): NonNullable<typeof known> => {
    const text = keys.trust.serviceAccount;
    if (known?.text === text) return known;
    const pems = pemsIn(text);
    return (known = { text, pems, facts: pems.map((pem) => crypto.describePublicKey(pem)) });
  };
  const unseal = async (): Promise<string> => {
    // The node's own copy fits the public key that it names in tokens; the store may be ahead.
    const sealed = keys.sealedTrust ?? (await records.sealedTrust());
    const trust = await openOwnTrust(crypto, keys, sealed);
    return trust.serviceAccount.privateKeyPem;
  };
  return {
    get publicKey() {
      return current().facts[0]!;
    },
    get publicKeys() {
      return current().facts;
    },
    async sign(bytes) {
      const publicPem = current().pems[0]!;
      if (secret?.publicPem !== publicPem) secret = { publicPem, privatePem: unseal() };
      const { privatePem } = secret;
      try {
        return await crypto.sign(await privatePem, bytes);
      } catch (error) {
        // The store may be unavailable, so the next signature tries again.
        secret = undefined;
        throw error;
      }
    },
    async verify(bytes, signature) {
      for (const pem of current().pems) if (await crypto.verifySignature(pem, bytes, signature)) return true;
      return false;
    },
    isWithdrawn: (fingerprint) => records.access.isWithdrawn(fingerprint),
  };
}
