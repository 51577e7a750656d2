/**
 * Fills in the link delays that a measurement's file leaves out: each is that of the shortest path over the other
 * links. Pure.
 */
import type { ExperimentLinkSpec, ExperimentNetworkSpec } from './experiment.ts';

type Conditions = Omit<ExperimentNetworkSpec, 'links'>;

/** Returns every link that has a node at one end; with a delay of Infinity if there is no way. Clients forward nothing. */
export function inferDelays(
  ends: readonly string[],
  { nodes, known }: { nodes: readonly string[]; known: (from: string, to: string) => Conditions | undefined },
): ExperimentLinkSpec[] {
  const given = ends.map((from) => ends.map((to) => known(from, to)));
  const ways = given.map((row) => row.map((one) => one ?? { delayMs: Infinity, jitterMs: 0, loss: 0 }));
  const isNode = ends.map((end) => nodes.includes(end));
  const hasGaps = given.some((row, from) => row.some((one, to) => one === undefined && (isNode[from] || isNode[to])));
  for (const via of hasGaps ? ends.keys().filter((at) => isNode[at]) : [])
    for (const row of ways)
      for (const [to, last] of ways[via]!.entries()) {
        const delayMs = row[via]!.delayMs + last.delayMs;
        if (delayMs < row[to]!.delayMs) row[to] = { delayMs, jitterMs: last.jitterMs, loss: 0 };
      }
  return ends.flatMap((from, near) =>
    ends.flatMap((to, far) =>
      near === far || !(isNode[near] || isNode[far]) ? [] : { ...(given[near]![far] ?? ways[near]![far]!), from, to },
    ),
  );
}
