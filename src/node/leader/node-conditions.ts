/** Reads and writes the conditions of Nodes in which the leader says who is silent. */
import { findCondition, formatTime, isConditionTrue, withCondition } from '#src/api/object.ts';
import type { Node } from '#src/api/objects/node.ts';
import { NODES } from '#src/api/resources.ts';
import type { Client } from '#src/client/client.ts';

export interface LeaderNodeCondition {
  type: string;
  status: 'True' | 'False';
  reason: string;
  message: string;
}

/** Sets or clears a condition. Returns true if that changed it. @throws those of the API, such as NotFound and Conflict. */
export async function writeNodeCondition(
  { client, term, nowMs }: { client: Client; term: number; nowMs: number },
  name: string,
  condition: LeaderNodeCondition,
): Promise<boolean> {
  const node = await client.get<Node>(NODES, name);
  const before = node.status?.conditions;
  const { status = 'False', reason } = findCondition(before, condition.type) ?? {};
  if (status === condition.status && (status === 'False' || reason === condition.reason)) return false;
  const conditions = withCondition(
    before,
    { ...findCondition(before, condition.type), ...condition },
    formatTime(nowMs),
  );
  await client.update<Node>(
    NODES,
    { ...node, status: { ...node.status, conditions } },
    { subresource: 'status', term },
  );
  return true;
}

export async function nodesWithCondition(client: Client, type: string): Promise<Set<string>> {
  const { items } = await client.list<Node>(NODES);
  const all = items.filter(({ status }) => isConditionTrue(status?.conditions, type));
  return new Set(all.map(({ metadata }) => metadata.name ?? ''));
}
