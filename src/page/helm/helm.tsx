/** The view of Helm releases: what is running, in which version and with which values, and rollbacks. */
import type { JSX } from 'preact';
import { useMemo } from 'preact/hooks';
import { apiPathForKind, discoveredKindOf } from '../cluster/kinds.ts';
import { sharedLiveTable } from '../cluster/live-table.ts';
import { NamespaceSwitcher } from '../parts/namespace-select.tsx';
import { NoticeBox } from '../parts/notice.tsx';
import { StatusBadge } from '../parts/state.tsx';
import { useRerenderOnChange, useObservableValue } from '../parts/store.ts';
import { LiveAge } from '../parts/time.tsx';
import { VirtualizedTable, type DataTableColumn } from '../parts/table.tsx';
import { currentPageRoute, viewHref } from '../route.ts';
import { ForbiddenNotice } from '../views/forbidden.tsx';
import { HelmReleaseView } from './release-view.tsx';
import { helmRevisionFromRow, statusToneOfHelmRelease, useHelmReleaseRecords, type HelmRevision } from './revisions.ts';

export function HelmView(): JSX.Element {
  const { parts, query } = useObservableValue(currentPageRoute);
  const [place, name, tab = ''] = parts;
  const namespace = place ?? query['ns'] ?? '';
  const secrets = discoveredKindOf('', 'secrets');
  const table = sharedLiveTable(
    secrets === undefined ? '' : apiPathForKind(secrets, namespace),
    '&labelSelector=owner%3Dhelm',
  );
  useRerenderOnChange((redraw) => table.onChange(redraw), [table]);
  const revisions = useMemo(
    () => table.rows.map(helmRevisionFromRow).toSorted((a, b) => b.version - a.version),
    [table, table.edition],
  );
  if (table.state === 'refused' && secrets !== undefined)
    return (
      <>
        <Title namespace={namespace} />
        <p class="soft">Helm stores its releases in Secrets.</p>
        <ForbiddenNotice
          verb="list"
          kind={secrets}
          namespace={namespace}
          status={table.failureStatus}
          why={table.problem}
        />
      </>
    );
  if (name !== undefined) {
    const own = revisions.filter(({ release }) => release === name);
    if (own.length > 0) return <HelmReleaseView key={`${namespace}/${name}`} revisions={own} tab={tab} />;
    if (table.state === 'live')
      return (
        <NoticeBox tone="wait">
          There is no release {name} in {namespace}. <a href={viewHref('helm')}>Back to the list</a>
        </NoticeBox>
      );
  }
  return (
    <div class="list">
      <Title namespace={namespace} />
      {table.state === 'loading' ? <p class="opening">Loading …</p> : <Releases revisions={revisions} />}
    </div>
  );
}

const Title = ({ namespace }: { namespace: string }): JSX.Element => (
  <header class="title">
    <h1>Helm releases</h1>
    <NamespaceSwitcher
      chosen={namespace}
      hrefOf={(ns) => viewHref('helm', { ns })}
      of={{ group: '', resource: 'secrets' }}
    />
  </header>
);

function Releases({ revisions }: { revisions: readonly HelmRevision[] }): JSX.Element {
  const newest = useMemo(
    () => [...new Map(revisions.toReversed().map((one) => [`${one.namespace}/${one.release}`, one])).values()],
    [revisions],
  );
  const records = useHelmReleaseRecords(newest);
  const columns = useMemo((): DataTableColumn<HelmRevision>[] => {
    const chart = (one: HelmRevision) => records.get(one.key)?.chart?.metadata;
    return [
      {
        title: 'Name',
        width: 24,
        value: ({ release }) => release,
        cell: ({ namespace, release }) => <a href={viewHref(`helm/${namespace}/${release}`)}>{release}</a>,
      },
      { title: 'Namespace', width: 18, value: ({ namespace }) => namespace },
      {
        title: 'Status',
        width: 16,
        value: ({ status }) => status,
        cell: ({ status }) => <StatusBadge state={status} tone={statusToneOfHelmRelease(status)} />,
      },
      { title: 'Chart', width: 24, value: (one) => [chart(one)?.name, chart(one)?.version].filter(Boolean).join(' ') },
      { title: 'App version', width: 12, value: (one) => chart(one)?.appVersion },
      { title: 'Revision', width: 10, isNumber: true, value: ({ version }) => version },
      { title: 'Age', width: 8, value: ({ atMs }) => -atMs, cell: ({ atMs }) => <LiveAge since={atMs} /> },
    ];
  }, [records]);
  if (newest.length === 0)
    return (
      <p class="soft">
        No releases. Install one with <code>helm install NAME CHART</code>.
      </p>
    );
  return <VirtualizedTable label="Helm releases" columns={columns} rows={newest} keyOf={({ key }) => key} />;
}
