/**
 * A client for an external review webhook, configured by a kubeconfig, that answers access reviews or token reviews.
 */
import { BoundedCache, MIB } from '#src/base/bounded-cache.ts';
import { errorMessageOf } from '#src/base/errors.ts';
import type { Http } from '#src/base/ports/http.ts';
import { utf8 } from '../bytes.ts';
import type { ReviewWebhookServer } from '../config.ts';
import { normalizeUrlPath } from '../extensions/webhook-client.ts';

const TIMEOUT_MS = 10_000;
const ANSWER_BYTES_MAX = 1024 * 1024;

/** Sends a review and returns the `status` of the response. @throws Error with the reason if there is none. */
export async function sendWebhookReview(
  http: Pick<Http, 'fetch'>,
  { url, token, authorityPem, certificatePem, privateKeyPem }: ReviewWebhookServer,
  review: { apiVersion: string; kind: string; spec: object },
): Promise<Record<string, unknown>> {
  const answer = await http.fetch({
    method: 'POST',
    url: normalizeUrlPath(url),
    isRepeatable: true,
    headers: {
      'content-type': 'application/json',
      accept: 'application/json',
      ...(token === undefined ? {} : { authorization: `Bearer ${token}` }),
    },
    body: utf8(JSON.stringify({ ...review, metadata: {} })),
    ...(authorityPem === undefined ? { systemAuthorities: true } : { authorityPem }),
    ...(certificatePem === undefined || privateKeyPem === undefined ? {} : { certificatePem, privateKeyPem }),
    timeoutMs: TIMEOUT_MS,
    bodyBytesMax: ANSWER_BYTES_MAX,
  });
  if (answer.status < 200 || answer.status > 299) throw new Error(`it answered with status ${answer.status}`);
  let said: { kind?: unknown; status?: unknown } | null;
  try {
    said = JSON.parse(new TextDecoder().decode(answer.body)) as typeof said;
  } catch (error) {
    throw new Error(`its answer is not valid JSON: ${errorMessageOf(error)}`, { cause: error });
  }
  const status = said?.status;
  if (said?.kind !== review.kind || typeof status !== 'object' || status === null)
    throw new Error(`its answer is no ${review.kind} with a status`);
  return status as Record<string, unknown>;
}

/** A cache of review responses, keyed by request, each with its own expiry. */
export class ReviewResponseCache<Answer> {
  readonly #known: BoundedCache<string, { answer: Answer; endMs: number }>;

  /** `most` is the number of ordinary-sized responses that are guaranteed to fit. */
  constructor(most: number) {
    this.#known = new BoundedCache({ bytesMax: 32 * MIB, entriesMax: 2 * most });
  }

  get(question: string, nowMs: number): Answer | undefined {
    const known = this.#known.get(question);
    if (known !== undefined && nowMs < known.endMs) return known.answer;
    this.#known.delete(question);
    return undefined;
  }

  set(question: string, answer: Answer, endMs: number): void {
    this.#known.set(question, { answer, endMs });
  }
}
