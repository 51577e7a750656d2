/** External authentication and authorization: an OpenID issuer, and webhooks. */
import type { Clock } from '#src/base/ports/clock.ts';
import type { Log } from '#src/base/ports/log.ts';
import type { Http } from '#src/base/ports/http.ts';
import { assert, errorMessageOf } from '#src/base/errors.ts';
import type { AuthorizationWebhook } from './authorization-queries.ts';
import { ReviewResponseCache, sendWebhookReview } from './review-server.ts';
import { createOidcIssuerKeys } from '../tokens/issuer-keys.ts';
import { TOKEN_CHARACTERS_MAX } from '../tokens/jwt.ts';
import { createOidcAuthenticator } from '../tokens/oidc.ts';
import { API_AUDIENCES, type TokenAuthenticator, type TokenAuthResult } from '../tokens/tokens.ts';
import { createAuthorizationWebhook } from './webhook-authorizer.ts';
import { INVALID_TOKEN_MESSAGE, invalidTokenResult } from '../tokens/token-judge.ts';
import type { TokenWebhookSettings, ExternalAuthSettings } from '../config.ts';
import type { ExpiringProblemKind } from '#src/base/ports/problems.ts';
import type { JwtSignatureVerifier } from '#src/base/ports/web-keys.ts';

const WEBHOOK_DOWN: ExpiringProblemKind = {
  part: 'authentication',
  effect: 'Users of the token webhook cannot sign in.',
  expiresMs: 120_000,
};

export function createExternalAuth(
  { oidc, tokenWebhook, accessWebhook }: ExternalAuthSettings,
  ports: {
    http?: Pick<Http, 'fetch'> | undefined;
    jwtVerifier?: JwtSignatureVerifier | undefined;
    clock: Clock;
    log: Log;
  },
): { authenticators: TokenAuthenticator[]; access: AuthorizationWebhook | undefined } {
  if (oidc === undefined && tokenWebhook === undefined && accessWebhook === undefined)
    return { authenticators: [], access: undefined };
  const { http, jwtVerifier, clock, log } = ports;
  assert(http !== undefined, 'servers outside of the cluster are asked over HTTP');
  const authenticators: TokenAuthenticator[] = [];
  if (oidc !== undefined) {
    assert(jwtVerifier !== undefined, 'tokens of an OpenID issuer need the port that verifies them');
    authenticators.push(
      createOidcAuthenticator(oidc, { keys: createOidcIssuerKeys({ ...oidc, http, clock, log }), jwtVerifier, clock }),
    );
  }
  if (tokenWebhook !== undefined) authenticators.push(createTokenWebhook(tokenWebhook, { http, clock, log }));
  return { authenticators, access: accessWebhook && createAuthorizationWebhook(accessWebhook, { http, clock, log }) };
}

const ANSWERS_MAX = 4096;

/**
 * The webhook token authenticator: sends a TokenReview to an external server for any token that no local authenticator
 * recognizes. Source: Kubernetes 1.36 apiserver/plugin/pkg/authenticator/token/webhook.
 */
function createTokenWebhook(
  { server, cacheSeconds }: TokenWebhookSettings,
  { http, clock, log }: { http: Pick<Http, 'fetch'>; clock: Clock; log: Log },
): TokenAuthenticator {
  const known = new ReviewResponseCache<TokenAuthResult>(ANSWERS_MAX);
  return async (token, asked) => {
    if (token.length > TOKEN_CHARACTERS_MAX) return { ok: false, why: INVALID_TOKEN_MESSAGE };
    const audiences = asked.length === 0 ? API_AUDIENCES : asked;
    const key = JSON.stringify([token, audiences]);
    const remembered = known.get(key, clock.monotonicMs());
    if (remembered !== undefined) return remembered;
    try {
      const review = { apiVersion: 'authentication.k8s.io/v1', kind: 'TokenReview', spec: { token, audiences } };
      const judgement = judgementOf(await sendWebhookReview(http, server, review), audiences);
      known.set(key, judgement, clock.monotonicMs() + cacheSeconds * 1000);
      return judgement;
    } catch (error) {
      // The error is safe to log, since it does not contain the token.
      log.warn(
        'the token authentication webhook failed; tokens that depend on it are rejected',
        {
          url: server.url,
          error: errorMessageOf(error),
        },
        WEBHOOK_DOWN,
      );
      return invalidTokenResult('the webhook for tokens does not answer');
    }
  };
}

function judgementOf(status: Record<string, unknown>, wanted: readonly string[]): TokenAuthResult {
  const { authenticated, user, audiences } = status;
  if (authenticated !== true) return { ok: false, why: INVALID_TOKEN_MESSAGE };
  const { username, uid, groups = [], extra } = (user ?? {}) as Record<string, unknown>;
  if (typeof username !== 'string' || username === '' || !isTexts(groups))
    return invalidTokenResult('the webhook for tokens names no user');
  // If the webhook returns no audiences, the token counts as valid for the API's own.
  const held = isTexts(audiences) && audiences.length > 0 ? audiences : API_AUDIENCES;
  const common = wanted.filter((one) => held.includes(one));
  if (common.length === 0) return invalidTokenResult('the token is for another audience');
  const values = Object.entries((extra ?? {}) as Record<string, unknown>).filter(([, value]) => isTexts(value));
  const identity = {
    user: username,
    groups: [...groups.filter((group) => group !== AUTHENTICATED), AUTHENTICATED],
    ...(typeof uid === 'string' && uid !== '' ? { uid } : {}),
    ...(values.length === 0 ? {} : { extra: Object.fromEntries(values) as Record<string, string[]> }),
  };
  return { ok: true, identity, audiences: common };
}

const AUTHENTICATED = 'system:authenticated';
const isTexts = (value: unknown): value is string[] =>
  Array.isArray(value) && value.every((one) => typeof one === 'string');
