/**
 * Crashes the write-ahead log at every step of random histories, by power cut and by kill -9. A failure prints its seed
 * and step, which reproduce it.
 */
import test, { type ExecutionContext } from 'ava';

import { History } from '#test/support/wal-history.ts';
import { createLab, readAll, walOptions, type Lab } from '#test/support/wal-lab.ts';
import { runEvents } from '#test/support/virtual.ts';
import { errorMessageOf, isKontikiError } from '#src/base/errors.ts';
import { openWal, type WalOptions } from '#src/consensus/wal/wal.ts';
import { isLong } from '#test/sim/seeds.ts';

const callsMax = 60;

/** Runs one process incarnation: opens the log, works for `steps` events and crashes. Returns any violation. */
async function live(
  lab: Lab,
  history: History | undefined,
  {
    steps,
    kind,
    options,
    closes,
  }: { steps: number; kind: 'power' | 'process'; options?: Partial<WalOptions>; closes: boolean },
): Promise<{ history: History; complaint?: string }> {
  try {
    const { recovered } = await lab.open(options);
    const complaint = history?.complaint(recovered);
    const next = new History(lab.prng, recovered);
    if (complaint !== undefined) return { history: next, complaint };
    // The state that a start recovered must survive a crash right after it, and another crash during the next start.
    lab.crash('power');
    void openWal({ ...walOptions(lab), ...options }).catch(() => undefined); // The crash below keeps this open from ever finishing.
    await runEvents(lab.world, lab.prng.below(40));
    lab.crash(kind);
    const again = await lab.open(options);
    const lost = new History(lab.prng, recovered).complaint(again.recovered);
    if (lost !== undefined) return { history: next, complaint: `a second start differs: ${lost}` };
    const snapshot = await again.wal.openSnapshot();
    if (snapshot !== undefined) await lab.run(readAll(snapshot.read()));
    void next.work(again.wal, callsMax).catch((error: unknown) => {
      if (!isKontikiError(error, 'WAL_CLOSED')) throw error;
    });
    await runEvents(lab.world, steps);
    if (closes) {
      void again.wal.close().catch(() => undefined); // The crash below usually interrupts this close.
      await runEvents(lab.world, lab.prng.below(80));
    }
    lab.crash(kind);
    return { history: next };
  } catch (error) {
    return { history: history ?? new History(lab.prng, emptyState), complaint: errorMessageOf(error) };
  }
}

const emptyState = {
  hardState: { currentTerm: 0, votedFor: undefined, commitIndex: 0 },
  snapshot: undefined,
  entries: [],
};

async function survives(
  seed: number,
  steps: number[],
  { closes = false, ...options }: Partial<WalOptions> & { closes?: boolean } = {},
): Promise<string | undefined> {
  const lab = createLab(seed);
  let history: History | undefined;
  for (const [life, count] of steps.entries()) {
    const kind = lab.prng.chance(0.7) ? 'power' : 'process';
    const outcome = await live(lab, history, { steps: count, kind, options, closes });
    if (outcome.complaint !== undefined)
      return `seed ${seed}, life ${life}, steps ${steps.join(' ')}: ${outcome.complaint}`;
    history = outcome.history;
  }
  return undefined;
}

/** The number of random histories. Each is deterministic, and `npm run test:long` runs more of them. */
const HISTORIES = isLong ? 60 : 5;

test('the WAL loses nothing acknowledged and invents nothing when it crashes after any event of a history', async (t) => {
  for (let seed = 1; seed <= (isLong ? 3 : 1); seed += 1) {
    for (let step = 0; step < 120; step += 1) await check(t, seed, [step, 5]);
  }
});

test('the WAL loses nothing acknowledged through six crashes in a row at arbitrary moments', async (t) => {
  for (let seed = 100; seed < 100 + HISTORIES; seed += 1) {
    await check(
      t,
      seed,
      Array.from({ length: 6 }, (_, life) => (seed * 7919 + life * 104_729) % 150),
    );
  }
});

test('the WAL loses nothing acknowledged when it reuses spare segments from a clean close, wherever a crash occurs', async (t) => {
  const marks = new Set<string>();
  const options = { closes: true, mark: (mark: string) => void marks.add(mark) };
  for (let seed = 200; seed < 200 + HISTORIES; seed += 1) await check(t, seed, [40, seed, 90, 150, 5], options);
  t.true(marks.has('wal: spare of the last life used again'));
});

async function check(
  t: ExecutionContext,
  seed: number,
  steps: number[],
  options: Parameters<typeof survives>[2] = {},
): Promise<void> {
  const complaint = await survives(seed, steps, options);
  t.is(complaint, undefined);
}

/** The planted bugs that crash histories alone can find. The others need a failing disk; see mutations.test.ts. */
const FOUND: string[] = [
  'ack-before-sync',
  'rename-without-directory-sync',
  'release-before-snapshot-durable',
  'hard-state-not-written',
];
for (const mutation of FOUND) {
  test(`the WAL crash histories find the planted bug ${mutation}`, async (t) => {
    const mutations = new Set([mutation]);
    let complaint: string | undefined;
    for (let seed = 1; seed <= 60 && complaint === undefined; seed += 1)
      complaint = await survives(seed, [30 + seed, 40, 90, 5], { mutations });
    t.truthy(complaint, `sixty histories did not notice ${mutation}`);
    t.log(complaint?.slice(0, 160));
  });
}
