import { setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';
import test from 'ava';
import type { Clock } from '#src/base/ports/clock.ts';
import { EventLoopTurnQueue } from '#src/base/turns.ts';

const PER_TURN = 4;

function byTurns(): { turns: EventLoopTurnQueue; turn: () => void } {
  const soon: (() => void)[] = [];
  const clock: Clock = {
    monotonicMs: () => 0,
    wallMs: () => 0,
    after: () => ({ cancel: () => undefined }),
    soon: (fire) => void soon.push(fire),
    endOfTurn: (fire) => fire(),
  };
  return { turns: new EventLoopTurnQueue(clock, PER_TURN), turn: () => soon.splice(0).forEach((fire) => fire()) };
}

test('Turns runs a limited number of callbacks per event-loop turn, in arrival order', (t) => {
  const { turns, turn } = byTurns();
  const gone: number[] = [];
  const perTurn: number[] = [];
  let came = 0;
  for (const more of [3, 10, 0, 2, 0, 0, 0, 0, 1]) {
    for (let i = 0; i < more; i += 1) {
      const place = came++;
      turns.take(() => void gone.push(place));
    }
    perTurn.push(gone.length);
    turn();
  }
  t.deepEqual(
    gone,
    Array.from({ length: came }, (_, at) => at),
  );
  for (let at = 1; at < perTurn.length; at += 1) t.true(perTurn[at]! - perTurn[at - 1]! <= PER_TURN);
});

test('Turns does not retain finished callbacks while its queue is never empty', async (t) => {
  setFlagsFromString('--expose-gc');
  const collect = runInNewContext('gc') as () => void;
  const { turns, turn } = byTurns();
  const seen: WeakRef<() => void>[] = [];
  let gone = 0;
  const ask = (count: number): void => {
    for (let i = 0; i < count; i += 1) {
      const resume = (): void => void (gone += i >= 0 ? 1 : 0);
      seen.push(new WeakRef(resume));
      turns.take(resume);
    }
  };
  ask(3 * PER_TURN);
  for (let i = 0; i < 1000; i += 1) {
    turn();
    ask(PER_TURN);
  }
  t.true(gone < seen.length, 'somebody waits');
  // The target of a new WeakRef stays alive until the end of the current event-loop turn.
  await new Promise<void>((resolve) => void setImmediate(resolve));
  collect();
  const held = seen.filter((one) => one.deref() !== undefined).length;
  t.true(held < 10 * PER_TURN, `${held} of ${seen.length} are held`);
  turns.take(() => undefined);
});
