/**
 * Fetches OAuth 2.0 tokens for scrapes. All targets with the same client share one token for its lifetime.
 * Source: RFC 6749 §2.3.1, §4.4 and §5.
 */
import type { IncomingMessage } from 'node:http';
import { BoundedCache, MIB } from '#src/base/bounded-cache.ts';
import type { ScrapeRequester } from './request.ts';
import type { OAuth2ClientCredentials } from './target.ts';

/** A token is replaced this long before it expires, since a scrape takes time. */
const EARLY_MS = 10_000;
/** The estimated size of a token. A cache entry is created before its token arrives. */
const TOKEN_BYTES = 4096;
const ANSWER_BYTES_MAX = 1 << 20;

interface Token {
  authorization: string;
  untilMs: number;
}

export interface OAuth2TokenCache {
  /**
   * Returns the value of the `authorization` header. @throws Error if no token can be obtained. The error contains no
   * secret.
   */
  authorizationFor(access: OAuth2ClientCredentials, timeoutMs: number): Promise<string>;
  /** Forgets a token that a target refused. */
  forget(access: OAuth2ClientCredentials): void;
}

export function createOAuth2TokenCache(options: {
  send: ScrapeRequester['send'];
  bodyOf: (answer: IncomingMessage, bytesMax: number, timeoutMs: number) => Promise<Buffer>;
  nowMs: () => number;
}): OAuth2TokenCache {
  const { nowMs } = options;
  const known = new BoundedCache<string, Promise<Token>>({ bytesMax: 16 * MIB });

  async function requestToken(access: OAuth2ClientCredentials, timeoutMs: number): Promise<Token> {
    // The client credentials are sent in the header first, which most servers accept. Some servers read them only from
    // the body.
    const first = await answerOf(access, 'header', timeoutMs);
    const { status, fields } = first.status < 400 ? first : await answerOf(access, 'body', timeoutMs);
    const { access_token: token, token_type: type = 'Bearer', expires_in: seconds, error } = fields;
    if (status >= 300 || typeof token !== 'string' || token === '') {
      // The response may echo the client's secret, so only a standard error code is reported.
      const code = typeof error === 'string' && /^[a-z_]{1,40}$/.test(error) ? ` (${error})` : '';
      throw new Error(`the server of oauth2.tokenUrl gave no token: it answered ${status}${code}`);
    }
    const lifetimeMs = Number(seconds) > 0 ? Number(seconds) * 1000 - EARLY_MS : Infinity;
    const name = String(type).toLowerCase() === 'bearer' ? 'Bearer' : String(type);
    return { authorization: `${name} ${token}`, untilMs: nowMs() + lifetimeMs };
  }

  async function answerOf(
    { tokenUrl, address, clientId, clientSecret, scopes, params, serverName, tls, proxy }: OAuth2ClientCredentials,
    way: 'header' | 'body',
    timeoutMs: number,
  ): Promise<{ status: number; fields: Record<string, unknown> }> {
    const body = new URLSearchParams({ grant_type: 'client_credentials' });
    if (scopes.length > 0) body.set('scope', scopes.join(' '));
    for (const [name, value] of Object.entries(params)) body.set(name, value);
    const login = [clientId, clientSecret].map((text) => new URLSearchParams([['', text]]).toString().slice(1));
    if (way === 'body') {
      body.set('client_id', clientId);
      body.set('client_secret', clientSecret);
    }
    const answer = await options.send({
      url: tokenUrl,
      server: { address },
      serverName,
      tls,
      proxy,
      timeoutMs,
      body: body.toString(),
      headers: {
        accept: 'application/json',
        'content-type': 'application/x-www-form-urlencoded',
        ...(way === 'header' && { authorization: `Basic ${Buffer.from(login.join(':')).toString('base64')}` }),
      },
    });
    const text = (await options.bodyOf(answer, ANSWER_BYTES_MAX, timeoutMs)).toString();
    return { status: answer.statusCode ?? 0, fields: fieldsOf(text) };
  }

  return {
    async authorizationFor(access, timeoutMs) {
      const key = JSON.stringify(access);
      let token = known.get(key);
      if (token !== undefined && (await token).untilMs <= nowMs()) {
        // Another target may have requested a new token meanwhile.
        if (known.get(key) === token) known.delete(key);
        token = known.get(key);
      }
      if (token === undefined) {
        token = requestToken(access, timeoutMs);
        known.set(key, token, TOKEN_BYTES);
        const asked = token;
        asked.catch(() => known.get(key) === asked && known.delete(key));
      }
      return (await token).authorization;
    },
    forget: (access) => known.delete(JSON.stringify(access)),
  };
}

/** Parses a token response as JSON, or as the form encoding that some older servers use. */
function fieldsOf(text: string): Record<string, unknown> {
  try {
    const value = JSON.parse(text) as unknown;
    return typeof value === 'object' && value !== null ? (value as Record<string, unknown>) : {};
  } catch {
    return Object.fromEntries(new URLSearchParams(text));
  }
}
