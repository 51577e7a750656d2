/** The view of Helm releases: what is running, in which version and with which values, and rollbacks. */
import type { JSX } from 'preact';
import { useMemo } from 'preact/hooks';
import { kindOf, pathOf } from '../cluster/kinds.ts';
import { tableOf } from '../cluster/live-table.ts';
import { NamespaceChoice } from '../parts/namespace-select.tsx';
import { Notice } from '../parts/notice.tsx';
import { State } from '../parts/state.tsx';
import { useRedraw, useStore } from '../parts/store.ts';
import { Age } from '../parts/time.tsx';
import { LongTable, type Column } from '../parts/table.tsx';
import { route, viewHref } from '../route.ts';
import { Refused } from '../views/forbidden.tsx';
import { ReleaseView } from './release-view.tsx';
import { revisionOf, toneOfRelease, useRecords, type Revision } from './revisions.ts';

export function HelmView(): JSX.Element {
  const { parts, query } = useStore(route);
  const [place, name, tab = ''] = parts;
  const namespace = place ?? query['ns'] ?? '';
  const secrets = kindOf('', 'secrets');
  const table = tableOf(secrets === undefined ? '' : pathOf(secrets, namespace), '&labelSelector=owner%3Dhelm');
  useRedraw((redraw) => table.onChange(redraw), [table]);
  const revisions = useMemo(
    () => table.rows.map(revisionOf).toSorted((a, b) => b.version - a.version),
    [table, table.edition],
  );
  if (table.state === 'refused' && secrets !== undefined)
    return (
      <>
        <Title namespace={namespace} />
        <p class="soft">Helm stores its releases in Secrets.</p>
        <Refused verb="list" kind={secrets} namespace={namespace} why={table.problem} />
      </>
    );
  if (name !== undefined) {
    const own = revisions.filter(({ release }) => release === name);
    if (own.length > 0) return <ReleaseView key={`${namespace}/${name}`} revisions={own} tab={tab} />;
    if (table.state === 'live')
      return (
        <Notice tone="wait">
          There is no release {name} in {namespace}. <a href={viewHref('helm')}>Back to the list</a>
        </Notice>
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
    <NamespaceChoice
      chosen={namespace}
      hrefOf={(ns) => viewHref('helm', { ns })}
      of={{ group: '', resource: 'secrets' }}
    />
  </header>
);

function Releases({ revisions }: { revisions: readonly Revision[] }): JSX.Element {
  const newest = useMemo(
    () => [...new Map(revisions.toReversed().map((one) => [`${one.namespace}/${one.release}`, one])).values()],
    [revisions],
  );
  const records = useRecords(newest);
  const columns = useMemo((): Column<Revision>[] => {
    const chart = (one: Revision) => records.get(one.key)?.chart?.metadata;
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
        cell: ({ status }) => <State state={status} tone={toneOfRelease(status)} />,
      },
      { title: 'Chart', width: 24, value: (one) => [chart(one)?.name, chart(one)?.version].filter(Boolean).join(' ') },
      { title: 'App version', width: 12, value: (one) => chart(one)?.appVersion },
      { title: 'Revision', width: 10, isNumber: true, value: ({ version }) => version },
      { title: 'Age', width: 8, value: ({ atMs }) => -atMs, cell: ({ atMs }) => <Age since={atMs} /> },
    ];
  }, [records]);
  if (newest.length === 0)
    return (
      <p class="soft">
        No releases. Install one with <code>helm install NAME CHART</code>.
      </p>
    );
  return <LongTable label="Helm releases" columns={columns} rows={newest} keyOf={({ key }) => key} />;
}
