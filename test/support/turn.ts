/** Turns of tests with real clusters: on a busy machine their deadlines would only measure each other. */
import { availableParallelism } from 'node:os';
import { createOwnership, type Ownership } from '#src/drivers/dataplane/ownership.ts';

const TURNS = availableParallelism() + 1;

/** Makes what holds a turn until its own end; when it cannot be made, the next one gets the turn. */
export async function inTurn<T>(make: (turn: Ownership) => Promise<T>): Promise<T> {
  const turn = await takeTurn();
  try {
    return await make(turn);
  } catch (error) {
    await turn.release();
    throw error;
  }
}

/** One of the turns of this machine, as soon as one is free. It ends with `release`, or with this process. */
export async function takeTurn(): Promise<Ownership> {
  // Nothing else may be under way in this process, which would end then.
  const waiting = setInterval(() => undefined, 60_000);
  const turns = Array.from({ length: TURNS }, (_, i) => createOwnership(`e2e-turn-${i}`));
  const taken = await Promise.any(
    turns.map(async (turn) => {
      await turn.acquire();
      return turn;
    }),
  ).finally(() => clearInterval(waiting));
  await Promise.all(turns.filter((turn) => turn !== taken).map((turn) => turn.release()));
  return taken;
}
