/** Drains a node: it cordons the node and evicts its Pods as fast as their disruption budgets allow. */
import type { JSX } from 'preact';
import { useEffect, useRef, useState } from 'preact/hooks';
import { apiPathForKind, discoveredKindOf } from '../cluster/kinds.ts';
import type { DashboardKubeObject } from '../cluster/live-object.ts';
import { waitForDelayOrReconnection } from '../cluster/live-table.ts';
import { ApiRejectionError, fetchClusterJson, fetchFromCluster, requestErrorMessage } from '../cluster/request.ts';
import { formatCountWithNoun } from '../parts/amounts.ts';
import { Dialog } from '../parts/dialog.tsx';
import { NoticeBox } from '../parts/notice.tsx';
import { StatusBadge } from '../parts/state.tsx';
import { valueAtPath } from './facts.tsx';

const MERGE = 'application/merge-patch+json';
const AGAIN_MS = 1_000;
const GONE = 'evicted';
const MIRROR = 'kubernetes.io/config.mirror';

interface Fate {
  pod: DashboardKubeObject;
  /** The progress of the eviction; '' before it was requested. */
  state: string;
}

export function DrainDialog({ node, close }: { node: DashboardKubeObject; close: () => void }): JSX.Element {
  const { name } = node.metadata;
  const [fates, setFates] = useState<readonly Fate[]>();
  const [problem, setProblem] = useState('');
  const [isRunning, setRunning] = useState(false);
  const [hasBegun, setBegun] = useState(false);
  const work = useRef(new AbortController());
  useEffect(() => {
    podsOn(name).then((pods) => setFates(pods.filter(mayGo).map((pod) => ({ pod, state: '' }))), failed);
    return () => work.current.abort();
  }, [name]);
  const failed = (error: unknown): void => setProblem(requestErrorMessage(error));

  async function drain(): Promise<void> {
    const nodes = discoveredKindOf('', 'nodes');
    if (nodes === undefined || fates === undefined) return;
    setRunning(true);
    setBegun(true);
    setProblem('');
    try {
      await fetchFromCluster(apiPathForKind(nodes, '', name), {
        method: 'PATCH',
        type: MERGE,
        body: { spec: { unschedulable: true } },
      });
      await Promise.all(fates.map(async ({ pod }) => await evict(pod)));
    } catch (error) {
      failed(error);
    }
    setRunning(false);
  }

  async function evict(pod: DashboardKubeObject): Promise<void> {
    const show = (state: string): void =>
      setFates((all) => all?.map((fate) => (fate.pod === pod ? { pod, state } : fate)));
    const pods = discoveredKindOf('', 'pods');
    const { namespace = '', name: podName } = pod.metadata;
    const path = `${pods ? apiPathForKind(pods, namespace, podName) : ''}/eviction`;
    const body = { apiVersion: 'policy/v1', kind: 'Eviction', metadata: { namespace, name: podName } };
    while (!work.current.signal.aborted) {
      try {
        await fetchFromCluster(path, { method: 'POST', body, signal: work.current.signal });
        show('terminating …');
        await untilGone(pod, work.current.signal);
        show(GONE);
        return;
      } catch (error) {
        const status = error instanceof ApiRejectionError ? error.status : 0;
        show(status === 404 ? GONE : requestErrorMessage(error));
        // Status 429 means that the disruption budget allows no eviction at the moment.
        if (status !== 429) return;
        await waitForDelayOrReconnection(AGAIN_MS, work.current.signal);
      }
    }
  }

  const left = fates?.filter(({ state }) => state !== GONE).length ?? 0;
  const isDone = hasBegun && !isRunning;
  return (
    <Dialog title={`Drain ${name}`} close={close} size="large">
      <p>Cordons the node and evicts these Pods. DaemonSet Pods stay. Pods without a controller are not recreated.</p>
      {problem !== '' && <NoticeBox>{problem}</NoticeBox>}
      <ul class="along">
        {fates?.map(({ pod, state }) => (
          <li key={pod.metadata.uid}>
            {pod.metadata.namespace}/<b>{pod.metadata.name}</b>{' '}
            {!pod.metadata.ownerReferences?.length && <span class="state bad">has no controller</span>}{' '}
            <span class="soft">{state}</span>
          </li>
        ))}
        {fates?.length === 0 && <li>No Pods to evict.</li>}
      </ul>
      {hasBegun && problem === '' && (
        <p role="status">
          <StatusBadge state={saidOf(left, isRunning)} tone={left === 0 ? 'good' : isRunning ? 'wait' : 'bad'} />
        </p>
      )}
      <footer class="buttons">
        <button type="button" onClick={close}>
          {isDone ? 'Close' : isRunning ? 'Stop' : 'Cancel'}
        </button>
        <button
          type="button"
          class="danger"
          disabled={isRunning || fates === undefined || (isDone && left === 0 && problem === '')}
          onClick={() => void drain()}
        >
          Drain
        </button>
      </footer>
    </Dialog>
  );
}

function saidOf(left: number, isRunning: boolean): string {
  if (left === 0) return 'All Pods were evicted. The node stays cordoned until you uncordon it.';
  return isRunning ? `${formatCountWithNoun(left, 'Pod')} left` : `${formatCountWithNoun(left, 'Pod')} not evicted`;
}

/**
 * Waits until the Pod has terminated. The uid is compared, because a StatefulSet's Pod is recreated under the same
 * name.
 */
async function untilGone(
  { metadata: { namespace, name, uid } }: DashboardKubeObject,
  signal: AbortSignal,
): Promise<void> {
  const pods = discoveredKindOf('', 'pods');
  while (pods !== undefined && !signal.aborted) {
    const now = await fetchClusterJson<DashboardKubeObject>(apiPathForKind(pods, namespace, name), { signal });
    if (now.metadata.uid !== uid) return;
    await waitForDelayOrReconnection(AGAIN_MS, signal);
  }
}

async function podsOn(node: string): Promise<DashboardKubeObject[]> {
  const pods = discoveredKindOf('', 'pods');
  if (pods === undefined) return [];
  const selector = encodeURIComponent(`spec.nodeName=${node}`);
  return (await fetchClusterJson<{ items: DashboardKubeObject[] }>(`${apiPathForKind(pods)}?fieldSelector=${selector}`))
    .items;
}

function mayGo(pod: DashboardKubeObject): boolean {
  const { ownerReferences = [], annotations = {} } = pod.metadata;
  const isEnded = ['Succeeded', 'Failed'].includes(String(valueAtPath(pod, 'status', 'phase')));
  return !isEnded && !(MIRROR in annotations) && !ownerReferences.some(({ kind }) => kind === 'DaemonSet');
}
