/** The lines of `kontiki status` about recent failovers. After a short outage nothing else shows that one has happened. */
import type { Event } from '#src/api/objects/event.ts';
import { FAILOVER_EVENTS_SELECTOR, failoversIn } from '#src/health/why/failovers.ts';
import { formatTruncatedNames } from '#src/network/pod-paths.ts';
import { readRequestCredentials, sendRequestToNode } from '#src/local/admin.ts';
import type { ClusterFileLayout, ClusterTopology } from '#src/local/layout.ts';

const ANSWER_MS_MAX = 3000;

/** `node` is the node to query. */
export async function fetchFailoverLines(
  layout: ClusterFileLayout,
  shape: ClusterTopology,
  node: string,
): Promise<string[]> {
  const asked = shape.nodes.find(({ name }) => name === node) ?? shape.nodes[0];
  if (asked === undefined) return [];
  const path = `/api/v1/events?fieldSelector=${encodeURIComponent(FAILOVER_EVENTS_SELECTOR)}`;
  const request = { method: 'GET', path, timeoutMs: ANSWER_MS_MAX };
  const list = (await sendRequestToNode(readRequestCredentials(layout), asked, request)) as
    | { items: Event[] }
    | undefined;
  return describeFailovers(list?.items ?? []);
}

export function describeFailovers(events: readonly Event[]): string[] {
  const failovers = failoversIn(events).toSorted((a, b) => a.atMs - b.atMs);
  return [
    ...Map.groupBy(failovers, ({ node, loss, atMs }) => `${node} ${loss} ${Math.floor(atMs / 60_000)}`).values(),
  ].map((same) => {
    const { node, loss, atMs } = same.at(-1)!;
    const claims = formatTruncatedNames([...new Set(same.map(({ namespace, claim }) => `${namespace}/${claim}`))]);
    return `${new Date(atMs).toISOString().slice(0, 19)}Z  ${claims} moved off ${node}; ${loss}`;
  });
}
