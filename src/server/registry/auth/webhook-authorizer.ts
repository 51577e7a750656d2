/**
 * The webhook authorizer. It sends a SubjectAccessReview to an external server for requests that neither roles nor
 * fixed rules allow. It runs last, so it can allow but never deny. Permissions are checked synchronously, so a rejected
 * request waits for the webhook's response and is then checked again against the cached response
 * (apiserver/webhook-authorization.ts).
 *
 * Source: Kubernetes 1.36 apiserver/plugin/pkg/authorizer/webhook.
 */
import { errorMessageOf } from '#src/base/errors.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import type { Log } from '#src/base/ports/log.ts';
import type { Http } from '#src/base/ports/http.ts';
import type { ExpiringProblemKind } from '#src/base/ports/problems.ts';
import type { Identity } from '#src/client/client.ts';
import type {
  AuthorizationAttributes,
  AuthorizationQuery,
  AuthorizationWebhook,
  WebhookAccessDecision,
} from './authorization-queries.ts';
import type { AuthorizationWebhookSettings } from '../config.ts';
import { ReviewResponseCache, sendWebhookReview } from './review-server.ts';

const WEBHOOK_DOWN: ExpiringProblemKind = {
  part: 'authorization',
  effect: 'Requests that only the webhook allows are refused.',
  expiresMs: 120_000,
};

const ANSWERS_MAX = 8192;
/** The maximum length of a review. Kubernetes does not cache longer reviews, and Kontiki does not send them. */
const QUESTION_CHARACTERS_MAX = 10_000;

export function createAuthorizationWebhook(
  { server, allowedCacheSeconds, refusedCacheSeconds }: AuthorizationWebhookSettings,
  { http, clock, log }: { http: Pick<Http, 'fetch'>; clock: Clock; log: Log },
): AuthorizationWebhook {
  const known = new ReviewResponseCache<WebhookAccessDecision>(ANSWERS_MAX);
  const asking = new Map<string, Promise<WebhookAccessDecision>>();

  async function answerTo(spec: object, key: string): Promise<WebhookAccessDecision> {
    try {
      const review = { apiVersion: 'authorization.k8s.io/v1', kind: 'SubjectAccessReview', spec };
      const { allowed, denied, reason } = await sendWebhookReview(http, server, review);
      const verdict = {
        allowed: allowed === true && denied !== true,
        reason: typeof reason === 'string' ? reason : '',
      };
      const seconds = verdict.allowed ? allowedCacheSeconds : refusedCacheSeconds;
      known.set(key, verdict, clock.monotonicMs() + seconds * 1000);
      return verdict;
    } catch (error) {
      log.warn(
        'the authorization webhook failed; requests that depend on it are denied',
        {
          url: server.url,
          error: errorMessageOf(error),
        },
        WEBHOOK_DOWN,
      );
      return { allowed: false, reason: 'the authorization webhook does not answer' };
    }
  }

  return {
    grantOf(question) {
      const verdict = known.get(JSON.stringify(specOf(question)), clock.monotonicMs());
      return verdict?.allowed === true ? { by: 'webhook', reason: verdict.reason } : undefined;
    },
    async ask(question) {
      const spec = specOf(question);
      const key = JSON.stringify(spec);
      if (key.length > QUESTION_CHARACTERS_MAX)
        return { allowed: false, reason: 'the request is too long for the authorization webhook' };
      const remembered = known.get(key, clock.monotonicMs());
      if (remembered !== undefined) return remembered;
      const answer = asking.get(key) ?? answerTo(spec, key).finally(() => asking.delete(key));
      asking.set(key, answer);
      return await answer;
    },
  };
}

function specOf(question: AuthorizationQuery): object {
  const { identity, verb } = question;
  const what =
    'path' in question
      ? { nonResourceAttributes: { path: question.path, verb } }
      : { resourceAttributes: resourceOf(question) };
  return { ...what, ...subjectOf(identity) };
}

function resourceOf({ verb, resource, subresource, namespace, name }: Omit<AuthorizationAttributes, 'rbac'>): object {
  const { group, version, resource: plural } = resource;
  return {
    verb,
    group,
    version,
    resource: plural,
    ...(subresource === undefined ? {} : { subresource }),
    ...(namespace === undefined ? {} : { namespace }),
    ...(name === undefined ? {} : { name }),
  };
}

function subjectOf({ user, uid, groups, extra }: Identity): object {
  return { user, groups, ...(uid === undefined ? {} : { uid }), ...(extra === undefined ? {} : { extra }) };
}
