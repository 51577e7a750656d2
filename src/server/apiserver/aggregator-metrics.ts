/** Metrics about unavailable APIServices, under the names that kube-aggregator uses (status/metrics, 1.36). */
import type { ApiKind } from '#src/api/kinds.ts';
import { findCondition } from '#src/api/object.ts';
import type { Metrics } from '#src/base/metrics.ts';
import type { StoredApiService } from '#src/server/registry/extensions/api-services.ts';

/** Exports the APIService availability metrics, which are computed on each scrape. */
export function exportApiServiceMetrics(
  metrics: Metrics,
  from: { kinds: () => readonly ApiKind[]; remote: () => readonly StoredApiService[] },
): void {
  const unavailable = metrics.gauge('aggregator_unavailable_apiservice', '1 for an APIService that does not answer', [
    'name',
  ]);
  const failures = metrics.counter(
    'aggregator_unavailable_apiservice_total',
    'How often an APIService stopped to answer, by the reason',
    ['name', 'reason'],
  );
  /** The time since which each APIService has been unavailable, keyed by name; '' while it is available. */
  const known = new Map<string, string>();
  metrics.onCollect(() => {
    const now = new Map<string, string>();
    for (const { group, version } of from.kinds()) now.set(`${version}.${group}`, '');
    for (const { metadata, status } of from.remote()) {
      const { name = '' } = metadata;
      const condition = findCondition(status?.conditions ?? [], 'Available');
      // An APIService that has not been checked yet is not treated as failed.
      const since = condition === undefined || condition.status === 'True' ? '' : (condition.lastTransitionTime ?? '-');
      now.set(name, since);
      if (since !== '' && since !== known.get(name)) failures.add({ name, reason: condition?.reason ?? '' });
    }
    for (const metric of [unavailable, failures]) metric.remove(({ name = '' }) => !now.has(name));
    for (const [name, since] of now) unavailable.set({ name }, since === '' ? 0 : 1);
    known.clear();
    for (const [name, since] of now) known.set(name, since);
  });
}
