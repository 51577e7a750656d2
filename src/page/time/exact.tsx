/**
 * The objects of a kind as they were at a past time, and what has happened to each since. The store retains the
 * versions of the last few minutes; older versions come from the object history.
 */
import type { JSX } from 'preact';
import { useEffect, useState } from 'preact/hooks';
import { discoveredKinds, apiPathForKind, type DiscoveredKind } from '../cluster/kinds.ts';
import type { DashboardKubeObject } from '../cluster/live-object.ts';
import { TABLE_ACCEPT_HEADER, type LiveTableColumn, type TableResponse } from '../cluster/live-table.ts';
import { ApiRejectionError, fetchClusterJson, fetchFromCluster, requestErrorMessage } from '../cluster/request.ts';
import { LazyComponent } from '../parts/lazy.tsx';
import { NoticeBox } from '../parts/notice.tsx';
import { ObjectLink } from '../parts/dialog.tsx';
import { pluralizeKind } from '../parts/words.ts';
import { StatusBadge, statusToneOf } from '../parts/state.tsx';
import { useObservableValue } from '../parts/store.ts';
import { formatShortAge } from '../parts/time.tsx';
import { comparePastAndCurrentRows, type ComparedTableRow, type RowChangeKind, type PastTableRow } from './compare.ts';
import { type HistoryViewQuery, updateHistoryViewUrl } from './moment.ts';
import { DataTable } from '../parts/table.tsx';

const ROWS_MAX = 500;
const GONE = 410;
const SINCE: Record<RowChangeKind, string> = {
  gone: 'deleted since',
  new: 'created since',
  changed: 'changed since',
  same: '',
};

interface Read {
  columns: readonly LiveTableColumn[];
  rows: readonly ComparedTableRow[];
  isTruncated: boolean;
}

interface Place {
  kind: DiscoveredKind;
  namespace: string;
  atMs: number;
  /** The store revision at that time; undefined if the store no longer has it. */
  revision: number | undefined;
}

const exactly = (revision: number): string => `resourceVersion=${revision}&resourceVersionMatch=Exact`;

export const pastObjectPath = (of: {
  group: string;
  resource: string;
  namespace: string;
  name?: string;
  atMs: number;
}): string => {
  const { atMs, ...place } = of;
  return `/ui/api/then?${new URLSearchParams({ at: new Date(atMs).toISOString(), ...place }).toString()}`;
};

/** Shows the objects at a past time. `instead` is shown if they are unknown. */
export function PastObjectsPanel(props: {
  query: HistoryViewQuery;
  atMs: number;
  revision: number | undefined;
  instead?: JSX.Element;
}): JSX.Element {
  const { query, atMs, revision, instead } = props;
  const [isLost, setLost] = useState(false);
  const served = useObservableValue(discoveredKinds);
  const { kind: wanted = '|pods', ns = '' } = query;
  const choices = served.filter(({ verbs }) => verbs.includes('watch') && verbs.includes('list'));
  const kind = choices.find(({ group, resource }) => `${group}|${resource}` === wanted) ?? choices[0];
  const namespace = kind?.isNamespaced ? ns : '';
  if (isLost && instead !== undefined) return instead;
  return (
    <section class="card">
      <div class="tools">
        <select
          aria-label="Kind"
          value={wanted}
          onChange={({ currentTarget }) => updateHistoryViewUrl(query, { kind: currentTarget.value })}
        >
          {choices.map((one) => (
            <option key={`${one.group}|${one.resource}`} value={`${one.group}|${one.resource}`}>
              {pluralizeKind(one.kind)}
              {one.group.includes('.') && !one.group.endsWith('.k8s.io') ? ` (${one.group})` : ''}
            </option>
          ))}
        </select>
        <span class="soft">{revision === undefined ? 'as they were' : `exactly, at revision ${revision}`}</span>
      </div>
      {kind !== undefined && (
        <Rows
          key={`${kind.group}/${kind.resource}/${namespace}/${revision ?? atMs}`}
          place={{ kind, namespace, revision, atMs }}
          lost={() => setLost(true)}
        />
      )}
    </section>
  );
}

