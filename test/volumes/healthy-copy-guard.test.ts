import test from 'ava';
import type { VolumeRecord } from '#src/volumes/record.ts';
import { createHealthyCopyGuard } from '#src/volumes/records/healthy-copy-guard.ts';

function recordWith(...whole: string[]): VolumeRecord {
  const copies = ['a', 'b'].map((node) => ({
    node,
    state: whole.includes(node) ? ('whole' as const) : ('behind' as const),
  }));
  return { id: 'v', bytes: 1, wanted: 2, generation: 1, snapshots: [], writer: 'a', copies };
}

/** The writer on `a` asks every 2 s to keep only one copy. Returns when it may. */
async function allowedAtMs({
  bad = 'a',
  lost = '',
  kept = 'a',
  judgedMs = Infinity,
  carriesLarge = true,
  fenceMs = 4000,
}) {
  let nowMs = 0;
  const clock = { monotonicMs: () => nowMs };
  const guard = createHealthyCopyGuard({
    clock,
    isSuspect: (node) => Promise.resolve(node === bad),
    verdictAgeMs: (node) => (node === bad && nowMs >= judgedMs ? nowMs - judgedMs : undefined),
    fenceDelayMs: () => fenceMs,
    isLost: (node) => node === lost,
    carriesLargePackets: () => Promise.resolve(carriesLarge),
  });
  for (; nowMs < 600_000; nowMs += 2000)
    try {
      await guard(recordWith('a', 'b'), recordWith(kept));
      return nowMs;
    } catch {
      // The writer asks again.
    }
  return undefined;
}

test('a writer with a bad link may exclude its healthy copy only after a minute', async (t) => {
  t.is(await allowedAtMs({}), 60_000);
  t.is(await allowedAtMs({ bad: '', carriesLarge: false }), 60_000, 'a link that drops large packets is bad');
});

test('a writer whose Pod is still there 11 s after its fence was due goes on without its healthy copy', async (t) => {
  t.is(await allowedAtMs({ judgedMs: 11_000 }), 26_000);
  t.is(await allowedAtMs({ judgedMs: 11_000, fenceMs: 25_000 }), 48_000, 'a later fence is waited for');
});

test('after a late verdict, the writer keeps its healthy copy until its Pod has had the time to leave', async (t) => {
  t.is(await allowedAtMs({ judgedMs: 40_000, fenceMs: 25_000 }), 76_000);
});

test('a copy on a sick or lost machine is excluded at once', async (t) => {
  t.deepEqual(await Promise.all([{ bad: 'b' }, { lost: 'b' }, { kept: 'b' }].map(allowedAtMs)), [0, 0, 0]);
});
