/**
 * Limits how many tests run real clusters at once, by handing out slots ("turns"). On an overloaded machine their
 * deadlines would only measure each other's load.
 */
import { availableParallelism } from 'node:os';
import { createDataplaneLock, type DataplaneLock } from '#src/drivers/dataplane/ownership.ts';
import { type Tier, TIER_VARIABLE } from '#test/runner/tiers.ts';

const TURNS = availableParallelism();
/** The tiers that run beside other work, and promise to be fast. */
const WITHOUT_CLUSTERS = new Set<unknown>(['quick', 'sim', 'integration'] satisfies Tier[]);

/** Takes a slot and calls `make`, whose result holds the slot until it ends. If `make` throws, the slot is released. */
export async function inTurn<T>(make: (turn: DataplaneLock) => Promise<T>): Promise<T> {
  const turn = await takeTurn();
  try {
    return await make(turn);
  } catch (error) {
    await turn.release();
    throw error;
  }
}

/** Waits for a free slot on this machine. The slot is freed by `release`, or when this process exits. */
export async function takeTurn(): Promise<DataplaneLock> {
  const tier = process.env[TIER_VARIABLE];
  if (WITHOUT_CLUSTERS.has(tier))
    throw new Error(`a test of the tier '${tier}' starts a real cluster; name its file NAME.e2e.test.ts`);
  // Keep the event loop alive, because the process would exit if nothing else were pending.
  const waiting = setInterval(() => undefined, 60_000);
  const turns = Array.from({ length: TURNS }, (_, i) => createDataplaneLock(`e2e-turn-${i}`));
  const taken = await Promise.any(
    turns.map(async (turn) => {
      await turn.acquire();
      return turn;
    }),
  ).finally(() => clearInterval(waiting));
  await Promise.all(turns.filter((turn) => turn !== taken).map((turn) => turn.release()));
  return taken;
}
