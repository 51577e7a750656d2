/**
 * POST /cluster/v1/faults: injects a fault into Pods. The route exists only in a cluster that was started with
 * `--faults`. The node that gets the request finds the targets, and the node of each target acts. The fault ends early
 * if the client disconnects.
 * Read next: targets.ts, leases.ts (a fault's lifetime), pod-fault.ts (each kind), src/base/pod-faults.ts (the messages).
 */
import { errorMessageOf } from '#src/base/fault.ts';
import {
  parsePodFaultRequest,
  type PodFaultEffect,
  type PodFaultProgress,
  FORMER_SLOW_LINK,
  readPodFaultKind,
} from '#src/base/pod-faults.ts';
import type { Peers } from '#src/base/ports/peers.ts';
import type { Kubelet } from '#src/kubelet/kubelet.ts';
import type { NodeHttpRoute } from '#src/server/apiserver/route.ts';
import { defineClusterRoute, readJsonRequestBody } from '../routes/cluster-route.ts';
import type { ServerContext } from '../shared-parts.ts';
import { createClaimArchiveRoute } from './claim-archive.ts';
import { createInstrumentRoute } from './instrument.ts';
import { PodFaultLeases } from './leases.ts';
import type { NodeFaultOrder } from './pod-fault.ts';
import { findFaultTargets, packetFilterOf, podFaultRefusal } from './targets.ts';

const CHECK = 'faults.check';
const BEGIN = 'faults.begin';
const ENDED = 'faults.ended';
/** The time that a node has to begin a fault, and to end it. */
const STEP_MS = 60_000;

export function createPodFaultRoutes(context: ServerContext, kubelet: Kubelet): NodeHttpRoute[] {
  const { options, own, peers } = context;
  const { ports } = options;
  const tools = ports.podFaults;
  if (tools === undefined) return [];
  const leases = new PodFaultLeases(
    { ports, tools, kubelet, clusterId: own.identity.clusterId },
    ports.log.scope('faults'),
  );
  peers.onRequest(CHECK, async (_from, order) => await Promise.resolve(leases.check(decodeOrder(order)) ?? null));
  peers.onRequest(BEGIN, (_from, order) => leases.begin(decodeOrder(order)).then(() => null));
  peers.onRequest(ENDED, (_from, asked) => leases.ended(asked as Parameters<PodFaultLeases['ended']>[0]));
  const client = context.clientOf('system:apiserver', 'system:masters');
  const route = defineClusterRoute('POST faults', 'administrator', async ({ request: http, response }) => {
    const request = parsePodFaultRequest(await readJsonRequestBody(http));
    const targets = await findFaultTargets(client, request);
    const filter = await packetFilterOf(client, request);
    const id = ports.random.uuid();
    const orders = [...Map.groupBy(targets, ({ node }) => node)].map(([node, pods]) => ({
      node,
      id,
      request,
      pods,
      filter,
    }));
    await beginOnAllNodes(peers, orders);
    const line = (progress: PodFaultProgress): Uint8Array => new TextEncoder().encode(`${JSON.stringify(progress)}\n`);
    response.head(200, { 'content-type': 'application/jsonl' });
    response.write(line({ type: 'began', pods: targets.map(({ name }) => name) }));
    const timeoutMs = request.forMs + STEP_MS;
    // A node that cannot be reached ends the fault at its time.
    const stop = (): void => void endEarly(peers, orders);
    if (response.closed) stop();
    else response.onClose(stop);
    const last = await Promise.all(
      orders.map(({ node }) => peers.request(node, ENDED, { id, isEarly: false }, { timeoutMs })),
    ).then(
      (effects): PodFaultProgress => ({ type: 'ended', effects: effects.flat() as PodFaultEffect[] }),
      (error: unknown): PodFaultProgress => ({ type: 'failed', message: errorMessageOf(error) }),
    );
    response.end(line(last));
  });
  return [{ ...route, lasts: true }, createInstrumentRoute(context, tools), createClaimArchiveRoute(context, kubelet)];
}

const endEarly = (peers: Peers, orders: readonly { node: string; id: string }[]): Promise<unknown> =>
  Promise.allSettled(
    orders.map(({ node, id }) => peers.request(node, ENDED, { id, isEarly: true }, { timeoutMs: STEP_MS })),
  );

/** Every node is asked first, because a kill cannot be taken back when another node refuses. */
async function beginOnAllNodes(peers: Peers, orders: readonly (NodeFaultOrder & { node: string })[]): Promise<void> {
  const limit = { timeoutMs: STEP_MS };
  for (const method of [CHECK, BEGIN]) {
    const outcomes = await Promise.allSettled(
      orders.map((order) => peers.request(order.node, method, encodeOrder(order), limit)),
    );
    for (const [at, outcome] of outcomes.entries()) {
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
  return { ...order, request: { ...order.request, kind: readPodFaultKind(order.request.kind) } };
}
