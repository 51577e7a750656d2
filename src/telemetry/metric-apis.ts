/**
 * Serves custom.metrics.k8s.io and external.metrics.k8s.io from the metrics history of all nodes, so that autoscalers
 * need no adapter. A series belongs to the object that its label names: `service="web"` belongs to the Service web. A
 * Service without series of its own uses those of its Pods.
 */
import { ApiError } from '#src/api/api-error.ts';
import type { ApiKind } from '#src/api/kind.ts';
import { formatTime, type KubeObject } from '#src/api/object.ts';
import type { Service } from '#src/api/objects/service.ts';
import { formatQuantity } from '#src/api/quantity.ts';
import { PODS, SERVICES } from '#src/api/resources.ts';
import { formatLabels } from '#src/api/selectors.ts';
import { errorMessageOf } from '#src/base/errors.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import { parseCompanionJson } from '#src/base/strict-json.ts';
import type { Client } from '#src/client/client.ts';
import { buildMetricSeriesQuery, buildMetricSumQuery, type MetricSumRequest } from './metric-queries.ts';
import type { Telemetry } from './telemetry.ts';

export const CUSTOM_METRICS_GROUP = 'custom.metrics.k8s.io';
export const EXTERNAL_METRICS_GROUP = 'external.metrics.k8s.io';

/** The parts of a metrics request path, as the API server parses them. */
export interface MetricRequestPath {
  group: string;
  version: string;
  namespace: string | undefined;
  resource: string;
  name: string | undefined;
  subresource: string | undefined;
}

export interface MetricApis {
  /** Returns the list of metric values. @throws ApiError 400, 404, 503. */
  read(place: MetricRequestPath, query: URLSearchParams): Promise<object>;
}

interface Options {
  telemetry: Pick<Telemetry, 'ask'>;
  client: Pick<Client, 'get' | 'kinds' | 'list'>;
  clock: Pick<Clock, 'wallMs'>;
}

interface Sample {
  metric: Record<string, string>;
  value: [number, string];
}

/** The request timeout. It is slightly longer than a node waits for the other nodes before it responds without them. */
const ANSWER_MS_MAX = 35_000;
/** The maximum number of series of one external metric. */
const SERIES_MAX = 10_000;
/** The largest reported value, which matches the largest suffix of Kubernetes quantities. */
const QUANTITY_MAX = 1e18;
/**
 * The resources whose label has a different name. kube-state-metrics uses `job_name`, because `job` names the source of
 * a series.
 */
const LABELS: Readonly<Record<string, string>> = { 'jobs.batch': 'job_name' };

export function createMetricApis({ telemetry, client, clock }: Options): MetricApis {
  const ask = historyOf(telemetry);
  /** Returns the value of each object, keyed by object name. */
  async function sums(question: MetricSumRequest & { by: string }, place: Parameters<AskHistory>[1]) {
    const samples = await ask(buildMetricSumQuery(question), place);
    return new Map(samples.map(({ metric, value }) => [metric[question.by] ?? '', Number(value[1])]));
  }

  async function namesOf(
    kind: Pick<ApiKind, 'group' | 'version' | 'resource'>,
    namespace?: string,
    labelSelector = '',
  ) {
    const { items } = await client.list<KubeObject>(kind, {
      labelSelector,
      resourceVersion: '0',
      isLean: true,
      ...(namespace !== undefined && { namespace }),
    });
    return items.map(({ metadata }) => metadata?.name ?? '');
  }

  /** The sum over the Pods of a Service; undefined if none has the metric. */
  async function ofService(name: string, namespace: string, question: MetricSumRequest): Promise<number | undefined> {
    const { spec } = await client.get<Service>(SERVICES, name, { namespace });
    const selector = formatLabels(spec?.selector);
    if (selector === '') return undefined;
    const [pods, values] = await Promise.all([
      namesOf(PODS, namespace, selector),
      sums({ ...question, by: 'pod' }, { namespace, needsAll: true }),
    ]);
    const found = pods.flatMap((pod) => values.get(pod) ?? []);
    return found.length === 0 ? undefined : found.reduce((sum, value) => sum + value, 0);
  }

  async function custom(place: MetricRequestPath, query: URLSearchParams): Promise<object[]> {
    const { kind, namespace, name, metric } = objectOf(place, client.kinds());
    const selector = query.get('metricLabelSelector') ?? undefined;
    const chosen = query.get('labelSelector') ?? '';
    const by = LABELS[qualified(kind)] ?? kind.singular;
    const question = { metric, selector, by };
    const isMany = name === '*';
    // Autoscalers can cope with individual Pods that have no value.
    const needsAll = !(isMany && by === 'pod');
    const [names, values] = await Promise.all([
      isMany ? namesOf(kind, namespace, chosen) : [name],
      sums(isMany ? question : { ...question, only: { label: by, value: name } }, { namespace, needsAll }),
    ]);
    if (!isMany && values.size === 0 && by === 'service' && kind.group === '' && namespace !== undefined) {
      const sum = await ofService(name, namespace, { metric, selector });
      if (sum !== undefined) values.set(name, sum);
    }
    const found = names.filter((one) => values.has(one));
    const which = isMany ? (chosen === '' ? '' : ` with selector ${chosen}`) : ` ${name}`;
    if (found.length === 0) throw notFound(`${metric} for ${qualified(kind)}${which}`);
    const called = place.version === 'v1beta1' ? { metricName: metric } : { metric: { name: metric } };
    const timestamp = formatTime(clock.wallMs());
    return found.map((one) => ({
      describedObject: {
        kind: kind.kind,
        name: one,
        apiVersion: kind.apiVersion,
        ...(kind.namespaced && { namespace }),
      },
      ...called,
      timestamp,
      value: quantityOf(values.get(one) ?? 0),
    }));
  }

  async function external({ namespace, resource }: MetricRequestPath, query: URLSearchParams): Promise<object[]> {
    if (namespace === undefined) throw notFound(`${resource} outside of a namespace`);
    const asked = buildMetricSeriesQuery(resource, query.get('labelSelector') ?? undefined);
    const samples = await ask(asked, { namespace, needsAll: true });
    if (samples.length === 0) throw notFound(`${resource} for provided labels`);
    const timestamp = formatTime(clock.wallMs());
    return samples.map(({ metric: { __name__: _name, ...metricLabels }, value }) => ({
      metricName: resource,
      metricLabels,
      timestamp,
      value: quantityOf(Number(value[1])),
    }));
  }

  return {
    async read(place, query) {
      const isCustom = place.group === CUSTOM_METRICS_GROUP;
      const items = await (isCustom ? custom(place, query) : external(place, query));
      const kind = isCustom ? 'MetricValueList' : 'ExternalMetricValueList';
      return { kind, apiVersion: `${place.group}/${place.version}`, metadata: {}, items };
    },
  };
}

