/** Tests watches on a replica that receives some changes as log entries and others as snapshots. */
import test from 'ava';
import fc from '#test/support/fast-check.ts';
import type { StoreWatch } from '#src/base/store/view.ts';
import { encodeStoreCommand } from '#src/consensus/store/codec.ts';
import type { StoreCommand, StoreEvent } from '#src/base/store/command.ts';
import { createStore, type KeyValueStore } from '#src/consensus/store/store.ts';
import { drained } from '#test/support/virtual.ts';
import { isLong } from '#test/sim/seeds.ts';

const RUNS = isLong ? 200 : 25;
const KEYS = ['a', 'b', 'c', 'd', 'e'] as const;
const key = fc.constantFrom(...KEYS);

/**
 * A watch's reader. `greedy` readers are always waiting for events, and the others take one batch at each `read` step.
 */
type Reader = { watch: StoreWatch; from: string; to: string; after: number; greedy: boolean; batches: StoreEvent[][] };

const step = fc.oneof(
  // Some writes are large, because a reader must get a whole transaction whatever its queue size.
  { weight: 6, arbitrary: fc.record({ write: fc.array(key, { minLength: 1, maxLength: 4 }), times: fc.nat(3) }) },
  { weight: 3, arbitrary: fc.constant({ apply: true as const }) },
  { weight: 2, arbitrary: fc.constant({ install: true as const }) },
  { weight: 1, arbitrary: fc.record({ compact: fc.nat(12) }) },
  {
    weight: 3,
    arbitrary: fc.record({ from: key, to: key, greedy: fc.boolean(), queue: fc.constantFrom(1, 400, 100_000) }),
  },
  { weight: 2, arbitrary: fc.constant({ read: true as const }) },
);

class Pair {
  readonly source = createStore();
  readonly target = createStore();
  readonly entries: Uint8Array[] = [];
  /** The transaction number of each revision. */
  readonly transactions: number[] = [0];
  readonly events: StoreEvent[] = [];
  readonly readers: Reader[] = [];
  #sequence = 0;

  constructor() {
    this.command({ version: 1, type: 'openSession', session: 's' });
  }

  command(command: StoreCommand): void {
    const data = encodeStoreCommand(command);
    this.entries.push(data);
    this.source.apply({ index: this.entries.length, term: 1, data });
  }

  async write(keys: readonly string[], times: number): Promise<void> {
    const before = this.source.revision;
    const operations = Array.from({ length: times + 1 }, () => keys)
      .flat()
      .map((name) => ({ type: 'put' as const, key: name, head: new Uint8Array(100), tail: new Uint8Array(0) }));
    const items = [{ session: 's', sequence: ++this.#sequence, transactions: [{ conditions: [], operations }] }];
    const watch = this.source.watch({ from: '', to: 'z', afterRevision: before, queueBytesMax: 1e9 });
    this.command({ version: 1, type: 'batch', items });
    this.events.push(...((await watch.next()) ?? []));
    watch.cancel();
    for (let revision = before + 1; revision <= this.source.revision; revision++)
      this.transactions[revision] = this.#sequence;
  }

  apply(): void {
    const { target, entries } = this;
    while (target.appliedIndex < entries.length) {
      const index = target.appliedIndex + 1;
      target.apply({ index, term: 1, data: entries[index - 1]! });
    }
  }

  open({ from, to, greedy, queue }: { from: string; to: string; greedy: boolean; queue: number }): void {
    const after = this.target.revision;
    const watch = this.target.watch({ from, to, afterRevision: after, queueBytesMax: queue });
    const reader: Reader = { watch, from, to, after, greedy, batches: [] };
    this.readers.push(reader);
    if (greedy) void follow(reader);
  }
}

/** The error code with which each reader's watch ended, if it did. */
const ends = new WeakMap<Reader, string>();

async function follow(reader: Reader): Promise<void> {
  while (await take(reader));
}

async function take(reader: Reader): Promise<boolean> {
  try {
    const events = await reader.watch.next();
    if (events !== undefined) reader.batches.push(events);
    return events !== undefined;
  } catch (error) {
    ends.set(reader, (error as { code: string }).code);
    return false;
  }
}

function wrong(
  pair: Pair,
  { from, to, after, batches, watch }: Reader,
  target: KeyValueStore,
  ended?: string,
): string[] {
  const found: string[] = [];
  const got = batches.flat().map(({ revision }) => revision);
  const through = ended === undefined ? target.revision : watch.progress();
  const want = pair.events
    .filter((event) => event.revision > after && event.revision <= through && event.key >= from && event.key < to)
    .map(({ revision }) => revision);
  const odd = Array.from({ length: Math.max(got.length, want.length) }).findIndex((_, at) => got[at] !== want[at]);
  if (odd >= 0) found.push(`${ended ?? 'alive'}: got ${got[odd]} at place ${odd}, where ${want[odd]} had happened`);
  for (let at = 1; at < batches.length; at++) {
    const last = batches[at - 1]!.at(-1)!.revision;
    const first = batches[at]![0]!.revision;
    if (pair.transactions[last] === pair.transactions[first]) found.push(`${last} and ${first} are of one transaction`);
  }
  return found;
}

test('property: a watch gets every event once, in order and in whole transactions, whether from entries or snapshots', async (t) => {
  const met = { waiting: 0, expired: 0 };
  await fc.assert(
    fc.property(fc.array(step, { maxLength: 40, size: 'max' }), async (steps) => {
      const pair = new Pair();
      for (const one of steps) {
        if ('write' in one) await pair.write(one.write, one.times * 100);
        else if ('apply' in one) pair.apply();
        else if ('install' in one) {
          if (pair.source.appliedIndex > pair.target.appliedIndex) pair.target.restore(pair.source.snapshot().chunks());
          met.waiting += pair.readers.length;
        } else if ('compact' in one) {
          pair.command({ version: 1, type: 'compact', revision: Math.max(0, pair.source.revision - one.compact) });
        } else if ('read' in one) {
          for (const reader of pair.readers) {
            if (reader.greedy || ends.has(reader) || reader.watch.progress() >= pair.target.revision) continue;
            await Promise.race([take(reader), drained()]);
          }
        } else pair.open(one);
        await drained();
      }
      pair.apply();
      for (const reader of pair.readers) {
        // Drains the non-greedy readers. A watch allows only one pending read, and they may already have one.
        while (!reader.greedy && !ends.has(reader) && reader.watch.progress() < pair.target.revision) {
          if (reader.batches.length > 1000) break;
          await Promise.race([take(reader).catch(() => false), drained()]);
        }
        await drained();
        const ended = ends.get(reader);
        if (ended !== undefined) met.expired += 1;
        t.deepEqual(wrong(pair, reader, pair.target, ended), []);
        t.true(ended === undefined || ['STORE_COMPACTED', 'STORE_WATCH_OVERFLOW'].includes(ended), ended);
        reader.watch.cancel();
      }
    }),
    { numRuns: RUNS },
  );
  t.true(met.waiting > RUNS && met.expired > RUNS / 10, JSON.stringify(met));
});
