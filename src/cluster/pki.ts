/**
 * The trust roots (CAs) of a cluster, and which root signs what. The roots are separate, so that one can be lost or
 * renewed without the others. Every server has all of them, and therefore renews its own certificates
 * (node/credentials/certificates.ts).
 * Read next: rotation.ts (how a root is rotated).
 */
import { joinPems, splitPemBlocks } from '#src/base/pem.ts';
import type { CertificateAuthority, Crypto, KeyPair } from '#src/base/ports/crypto.ts';

const AUTHORITY_DAYS = 3650;
/** The lifetime of a node's certificates, unless the setting certificates.lifeMinutes overrides it. */
export const NODE_CERTIFICATE_DAYS = 30;
/**
 * How far every certificate is backdated. Nodes whose clock is behind then accept a new certificate, and certificates
 * issued while the clock was ahead still work after it is corrected. Including its lifetime, a serving certificate
 * stays below the 398 days that browsers accept.
 */
const BACKDATED_DAYS = 365;
/** The lifetime of the client certificates of tools, which can request a new certificate. */
const CLIENT_DAYS = 365;

export const TRUST_ROOT_NAMES = ['peer', 'client', 'serving', 'frontProxy'] as const;
export type TrustRootName = (typeof TRUST_ROOT_NAMES)[number];
export const TRUST_BUNDLE_ENTRY_NAMES = [...TRUST_ROOT_NAMES, 'serviceAccount'] as const;
/** The name of a trust root, or of the signing key of ServiceAccount tokens. */
export type TrustBundleEntryName = (typeof TRUST_BUNDLE_ENTRY_NAMES)[number];

/** The state of a trust root's rotation. */
export type TrustRootRotation<Pair> =
  /** The next root is being distributed: all nodes learn to trust it, but it signs nothing yet. */
  | { state: 'spreading'; sinceMs: number; next: Pair }
  /** The new root signs. Certificates signed by the former root are still accepted. */
  | {
      state: 'signing';
      sinceMs: number;
      /** The former root's certificate in PEM. Its private key has been discarded. */
      former: string;
      /**
       * The new root CA, cross-signed by the former root. Servers present it to clients that trust only the former
       * root.
       */
      crossed: string;
    };

/**
 * The trust roots with their private keys, which must never leave the servers (voters and standbys). Earlier releases
 * read only the first five fields.
 */
export interface TrustBundle {
  peer: CertificateAuthority;
  client: CertificateAuthority;
  serving: CertificateAuthority;
  frontProxy: CertificateAuthority;
  serviceAccount: KeyPair;
  /** The number of changes so far, which identifies the newer of two states. Absent means zero. */
  changes?: number;
  rotations?: Partial<Record<TrustRootName, TrustRootRotation<CertificateAuthority>>> & {
    serviceAccount?: Extract<TrustRootRotation<KeyPair>, { state: 'spreading' }>;
  };
  /** The public keys that signed earlier ServiceAccount tokens, newest first. */
  formerAccounts?: string[];
  /** The hashes of CAs that are no longer trusted, if any. */
  ended?: string[];
  /** How often the roots were replaced because they were stolen (compromise.ts). Absent means never. */
  compromises?: number;
}

/**
 * The public certificates of the root CAs, which every node has. During a rotation a field contains several
 * certificates, starting with the CA that currently signs.
 */
export interface PublicTrustBundle {
  peer: string;
  client: string;
  serving: string;
  frontProxy: string;
  serviceAccount: string;
  /**
   * The hashes of CAs that are no longer trusted, if any. They are used to explain why an old join token is rejected.
   */
  ended?: string[];
  compromises?: number;
}

