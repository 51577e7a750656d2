/**
 * The port for a certificate authority that speaks ACME (RFC 8555) and validates a host name by sending it an HTTP
 * request (HTTP-01). Every step identifies the order by its URL, so that one node can continue an order that another
 * began.
 * @throws ACME_REFUSED if the authority rejects the request, so that a retry is pointless. ACME_UNREACHABLE if it may
 * respond later; `acmeRetryAfterMs` returns the delay, if the authority specified one.
 */

export interface AcmeSettings {
  /** URL of the authority's directory. */
  directory: string;
  accountKeyPem: string;
  /** The contact address that is sent to the authority. */
  email?: string | undefined;
  /**
   * The user's existing account with the authority (external account binding); some authorities require one. `key` is in
   * base64url.
   */
  externalAccount?: { id: string; key: string } | undefined;
  /** The CA that is trusted for the authority's own TLS certificate, instead of the system's CAs. */
  authorityPem?: string | undefined;
}

export interface AcmeChallenge {
  host: string;
  token: string;
  /** The body that `http://HOST/.well-known/acme-challenge/TOKEN` must return. */
  text: string;
}

export interface AcmeOrder {
  url: string;
  /** The challenges to serve. Names that the authority has validated recently have none. */
  challenges: AcmeChallenge[];
}

export interface AcmeProgress {
  /**
   * The order's status. `pending`: names await validation. `ready`: the order can be finalized. `valid`: the
   * certificate is issued.
   */
  status: 'pending' | 'ready' | 'processing' | 'valid' | 'invalid';
  /** The reasons why names could not be validated. */
  problems: { host: string; message: string }[];
  /** The delay that the authority requests before the next poll. */
  againMs?: number;
}

/** The window in which the authority wants a certificate to be renewed. */
export interface AcmeRenewal {
  fromMs: number;
  untilMs: number;
  /** The delay after which the window must be fetched again, since the authority may change it. */
  againMs: number;
}

/** The delay that a busy authority asked for before a retry; 0 if it gave none. */
export function acmeRetryAfterMs(error: unknown): number {
  const cause = error instanceof Error ? error.cause : undefined;
  const found = typeof cause === 'object' && cause !== null && 'againMs' in cause ? Number(cause.againMs) : 0;
  return Number.isFinite(found) ? found : 0;
}

export interface AcmeAccount {
  /** Orders a certificate for these names. `replacedPem` is the certificate that is being renewed. */
  order(names: readonly string[], replacedPem?: string): Promise<AcmeOrder>;
  /** Fetches the suggested renewal window; undefined if the authority provides none. */
  renewal?(certificatePem: string): Promise<AcmeRenewal | undefined>;
  /** Notifies the authority that the challenges are being served and can be validated. Idempotent. */
  validate(url: string): Promise<void>;
  poll(url: string): Promise<AcmeProgress>;
  finalize(url: string, certificate: { names: readonly string[]; keyPem: string }): Promise<void>;
  /** Downloads the certificate with its intermediate certificates, as PEM. */
  download(url: string): Promise<string>;
}

export interface Acme {
  /** Creates or finds the account for this key. Creating it accepts the authority's terms of service. */
  open(settings: AcmeSettings): Promise<AcmeAccount>;
}
