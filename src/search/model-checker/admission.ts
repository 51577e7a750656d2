/**
 * The interface through which the model checker's store calls an operator's admission webhooks. reconciler/webhooks.ts
 * implements it.
 */
import type { KubeObject } from '#src/api/object.ts';
import type { RegistryPorts } from '#src/server/registry/core.ts';
import type { PooledWrite } from './objects.ts';
import type { ReconcilerHello } from './reconciler/protocol.ts';
import type { StateDraft } from './state.ts';

export type OperatorWebhook = NonNullable<ReconcilerHello['mutates']>[number] & { mutates: boolean };

export interface WebhookReviewRequest {
  uid: string;
  operation: string;
  userInfo: { username: string; groups: string[] };
  object: KubeObject;
  oldObject: KubeObject | null;
}

export interface WebhookReview {
  readonly id: number;
  readonly webhook: OperatorWebhook;
  readonly request: WebhookReviewRequest;
}

/** Equal verdicts are identical. */
export interface WebhookVerdict {
  readonly error: string | undefined;
  /** A JSON patch. */
  readonly patch: unknown;
}

/** The webhooks' side of one run of a write. */
export interface WebhookExchange {
  readonly configurations: readonly KubeObject[];
  readonly http: NonNullable<RegistryPorts['http']>;
  /** The first review for which there was no verdict. The write has then failed, and its outcome means nothing. */
  open?: WebhookReview;
}

export interface StoreWebhooks {
  /** Returns undefined if no webhook is for the write's kind. */
  exchangeOf(write: PooledWrite, verdicts: readonly WebhookVerdict[]): WebhookExchange | undefined;
  /** Throws `NotLearnedYet`. */
  ask(draft: StateDraft, review: WebhookReview): WebhookVerdict;
}