export function toPublicTrustBundle(trust: TrustBundle): PublicTrustBundle {
  const of = (root: TrustRootName): string => {
    const rotation = trust.rotations?.[root];
    const other = rotation?.state === 'spreading' ? rotation.next.certificatePem : rotation?.former;
    return joinPems([trust[root].certificatePem, ...(other === undefined ? [] : [other])]);
  };
  const { serviceAccount, formerAccounts = [], rotations, ended, compromises } = trust;
  const next = rotations?.serviceAccount === undefined ? [] : [rotations.serviceAccount.next.publicKeyPem];
  return {
    peer: of('peer'),
    client: of('client'),
    serving: of('serving'),
    frontProxy: of('frontProxy'),
    serviceAccount: joinPems([serviceAccount.publicKeyPem, ...next, ...formerAccounts]),
    ...(ended === undefined ? {} : { ended }),
    ...(compromises === undefined ? {} : { compromises }),
  };
}

const SEAL_CONTEXT = 'kontiki trust v1';

/** Encrypts the private keys for the store. Each server node has the key in its data directory. */
export function encryptTrustWithKey(crypto: Crypto, clusterKey: Uint8Array, trust: TrustBundle): Promise<Uint8Array> {
  return crypto.seal(clusterKey, new TextEncoder().encode(JSON.stringify(trust)), SEAL_CONTEXT);
}

/** Decrypts the trust roots with the cluster key. @throws SEAL_BROKEN. */
export async function decryptTrustWithKey(
  crypto: Crypto,
  clusterKey: Uint8Array,
  sealed: Uint8Array,
): Promise<TrustBundle> {
  return JSON.parse(new TextDecoder().decode(await crypto.open(clusterKey, sealed, SEAL_CONTEXT))) as TrustBundle;
}

export interface LeafCertificate {
  certificatePem: string;
  privateKeyPem: string;
}

/** The common names of a new cluster's CAs. */
export const INITIAL_CA_NAMES: Record<TrustRootName, string> = {
  peer: 'kontiki-peer-ca',
  client: 'kontiki-client-ca',
  serving: 'kontiki-serving-ca',
  frontProxy: 'kontiki-front-proxy-ca',
};

export async function createTrustBundle(crypto: Crypto): Promise<TrustBundle> {
  const [peer, client, serving, frontProxy, serviceAccount] = await Promise.all([
    ...TRUST_ROOT_NAMES.map((root) =>
      crypto.createAuthority({
        commonName: INITIAL_CA_NAMES[root],
        validityDays: AUTHORITY_DAYS,
        backdatedDays: BACKDATED_DAYS,
      }),
    ),
    crypto.generateKeyPair(),
  ] as [
    Promise<CertificateAuthority>,
    Promise<CertificateAuthority>,
    Promise<CertificateAuthority>,
    Promise<CertificateAuthority>,
    Promise<KeyPair>,
  ]);
  return { peer, client, serving, frontProxy, serviceAccount };
}

/**
 * Returns when a root was created, according to the clock at that time. Its validity is backdated and starts earlier.
 */
export const rootCaCreatedAtMs = ({ notBeforeMs, notAfterMs }: { notBeforeMs: number; notAfterMs: number }): number =>
  Math.max(notBeforeMs, notAfterMs - AUTHORITY_DAYS * 86_400_000);

/**
 * Creates the successor of a root CA. Each root has a distinct name, so that a certificate shows which root signed it.
 */
export async function createNextRootCa(
  crypto: Crypto,
  trust: TrustBundle,
  root: TrustRootName,
): Promise<CertificateAuthority> {
  const { commonName } = crypto.describeCertificate(trust[root].certificatePem);
  const number = Number(/-(\d+)$/.exec(commonName)?.[1] ?? 1) + 1;
  return await crypto.createAuthority({
    commonName: `${INITIAL_CA_NAMES[root]}-${number}`,
    validityDays: AUTHORITY_DAYS,
    backdatedDays: BACKDATED_DAYS,
  });
}