/**
 * Queries the metrics history. A sum would be too low without the series of an unresponsive node, so `needsAll` rejects
 * such a result.
 */
type AskHistory = (query: string, place: { namespace: string | undefined; needsAll: boolean }) => Promise<Sample[]>;

function historyOf(telemetry: Options['telemetry']): AskHistory {
  return async (query, { namespace, needsAll }) => {
    const params = [
      ['query', query],
      ['limit', String(SERIES_MAX + 1)],
    ];
    const question = { path: 'query', params, needsAll, ...(namespace !== undefined && { namespace }) };
    const { body } = (await telemetry
      .ask('metrics.api', question, { timeoutMs: ANSWER_MS_MAX })
      .catch(unavailable)) as {
      body: Uint8Array;
    };
    const said = parseCompanionJson(body) as { data?: { result: Sample[] }; error?: string };
    if (said.data === undefined)
      throw new ApiError(503, 'ServiceUnavailable', `the metrics history: ${said.error ?? 'no answer'}`);
    if (said.data.result.length > SERIES_MAX)
      throw new ApiError(
        400,
        'BadRequest',
        `the metric has more than ${SERIES_MAX} series here; choose some by a selector`,
      );
    // A value that is not a finite number cannot be a quantity, and counts as missing.
    return said.data.result.filter(({ value }) => Number.isFinite(Number(value[1])));
  };
}

/** Resolves the object and the metric that a path names. @throws ApiError 404 if it names none. */
function objectOf(
  { resource, namespace, name, subresource }: MetricRequestPath,
  kinds: readonly ApiKind[],
): { kind: ApiKind; namespace: string | undefined; name: string; metric: string } {
  // namespaces/NAME/metrics/METRIC is about the Namespace itself.
  const isWhole = resource === 'metrics' && namespace !== undefined && subresource === undefined;
  const [plural = '', ...group] = (isWhole ? 'namespaces' : resource).split('.');
  const kind = kinds.find((one) => one.resource === plural && one.group === group.join('.'));
  const [object, metric] = isWhole ? [namespace, name] : [name, subresource];
  if (
    kind === undefined ||
    object === undefined ||
    metric === undefined ||
    (kind.namespaced && namespace === undefined)
  )
    throw new ApiError(404, 'NotFound', 'the server could not find the requested resource');
  return { kind, namespace, name: object, metric };
}

const qualified = ({ group, resource }: ApiKind): string => (group === '' ? resource : `${resource}.${group}`);

const notFound = (what: string): ApiError =>
  new ApiError(404, 'NotFound', `the server could not find the metric ${what}`);

function unavailable(error: unknown): never {
  throw new ApiError(503, 'ServiceUnavailable', `the metrics history: ${errorMessageOf(error)}`, { cause: error });
}

/** Formats a value as a quantity, rounded to the thousandths that autoscalers use. */
function quantityOf(value: number): string {
  const bounded = Math.max(-QUANTITY_MAX, Math.min(value, QUANTITY_MAX));
  return formatQuantity({ nano: BigInt(Math.round(bounded * 1000)) * 1_000_000n, format: 'DecimalSI' });
}
