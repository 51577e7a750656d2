/** The rows that the user has selected in a list, and the bulk actions for them. */
import type { BulkAction } from '../object/bulk-change.tsx';
import type { JSX } from 'preact';
import { useState } from 'preact/hooks';
import type { DiscoveredKind } from '../cluster/kinds.ts';
import type { LiveTableRow } from '../cluster/live-table.ts';
import { isActionAllowed, permissionsStore, type UserAction } from '../cluster/permissions.ts';
import { LazyComponent } from '../parts/lazy.tsx';
import { ObservableValue, useObservableValue } from '../parts/store.ts';
import type { DataTableColumn } from '../parts/table.tsx';

/** The maximum number of objects in one bulk change, since the page first sends a dry run for each. */
export const SELECTED_ROWS_MAX = 500;
const COLUMN = 'Choose';

export const tableRowKeyOf = ({ namespace, name }: LiveTableRow): string => `${namespace}/${name}`;

export class RowSelection extends ObservableValue<ReadonlySet<string>> {
  /** The rows in the order in which they are shown. */
  shown: readonly LiveTableRow[] = [];
  /** The most recently selected row, which is the anchor for selecting a range with the Shift key. */
  #last: string | undefined;

  constructor() {
    super(new Set());
  }

  choose(row: LiveTableRow, isRange = false): void {
    const key = tableRowKeyOf(row);
    const next = new Set(this.value);
    const isChosen = !next.has(key);
    const keys = isRange ? this.#between(key) : [key];
    for (const one of keys) {
      if (isChosen) next.add(one);
      else next.delete(one);
    }
    this.#last = key;
    this.set(next);
  }

  /** Selects all shown rows, or none if they are all selected already. */
  chooseAll(): void {
    const keys = this.shown.map(tableRowKeyOf);
    this.set(new Set(keys.every((key) => this.value.has(key)) ? [] : keys));
  }

  #between(key: string): string[] {
    const keys = this.shown.map(tableRowKeyOf);
    const ends = [keys.indexOf(this.#last ?? key), keys.indexOf(key)].toSorted((a, b) => a - b);
    return ends[0] === -1 ? [key] : keys.slice(ends[0], (ends[1] ?? 0) + 1);
  }
}

export function selectionColumn(chosen: RowSelection): DataTableColumn<LiveTableRow> {
  return {
    title: COLUMN,
    width: 5,
    head: <Box chosen={chosen} />,
    cell: (row) => <Box chosen={chosen} row={row} />,
  };
}

/** A checkbox that subscribes to the selection itself, so that a click re-renders only what it changes. */
function Box({ chosen, row }: { chosen: RowSelection; row?: LiveTableRow }): JSX.Element {
  const keys = useObservableValue(chosen);
  const isAll = row === undefined;
  const is = isAll
    ? keys.size > 0 && chosen.shown.every((one) => keys.has(tableRowKeyOf(one)))
    : keys.has(tableRowKeyOf(row));
  return (
    <input
      type="checkbox"
      aria-label={isAll ? 'Select all' : `Select ${row.name}`}
      checked={is}
      onClick={({ shiftKey }) => (isAll ? chosen.chooseAll() : chosen.choose(row, shiftKey))}
    />
  );
}

const ACTS: readonly {
  id: BulkAction;
  title: string;
  needs: Pick<UserAction, 'verb' | 'subresource'>;
  for: (kind: DiscoveredKind) => boolean;
}[] = [
  {
    id: 'restart',
    title: 'Restart',
    needs: { verb: 'patch' },
    for: ({ group, kind }) => group === 'apps' && ['Deployment', 'StatefulSet', 'DaemonSet'].includes(kind),
  },
  {
    id: 'scale',
    title: 'Scale',
    needs: { verb: 'patch', subresource: 'scale' },
    for: ({ subresources }) => subresources.includes('scale'),
  },
  { id: 'label', title: 'Label', needs: { verb: 'patch' }, for: ({ verbs }) => verbs.includes('patch') },
  { id: 'delete', title: 'Delete', needs: { verb: 'delete' }, for: ({ verbs }) => verbs.includes('delete') },
];

/** The bar of bulk actions, shown while rows are selected. */
export function SelectionActionBar({
  kind,
  chosen,
  rows,
}: {
  kind: DiscoveredKind;
  chosen: RowSelection;
  rows: readonly LiveTableRow[];
}): JSX.Element | null {
  const keys = useObservableValue(chosen);
  useObservableValue(permissionsStore);
  const [open, setOpen] = useState<{ act: BulkAction; rows: readonly LiveTableRow[] }>();
  // Filtering is skipped if nothing is selected, because the list may have ten thousand rows and render ten times a
  // second.
  const own = keys.size === 0 ? [] : rows.filter((row) => keys.has(tableRowKeyOf(row)));
  if (own.length === 0 && open === undefined) return null;
  const places = [...new Set(own.map(({ namespace }) => namespace))];
  const isTooMany = own.length > SELECTED_ROWS_MAX;
  return (
    <div class="tools chosen" role="group" aria-label="Selection">
      <b role="status">{own.length.toLocaleString('en')} selected</b>
      {ACTS.filter((act) => act.for(kind)).map(({ id, title, needs }) => {
        const isAllowed = places.every((namespace) => isActionAllowed({ kind, namespace, ...needs }));
        return (
          <button
            key={id}
            type="button"
            class={id === 'delete' ? 'danger' : ''}
            disabled={!isAllowed || isTooMany}
            title={isAllowed ? undefined : `You may not ${needs.verb} all of them.`}
            onClick={() => setOpen({ act: id, rows: own })}
          >
            {title}
          </button>
        );
      })}
      <button type="button" class="quiet" onClick={() => chosen.set(new Set())}>
        Clear
      </button>
      {isTooMany && <span class="soft">At most {SELECTED_ROWS_MAX} at once.</span>}
      {open !== undefined && (
        <LazyComponent
          key={open.act}
          load={async () => (await import('../object/bulk-change.tsx')).BulkChangeDialog}
          props={{
            kind,
            ...open,
            close(isDone: boolean) {
              setOpen(undefined);
              if (isDone) chosen.set(new Set());
            },
          }}
        />
      )}
    </div>
  );
}
