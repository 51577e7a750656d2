/** The versions of the reviews that webhooks get, for admission and for conversion. */

export const REVIEW_VERSIONS = ['v1', 'v1beta1'] as const;
export type ReviewVersion = (typeof REVIEW_VERSIONS)[number];

/**
 * Returns the first supported review version in a webhook's list. Many webhooks put the only version that they can
 * actually read first.
 */
export function reviewVersionOf(versions: readonly string[] | undefined): ReviewVersion {
  for (const version of versions ?? []) {
    const known = REVIEW_VERSIONS.find((one) => one === version);
    if (known !== undefined) return known;
  }
  return 'v1';
}
