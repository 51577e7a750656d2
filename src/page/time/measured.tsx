/** Pods, nodes and alerts at a past time, from the cluster's stored metrics. */
import type { JSX } from 'preact';
import { useEffect, useState } from 'preact/hooks';
import { metricsApiBasePaths } from '../cluster/metric-roots.ts';
import { isForbiddenOrNotFound, queryInstantSamples, type InstantQuerySample } from '../cluster/metrics.ts';
import { requestErrorMessage } from '../cluster/request.ts';
import { formatCountWithNoun } from '../parts/amounts.ts';
import { NoticeBox } from '../parts/notice.tsx';
import { ObjectLink } from '../parts/dialog.tsx';
import { StatusBadge } from '../parts/state.tsx';
import { VirtualizedTable, type DataTableColumn } from '../parts/table.tsx';

interface PodThen {
  namespace: string;
  name: string;
  phase: string;
  node: string;
  isReady: boolean;
  restarts: number;
}

interface Then {
  pods: PodThen[];
  nodes: { name: string; isReady: boolean }[];
  alerts: { name: string; severity: string; about: string }[];
}

const QUERIES = {
  phases: 'kube_pod_status_phase == 1',
  places: 'kube_pod_info',
  ready: 'kube_pod_status_ready{condition="true"} == 1',
  restarts: 'sum by (namespace, pod) (kube_pod_container_status_restarts_total)',
  nodes: 'kube_node_status_condition{condition="Ready",status="true"}',
  alerts: 'ALERTS{alertstate="firing"}',
} as const;

export function PastMetricsPanel({ atMs, namespace }: { atMs: number; namespace: string }): JSX.Element {
  const [read, setRead] = useState<{ then?: Then; problem?: string }>({});
  useEffect(() => {
    const work = new AbortController();
    thenAt({ atMs, namespace }, work.signal).then(
      (then) => setRead({ then }),
      (error: unknown) => {
        if (work.signal.aborted) return;
        const problem = isForbiddenOrNotFound(error)
          ? 'The objects of that time are no longer stored, and no metrics are available to you.'
          : requestErrorMessage(error);
        setRead({ problem });
      },
    );
    return () => work.abort();
  }, [atMs, namespace]);
  const { then, problem } = read;
  if (problem !== undefined) return <NoticeBox tone="wait">{problem}</NoticeBox>;
  if (then === undefined) return <p class="opening">Loading …</p>;
  if (then.pods.length === 0 && then.nodes.length === 0)
    return (
      <NoticeBox tone="wait">
        {namespace === ''
          ? 'No metrics for that time: the cluster was not running, or they have expired.'
          : `No metrics for Pods in ${namespace} at that time: there were no Pods, the cluster was not running, or the metrics have expired.`}
      </NoticeBox>
    );
  return (
    <>
      <NodesAndAlerts then={then} />
      <section>
        <h2>
          Pods <span class="soft">{formatCountWithNoun(then.pods.length, 'Pod')}, from metrics</span>
        </h2>
        <VirtualizedTable
          label="Pods then"
          columns={COLUMNS}
          rows={then.pods}
          keyOf={({ namespace, name }) => `${namespace}/${name}`}
        />
      </section>
    </>
  );
}

const COLUMNS: readonly DataTableColumn<PodThen>[] = [
  { title: 'Namespace', width: 16, value: ({ namespace }) => namespace },
  {
    title: 'Name',
    width: 36,
    value: ({ name }) => name,
    cell: ({ namespace, name }) => <ObjectLink kind="Pod" namespace={namespace} name={name} />,
  },
  {
    title: 'State',
    width: 16,
    value: ({ phase }) => phase,
    cell: ({ phase, isReady }) => <StatusBadge state={phase === 'Running' && !isReady ? 'NotReady' : phase} />,
  },
  { title: 'Restarts', width: 9, isNumber: true, value: ({ restarts }) => restarts },
  { title: 'Node', width: 14, value: ({ node }) => node },
];

function NodesAndAlerts({ then: { nodes, alerts } }: { then: Then }): JSX.Element {
  return (
    <section class="card">
      <h2>Nodes and alerts</h2>
      {nodes.length === 0 && <p class="soft">Select all namespaces to see nodes.</p>}
      <p class="row">
        {nodes.map(({ name, isReady }) => (
          <span key={name}>
            <StatusBadge state={isReady ? 'Ready' : 'NotReady'} /> <ObjectLink kind="Node" name={name} />
          </span>
        ))}
      </p>
      {alerts.length === 0 && <p class="soft">No alert was firing.</p>}
      <ul>
        {alerts.map(({ name, severity, about }) => (
          <li key={name + about}>
            <StatusBadge state={name} tone={severity === 'critical' ? 'bad' : 'wait'} />{' '}
            <span class="soft">{about}</span>
          </li>
        ))}
      </ul>
    </section>
  );
}

async function thenAt({ atMs, namespace }: { atMs: number; namespace: string }, signal: AbortSignal): Promise<Then> {
  const querySamples = (query: string): Promise<readonly InstantQuerySample[]> =>
    queryInstantSamples(query, { roots: metricsApiBasePaths(namespace), atMs, signal });
  const [phases, places, ready, restarts, nodes, alerts] = await Promise.all([
    querySamples(QUERIES.phases),
    querySamples(QUERIES.places),
    querySamples(QUERIES.ready),
    querySamples(QUERIES.restarts),
    querySamples(QUERIES.nodes),
    querySamples(QUERIES.alerts),
  ]);
  const keyOf = ({ metric }: InstantQuerySample): string => `${metric['namespace']}/${metric['pod']}`;
  const nodeOf = new Map(places.map((one) => [keyOf(one), one.metric['node'] ?? '']));
  const isReady = new Set(ready.map(keyOf));
  const restartsOf = new Map(restarts.map((one) => [keyOf(one), Number(one.value[1])]));
  const rank = ({ phase, isReady: its }: PodThen): number => (phase === 'Running' && its ? 1 : 0);
  const pods = phases.map((one): PodThen => {
    const { namespace = '', pod = '', phase = '' } = one.metric;
    const key = keyOf(one);
    return {
      namespace,
      name: pod,
      phase,
      node: nodeOf.get(key) ?? '',
      isReady: isReady.has(key),
      restarts: restartsOf.get(key) ?? 0,
    };
  });
  return {
    pods: pods.toSorted(
      (a, b) => rank(a) - rank(b) || (`${a.namespace}/${a.name}` < `${b.namespace}/${b.name}` ? -1 : 1),
    ),
    nodes: nodes.map(({ metric, value }) => ({ name: metric['node'] ?? '', isReady: value[1] === '1' })),
    alerts: alerts.map(({ metric }) => ({
      name: metric['alertname'] ?? '',
      severity: metric['severity'] ?? '',
      about: ['namespace', 'pod', 'node', 'instance'].flatMap((label) => metric[label] ?? []).join(' '),
    })),
  };
}
