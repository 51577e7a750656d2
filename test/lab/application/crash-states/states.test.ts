/** The states of a record, against a second model of a disk that cuts after every event and tries every subset. */
import test from 'ava';
import { BlockFile } from '#src/lab/real/application/crash-states/block-file.ts';
import { CrashRecord, type DiskImage } from '#src/lab/application/crash-states/record.ts';
import { findCrashStates, sampleCrashStates } from '#src/lab/application/crash-states/states.ts';
import { createPrng } from '#src/sim/random.ts';
import fc, { runs } from '#test/support/fast-check.ts';

type Step = { type: 'write'; disk: number; block: number } | { type: 'flush'; disk: number } | { type: 'acknowledged' };

const disk = fc.nat(1);
const STEP = fc.oneof(
  fc.record({ type: fc.constant('write' as const), disk, block: fc.integer({ min: 1, max: 3 }) }),
  fc.record({ type: fc.constant('flush' as const), disk }),
  fc.constant({ type: 'acknowledged' as const }),
);

const keyOf = (images: readonly DiskImage[]): string =>
  JSON.stringify(images.map((image) => [...image].sort(([a], [b]) => a - b)));

/** Returns for each content that a cut can leave the most acknowledgements that it has to answer for. */
function allStatesOf(steps: readonly Step[], ids: readonly number[]): Map<string, number> {
  const states = new Map<string, number>();
  for (let end = 0; end <= steps.length; end += 1) {
    const done = steps.slice(0, end);
    const acknowledged = done.filter(({ type }) => type === 'acknowledged').length;
    let possible: DiskImage[][] = [[new Map(), new Map()]];
    for (const [at, step] of done.entries()) {
      if (step.type !== 'write') continue;
      const isFlushed = done.slice(at).some((later) => later.type === 'flush' && later.disk === step.disk);
      const stored = possible.map((images) =>
        images.with(step.disk, new Map(images[step.disk]).set(step.block, ids[at]!)),
      );
      possible = isFlushed ? stored : [...possible, ...stored];
    }
    for (const images of possible) states.set(keyOf(images), acknowledged);
  }
  return states;
}

function recordOf(steps: readonly Step[], ids: readonly number[]): CrashRecord {
  const record = new CrashRecord({ diskCount: 2 });
  for (const one of [0, 1]) record.add({ type: 'formatted', disk: one, bytes: 1 << 20 });
  for (const [at, step] of steps.entries())
    record.add(
      step.type === 'write' ? { ...step, id: ids[at]! } : step.type === 'flush' ? step : { ...step, n: at + 1 },
    );
  return record;
}

test('the cuts at the flushes of two disks give exactly the states of cuts at any moment, each at its strictest', async (t) => {
  const store = new BlockFile();
  t.teardown(() => store.close());
  const ids = Array.from({ length: 14 }, (_, at) => store.put(new Uint8Array(4096).fill(at + 1)));
  const property = fc.property(fc.array(STEP, { maxLength: ids.length, size: 'max' }), async (steps) => {
    const record = recordOf(steps, ids);
    const search = await findCrashStates(record, { store, prng: createPrng(1), pause: () => Promise.resolve() });
    const found = [...search.states.values()].map(({ cut, kept }) => ({
      key: keyOf(record.imagesAt(cut.number, kept)),
      count: cut.acknowledgedCount,
    }));
    const all = allStatesOf(steps, ids);
    if (search.drawnCuts > 0) return found.every(({ key, count }) => count <= (all.get(key) ?? -1));
    return found.length === all.size && found.every(({ key, count }) => all.get(key) === count);
  });
  await t.notThrowsAsync(fc.assert(property, { numRuns: runs(1600) }));
});

test("an answer counts as given during a sync also if the other client's sync has sent no block yet", (t) => {
  const earlyAnswersOf = (order: string): number[] => {
    const record = new CrashRecord({ diskCount: 1 });
    record.add({ type: 'formatted', disk: 0, bytes: 8192 });
    for (const [type, n] of order.split(', ').map((step) => step.split(' ')))
      if (type === 'write') record.add({ type, disk: 0, block: 0, id: 4 });
      else if (type === 'flush') record.add({ type, disk: 0 });
      else record.add({ type: type as 'attempt' | 'acknowledged', n: Number(n) });
    return [...record.answersDuringSync()];
  };
  t.deepEqual(earlyAnswersOf('attempt 1, attempt 2, write, acknowledged 2, flush, acknowledged 1'), [2]);
  t.deepEqual(earlyAnswersOf('attempt 1, attempt 2, acknowledged 2, write, flush, acknowledged 1'), [2]);
  t.deepEqual(earlyAnswersOf('attempt 1, acknowledged 1, attempt 2, write, flush, acknowledged 2'), []);
  t.deepEqual(earlyAnswersOf('attempt 1, attempt 2, acknowledged 2, acknowledged 1, write, flush'), []);
});

test('what mkfs writes is in every state, also if that claim is formatted while another is in use', (t) => {
  const record = new CrashRecord({ diskCount: 2 });
  record.add({ type: 'formatted', disk: 0, bytes: 8192 });
  record.add({ type: 'write', disk: 0, block: 0, id: 4 });
  record.add({ type: 'flush', disk: 0 });
  record.add({ type: 'write', disk: 1, block: 0, id: 5 });
  record.add({ type: 'flush', disk: 1 });
  record.add({ type: 'formatted', disk: 1, bytes: 8192 });
  t.is(record.cutCount, 2);
  t.deepEqual(record.imagesAt(1, []), [new Map(), new Map([[0, 5]])]);
});

test('what the kubelet writes before the first container is in every state', (t) => {
  const write = (block: number): Step[] => [
    { type: 'write', disk: 0, block },
    { type: 'flush', disk: 0 },
  ];
  const record = recordOf([...write(1), ...write(2)], [5, 0, 6]);
  record.add({ type: 'prepared', disk: 0 });
  t.deepEqual([record.cutCount, keyOf(record.imagesAt(1, []))], [1, '[[[1,5],[2,6]],[]]']);
});

test('a held write stays in flight across flushes, until one follows its completion', (t) => {
  const record = recordOf([], []);
  record.add({ type: 'write', disk: 0, block: 1, id: 5, isHeld: true });
  for (const block of [2, 3, 1]) {
    record.add({ type: 'write', disk: 0, block, id: 5 });
    record.add({ type: 'flush', disk: 0 });
  }
  t.deepEqual(
    Array.from(record.cuts(), ({ cut }) => cut.unflushed.map(({ block }) => block).join()),
    ['2,1', '3,1', '1', ''],
  );
});

test("a sample has as many states of the client's writes as of a long first start, the last, and each shape", (t) => {
  const states = Array.from({ length: 1050 }, (_, at) => ({
    cut: { number: at + 1, unflushed: [], acknowledgedCount: at < 1000 ? 0 : 1, attempted: 0, isWriteInFlight: false },
    kept: [],
    shape: at === 333 ? 'rare' : 'usual',
  }));
  const sample = (count: number): number[] =>
    sampleCrashStates(states, count, createPrng(1)).map(({ cut }) => cut.number);
  t.deepEqual([sample(20).length, sample(20).filter((n) => n > 1000).length, sample(20).at(-1)], [20, 10, 1050]);
  t.true(sample(20).includes(334));
  t.deepEqual([new Set(sample(300)).size, sample(300).filter((n) => n > 1000).length], [300, 50]);
});
