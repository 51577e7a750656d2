/** Asks many nodes the same question, a few at a time. */

/** The most requests in flight at a time. Their responses take memory in addition to those already received. */
const AT_ONCE = 32;

/** One question to many nodes. Those that do not answer delay the others no longer than the question's own time limit. */
export interface Answered<T> {
  answers: { node: string; answer: T }[];
  /** Those without an answer, and the faults. */
  away: { node: string; error: unknown }[];
}

/** Asks each of the nodes. `ask` has a limit of time. Both lists are in the order of `nodes`. It never rejects. */
export async function askEach<T>(nodes: readonly string[], ask: (node: string) => Promise<T>): Promise<Answered<T>> {
  const outcomes = new Map<string, { answer: T } | { error: unknown }>();
  const waiting = [...nodes];
  const lane = async (): Promise<void> => {
    for (let node = waiting.shift(); node !== undefined; node = waiting.shift())
      try {
        outcomes.set(node, { answer: await ask(node) });
      } catch (error) {
        outcomes.set(node, { error });
      }
  };
  await Promise.all(Array.from({ length: Math.min(AT_ONCE, nodes.length) }, lane));
  const result: Answered<T> = { answers: [], away: [] };
  for (const node of nodes) {
    const one = outcomes.get(node)!;
    if ('answer' in one) result.answers.push({ node, answer: one.answer });
    else result.away.push({ node, error: one.error });
  }
  return result;
}
