/**
 * `npm run bench -- summary` compares Kontiki with etcd, Prometheus and kubectl. `--quick` only checks that everything
 * runs.
 * Read next: summary-store.ts and summary-idle.ts (the two parts), comparison.ts.
 */
import { type ComparisonOptions, runComparison } from './comparison.ts';
import { type IdleLoad, idleRows, measureIdle } from './summary-idle.ts';
import { measureStore, type StoreLoad, storeRows } from './summary-store.ts';

const PARTS = ['store', 'idle'];
const FULL: StoreLoad & IdleLoad = {
  warmUpMs: 3000,
  loadMs: 1500,
  trials: 3,
  keys: 100_000,
  pods: 30,
  settleMs: 60_000,
  idleMs: 30_000,
};
const QUICK: typeof FULL = { warmUpMs: 300, loadMs: 300, trials: 1, keys: 2000, pods: 2, settleMs: 5000, idleMs: 2000 };

export async function summaryBench(options: ComparisonOptions): Promise<void> {
  const { quick, only } = options;
  const unknown = only.find((part) => !PARTS.includes(part));
  if (unknown !== undefined) throw new Error(`--only has '${unknown}'; give some of ${PARTS.join()}`);
  const wants = (part: string): boolean => only.length === 0 || only.includes(part);
  const load = quick ? QUICK : FULL;
  await runComparison(
    {
      name: 'summary',
      peerName: 'Peer',
      load,
      isFullLoad: !quick,
      rows: [...(wants('store') ? Object.values(storeRows()) : []), ...(wants('idle') ? idleRows(load) : [])],
      async measure(rounds, sides) {
        if (wants('store')) await rounds.alternate(sides, (side, note) => measureStore(side, load, note));
        if (wants('idle')) await rounds.attempt('the idle clusters', () => measureIdle(rounds, sides, load));
      },
    },
    options,
  );
}
