/** All clusters that this page can show: this one, those of its federation, and others by their kubeconfigs. */
import type { JSX } from 'preact';
import { useEffect, useState } from 'preact/hooks';
import type { DashboardRemoteCluster, OverviewResponse } from '#src/dashboard/answers.ts';
import { discoveredKindOf } from '../cluster/kinds.ts';
import { isActionAllowed, permissionsStore } from '../cluster/permissions.ts';
import { waitForDelayOrReconnection } from '../cluster/live-table.ts';
import { fetchClusterJson, fetchFromCluster, requestErrorMessage } from '../cluster/request.ts';
import type { ApiWriteStep } from '../edit/steps.ts';
import { formatCountWithNoun } from '../parts/amounts.ts';
import { FileButton } from '../parts/file-button.tsx';
import { LazyComponent } from '../parts/lazy.tsx';
import { NoticeBox } from '../parts/notice.tsx';
import { DataTable, type DataTableColumn } from '../parts/table.tsx';
import { StatusBadge } from '../parts/state.tsx';
import { useObservableValue } from '../parts/store.ts';
import { apiBasePathOf, clusterHref, objectHref, shownRemoteCluster } from '../route.ts';

const AGAIN_MS = 15_000;
const KEPT = { namespace: 'kube-system', type: 'kontiki.io/kubeconfig' };

interface ClusterSummary {
  nodes: number;
  ready: number;
  pods: number;
  /** The number of problems that need attention; undefined if the cluster does not report it. */
  troubles?: number;
}

export function ClustersView(): JSX.Element {
  const [others, setOthers] = useState<readonly DashboardRemoteCluster[]>();
  const [problem, setProblem] = useState('');
  const [count, setCount] = useState(0);
  useEffect(() => {
    fetchClusterJson<DashboardRemoteCluster[]>('/ui/api/clusters', { isHome: true }).then(setOthers, (error: unknown) =>
      setProblem(requestErrorMessage(error)),
    );
  }, [count]);
  const looks = useClusterSummaries(others ?? []);
  return (
    <>
      <header class="title">
        <h1>Clusters</h1>
        <p class="soft">Select a cluster to show it in the dashboard.</p>
      </header>
      {problem !== '' && <NoticeBox>{problem}</NoticeBox>}
      <section class="card">
        <DataTable
          label="Clusters"
          columns={columnsOf(looks)}
          rows={[undefined, ...(others ?? [])]}
          keyOf={(cluster) => keyOf(cluster)}
        />
      </section>
      <Add added={() => setCount(count + 1)} />
    </>
  );
}

/** A cluster to show; undefined for the cluster that serves this page. */
type Shown = DashboardRemoteCluster | undefined;

const keyOf = (cluster: Shown): string => (cluster === undefined ? '' : `${cluster.by}/${cluster.name}`);

/** A hook that returns each cluster's summary, or the reason why it has none. */
function useClusterSummaries(
  clusters: readonly DashboardRemoteCluster[],
): ReadonlyMap<string, ClusterSummary | string> {
  const [looks, setLooks] = useState<ReadonlyMap<string, ClusterSummary | string>>(new Map());
  useEffect(() => {
    const work = new AbortController();
    const { signal } = work;
    const follow = async (cluster: Shown): Promise<void> => {
      while (!signal.aborted) {
        const found = await fetchClusterSummary(apiBasePathOf(cluster), signal).catch(requestErrorMessage);
        if (signal.aborted) return;
        setLooks((before) => new Map(before).set(keyOf(cluster), found));
        await waitForDelayOrReconnection(AGAIN_MS, signal);
      }
    };
    for (const cluster of [undefined, ...clusters]) void follow(cluster);
    return () => work.abort();
  }, [clusters.map(keyOf).join()]);
  return looks;
}

function columnsOf(looks: ReadonlyMap<string, ClusterSummary | string>): DataTableColumn<Shown>[] {
  const summaryOfCluster = (cluster: Shown): ClusterSummary | undefined => {
    const look = looks.get(keyOf(cluster));
    return typeof look === 'object' ? look : undefined;
  };
  const problem = (cluster: Shown): string | undefined => {
    const look = looks.get(keyOf(cluster));
    return typeof look === 'string' ? look : undefined;
  };
  return [
    {
      title: 'Cluster',
      isName: true,
      value: (cluster) => cluster?.name ?? '',
      cell: (cluster) => (
        <a href={clusterHref(cluster)} aria-current={shownRemoteCluster === cluster?.name ? 'true' : undefined}>
          {cluster?.name ?? 'This cluster'}
        </a>
      ),
    },
    {
      title: 'Nodes',
      value: (cluster) => summaryOfCluster(cluster)?.nodes,
      span: (cluster) => (problem(cluster) === undefined ? 1 : 3),
      cell(cluster) {
        const known = summaryOfCluster(cluster);
        if (known !== undefined) return <StatusBadge state={`${known.ready}/${known.nodes}`} />;
        const why = problem(cluster);
        return (
          why !== undefined && (
            <>
              <StatusBadge state="Unreachable" tone="bad" /> <span class="soft">{why}</span>
            </>
          )
        );
      },
    },
    { title: 'Pods', value: (cluster) => summaryOfCluster(cluster)?.pods },
    {
      title: 'Problems',
      value: (cluster) => summaryOfCluster(cluster)?.troubles,
      cell(cluster) {
        const troubles = summaryOfCluster(cluster)?.troubles;
        if (troubles === undefined) return null;
        return troubles === 0 ? (
          <StatusBadge state="nothing" tone="good" />
        ) : (
          <StatusBadge state={formatCountWithNoun(troubles, 'object')} tone="bad" />
        );
      },
    },
    {
      title: 'Connected through',
      value: (cluster) => cluster?.by ?? 'this page',
      cell: (cluster) => (
        <span class="soft">
          {cluster?.by === 'kubeconfig' ? <Kubeconfig name={cluster.name} /> : (cluster?.by ?? 'this page')}
        </span>
      ),
    },
  ];
}

