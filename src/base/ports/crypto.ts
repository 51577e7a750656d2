/**
 * Keys, certificates and sealing. This is a port because WebCrypto completes in varying order and signatures never repeat. All
 * text forms are PEM.
 */
export interface KeyPair {
  privateKeyPem: string;
  publicKeyPem: string;
}

export interface Authority {
  certificatePem: string;
  privateKeyPem: string;
}

export interface CertificateSpec {
  publicKeyPem: string;
  commonName: string;
  organizations?: string[];
  dnsNames?: string[];
  ipAddresses?: string[];
  usages: ('server' | 'client')[];
  validityDays: number;
  /**
   * How long before now the certificate begins to be valid, for machines whose clock is behind; by default five minutes. It never
   * begins before its authority.
   */
  backdatedDays?: number;
}

/** A PKCS #10 request: subject, alternative names and key are taken from it. */
export interface RequestSpec {
  requestPem: string;
  /** Usages by the names of Kubernetes: digital signature, key encipherment, client auth, server auth. */
  usages: readonly string[];
  validityMs: number;
}

export interface CertificateFacts {
  readonly commonName: string;
  readonly organizations: readonly string[];
  readonly dnsNames: readonly string[];
  readonly ipAddresses: readonly string[];
  readonly issuerCommonName: string;
  readonly notBeforeMs: number;
  readonly notAfterMs: number;
  /** Lower-case hex SHA-256 of the DER form. */
  readonly fingerprint: string;
}

/** A P-256 key as a JSON Web Key names it (RFC 7518 §6.2). */
export interface PublicKeyFacts {
  /** SHA-256 of the DER form, base64url: what Kubernetes writes as `kid`. */
  keyId: string;
  /** Coordinates, base64url. */
  x: string;
  y: string;
}

export interface Crypto {
  createAuthority(spec: { commonName: string; validityDays: number; backdatedDays?: number }): Promise<Authority>;
  /** The same authority, name and key, with a later end: what it has signed stays signed. */
  extendAuthority(authority: Authority, validityDays: number): Promise<Authority>;
  /**
   * Certifies another authority. A server that shows this certificate behind its own is trusted also by clients that know only
   * `authority`. Faults: CERTIFICATE_INVALID.
   */
  crossSign(authority: Authority, certificatePem: string): Promise<string>;
  generateKeyPair(): Promise<KeyPair>;
  /**
   * A key pair for tools of users: RSA with 2048 bits, the private key in PKCS #1, as kubeadm writes it. fabric8 (Java) reads EC
   * keys only with a library that its users must add, and none in PKCS #8.
   */
  generateToolKeyPair(): Promise<KeyPair>;
  issueCertificate(authority: Authority, spec: CertificateSpec): Promise<string>;
  /** Faults: CERTIFICATE_INVALID, including when the request is not signed with its own key. */
  signRequest(authority: Authority, spec: RequestSpec): Promise<string>;
  /** Faults: CERTIFICATE_INVALID. */
  describeCertificate(pem: string): CertificateFacts;
  /** Returns true if the private key is the one of the certificate. A text that is none of both yields false. */
  holdsKey(certificatePem: string, privateKeyPem: string): boolean;
  /** Returns true if an authority in `authorityPem`, which may hold several, signed `pem`, and both are valid at `atMs`. */
  verifyCertificate(pem: string, authorityPem: string, atMs: number): Promise<boolean>;
  /**
   * Encrypts and authenticates (AES-256-GCM). The key has 32 bytes; `open` needs the same `context`. Layout: nonce ‖ text ‖ tag.
   */
  seal(key: Uint8Array, plain: Uint8Array, context: string): Promise<Uint8Array>;
  /** Faults: SEAL_BROKEN when key, context or bytes do not fit. */
  open(key: Uint8Array, sealed: Uint8Array, context: string): Promise<Uint8Array>;
  /** As `seal` and `open`, at once: stored values are read in the turn that asks for them. */
  sealNow(key: Uint8Array, plain: Uint8Array, context: string): Uint8Array;
  openNow(key: Uint8Array, sealed: Uint8Array, context: string): Uint8Array;
  /** An ECDSA signature with P-256 and SHA-256 as JSON Web Tokens carry it: r ‖ s, 64 bytes (RFC 7518 §3.4). */
  sign(privateKeyPem: string, bytes: Uint8Array): Promise<Uint8Array>;
  /**
   * Returns true if the owner of the key signed exactly these bytes. A certificate may be given instead of its key. Bytes
   * that are no signature at all yield false.
   */
  verifySignature(publicKeyPem: string, bytes: Uint8Array, signature: Uint8Array): Promise<boolean>;
  /** ECDH with P-256: 32 bytes that the owner of the certificate gets too, from its key and ours. Faults: CERTIFICATE_INVALID. */
  agree(privateKeyPem: string, certificatePem: string): Uint8Array;
  /** Faults: CERTIFICATE_INVALID. */
  describePublicKey(pem: string): PublicKeyFacts;
  sha256(bytes: Uint8Array): Uint8Array;
  /** Constant-time comparison. */
  equal(a: Uint8Array, b: Uint8Array): boolean;
}

/** What the real driver can fail with, as `operation CODE`. test/base/ports/failures.test.ts holds driver and simulator to it. */
export const CRYPTO_FAILURES = [
  'describeCertificate CERTIFICATE_INVALID',
  'signRequest CERTIFICATE_INVALID',
  'open SEAL_BROKEN',
] as const;
