/** Decides who answers custom.metrics.k8s.io and external.metrics.k8s.io: an APIService of these groups goes before this node. */
import type { ComputedApis, ComputedGroup } from '#src/server/apiserver/computed.ts';
import { parseTarget } from '#src/server/apiserver/request-path.ts';
import type { Registry } from '#src/server/registry/registry.ts';
import { CUSTOM_METRICS, EXTERNAL_METRICS, type MetricApis } from '#src/telemetry/metric-apis.ts';

export interface OwnMetricApis extends ComputedApis {
  /** The answer to a path with its query; undefined if this node does not serve it. @throws ApiError. */
  readPath(url: string): Promise<object | undefined>;
}

const GROUPS: readonly ComputedGroup[] = [
  {
    name: CUSTOM_METRICS,
    versions: ['v1beta2', 'v1beta1'],
    // namespaces/NAME/metrics/METRIC; those of other objects are below their resources.
    resource: { name: 'metrics', kind: 'MetricValueList' },
  },
  {
    name: EXTERNAL_METRICS,
    versions: ['v1beta1'],
    // The name by which KEDA's adapter stands for all metrics.
    resource: { name: 'externalmetrics', kind: 'ExternalMetricValueList' },
  },
];

export function createOwnMetricApis(options: {
  registry: { aggregation: Pick<Registry['aggregation'], 'all'> };
  apis: MetricApis;
}): OwnMetricApis {
  const { registry, apis } = options;

  /** An adapter may serve an older version only: then the newer one is not ours either. */
  function groups(): ComputedGroup[] {
    const others = new Set(registry.aggregation.all().map(({ spec }) => spec?.group));
    return GROUPS.filter(({ name }) => !others.has(name));
  }

  return {
    groups,
    read: (route, query) => apis.read(route, query),
    async readPath(url) {
      const { route, query } = parseTarget(url);
      if (route.type !== 'resource') return undefined;
      const group = groups().find(({ name }) => name === route.group);
      return group?.versions.includes(route.version) ? await apis.read(route, query) : undefined;
    },
  };
}