function Rows({ place, lost }: { place: Place; lost: () => void }): JSX.Element {
  const [read, setRead] = useState<Read | string>();
  const [looked, setLooked] = useState<ComparedTableRow>();
  useEffect(() => {
    const work = new AbortController();
    readBoth(place, work.signal).then(setRead, (error: unknown) => {
      if (work.signal.aborted) return;
      const isGone = error instanceof ApiRejectionError && error.status === GONE;
      if (isGone && place.revision === undefined) lost();
      setRead(
        isGone ? 'The history for this time has just been compacted. Select a later time.' : requestErrorMessage(error),
      );
    });
    return () => work.abort();
  }, []);
  if (read === undefined) return <p class="soft">Loading …</p>;
  if (typeof read === 'string') return <NoticeBox tone="wait">{read}</NoticeBox>;
  if (read.rows.length === 0) return <p class="soft">No objects at that time.</p>;
  const columns = read.columns.map((column, at) => ({ ...column, at })).filter(({ priority }) => priority === 0);
  const { kind } = place;
  return (
    <>
      <DataTable
        label={pluralizeKind(kind.kind)}
        rows={read.rows}
        columns={[
          {
            title: 'Since then',
            value: ({ since }: ComparedTableRow) => SINCE[since],
            cell: (row) =>
              row.since === 'changed' ? (
                <button type="button" class="link" onClick={() => setLooked(row)}>
                  {SINCE[row.since]}
                </button>
              ) : (
                <span class="soft">{SINCE[row.since]}</span>
              ),
          },
          ...(kind.isNamespaced && place.namespace === ''
            ? [{ title: 'Namespace', value: ({ namespace }: ComparedTableRow) => namespace }]
            : []),
          ...columns.map(({ name, at }) => ({
            title: name,
            value: ({ cells, createdMs }: ComparedTableRow) => (name === 'Age' ? -createdMs : cells[at]),
            cell: (row: ComparedTableRow) => (
              <Cell kind={kind} row={row} name={name} text={row.cells[at] ?? ''} atMs={place.atMs} />
            ),
          })),
        ]}
        keyOf={({ uid }) => uid}
        classOf={({ since }) => since}
      />
      {read.isTruncated && <p class="soft">There were more than {ROWS_MAX}; choose a namespace.</p>}
      {looked !== undefined && (
        <LazyComponent
          load={async () => (await import('./changed-dialog.tsx')).ObjectHistoryDiffDialog}
          props={{
            name: looked.name,
            read: () => bothVersions(place, looked),
            close: () => setLooked(undefined),
          }}
        />
      )}
    </>
  );
}

function Cell(props: {
  kind: DiscoveredKind;
  row: ComparedTableRow;
  name: string;
  text: string;
  atMs: number;
}): JSX.Element {
  const { kind, row, name, text, atMs } = props;
  if (name === 'Name')
    return <ObjectLink kind={kind.kind} apiVersion={apiVersionOf(kind)} namespace={row.namespace} name={row.name} />;
  // The age is recomputed for the selected time, because the server computes it relative to now.
  if (name === 'Age') return <>{row.since === 'new' ? '' : formatShortAge(row.createdMs, atMs)}</>;
  const isState = ['Status', 'Ready', 'Phase'].includes(name) && statusToneOf(text) !== 'calm';
  return isState ? <StatusBadge state={text} /> : <>{text}</>;
}

const apiVersionOf = ({ group, version }: DiscoveredKind): string => (group === '' ? version : `${group}/${version}`);

async function readBoth({ kind, namespace, revision, atMs }: Place, signal: AbortSignal): Promise<Read> {
  const read = async (path: string): Promise<TableResponse> =>
    (await (await fetchFromCluster(path, { accept: TABLE_ACCEPT_HEADER, signal })).json()) as TableResponse;
  const list = `${apiPathForKind(kind, namespace)}?limit=${ROWS_MAX}`;
  const { group, resource } = kind;
  const past =
    revision === undefined ? pastObjectPath({ group, resource, namespace, atMs }) : `${list}&${exactly(revision)}`;
  const [then, now] = await Promise.all([read(past), read(list)]);
  const isTruncated = Boolean(then.metadata?.continue) || Boolean(now.metadata?.continue);
  return {
    columns: then.columnDefinitions ?? [],
    // If either list is truncated, an object missing from it may still exist, so it is not reported as new or deleted.
    rows: comparePastAndCurrentRows(rowsOf(then), rowsOf(now)).filter(
      ({ since }) => !isTruncated || since === 'same' || since === 'changed',
    ),
    isTruncated,
  };
}

function rowsOf({ rows }: TableResponse): PastTableRow[] {
  return (rows ?? []).map(({ cells, object }) => {
    const {
      namespace = '',
      name = '',
      uid = '',
      resourceVersion = '',
      creationTimestamp = '',
    } = object?.metadata ?? {};
    const texts = cells.map((cell) =>
      typeof cell === 'string' ? cell : cell === null ? '' : JSON.stringify(cell ?? ''),
    );
    return { namespace, name, uid, version: resourceVersion, createdMs: Date.parse(creationTimestamp), cells: texts };
  });
}

/**
 * Returns an object's past and current versions. Only a list can be read at a revision, so the object is picked from a
 * list by name.
 */
async function bothVersions(
  { kind, revision, atMs }: Place,
  { namespace, name }: ComparedTableRow,
): Promise<[DashboardKubeObject, DashboardKubeObject]> {
  if (revision === undefined) {
    const { group, resource } = kind;
    const at = (ms: number): string => pastObjectPath({ group, resource, namespace, name, atMs: ms });
    return await Promise.all([
      fetchClusterJson<DashboardKubeObject>(at(atMs)),
      fetchClusterJson<DashboardKubeObject>(at(Date.now())),
    ]);
  }
  const selector = `fieldSelector=${encodeURIComponent(`metadata.name=${name}`)}`;
  const [list, now] = await Promise.all([
    fetchClusterJson<{ items: DashboardKubeObject[] }>(
      `${apiPathForKind(kind, namespace)}?${selector}&${exactly(revision)}`,
    ),
    fetchClusterJson<DashboardKubeObject>(apiPathForKind(kind, namespace, name)),
  ]);
  const [then] = list.items;
  if (then === undefined) throw new Error('this version is no longer stored');
  return [{ apiVersion: apiVersionOf(kind), kind: kind.kind, ...then }, now];
}
