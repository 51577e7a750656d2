/**
 * /cluster/v1/live, for the live view. GET collects the servers' reports. POST has a chosen server make a button's write, and
 * exists only where faults are allowed. Both use the side channel, so they need no quorum and get past injected faults.
 */
import { errorMessageOf, KontikiError, isKontikiError } from '#src/base/errors.ts';
import { faultKindsWith } from '#src/base/fault-table.ts';
import { pause } from '#src/base/loop.ts';
import type { NodeFaultRecord } from '#src/base/pod-faults.ts';
import { enumValidator, taggedUnionValidator } from '#src/base/validators.ts';
import type { Identity } from '#src/client/client.ts';
import { LIVE_WRITE_FIELDS } from '#src/dashboard/live/actions.ts';
import type { ClusterObservation, LiveFault, LiveWrite, NodeReport } from '#src/dashboard/live/live.ts';
import type { NodeHttpRoute } from '#src/server/apiserver/route.ts';
import { serverNodeNames } from '../companions.ts';
import { defineClusterRoute, readJsonRequestBody } from '../routes/cluster-route.ts';
import type { ServerContext } from '../shared-parts.ts';
import type { LiveReporter } from './live.ts';

const REPORT = 'live.report';
const WRITE = 'live.write';
/** Each is a column of the view. The voters come first. */
const SERVERS_MAX = 7;
const REPORT_MS = 1500;
const WRITE_MS = 30_000;
const ISOLATION = { pollMs: 20, waitMsMax: 10_000 };

interface WriteOrder {
  identity: Identity;
  write: LiveWrite;
  /**
   * The write waits until its node is isolated or split off. A leader steps down within an election timeout of that, which a
   * browser's next request can miss.
   */
  awaitsIsolation: boolean;
}

type FaultLister = (nodes: string[]) => Promise<NodeFaultRecord[]>;

/** `listFaults` is undefined in a cluster that refuses faults. */
export function createLiveRoutes(
  context: ServerContext,
  reporter: LiveReporter,
  listFaults: FaultLister | undefined,
): NodeHttpRoute[] {
  const { sideChannel, options } = context;
  const { clock } = options.ports;
  sideChannel.onRequest(REPORT, (_from, focusIndex) => reporter.report(Number(focusIndex)));
  const get = defineClusterRoute('GET live', 'cluster-admin', ({ query }) =>
    observeCluster(context, Math.trunc(Number(query.get('focus'))) || 0, listFaults),
  );
  if (listFaults === undefined) return [get];

  sideChannel.onRequest(WRITE, async (_from, order) => {
    const { identity, write, awaitsIsolation } = order as WriteOrder;
    const endMs = clock.monotonicMs() + ISOLATION.waitMsMax;
    while (awaitsIsolation && !isUnder(await listFaults([options.config.name]), 'isolate', 'split')) {
      if (clock.monotonicMs() > endMs) throw new KontikiError('CLUSTER_REQUEST', 'the node was not isolated', 'never');
      await pause(clock, ISOLATION.pollMs);
    }
    await reporter.write(identity, write);
    return {};
  });
  const post = defineClusterRoute('POST live', 'cluster-admin', async ({ request, identity, query }) => {
    const write = parseWrite(await readJsonRequestBody(request), serverNodeNames(context));
    const order: WriteOrder = { identity, write, awaitsIsolation: query.has('isolated') };
    try {
      return await sideChannel.request(write.node, WRITE, order, { timeoutMs: WRITE_MS });
    } catch (error) {
      if (!isKontikiError(error, 'WIRE_UNREACHABLE')) throw error;
      const message = `${write.node} is down or unreachable; choose another node, or press Heal`;
      throw new KontikiError('WIRE_UNREACHABLE', message, 'later', error);
    }
  });
  return [get, { ...post, lasts: true }];
}

async function observeCluster(
  context: ServerContext,
  focusIndex: number,
  listFaults: FaultLister | undefined,
): Promise<ClusterObservation> {
  const {
    ports: { clock },
    config,
  } = context.options;
  const reports: NodeReport[] = [];
  const silent: Record<string, string> = {};
  const records: NodeFaultRecord[] = [];
  const ask = async (node: string): Promise<void> => {
    const own = listFaults ? await Promise.race([listFaults([node]), pause(clock, REPORT_MS).then(() => [])]) : [];
    records.push(...own);
    try {
      // Waiting for a frozen node would slow the view of all others.
      if (isUnder(own, 'pause')) silent[node] = 'it cannot answer';
      else
        reports.push(
          (await context.sideChannel.request(node, REPORT, focusIndex, { timeoutMs: REPORT_MS })) as NodeReport,
        );
    } catch (error) {
      silent[node] = describeSilence(error, config.name);
    }
  };
  await Promise.all([...new Set([config.name, ...serverNodeNames(context).slice(0, SERVERS_MAX)])].map(ask));
  const faultKinds = listFaults ? faultKindsWith('nodes') : [];
  return { nowMs: clock.wallMs(), reports, silent, faults: records.map(liveFaultOf), faultKinds };
}

function describeSilence(error: unknown, self: string): string {
  if (isKontikiError(error, 'WIRE_NO_METHOD')) return 'it is starting, or runs an earlier release';
  return isKontikiError(error, 'WIRE_HANDLER') ? errorMessageOf(error) : `it does not answer ${self}`;
}

const isUnder = (records: readonly NodeFaultRecord[], ...kinds: string[]): boolean =>
  records.some((one) => kinds.includes(one.kind) && one.ended === undefined);

const liveFaultOf = ({ id, kind, node, peers, beganAtMs, forMs, liftedAtMs, ended }: NodeFaultRecord): LiveFault => ({
  id,
  kind: kind === 'lose' ? 'power' : kind,
  node,
  peers,
  startMs: beganAtMs,
  endMs: Math.min(beganAtMs + forMs, liftedAtMs ?? ended?.atMs ?? Infinity),
});

function parseWrite(body: unknown, servers: readonly string[]): LiveWrite & { node: string } {
  try {
    const write = taggedUnionValidator('type', LIVE_WRITE_FIELDS)(body, 'body') as LiveWrite & { node: string };
    enumValidator(servers)(write.node, 'body.node');
    return write;
  } catch (error) {
    throw new KontikiError('CLUSTER_REQUEST', errorMessageOf(error), 'never', error);
  }
}
