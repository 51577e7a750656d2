/** Random histories of a register, of which about half have one read that is changed. */
import type { ClientAttempt, ClientHistory, ClientRead } from '#src/lab/application/history.ts';
import { createPrng } from '#src/sim/random.ts';

export function randomRegisterHistory(
  seed: number,
  operationsPerClient: number,
): Pick<ClientHistory, 'writes' | 'reads'> {
  const prng = createPrng(seed, 'register');
  const operations = [1, 2, 3, 4].flatMap((client) => {
    let freeMs = 0;
    return Array.from({ length: operationsPerClient }, () => {
      // Whole numbers, so that times are often equal.
      const atMs = freeMs + prng.below(4);
      const latencyMs = prng.below(prng.below(10) === 0 ? 60 : 6);
      freeMs = atMs + latencyMs + 1;
      const isWrite = prng.below(2) === 0;
      const isOk = !isWrite || prng.below(12) > 0;
      // A write that has failed takes effect late, or never.
      const effectMs = isOk ? atMs + prng.below(latencyMs + 1) : prng.below(2) === 0 ? atMs + prng.below(80) : Infinity;
      const attempt: ClientRead = { client, atMs, latencyMs, isOk, summary: '' };
      return { attempt, isWrite, effectMs };
    });
  });
  const writes: ClientAttempt[] = operations
    .flatMap(({ attempt, isWrite }) => (isWrite ? attempt : []))
    .sort((a, b) => a.atMs - b.atMs);
  const reads: ClientRead[] = [];
  let value = 0;
  for (const { attempt, isWrite } of operations
    .filter(({ effectMs }) => effectMs < Infinity)
    .sort((a, b) => a.effectMs - b.effectMs))
    if (isWrite) value = writes.indexOf(attempt) + 1;
    else reads.push({ ...attempt, value });
  const changed = reads[prng.below(reads.length)];
  if (changed !== undefined && prng.below(3) > 0)
    changed.value = Math.min(writes.length, Math.max(0, changed.value! + prng.below(9) - 5));
  return { writes, reads };
}
