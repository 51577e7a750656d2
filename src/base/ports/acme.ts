/**
 * A certificate authority that is asked by ACME (RFC 8555) and checks a name by a request to it over HTTP (HTTP-01). Every step names
 * the order by its URL, so that another node can continue where one has stopped.
 * Faults: ACME_REFUSED, when the authority says no: the same question gets the same answer. ACME_UNREACHABLE, when it may answer later;
 * `askedToWaitMs` returns the delay, if the authority gave one.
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
  /** The authority's own certificate is trusted by this one instead of by those that the system knows. */
  authorityPem?: string | undefined;
}

export interface AcmeChallenge {
  host: string;
  token: string;
  /** What `http://HOST/.well-known/acme-challenge/TOKEN` must answer. */
  text: string;
}

export interface AcmeOrder {
  url: string;
  /** Without names that the authority has checked lately. */
  challenges: AcmeChallenge[];
}

export interface AcmeProgress {
  /** `pending`: names are to be checked; `ready`: to be finalized; `valid`: there is a certificate. */
  status: 'pending' | 'ready' | 'processing' | 'valid' | 'invalid';
  /** Why names could not be checked. */
  problems: { host: string; message: string }[];
  /** The authority asks not to be asked before. */
  againMs?: number;
}

/** The time in which the authority wants a certificate to be renewed. */
export interface AcmeRenewal {
  fromMs: number;
  untilMs: number;
  /** The authority may change its mind: it is to be asked again after this time. */
  againMs: number;
}

/** The delay that a busy authority asked for before a retry; 0 if it gave none. */
export function askedToWaitMs(error: unknown): number {
  const cause = error instanceof Error ? error.cause : undefined;
  const found = typeof cause === 'object' && cause !== null && 'againMs' in cause ? Number(cause.againMs) : 0;
  return Number.isFinite(found) ? found : 0;
}

export interface AcmeAccount {
  /** `replacedPem`: the certificate that is renewed. */
  order(names: readonly string[], replacedPem?: string): Promise<AcmeOrder>;
  /** Returns undefined if the authority says nothing about renewals. */
  renewal?(certificatePem: string): Promise<AcmeRenewal | undefined>;
  /** The challenges are answered from now on: the authority may check them. Doing it again changes nothing. */
  validate(url: string): Promise<void>;
  look(url: string): Promise<AcmeProgress>;
  finalize(url: string, certificate: { names: readonly string[]; keyPem: string }): Promise<void>;
  /** With the certificates between it and the authority's root, as PEM. */
  download(url: string): Promise<string>;
}

export interface Acme {
  /** Makes an account of this key, or finds it. Its owner agrees to the authority's terms. */
  open(settings: AcmeSettings): Promise<AcmeAccount>;
}
