/** The versions of the reviews that webhooks get, for admission and for conversion. */

export const WEBHOOK_REVIEW_VERSIONS = ['v1', 'v1beta1'] as const;
export type WebhookReviewVersion = (typeof WEBHOOK_REVIEW_VERSIONS)[number];

/**
 * Returns the first supported review version in a webhook's list. Many webhooks put the only version that they can
 * actually read first.
 */
export function chooseWebhookReviewVersion(versions: readonly string[] | undefined): WebhookReviewVersion {
  for (const version of versions ?? []) {
    const known = WEBHOOK_REVIEW_VERSIONS.find((one) => one === version);
    if (known !== undefined) return known;
  }
  return 'v1';
}
