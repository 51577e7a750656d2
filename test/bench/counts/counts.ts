/**
 * `npm run bench -- counts` prints the work of each server for one create, one GET and the life of one Pod. Times are
 * too noisy to show a loss of 10 %. These counts come from the simulator, and are the same on every machine.
 * Read next: scenes.ts (what is played), meter.ts (how it is counted), counts.integration.test.ts.
 */
import { execFileSync } from 'node:child_process';
import { readFileSync, writeFileSync } from 'node:fs';
import { fileURLToPath } from 'node:url';
import { row, titles } from '../load.ts';
import { COUNTERS, type WorkCounts } from './meter.ts';

/** The counts per operation, by scene and server. */
export type WorkTable = Record<string, WorkCounts>;

const KEPT = new URL('counts.json', import.meta.url);
/** An unrelated change may move a heartbeat into a scene, or a write into another batch. */
const TOLERANCE = { share: 0.03, count: 0.1 };

export function countsBench({ keep, sites }: { keep: boolean; sites: boolean }): void {
  const table = countWork(sites ? ['--sites'] : []);
  titles(['operation: server', ...COUNTERS]);
  for (const [title, counts] of Object.entries(table)) row([title, ...COUNTERS.map((counter) => counts[counter])]);
  for (const change of changesOfCounts(readKeptCounts(), table)) console.log(change);
  if (keep) writeFileSync(KEPT, `${JSON.stringify(table, undefined, 2)}\n`);
}

export function countWork(flags: string[] = []): WorkTable {
  const program = fileURLToPath(new URL('scenes.ts', import.meta.url));
  const output = execFileSync(process.execPath, [program, ...flags], { encoding: 'utf8' });
  return JSON.parse(output) as WorkTable;
}

export const readKeptCounts = (): WorkTable => JSON.parse(readFileSync(KEPT, 'utf8')) as WorkTable;

/**
 * Describes each count that differs from the kept one. A fall is reported too: unless it is kept, the count could rise
 * again unnoticed. It may also mean that the meter no longer sees the work.
 */
export function changesOfCounts(kept: WorkTable, now: WorkTable): string[] {
  return Object.keys({ ...kept, ...now }).flatMap((title) => {
    const before = kept[title];
    const after = now[title];
    if (before === undefined || after === undefined) return `${title}: ${before ? 'not measured' : 'not kept'}`;
    return COUNTERS.flatMap((counter) => {
      const was = before[counter];
      const is = after[counter];
      if (Math.abs(is - was) <= Math.max(TOLERANCE.count, TOLERANCE.share * was)) return [];
      return `${title}: ${counter} ${is > was ? 'rose' : 'fell'} from ${was} to ${is}`;
    });
  });
}
