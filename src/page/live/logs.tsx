/** The Raft logs side by side. An entry has the colour of its term, and is hollow until it is committed. */
import type { JSX } from 'preact';
import { useLayoutEffect, useRef, useState } from 'preact/hooks';
import type { ClusterScene } from '#src/dashboard/live/live.ts';
import { chooseLogRows, type LogCell } from '#src/dashboard/live/log-rows.ts';
import { useRerenderOnChange } from '../parts/store.ts';
import { shortenPodNames, termClassOf } from './names.ts';
import { RaftWord } from './words.tsx';

const ROWS = { min: 3, max: 10 };
/** The pixels at the window's lower edge that the playground's controls and the card's own edge take. */
const FOOTER_HEIGHT = 66;

/**
 * Hides the oldest rows until the newest fit the window, but not the first row of a conflict. The rows are measured,
 * because their texts wrap more the more nodes there are.
 */
function fitRowsToWindow(table: HTMLElement): void {
  const rows = [...table.querySelectorAll<HTMLElement>('.live-row')].slice(1);
  for (const row of rows) row.style.display = '';
  const conflict = rows.findIndex((row) => row.querySelector('.is-conflicting, del') !== null);
  const spare =
    conflict === -1
      ? rows.slice(0, -ROWS.min)
      : [...rows.slice(0, Math.max(0, conflict - 1)), ...rows.slice(conflict + 1, -1)];
  const fits = (element: HTMLElement): boolean =>
    element.getBoundingClientRect().bottom + scrollY <= innerHeight - FOOTER_HEIGHT;
  for (const row of spare) if (!fits(table)) row.style.display = 'none';
  // The row before a conflict shows that the logs agreed until then, so it goes last.
  if (conflict > 0 && !fits(table)) rows[conflict - 1]!.style.display = 'none';
}

export function LogTable({ scene }: { scene: ClusterScene }): JSX.Element {
  const [withRoutine, setWithRoutine] = useState(false);
  useRerenderOnChange((redraw) => {
    addEventListener('resize', redraw);
    return () => removeEventListener('resize', redraw);
  }, []);
  const table = useRef<HTMLDivElement>(null);
  useLayoutEffect(() => fitRowsToWindow(table.current!));
  return (
    <>
      <div class="live-heading">
        <h2>
          <RaftWord name="Raft log" />
        </h2>
        <span class="soft">each term has a colour</span>
        <label class="soft">
          <input type="checkbox" checked={withRoutine} onChange={() => setWithRoutine(!withRoutine)} /> Show routine
          entries
        </label>
      </div>
      <div role="table" aria-label="Raft logs" class="live-log" ref={table}>
        <div role="row" class="live-row soft">
          {scene.nodes.map(({ name, report }) => (
            <div role="columnheader" key={name}>
              <span class="hidden">{name}: </span>
              {report ? `${report.commitIndex} of ${report.lastIndex} committed` : 'unknown'}
            </div>
          ))}
        </div>
        {chooseLogRows(scene, { rowsMax: ROWS.max, withRoutine }).map(({ index, cells }) => (
          <div role="row" class="live-row" key={index}>
            {cells.map((cell, at) => (
              <Entry key={at} cell={cell} index={index} />
            ))}
          </div>
        ))}
      </div>
    </>
  );
}

function Entry({ cell, index }: { cell: LogCell; index: number }): JSX.Element {
  if (!('entry' in cell))
    return (
      <div role="cell" class="live-entry is-absent">
        <i>{index}</i>
        <span>{cell.is === 'missing' ? 'not received' : 'unknown'}</span>
      </div>
    );
  const { is, entry, discarded } = cell;
  return (
    <div
      role="cell"
      class={`live-entry is-${is} ${termClassOf(entry.term)}`}
      title={`${entry.text} (term ${entry.term}, ${is})`}
    >
      <i>{index}</i>
      <span>
        {shortenPodNames(entry.text)}
        {is === 'uncommitted' && <small>not committed</small>}
        {is === 'conflicting' && <small>conflicts with the majority</small>}
        {discarded && (
          <small>
            overwrote <del>{shortenPodNames(discarded.text)}</del>
          </small>
        )}
      </span>
    </div>
  );
}
