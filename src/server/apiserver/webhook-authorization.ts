/**
 * Asks the authorization webhook about a request that no local authorizer allows, and handles the request again if the
 * webhook allows it.
 */
import type { Registry } from '#src/server/registry/registry.ts';
import { AuthorizationDeniedError, NotPermittedError } from '../registry/auth/authorization-queries.ts';

/**
 * The maximum number of webhook calls per request. One request may need several permissions, for example to impersonate
 * a user with many groups, or to update and create.
 */
const QUESTIONS_MAX = 32;

/**
 * Runs `act`, and runs it again after each permission that the webhook grants. This is safe because permissions are
 * checked before anything is changed or sent.
 * @throws what `act` throws, or the denial with the webhook's reason.
 */
export async function withWebhookAuthorization<T>(
  registry: Pick<Registry, 'webhook'>,
  act: () => T | Promise<T>,
): Promise<T> {
  const { webhook } = registry;
  for (let asked = 0; ; asked += 1) {
    try {
      return await act();
    } catch (error) {
      if (webhook === undefined || !(error instanceof NotPermittedError) || asked === QUESTIONS_MAX) throw error;
      const { allowed, reason } = await webhook.ask(error.question);
      if (allowed) continue;
      if (reason === '') throw error;
      const { details } = error;
      throw new AuthorizationDeniedError(error.status, error.reason, `${error.message}: ${reason}`, {
        cause: error,
        ...(details === undefined ? {} : { details }),
      });
    }
  }
}
