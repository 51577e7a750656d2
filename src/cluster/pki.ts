/**
 * The trust roots of a cluster, and which root signs what. The roots are separate, so that one can be lost or renewed without the
 * others. Each server node has all of them, and so renews its own certificates (node/certificates.ts).
 * Read next: rotation.ts (how a root is replaced).
 */
import { joinPems, pemsIn } from '#src/base/pem.ts';
import type { Authority, Crypto, KeyPair } from '#src/base/ports/crypto.ts';

const AUTHORITY_DAYS = 3650;
/** The life of a node's certificates, unless the setting certificates.lifeMinutes says otherwise. */
export const NODE_DAYS = 30;
/**
 * Every certificate is valid from this long before it is made: nodes whose clock is behind accept a fresh one, and those that were made
 * while the clock was ahead still work when it is corrected. Together with its life, a serving certificate stays below the 398
 * days that browsers accept.
 */
const BACKDATED_DAYS = 365;
/** Certificates of tools, which can request a new one. */
const CLIENT_DAYS = 365;

export const ROOTS = ['peer', 'client', 'serving', 'frontProxy'] as const;
export type Root = (typeof ROOTS)[number];
export const TRUST_NAMES = [...ROOTS, 'serviceAccount'] as const;
/** A root, or the key of ServiceAccount tokens. */
export type TrustName = (typeof TRUST_NAMES)[number];

/** A root that is being replaced. */
export type Rotation<Pair> =
  /** All nodes learn to trust the next one, which signs nothing yet. */
  | { state: 'spreading'; sinceMs: number; next: Pair }
  /** The new one signs. What the former one has signed is still accepted. */
  | {
      state: 'signing';
      sinceMs: number;
      /** In PEM; its private key is gone. */
      former: string;
      /** The new one, certified by the former: servers show it to clients that know only the former. */
      crossed: string;
    };

/** The private keys, which must not leave voters and standbys. Programs of earlier releases read only the first five fields. */
export interface Trust {
  peer: Authority;
  client: Authority;
  serving: Authority;
  frontProxy: Authority;
  serviceAccount: KeyPair;
  /** The number of changes so far, which identifies the newer of two states; absent: none. */
  changes?: number;
  rotations?: Partial<Record<Root, Rotation<Authority>>> & {
    serviceAccount?: Extract<Rotation<KeyPair>, { state: 'spreading' }>;
  };
  /** Public keys of ServiceAccount tokens that were signed earlier, the newest first. */
  formerAccounts?: string[];
  /** Hashes of authorities that are not trusted any more. Absent: none. */
  ended?: string[];
}

/** The certificates of the roots, which every node has; several in one text while a root is replaced, first the one that signs. */
export interface PublicTrust {
  peer: string;
  client: string;
  serving: string;
  frontProxy: string;
  serviceAccount: string;
  /** Hashes of authorities that are not trusted any more, to explain the refusal of an old token. Absent: none. */
  ended?: string[];
}

export function publicTrust(trust: Trust): PublicTrust {
  const of = (root: Root): string => {
    const rotation = trust.rotations?.[root];
    const other = rotation?.state === 'spreading' ? rotation.next.certificatePem : rotation?.former;
    return joinPems([trust[root].certificatePem, ...(other === undefined ? [] : [other])]);
  };
  const { serviceAccount, formerAccounts = [], rotations, ended } = trust;
  const next = rotations?.serviceAccount === undefined ? [] : [rotations.serviceAccount.next.publicKeyPem];
  return {
    peer: of('peer'),
    client: of('client'),
    serving: of('serving'),
    frontProxy: of('frontProxy'),
    serviceAccount: joinPems([serviceAccount.publicKeyPem, ...next, ...formerAccounts]),
    ...(ended === undefined ? {} : { ended }),
  };
}

const SEAL_CONTEXT = 'kontiki trust v1';

/** Encrypts the private keys for the store. Each server node has the key in its data directory. */
export function sealTrust(crypto: Crypto, clusterKey: Uint8Array, trust: Trust): Promise<Uint8Array> {
  return crypto.seal(clusterKey, new TextEncoder().encode(JSON.stringify(trust)), SEAL_CONTEXT);
}

/** Faults: SEAL_BROKEN. */
export async function openTrust(crypto: Crypto, clusterKey: Uint8Array, sealed: Uint8Array): Promise<Trust> {
  return JSON.parse(new TextDecoder().decode(await crypto.open(clusterKey, sealed, SEAL_CONTEXT))) as Trust;
}

export interface Leaf {
  certificatePem: string;
  privateKeyPem: string;
}

/** The names of the authorities with which a cluster begins. */
export const FIRST_NAMES: Record<Root, string> = {
  peer: 'kontiki-peer-ca',
  client: 'kontiki-client-ca',
  serving: 'kontiki-serving-ca',
  frontProxy: 'kontiki-front-proxy-ca',
};

export async function createTrust(crypto: Crypto): Promise<Trust> {
  const [peer, client, serving, frontProxy, serviceAccount] = await Promise.all([
    ...ROOTS.map((root) =>
      crypto.createAuthority({
        commonName: FIRST_NAMES[root],
        validityDays: AUTHORITY_DAYS,
        backdatedDays: BACKDATED_DAYS,
      }),
    ),
    crypto.generateKeyPair(),
  ] as [Promise<Authority>, Promise<Authority>, Promise<Authority>, Promise<Authority>, Promise<KeyPair>]);
  return { peer, client, serving, frontProxy, serviceAccount };
}

