/**
 * The URL paths for querying the cluster's metrics (docs/metrics.md). This file imports nothing, so that tests can load
 * it without a browser.
 */

const ALL = '/prometheus/api/v1';

/** Returns the query paths to try for a namespace, in order. The first one that the user may query is used. */
export const metricsApiBasePaths = (namespace: string): readonly string[] =>
  namespace === '' ? [ALL] : [`/prometheus/namespaces/${encodeURIComponent(namespace)}/api/v1`, ALL];
