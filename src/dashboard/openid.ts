/**
 * Single sign-on for the dashboard: OpenID Connect with the authorization code flow and PKCE (RFC 7636), using the
 * issuer whose tokens the API accepts (docs/access.md).
 *   GET /ui/openid        reports whether an issuer is configured
 *   GET /ui/openid/begin  redirects to the issuer
 *   GET /ui/openid/back   the issuer redirects back here; the page gets a login like that of `kontiki ui`
 * The node stores nothing: the state of a login attempt is in a browser cookie, so any node can finish an attempt that
 * another began. The cookie is deleted after the attempt. The session itself is a token in the browser tab, which no
 * other site can make the browser send.
 */
import { ApiError } from '#src/api/api-error.ts';
import { errorMessageOf } from '#src/base/errors.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import type { Random } from '#src/base/ports/random.ts';
import type { Http, HttpRequest, HttpResponse } from '#src/base/ports/http.ts';
import { sha256 } from '#src/base/sha256.ts';
import type { Identity } from '#src/client/client.ts';
import type { Registry } from '#src/server/registry/registry.ts';
import { decodeJwt } from '#src/server/registry/tokens/jwt.ts';
import type { IssuedSessionToken } from './sessions.ts';
import type { OidcSettings } from '#src/server/registry/config.ts';

/** How long a login attempt stays valid. Users may need time to find their phone or change their password. */
const ATTEMPT_SECONDS = 15 * 60;
/**
 * With the `__Host-` prefix, browsers accept the cookie only from this host over TLS, and not from sibling subdomains.
 */
const COOKIE = '__Host-kontiki-openid';
const FETCH_MS_MAX = 10_000;
const BYTES_MAX = 1024 * 1024;
const FRESH_MS = 3_600_000;
const SECRET_BYTES = 32;
const SCOPES = ['openid', 'profile', 'email'];

export interface OpenIdLogin {
  /** The issuer's host name, which users recognize; undefined if no issuer is configured. */
  readonly issuer: string | undefined;
  begin(request: HttpRequest, response: HttpResponse): Promise<void>;
  /** Handles the redirect back from the issuer. Any error is shown on a page. */
  back(request: HttpRequest, response: HttpResponse): Promise<void>;
}

interface IssuerEndpoints {
  authorization_endpoint: string;
  token_endpoint: string;
}

