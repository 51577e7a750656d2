/**
 * Rejects results that lack series because a node is unresponsive. A dashboard can show such a result with a warning,
 * but an autoscaler would mistake the smaller sum for less load and remove Pods.
 */
import { BoundedCache, MIB } from '#src/base/bounded-cache.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import type { NodeTelemetryResponses } from '#src/telemetry/telemetry.ts';
import { PromqlQueryError } from '../promql/promql.ts';
import type { SeriesLabelMatcher } from '../series/series.ts';

/**
 * The time after which an unresponsive node is ignored. By then its Pods run on other nodes and have their series
 * there.
 */
export const UNRESPONSIVE_NODE_MS_MAX = 10 * 60_000;

export interface PartialResultGuard {
  /**
   * Checks the outcome of one selector. `found` has the series count of each node that responded. @throws
   * PromqlQueryError timeout.
   */
  check(
    matchers: readonly SeriesLabelMatcher[],
    found: ReadonlyMap<string, number>,
    away: NodeTelemetryResponses['away'],
  ): void;
}

export function createPartialResultGuard(clock: Clock): PartialResultGuard {
  const sinceMs = new Map<string, number>();
  /**
   * The last series count of each node for each selector. An unresponsive node that had no matching series does not
   * fail the query.
   */
  const remembered = new BoundedCache<string, Map<string, number>>({
    bytesMax: 8 * MIB,
    idle: { clock, ms: UNRESPONSIVE_NODE_MS_MAX },
  });
  return {
    check(matchers, found, away) {
      const nowMs = clock.monotonicMs();
      const selector = JSON.stringify(matchers);
      const before = remembered.get(selector) ?? new Map<string, number>();
      for (const [node, count] of found) {
        sinceMs.delete(node);
        before.set(node, count);
      }
      remembered.set(selector, before);
      const missed = away.filter(({ node, keepsNone }) => {
        const silentMs = nowMs - (sinceMs.get(node) ?? nowMs);
        sinceMs.set(node, nowMs - silentMs);
        return keepsNone !== true && before.get(node) !== 0 && silentMs < UNRESPONSIVE_NODE_MS_MAX;
      });
      if (missed.length === 0) return;
      const nodes = missed.map(({ node }) => node).toSorted();
      throw new PromqlQueryError(
        'timeout',
        `${nodes.join(', ')} did not answer, and the value may be too low without it`,
      );
    },
  };
}