/** Links to a cluster's kubeconfig Secret, which only the cluster that serves the page has. */
function Kubeconfig({ name }: { name: string }): JSX.Element {
  const secrets = discoveredKindOf('', 'secrets');
  if (secrets === undefined || shownRemoteCluster !== undefined) return <>kubeconfig</>;
  return <a href={objectHref(secrets, { namespace: KEPT.namespace, name })}>kubeconfig</a>;
}

/**
 * Fetches a cluster's summary. Kontiki clusters report everything in one response; for others the Nodes and Pods are
 * counted.
 */
async function fetchClusterSummary(root: string, signal: AbortSignal): Promise<ClusterSummary> {
  const asked = { signal, isHome: true };
  try {
    const { counts, room = [], troubles } = await fetchClusterJson<OverviewResponse>(`${root}/ui/api/overview`, asked);
    const ready = room.filter(({ isReady }) => isReady).length;
    return {
      nodes: counts.nodes,
      ready,
      pods: counts.pods,
      troubles: troubles.filter(({ severity }) => severity === 'bad').length,
    };
  } catch {
    // This error is ignored; if the fallback request to the Kubernetes API fails too, that error is reported.
  }
  const accept = 'application/json';
  const [nodes, pods] = await Promise.all([
    fetchFromCluster(`${root}/api/v1/nodes`, { ...asked, accept }),
    fetchFromCluster(`${root}/api/v1/pods?limit=1`, { ...asked, accept }),
  ]);
  const { items } = (await nodes.json()) as {
    items: { status?: { conditions?: { type: string; status: string }[] } }[];
  };
  const { items: first, metadata } = (await pods.json()) as {
    items: unknown[];
    metadata: { remainingItemCount?: number };
  };
  const isReady = ({ status }: (typeof items)[number]): boolean =>
    status?.conditions?.some((one) => one.type === 'Ready' && one.status === 'True') ?? false;
  return {
    nodes: items.length,
    ready: items.filter(isReady).length,
    pods: first.length + (metadata.remainingItemCount ?? 0),
  };
}

function Add({ added }: { added: () => void }): JSX.Element | null {
  useObservableValue(permissionsStore);
  const [name, setName] = useState('');
  const [steps, setSteps] = useState<readonly ApiWriteStep[]>();
  const kind = discoveredKindOf('', 'secrets');
  // A kubeconfig Secret is stored only in the cluster that serves the page.
  if (kind === undefined || shownRemoteCluster !== undefined) return null;
  const isAllowed = isActionAllowed({ kind, namespace: KEPT.namespace, name: '', verb: 'create' });
  const open = async (file: File | undefined): Promise<void> => {
    if (file === undefined) return;
    const data = { kubeconfig: new Uint8Array(await file.arrayBuffer()).toBase64() };
    const metadata = { name, namespace: KEPT.namespace };
    const object = { apiVersion: 'v1', kind: 'Secret', metadata, type: KEPT.type, data };
    setSteps([{ kind, namespace: KEPT.namespace, name, does: { by: 'create', object } }]);
  };
  return (
    <section class="card">
      <h2>Add a cluster</h2>
      <p class="soft">
        The kubeconfig is stored as a Secret in {KEPT.namespace}. Anyone who can read that Secret gets the access that
        the kubeconfig grants.
      </p>
      <div class="tools">
        <label>
          Name{' '}
          <input
            value={name}
            placeholder="berlin"
            onInput={({ currentTarget }) => setName(currentTarget.value.trim())}
          />
        </label>
        {isAllowed && name !== '' ? (
          <FileButton open={([file]) => void open(file)}>Upload kubeconfig</FileButton>
        ) : (
          <button
            type="button"
            disabled
            title={isAllowed ? 'Enter a name first.' : 'You may not create Secrets there.'}
          >
            Upload kubeconfig
          </button>
        )}
      </div>
      {steps !== undefined && (
        <LazyComponent
          load={async () => (await import('../edit/change-dialog.tsx')).ApplyChangesDialog}
          props={{
            title: `Add cluster ${name}`,
            act: 'Add',
            done: `Added cluster ${name}`,
            steps,
            stays: true,
            close() {
              setSteps(undefined);
              added();
            },
          }}
        />
      )}
    </section>
  );
}
