import test from 'ava';
import { isWriteFencedError } from '#actors/controllers/actor-host.ts';
import type { Client, WriteOptions } from '#src/client/client.ts';
import { createControllerWriteGate } from '#src/node/controller-process/write-gate.ts';
import { byHand } from '#test/support/hand-clock.ts';
import { drained } from '#test/support/virtual.ts';

function gated() {
  const { clock, move } = byHand();
  const gate = createControllerWriteGate(clock);
  const passed: { term: number | undefined; answer: () => void }[] = [];
  const batch = (_: unknown, options?: WriteOptions): Promise<never[]> =>
    new Promise((resolve) => passed.push({ term: options?.term, answer: () => resolve([]) }));
  const client = gate.guard({ batch } as unknown as Client);
  const write = (term?: number): Promise<string> =>
    client.batch([], term === undefined ? {} : { term }).then(
      () => 'written',
      (error: unknown) => (isWriteFencedError(error) ? 'fenced' : String(error)),
    );
  return { gate, passed, write, move };
}

test("the controllers' write gate closes only after the writes in flight have finished, and rejects the writes that it held back", async (t) => {
  const { gate, passed, write } = gated();
  const number = gate.open(7);
  const first = write(number);
  let stops = 0;
  const closed = gate.closeWhenDrained(2000, () => void (stops += 1));
  const held = [write(number), write()];
  await drained();
  t.deepEqual([passed.length, stops], [1, 0]);
  passed[0]!.answer();
  t.true(await closed);
  t.deepEqual([await first, ...(await Promise.all(held)), stops], ['written', 'fenced', 'fenced', 1]);
});

test("when a write does not finish in time, the controllers' write gate stays open and releases the held writes", async (t) => {
  const { gate, passed, write, move } = gated();
  const number = gate.open(7);
  void write(number);
  const closed = gate.closeWhenDrained(2000, () => t.fail('stopped'));
  void write(number);
  move(2000);
  t.false(await closed);
  await drained();
  t.is(passed.length, 2);
});

test("when the controllers' write gate is opened twice in one term, writes from the first opening are fenced and later writes carry the term", async (t) => {
  const { gate, passed, write } = gated();
  const first = gate.open(7);
  const second = gate.open(7);
  t.is(await write(first), 'fenced');
  void write(second);
  void write();
  t.deepEqual(
    passed.map(({ term }) => term),
    [7, undefined],
  );
});
