/**
 * Reads the metrics of autoscalers. CPU and memory come from the nodes (metrics.k8s.io); other metrics come from
 * custom.metrics.k8s.io and external.metrics.k8s.io, which an adapter or the metrics history serves. A metric that
 * cannot be read yields the same error message as in Kubernetes.
 */
import type { ControllerContext } from '#actors/controllers/context.ts';
import type { KubeObject } from '#src/api/object.ts';
import type { MetricIdentifier, MetricSpec } from '#src/api/objects/autoscaling-v2.ts';
import { parseQuantity, quantityMilliValue } from '#src/api/quantity.ts';
import { formatLabelSelector } from '#src/api/selectors.ts';
import { errorMessageOf } from '#src/base/errors.ts';
import type { MetricReading } from './metrics.ts';
import type { PodMetricReading } from './replicas.ts';

const POD_METRICS = { group: 'metrics.k8s.io', version: 'v1beta1', resource: 'pods' };
const CUSTOM = { group: 'custom.metrics.k8s.io', versions: ['v1beta2', 'v1beta1'] };
const EXTERNAL = { group: 'external.metrics.k8s.io', versions: ['v1beta1'] };
/** The default window of a metric sample that specifies none. */
const WINDOW_MS = 60_000;

interface PodMetrics extends KubeObject {
  timestamp?: string;
  window?: string;
  containers?: { name: string; usage?: Record<string, string> }[];
}

interface MetricValue {
  describedObject?: { name?: string };
  timestamp?: string;
  windowSeconds?: number;
  value?: string;
}

interface Selected {
  namespace: string;
  selector: string;
}

/** Creates the metric reader for one sync of an autoscaler. All metrics of that sync share one list of Pod metrics. */
export function createMetricReader(
  context: Pick<ControllerContext, 'client' | 'readApi'>,
  { namespace, selector }: Selected,
) {
  let usage: Promise<readonly PodMetrics[]> | undefined;

  async function ofResource(resource: string, container: string | undefined): Promise<MetricReading> {
    usage ??= context.client
      .list<PodMetrics>(POD_METRICS, { namespace, labelSelector: selector })
      .then(({ items }) => items);
    const items = await usage;
    if (items.length === 0) return { error: 'no metrics returned from resource metrics API' };
    const pods = new Map<string, PodMetricReading>();
    for (const { metadata, timestamp, window = '', containers = [] } of items) {
      const name = metadata?.name ?? '';
      const counted = containers.filter((one) => container === undefined || one.name === container);
      if (container !== undefined && counted.length === 0)
        return { error: `container ${container} not present in metrics for pod ${namespace}/${name}` };
      const values = counted.map((one) => one.usage?.[resource]);
      // Skip a Pod if the usage of any of its containers is missing, because a partial sum would be misleading.
      if (values.includes(undefined)) continue;
      const value = values.reduce((sum, text = '0') => sum + milli(text), 0);
      pods.set(name, {
        value,
        atMs: Date.parse(timestamp ?? ''),
        windowMs: Number.parseFloat(window) * 1000 || WINDOW_MS,
      });
    }
    return { pods };
  }

  function pathOf(parts: readonly string[], selectors: Record<string, string>): string {
    const query = new URLSearchParams(Object.entries(selectors).filter(([, text]) => text !== '')).toString();
    return `/namespaces/${[namespace, ...parts].map(encodeURIComponent).join('/')}${query === '' ? '' : `?${query}`}`;
  }

  const labelsOf = ({ selector: wanted }: MetricIdentifier): string => formatLabelSelector(wanted);

  async function ofPods(metric: MetricIdentifier): Promise<MetricReading> {
    const path = pathOf(['pods', '*', metric.name], { labelSelector: selector, metricLabelSelector: labelsOf(metric) });
    const values = await valuesOf(context, CUSTOM, path);
    return {
      pods: new Map(
        values.map(({ describedObject, timestamp, windowSeconds, value }): [string, PodMetricReading] => [
          describedObject?.name ?? '',
          {
            value: milli(value ?? '0'),
            atMs: Date.parse(timestamp ?? ''),
            windowMs: windowSeconds === undefined ? WINDOW_MS : windowSeconds * 1000,
          },
        ]),
      ),
    };
  }

  async function ofObject({ metric, describedObject }: NonNullable<MetricSpec['object']>): Promise<MetricReading> {
    const { kind, name, apiVersion = 'v1' } = describedObject;
    const group = apiVersion.includes('/') ? (apiVersion.split('/')[0] ?? '') : '';
    const found = context.client.kinds().find((one) => one.kind === kind && one.group === group);
    if (found === undefined) return { error: `no matches for kind "${kind}" in group "${group}"` };
    const resource = group === '' ? found.resource : `${found.resource}.${group}`;
    const parts = kind === 'Namespace' && group === '' ? ['metrics', metric.name] : [resource, name, metric.name];
    const [value] = await valuesOf(context, CUSTOM, pathOf(parts, { metricLabelSelector: labelsOf(metric) }));
    return { total: milli(value?.value ?? '0') };
  }

  async function ofExternal(metric: MetricIdentifier): Promise<MetricReading> {
    const values = await valuesOf(context, EXTERNAL, pathOf([metric.name], { labelSelector: labelsOf(metric) }));
    return { total: values.reduce((sum, { value = '0' }) => sum + milli(value), 0) };
  }

  return async ({ resource, containerResource, pods, object, external }: MetricSpec): Promise<MetricReading> => {
    try {
      if (resource) return await ofResource(resource.name, undefined);
      if (containerResource) return await ofResource(containerResource.name, containerResource.container);
      if (pods) return await ofPods(pods.metric);
      if (object) return await ofObject(object);
      if (external) return await ofExternal(external.metric);
      return { error: 'it names no source' };
    } catch (error) {
      const isResource = resource !== undefined || containerResource !== undefined;
      const from = isResource ? 'unable to fetch metrics from resource metrics API: ' : '';
      return { error: `${from}${errorMessageOf(error)}` };
    }
  };
}

const milli = (text: string): number => quantityMilliValue(parseQuantity(text));

/** Fetches the values of one metric. Throws errors with the same messages as Kubernetes. */
async function valuesOf(
  context: Pick<ControllerContext, 'readApi'>,
  api: typeof CUSTOM,
  path: string,
): Promise<readonly MetricValue[]> {
  const name = api === CUSTOM ? 'custom' : 'external';
  for (const version of api.versions) {
    let answer: unknown;
    try {
      answer = await context.readApi?.(api.group, version, path);
    } catch (error) {
      throw new Error(`unable to fetch metrics from ${name} metrics API: ${errorMessageOf(error)}`, { cause: error });
    }
    if (answer === undefined) continue;
    const { items } = answer as { items?: unknown };
    if (!Array.isArray(items) || items.length === 0) throw new Error(`no metrics returned from ${name} metrics API`);
    return items as MetricValue[];
  }
  throw new Error(`unable to fetch metrics from ${name} metrics API: no ${name} metrics API (${api.group}) registered`);
}