/** When a root was made, by the clock of that time. Its validity begins earlier. */
export const madeMsOf = ({ notBeforeMs, notAfterMs }: { notBeforeMs: number; notAfterMs: number }): number =>
  Math.max(notBeforeMs, notAfterMs - AUTHORITY_DAYS * 86_400_000);

/** Makes the successor of a root. Each has a distinct name, so that a certificate shows which one signed it. */
export async function createSuccessor(crypto: Crypto, trust: Trust, root: Root): Promise<Authority> {
  const { commonName } = crypto.describeCertificate(trust[root].certificatePem);
  const number = Number(/-(\d+)$/.exec(commonName)?.[1] ?? 1) + 1;
  return await crypto.createAuthority({
    commonName: `${FIRST_NAMES[root]}-${number}`,
    validityDays: AUTHORITY_DAYS,
    backdatedDays: BACKDATED_DAYS,
  });
}

async function issue(
  crypto: Crypto,
  authority: Authority,
  subject: {
    commonName: string;
    organizations?: string[];
    dnsNames?: string[];
    ipAddresses?: string[];
    usages: ('server' | 'client')[];
  },
  { pair, validityDays }: { validityDays: number; pair?: KeyPair },
): Promise<Leaf> {
  const { publicKeyPem, privateKeyPem } = pair ?? (await crypto.generateKeyPair());
  const certificatePem = await crypto.issueCertificate(authority, {
    ...subject,
    publicKeyPem,
    validityDays,
    backdatedDays: BACKDATED_DAYS,
  });
  return { certificatePem, privateKeyPem };
}

/** Issues a certificate for links between nodes. The common name is the node's name. */
export function issuePeer(crypto: Crypto, trust: Trust, node: string, lifeDays = NODE_DAYS): Promise<Leaf> {
  const subject = {
    commonName: node,
    organizations: ['kontiki:nodes'],
    usages: ['server' as const, 'client' as const],
  };
  return issue(crypto, trust.peer, subject, { validityDays: lifeDays });
}

/**
 * The life of an agent's certificate. An agent cannot sign another one, and must find the cluster again after months without power:
 * its record keeps it out, not a date.
 */
export const AGENT_DAYS = AUTHORITY_DAYS;

/** Issues a certificate for the links of an agent, to which servers open little (wire/links.ts). */
export function issueAgent(crypto: Crypto, trust: Trust, node: string): Promise<Leaf> {
  const subject = {
    commonName: node,
    organizations: ['kontiki:agents'],
    usages: ['server' as const, 'client' as const],
  };
  return issue(crypto, trust.peer, subject, { validityDays: AGENT_DAYS });
}

/** Issues a certificate for a client of the peer links (wire/admission.ts), which is never accepted as a node. */
export function issueClient(crypto: Crypto, trust: Trust, name: string): Promise<Leaf> {
  const subject = { commonName: name, organizations: ['kontiki:clients'], usages: ['client' as const] };
  return issue(crypto, trust.peer, subject, { validityDays: CLIENT_DAYS });
}

export async function issueServing(
  crypto: Crypto,
  trust: Trust,
  node: string,
  addresses: { dnsNames: string[]; ipAddresses: string[] },
  lifeDays = NODE_DAYS,
): Promise<Leaf> {
  const subject = {
    commonName: 'kube-apiserver',
    dnsNames: [
      node,
      'localhost',
      'kubernetes',
      'kubernetes.default',
      'kubernetes.default.svc',
      'kubernetes.default.svc.cluster.local',
      ...addresses.dnsNames,
    ],
    ipAddresses: ['127.0.0.1', '::1', ...addresses.ipAddresses],
    usages: ['server' as const],
  };
  return chained(trust, await issue(crypto, trust.serving, subject, { validityDays: lifeDays }));
}

/** A serving certificate with the one behind it by which clients that know only the former authority trust it. */
export function chained(trust: Trust, { certificatePem, privateKeyPem }: Leaf): Leaf {
  const [own = certificatePem] = pemsIn(certificatePem);
  const rotation = trust.rotations?.serving;
  const crossed = rotation?.state === 'signing' ? [rotation.crossed] : [];
  return { certificatePem: joinPems([own, ...crossed]), privateKeyPem };
}

export const FRONT_PROXY_NAME = 'front-proxy-client';

/** Issues the certificate for which aggregated API servers trust the names in our X-Remote headers. */
export function issueFrontProxy(crypto: Crypto, trust: Trust, lifeDays = NODE_DAYS): Promise<Leaf> {
  return issue(
    crypto,
    trust.frontProxy,
    { commonName: FRONT_PROXY_NAME, usages: ['client'] },
    { validityDays: lifeDays },
  );
}

export const ADMIN_NAME = 'kubernetes-admin';

/**
 * Issues an administrator's certificate for a kubeconfig, which clients in every language can read. By default it is valid as long
 * as its root: it can be withdrawn (access.ts).
 */
export async function issueAdmin(
  crypto: Crypto,
  trust: Trust,
  {
    name = ADMIN_NAME,
    lifeDays = AUTHORITY_DAYS,
    group = 'system:masters',
  }: { name?: string; lifeDays?: number; group?: string } = {},
): Promise<Leaf> {
  const subject = { commonName: name, organizations: [group], usages: ['client' as const] };
  return await issue(crypto, trust.client, subject, {
    validityDays: lifeDays,
    pair: await crypto.generateToolKeyPair(),
  });
}
