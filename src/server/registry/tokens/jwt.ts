/**
 * JSON Web Tokens in compact form (RFC 7515 §7.1), our own signed with ES256 only. This file reads and writes them and does not
 * validate their claims.
 */
import { isRecord } from '#src/base/is-record.ts';
import { utf8 } from '../bytes.ts';

/** Our tokens have about 1,200 characters, and an HTTP header cannot hold more than this. */
export const TOKEN_CHARACTERS_MAX = 16 * 1024;
const ALGORITHM = 'ES256';
const PART = /^[\w-]+$/;
const URL_ALPHABET = { alphabet: 'base64url', omitPadding: true } as const;

export interface Jwt {
  keyId: string | undefined;
  /** One of those that the reader takes. */
  algorithm: string;
  claims: Record<string, unknown>;
  /** The part of the text that is signed. */
  signed: Uint8Array;
  signature: Uint8Array;
}

export async function encodeJwt(
  claims: object,
  key: { id: string; sign(bytes: Uint8Array): Promise<Uint8Array> },
): Promise<string> {
  const signed = `${part({ alg: ALGORITHM, kid: key.id })}.${part(claims)}`;
  const signature = await key.sign(utf8(signed));
  return `${signed}.${signature.toBase64(URL_ALPHABET)}`;
}

function part(value: object): string {
  return utf8(JSON.stringify(value)).toBase64(URL_ALPHABET);
}

/** Undefined for a text that is no token of this form. Nothing is verified yet. */
export function decodeJwt(token: string, algorithms: readonly string[] = [ALGORITHM]): Jwt | undefined {
  if (token.length > TOKEN_CHARACTERS_MAX) return undefined;
  const parts = token.split('.');
  if (parts.length !== 3 || !parts.every((text) => PART.test(text))) return undefined;
  const [header = '', claims = '', signature = ''] = parts;
  try {
    const head = recordOf(header);
    const body = recordOf(claims);
    // The token must not select the way of its verification: `none` and symmetric algorithms are known attacks.
    const { kid, alg } = head ?? {};
    if (typeof alg !== 'string' || !algorithms.includes(alg) || body === undefined) return undefined;
    return {
      keyId: typeof kid === 'string' ? kid : undefined,
      algorithm: alg,
      claims: body,
      signed: utf8(`${header}.${claims}`),
      signature: Uint8Array.fromBase64(signature, { alphabet: 'base64url' }),
    };
  } catch {
    // The text is no base64url or no JSON: a client may send anything.
    return undefined;
  }
}

function recordOf(text: string): Record<string, unknown> | undefined {
  const bytes = Uint8Array.fromBase64(text, { alphabet: 'base64url' });
  const value: unknown = JSON.parse(new TextDecoder('utf-8', { fatal: true }).decode(bytes));
  return isRecord(value) ? (value as Record<string, unknown>) : undefined;
}
