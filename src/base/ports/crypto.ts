/**
 * The port for keys, certificates and encryption. It is a port because WebCrypto operations complete in varying order
 * and signatures are never repeatable. All text forms are PEM.
 */
export interface KeyPair {
  privateKeyPem: string;
  publicKeyPem: string;
}

export interface CertificateAuthority {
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
   * How far the certificate's validity is backdated, for machines whose clock is behind; by default five minutes. It
   * never begins before its authority's.
   */
  backdatedDays?: number;
}

/** The parameters for signing a PKCS #10 request, from which the subject, alternative names and key are taken. */
export interface CertificateRequestSpec {
  requestPem: string;
  /** The key usages, by their Kubernetes names: digital signature, key encipherment, client auth, server auth. */
  usages: readonly string[];
  validityMs: number;
}

export interface CertificateInfo {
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

/** A P-256 public key with the fields of a JSON Web Key (RFC 7518 §6.2). */
export interface PublicKeyInfo {
  /** SHA-256 of the DER form, base64url: what Kubernetes writes as `kid`. */
  keyId: string;
  /** The coordinates of the key's point, in base64url. */
  x: string;
  y: string;
}

export interface Crypto {
  createAuthority(spec: {
    commonName: string;
    validityDays: number;
    backdatedDays?: number;
  }): Promise<CertificateAuthority>;
  /**
   * Reissues a certificate authority's certificate with the same name and key and a later expiry, so that everything it
   * has signed stays valid.
   */
  extendAuthority(authority: CertificateAuthority, validityDays: number): Promise<CertificateAuthority>;
  /**
   * Cross-signs another authority. A server that presents the result after its own certificate is also trusted by
   * clients that know only `authority`.
   * @throws CERTIFICATE_INVALID.
   */
  crossSign(authority: CertificateAuthority, certificatePem: string): Promise<string>;
  generateKeyPair(): Promise<KeyPair>;
  /**
   * Generates a key pair for users' tools: RSA with 2048 bits and the private key in PKCS #1, as kubeadm writes it.
   * fabric8 (Java) reads EC keys only with an extra library, and none in PKCS #8.
   */
  generateToolKeyPair(): Promise<KeyPair>;
  issueCertificate(authority: CertificateAuthority, spec: CertificateSpec): Promise<string>;
  /**
   * Signs a certificate request.
   * @throws CERTIFICATE_INVALID, including when the request is not signed with its own key.
   */
  signRequest(authority: CertificateAuthority, spec: CertificateRequestSpec): Promise<string>;
  /** Parses a certificate. @throws CERTIFICATE_INVALID. */
  describeCertificate(pem: string): CertificateInfo;
  /** Returns true if the private key matches the certificate. Unparsable input yields false. */
  holdsKey(certificatePem: string, privateKeyPem: string): boolean;
  /** Returns true if an authority in `authorityPem`, which may hold several, signed `pem`, and both are valid at `atMs`. */
  verifyCertificate(pem: string, authorityPem: string, atMs: number): Promise<boolean>;
  /**
   * Encrypts and authenticates (AES-256-GCM). The key has 32 bytes; `open` needs the same `context`. Layout: nonce ‖ text ‖ tag.
   */
  seal(key: Uint8Array, plain: Uint8Array, context: string): Promise<Uint8Array>;
  /** Decrypts the result of `seal`. @throws SEAL_BROKEN if the key, context or bytes do not match. */
  open(key: Uint8Array, sealed: Uint8Array, context: string): Promise<Uint8Array>;
  /**
   * Synchronous versions of `seal` and `open`, because stored values are read within the event-loop turn that requests
   * them.
   */
  sealNow(key: Uint8Array, plain: Uint8Array, context: string): Uint8Array;
  /** With `into`, which must be at least as long as `sealed`, the result is a view of that memory. */
  openNow(key: Uint8Array, sealed: Uint8Array, context: string, into?: Uint8Array): Uint8Array;
  /** An ECDSA signature with P-256 and SHA-256 as JSON Web Tokens carry it: r ‖ s, 64 bytes (RFC 7518 §3.4). */
  sign(privateKeyPem: string, bytes: Uint8Array): Promise<Uint8Array>;
  /**
   * Returns true if the key's owner signed exactly these bytes. A certificate may be given instead of its key. A
   * malformed signature yields false.
   */
  verifySignature(publicKeyPem: string, bytes: Uint8Array, signature: Uint8Array): Promise<boolean>;
  /**
   * Derives a 32-byte shared secret by ECDH with P-256. The certificate's owner derives the same from its private key
   * and our certificate.
   * @throws CERTIFICATE_INVALID.
   */
  agree(privateKeyPem: string, certificatePem: string): Uint8Array;
  /** Parses a public key. @throws CERTIFICATE_INVALID. */
  describePublicKey(pem: string): PublicKeyInfo;
  sha256(bytes: Uint8Array): Uint8Array;
  /** Compares two byte arrays in constant time. */
  equal(a: Uint8Array, b: Uint8Array): boolean;
}