export function createOpenIdLogin(of: {
  settings: OidcSettings | undefined;
  http: Pick<Http, 'fetch'>;
  clock: Clock;
  random: Random;
  authenticateToken: Registry['authenticateToken'];
  /** Issues a login. `untilMs` is the expiry time of the ID token. */
  login: (identity: Identity, untilMs: number) => Promise<IssuedSessionToken>;
}): OpenIdLogin {
  const { settings, http, clock, random, authenticateToken, login } = of;
  let known: { places: IssuerEndpoints; atMs: number } | undefined;

  async function fetched(url: string, form?: URLSearchParams): Promise<Record<string, unknown>> {
    const { authorityPem, clientId, clientSecret } = required();
    // RFC 6749 §2.3.1: the client id and secret are form-encoded before they are joined.
    const basic = (secret: string): string => btoa(`${encodeURIComponent(clientId)}:${encodeURIComponent(secret)}`);
    const answer = await http.fetch({
      method: form === undefined ? 'GET' : 'POST',
      url,
      timeoutMs: FETCH_MS_MAX,
      bodyBytesMax: BYTES_MAX,
      headers: {
        accept: 'application/json',
        ...(form && { 'content-type': 'application/x-www-form-urlencoded' }),
        ...(form && clientSecret !== undefined && { authorization: `Basic ${basic(clientSecret)}` }),
      },
      ...(form && { body: new TextEncoder().encode(form.toString()) }),
      ...(authorityPem === undefined ? { systemAuthorities: true } : { authorityPem }),
    });
    const said = JSON.parse(new TextDecoder().decode(answer.body)) as Record<string, unknown> | null;
    if (answer.status !== 200 || said === null) {
      const { error = `status ${answer.status}`, error_description: more = '' } = said ?? {};
      throw new Error([error, more].filter((text) => typeof text === 'string' && text !== '').join(': '));
    }
    return said;
  }

  /** Returns the OIDC settings. @throws ApiError 404 if no issuer is configured. */
  function required(): OidcSettings {
    if (settings !== undefined) return settings;
    throw new ApiError(404, 'NotFound', 'this cluster has no OpenID issuer (authentication.oidc in its settings)');
  }

  async function places(): Promise<IssuerEndpoints> {
    if (known !== undefined && clock.monotonicMs() - known.atMs < FRESH_MS) return known.places;
    const { issuerUrl } = required();
    const found = await fetched(`${issuerUrl.replace(/\/$/, '')}/.well-known/openid-configuration`);
    if (found['issuer'] !== issuerUrl) throw new Error(`the issuer calls itself ${JSON.stringify(found['issuer'])}`);
    const { authorization_endpoint: authorization, token_endpoint: token } = found;
    for (const [name, value] of Object.entries({ authorization, token }))
      if (typeof value !== 'string' || !value.startsWith('https://'))
        throw new Error(`its ${name}_endpoint is not an https:// URL`);
    const now = { authorization_endpoint: authorization as string, token_endpoint: token as string };
    known = { places: now, atMs: clock.monotonicMs() };
    return now;
  }

  const secret = (): string => random.bytes(SECRET_BYTES).toBase64({ alphabet: 'base64url', omitPadding: true });

  async function loginFrom(request: HttpRequest): Promise<IssuedSessionToken> {
    const query = new URL(request.url, 'https://node').searchParams;
    const [state, verifier, nonce] = attemptIn(request);
    if (state === undefined || verifier === undefined || nonce === undefined || query.get('state') !== state)
      throw new Error('this sign-in was not started in this browser, or it timed out; start again');
    const refused = query.get('error');
    if (refused !== null) throw new Error([refused, query.get('error_description')].filter(Boolean).join(': '));
    const { clientId } = required();
    const form = new URLSearchParams({
      grant_type: 'authorization_code',
      code: query.get('code') ?? '',
      redirect_uri: backTo(request),
      client_id: clientId,
      code_verifier: verifier,
    });
    const { id_token: token } = await fetched((await places()).token_endpoint, form);
    if (typeof token !== 'string') throw new Error('the issuer gave no ID token');
    const result = await authenticateToken?.(token, []);
    if (result?.ok !== true) throw new Error(result?.why ?? 'the API takes no tokens');
    // `authenticateToken` has already verified the token.
    const claims = decodeJwt(token, required().signingAlgorithms)?.claims ?? {};
    if (claims['nonce'] !== nonce) throw new Error('the ID token belongs to another attempt');
    return await login(result.identity, Number(claims['exp']) * 1000);
  }

  return {
    issuer: settings && new URL(settings.issuerUrl).host,
    async begin(request, response) {
      const { clientId, scopes = SCOPES } = required();
      const state = secret();
      const verifier = secret();
      const nonce = secret();
      const place = await places().then(
        ({ authorization_endpoint: found }) => found,
        (error: unknown) => refuse(response, errorMessageOf(error)),
      );
      if (place === undefined) return;
      const address = new URL(place);
      const challenge = sha256(new TextEncoder().encode(verifier));
      const asked = {
        response_type: 'code',
        client_id: clientId,
        redirect_uri: backTo(request),
        scope: scopes.join(' '),
        state,
        nonce,
        code_challenge_method: 'S256',
        code_challenge: challenge.toBase64({ alphabet: 'base64url', omitPadding: true }),
      };
      for (const [name, value] of Object.entries(asked)) address.searchParams.set(name, value);
      redirect(response, address.href, cookie([state, verifier, nonce].join('.'), ATTEMPT_SECONDS));
    },
    async back(request, response) {
      try {
        const { token } = await loginFrom(request);
        // The login goes into the URL fragment, which browsers never send to a server.
        redirect(response, `/ui/#login=${token}`, cookie('', 0));
      } catch (error) {
        refuse(response, errorMessageOf(error));
      }
    },
  };
}

/** The redirect URI. It must be registered with the issuer, which requires an exact match. */
const backTo = ({ headers }: HttpRequest): string => `https://${headers['host'] ?? ''}/ui/openid/back`;

/**
 * The cookie is `SameSite=Lax` because the browser returns from the issuer's site, and would not send a stricter
 * cookie.
 */
const cookie = (value: string, seconds: number): string =>
  `${COOKIE}=${value}; Path=/; Max-Age=${seconds}; HttpOnly; Secure; SameSite=Lax`;

function attemptIn({ headers }: HttpRequest): string[] {
  const own = (headers['cookie'] ?? '').split(/; */).find((one) => one.startsWith(`${COOKIE}=`));
  return own?.slice(COOKIE.length + 1).split('.') ?? [];
}

function redirect(response: HttpResponse, location: string, setCookie: string): void {
  response.head(303, {
    location,
    'set-cookie': setCookie,
    'cache-control': 'no-store',
    'referrer-policy': 'no-referrer',
  });
  response.end();
}

/** Shows the error on a page of its own, because a reason passed in the URL could be forged. */
function refuse(response: HttpResponse, why: string): void {
  response.head(403, {
    'content-type': 'text/html; charset=utf-8',
    'cache-control': 'no-store',
    'set-cookie': cookie('', 0),
    'content-security-policy': "default-src 'none'",
    'x-content-type-options': 'nosniff',
  });
  const text = why.replace(/[&<>"']/g, (sign) => `&#${sign.charCodeAt(0)};`);
  response.end(
    new TextEncoder().encode(
      `<!doctype html><html lang="en"><title>Not signed in</title><h1>Not signed in</h1><p>${text}</p>` +
        '<p><a href="/ui/">Try again</a></p></html>',
    ),
  );
}
