/** Sends the same request to many nodes, with limited concurrency. */

/** The maximum number of requests in flight. Their responses take memory in addition to those already received. */
const AT_ONCE = 32;

/**
 * The results of sending one request to many nodes. Unresponsive nodes delay the others by no more than the request's
 * timeout.
 */
export interface FanOutResults<T> {
  answers: { node: string; answer: T }[];
  /** The nodes that did not respond, with their errors. */
  away: { node: string; error: unknown }[];
}

/**
 * Calls `ask`, which must have a timeout, for each node. Both result lists are in the order of `nodes`. It never
 * rejects.
 */
export async function fanOut<T>(
  nodes: readonly string[],
  ask: (node: string) => Promise<T>,
): Promise<FanOutResults<T>> {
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
  const result: FanOutResults<T> = { answers: [], away: [] };
  for (const node of nodes) {
    const one = outcomes.get(node)!;
    if ('answer' in one) result.answers.push({ node, answer: one.answer });
    else result.away.push({ node, error: one.error });
  }
  return result;
}
