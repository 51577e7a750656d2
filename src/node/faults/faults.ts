/**
 * /cluster/v1/faults: POST injects a fault, GET lists those of nodes, and DELETE faults/ID ends one early. The routes
 * exist in a local cluster, and on a machine with the setting `faults`. A POST answers with a line when the fault
 * begins and one when it has ended, and the fault ends early if the client disconnects. With `?detach=true` it answers
 * with the first line alone, and the fault goes on.
 * Read next: src/base/fault-table.ts; pod-orders.ts, node-faults.ts and disruptions.ts for the three ways to act.
 */
import { isApiError } from '#src/api/api-error.ts';
import { type FaultRequest, parseFaultRequest } from '#src/base/fault-request.ts';
import { errorMessageOf } from '#src/base/errors.ts';
import type { PodFaultProgress } from '#src/base/pod-faults.ts';
import type { Kubelet } from '#src/kubelet/kubelet.ts';
import type { NodeHttpRoute } from '#src/server/apiserver/route.ts';
import { defineClusterRoute, lastPathSegment, readJsonRequestBody } from '../routes/cluster-route.ts';
import type { ServerContext } from '../shared-parts.ts';
import type { BegunFault } from './begun-fault.ts';
import { createClaimArchiveRoute } from './claim-archive.ts';
import { deletePods, rollOutWorkloads } from './disruptions.ts';
import { drainNodes, endAbandonedDrains } from './drain.ts';
import { createInstrumentRoute } from './instrument.ts';
import { PodFaultLeases } from './leases.ts';
import { NodeFaults } from './node-faults.ts';
import { orderPodFault, servePodFaultOrders } from './pod-orders.ts';
import { podFaultRefusal } from './targets.ts';
import { createTrafficRoute } from './traffic.ts';

const END = 'faults.end';
const BEGUN_MAX = 256;

/** Returns undefined in a cluster that refuses faults. */
export function createPodFaultRoutes(
  context: ServerContext,
  kubelet: Kubelet,
): { routes: NodeHttpRoute[]; nodes: NodeFaults } | undefined {
  const { options, own, sideChannel: peers } = context;
  const { ports } = options;
  const { podFaults: tools, nodeFaults, clock, random } = ports;
  if (tools === undefined || nodeFaults === undefined) return undefined;
  const log = ports.log.scope('faults');
  const podHost = { ports, tools, kubelet, clusterId: own.identity.clusterId };
  const client = context.clientOf('system:apiserver', 'system:masters');
  const host = { client, peers, clock, log, self: options.config.name, startId: random.uuid() };
  const nodes = new NodeFaults({ ...host, podHost, tools: nodeFaults, members: context.replica.members });
  /** The faults that this node was asked for. */
  const begun = new Map<string, BegunFault>();
  servePodFaultOrders(peers, new PodFaultLeases(podHost, log));
  peers.onRequest(END, (_from, id) => Promise.resolve(begun.get(String(id))?.endEarly() ?? null));
  endAbandonedDrains(host);

  async function begin(id: string, request: FaultRequest): Promise<BegunFault> {
    if (begun.size >= BEGUN_MAX) throw podFaultRefusal(`${BEGUN_MAX} faults are in force; wait for their end`);
    // The client runs a command itself, and asks only whether it is well-formed and allowed.
    if (request.aim === 'command')
      return { pods: [], nodes: [], run: () => Promise.resolve([]), endEarly: () => undefined };
    if (request.kind === 'delete') return await deletePods(host, request);
    if (request.kind === 'rollout') return await rollOutWorkloads(host, request);
    if (request.kind === 'drain') return await drainNodes(host, (await nodes.findVictims(request)).victims, request);
    return request.aim === 'nodes' ? await nodes.begin(id, request) : await orderPodFault(host, id, request);
  }

  const post = defineClusterRoute('POST faults', 'cluster-admin', async ({ request: http, response, query }) => {
    const request = { draw: random.below(2 ** 32), ...parseFaultRequest(await readJsonRequestBody(http)) };
    const id = random.uuid();
    const fault = await begin(id, request).catch((error: unknown) => {
      // To a client, the API's 404 would mean that this route is missing.
      throw isApiError(error, 'NotFound') ? podFaultRefusal(error.message) : error;
    });
    begun.set(id, fault);
    const isDetached = query.get('detach') === 'true';
    const line = (progress: PodFaultProgress): Uint8Array => new TextEncoder().encode(`${JSON.stringify(progress)}\n`);
    const { pods, warning, hitsSelf } = fault;
    response.head(200, { 'content-type': isDetached ? 'application/json' : 'application/jsonl' });
    response.write(line({ type: 'began', id, pods, nodes: fault.nodes, forMs: request.forMs, warning, hitsSelf }));
    if (isDetached) response.end();
    else if (response.closed) fault.endEarly();
    else response.onClose(() => begun.get(id)?.endEarly());
    const last = await fault
      .run((text) => void (isDetached || response.write(line({ type: 'note', text }))))
      .then(
        (effects): PodFaultProgress => ({ type: 'ended', effects }),
        (error: unknown): PodFaultProgress => ({ type: 'failed', message: errorMessageOf(error) }),
      );
    begun.delete(id);
    if (!isDetached) response.end(line(last));
    else if (last.type === 'failed') log.warn('an injected fault failed', { kind: request.kind, error: last.message });
  });
  const list = defineClusterRoute('GET faults', 'cluster-admin', async () => ({ faults: await nodes.list() }));
  const end = defineClusterRoute('DELETE faults/*', 'cluster-admin', async ({ path }) => {
    const id = lastPathSegment(path);
    await Promise.all([nodes.end(id), nodes.askAll(END, id)]);
    return {};
  });
  const routes = [
    ...[post, list, end].map((route) => ({ ...route, lasts: true as const })),
    createInstrumentRoute(context, tools),
    createTrafficRoute(context, tools),
    createClaimArchiveRoute(context, kubelet),
  ];
  return { routes, nodes };
}