async function issue(
  crypto: Crypto,
  authority: CertificateAuthority,
  subject: {
    commonName: string;
    organizations?: string[];
    dnsNames?: string[];
    ipAddresses?: string[];
    usages: ('server' | 'client')[];
  },
  { pair, validityDays }: { validityDays: number; pair?: KeyPair },
): Promise<LeafCertificate> {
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
export function issuePeerCertificate(
  crypto: Crypto,
  trust: TrustBundle,
  node: string,
  lifeDays = NODE_CERTIFICATE_DAYS,
): Promise<LeafCertificate> {
  const subject = {
    commonName: node,
    organizations: ['kontiki:nodes'],
    usages: ['server' as const, 'client' as const],
  };
  return issue(crypto, trust.peer, subject, { validityDays: lifeDays });
}

/**
 * The lifetime of an agent's certificate. It is long because an agent cannot sign a new certificate, and must be able
 * to reconnect after months without power. A removed agent is rejected because of its record in the store, not by
 * expiry.
 */
export const AGENT_CERTIFICATE_DAYS = AUTHORITY_DAYS;

/** Issues the certificate for an agent's links. Servers allow only a few operations on such links (wire/links.ts). */
export function issueAgentCertificate(crypto: Crypto, trust: TrustBundle, node: string): Promise<LeafCertificate> {
  const subject = {
    commonName: node,
    organizations: ['kontiki:agents'],
    usages: ['server' as const, 'client' as const],
  };
  return issue(crypto, trust.peer, subject, { validityDays: AGENT_CERTIFICATE_DAYS });
}

/** Issues a certificate for a client of the peer links (wire/admission.ts), which is never accepted as a node. */
export function issuePeerClientCertificate(crypto: Crypto, trust: TrustBundle, name: string): Promise<LeafCertificate> {
  const subject = { commonName: name, organizations: ['kontiki:clients'], usages: ['client' as const] };
  return issue(crypto, trust.peer, subject, { validityDays: CLIENT_DAYS });
}

export async function issueServingCertificate(
  crypto: Crypto,
  trust: TrustBundle,
  node: string,
  addresses: { dnsNames: string[]; ipAddresses: string[] },
  lifeDays = NODE_CERTIFICATE_DAYS,
): Promise<LeafCertificate> {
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
  return withCrossSignedRootCa(trust, await issue(crypto, trust.serving, subject, { validityDays: lifeDays }));
}

/**
 * Appends the cross-signed root to a serving certificate during a rotation, so that clients that trust only the former
 * CA accept it.
 */
export function withCrossSignedRootCa(
  trust: TrustBundle,
  { certificatePem, privateKeyPem }: LeafCertificate,
): LeafCertificate {
  const [own = certificatePem] = splitPemBlocks(certificatePem);
  const rotation = trust.rotations?.serving;
  const crossed = rotation?.state === 'signing' ? [rotation.crossed] : [];
  return { certificatePem: joinPems([own, ...crossed]), privateKeyPem };
}

export const FRONT_PROXY_COMMON_NAME = 'front-proxy-client';

/**
 * Issues the front-proxy client certificate, which makes aggregated API servers trust the user names in our X-Remote
 * headers.
 */
export function issueFrontProxyCertificate(
  crypto: Crypto,
  trust: TrustBundle,
  lifeDays = NODE_CERTIFICATE_DAYS,
): Promise<LeafCertificate> {
  return issue(
    crypto,
    trust.frontProxy,
    { commonName: FRONT_PROXY_COMMON_NAME, usages: ['client'] },
    { validityDays: lifeDays },
  );
}

export const ADMIN_CERTIFICATE_COMMON_NAME = 'kubernetes-admin';

/**
 * Issues an administrator's certificate for a kubeconfig, in a form that clients in every language can read. By default
 * it is valid as long as its root, because it can be revoked (access.ts).
 */
export async function issueAdminCertificate(
  crypto: Crypto,
  trust: TrustBundle,
  {
    name = ADMIN_CERTIFICATE_COMMON_NAME,
    lifeDays = AUTHORITY_DAYS,
    group = 'system:masters',
  }: { name?: string; lifeDays?: number; group?: string } = {},
): Promise<LeafCertificate> {
  const subject = { commonName: name, organizations: [group], usages: ['client' as const] };
  return await issue(crypto, trust.client, subject, {
    validityDays: lifeDays,
    pair: await crypto.generateToolKeyPair(),
  });
}
