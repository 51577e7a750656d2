/** Finds the Pods of a fault, and orders the node of each to act. */
import { type FaultRequest, FORMER_SLOW_LINK, readFaultKind } from '#src/base/fault-request.ts';
import { errorMessageOf } from '#src/base/errors.ts';
import type { PodFaultEffect } from '#src/base/pod-faults.ts';
import type { Client } from '#src/client/client.ts';
import type { BegunFault } from './begun-fault.ts';
import type { PodFaultLeases } from './leases.ts';
import type { NodeFaultOrder } from './pod-fault.ts';
import type { SideChannel } from './side-channel.ts';
import { findFaultTargets, packetFilterOf, podFaultRefusal } from './targets.ts';

const CHECK = 'faults.check';
const BEGIN = 'faults.begin';
const ENDED = 'faults.ended';
/** The time that a node has to begin a fault, and to end it. */
const STEP_MS = 60_000;
/** The answer to a check tells which options a node knows: 0.8.0 gives null, and 0.9.0 true. */
const CHECK_ANSWER = 2;

export function servePodFaultOrders(peers: SideChannel, leases: PodFaultLeases): void {
  peers.onRequest(
    CHECK,
    async (_from, order) => await Promise.resolve(leases.check(decodeOrder(order)) ?? CHECK_ANSWER),
  );
  peers.onRequest(BEGIN, (_from, order) => leases.begin(decodeOrder(order)).then(() => null));
  peers.onRequest(ENDED, (_from, asked) => leases.ended(asked as Parameters<PodFaultLeases['ended']>[0]));
}

export async function orderPodFault(
  { client, peers }: { client: Client; peers: SideChannel },
  id: string,
  request: FaultRequest,
): Promise<BegunFault> {
  const targets = await findFaultTargets(client, request);
  const filter = await packetFilterOf(client, request, targets);
  const orders = [...Map.groupBy(targets, ({ node }) => node)].map(([node, pods]) => ({
    node,
    id,
    request,
    pods,
    filter,
  }));
  await beginOnAllNodes(peers, orders);
  const timeoutMs = request.forMs + STEP_MS;
  return {
    pods: targets.map(({ name }) => name),
    nodes: [],
    // A node that cannot be reached ends the fault at its time.
    endEarly: () => void endEarly(peers, orders),
    async run() {
      const ends = orders.map(({ node }) => peers.request(node, ENDED, { id, isEarly: false }, { timeoutMs }));
      return (await Promise.all(ends)).flat() as PodFaultEffect[];
    },
  };
}

/** A node refuses a kind that it does not know, but would ignore options. Returns the least answer of a node that knows them. */
function checkAnswerNeededBy({ kind, forMs, jitterMs, from, port, container, hosts, share }: FaultRequest): number {
  if (hosts !== undefined || ((kind === 'slow-disk' || kind === 'disk-errors') && share < 1)) return 2;
  const isOfLink = kind === 'slow-link' && (jitterMs > 0 || from !== undefined);
  const staysDown = (kind === 'kill' || kind === 'power') && forMs > 0;
  return (port ?? container) !== undefined || isOfLink || staysDown ? 1 : 0;
}

const endEarly = (peers: SideChannel, orders: readonly { node: string; id: string }[]): Promise<unknown> =>
  Promise.allSettled(
    orders.map(({ node, id }) => peers.request(node, ENDED, { id, isEarly: true }, { timeoutMs: STEP_MS })),
  );

/** Every node is asked first, because a kill cannot be taken back when another node refuses. */
async function beginOnAllNodes(
  peers: SideChannel,
  orders: readonly (NodeFaultOrder & { node: string })[],
): Promise<void> {
  const limit = { timeoutMs: STEP_MS };
  for (const method of [CHECK, BEGIN]) {
    const outcomes = await Promise.allSettled(
      orders.map((order) => peers.request(order.node, method, encodeOrder(order), limit)),
    );
    for (const [at, outcome] of outcomes.entries()) {
      if (
        method === CHECK &&
        outcome.status === 'fulfilled' &&
        Number(outcome.value) < checkAnswerNeededBy(orders[at]!.request)
      )
        throw podFaultRefusal(
          `node ${orders[at]!.node} runs an earlier release, which lacks these options; upgrade it`,
        );
      if (outcome.status === 'fulfilled') continue;
      const begun = orders.filter((_, other) => method === BEGIN && outcomes[other]?.status === 'fulfilled');
      await endEarly(peers, begun);
      const { node, request } = orders[at]!;
      throw podFaultRefusal(`${request.kind} cannot act on node ${node}: ${errorMessageOf(outcome.reason)}`);
    }
  }
}

const encodeOrder = (order: NodeFaultOrder): object =>
  order.request.kind === 'slow-link' ? { ...order, request: { ...order.request, kind: FORMER_SLOW_LINK } } : order;

function decodeOrder(sent: unknown): NodeFaultOrder {
  const order = sent as NodeFaultOrder;
  return { ...order, request: { ...order.request, kind: readFaultKind(order.request.kind) } };
}
