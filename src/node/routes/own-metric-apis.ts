/**
 * Decides what serves custom.metrics.k8s.io and external.metrics.k8s.io: an APIService for one of these groups takes
 * precedence over this node's built-in implementation.
 */
import type { ComputedApiGroup, ComputedApis } from '#src/server/apiserver/computed.ts';
import { parseRequestTarget } from '#src/server/apiserver/request-path.ts';
import type { Registry } from '#src/server/registry/registry.ts';
import { CUSTOM_METRICS_GROUP, EXTERNAL_METRICS_GROUP, type MetricApis } from '#src/telemetry/metric-apis.ts';

export interface BuiltInMetricApis extends ComputedApis {
  /**
   * Returns the response for a path with its query; undefined if this node does not serve the path. @throws ApiError.
   */
  readPath(url: string): Promise<object | undefined>;
}

const GROUPS: readonly ComputedApiGroup[] = [
  {
    name: CUSTOM_METRICS_GROUP,
    versions: ['v1beta2', 'v1beta1'],
    // The resource for namespaces/NAME/metrics/METRIC; the metrics of other objects are below their own resources.
    resource: { name: 'metrics', kind: 'MetricValueList' },
  },
  {
    name: EXTERNAL_METRICS_GROUP,
    versions: ['v1beta1'],
    // The resource name that KEDA's adapter uses to represent all metrics.
    resource: { name: 'externalmetrics', kind: 'ExternalMetricValueList' },
  },
];

export function createMetricApiFallback(options: {
  registry: { aggregation: Pick<Registry['aggregation'], 'all'> };
  apis: MetricApis;
}): BuiltInMetricApis {
  const { registry, apis } = options;

  /**
   * Returns the groups that have no APIService. If an adapter serves only an older version of a group, this node does
   * not serve the newer one either.
   */
  function groups(): ComputedApiGroup[] {
    const others = new Set(registry.aggregation.all().map(({ spec }) => spec?.group));
    return GROUPS.filter(({ name }) => !others.has(name));
  }

  return {
    groups,
    read: (route, query) => apis.read(route, query),
    async readPath(url) {
      const { route, query } = parseRequestTarget(url);
      if (route.type !== 'resource') return undefined;
      const group = groups().find(({ name }) => name === route.group);
      return group?.versions.includes(route.version) ? await apis.read(route, query) : undefined;
    },
  };
}
