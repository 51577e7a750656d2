/**
 * GET /cluster/v1/faults/instrument: which parts of Kontiki have failed on each node. An experiment asks before it
 * gives a verdict, because an application cannot be blamed for what Kontiki's own failure has caused.
 * Read next: src/host/fault-cluster.ts (notes the exits of helper processes), src/lab/real/application/instrument.ts.
 */
import type { Node } from '#src/api/objects/node.ts';
import { NODES } from '#src/api/resources.ts';
import { errorMessageOf } from '#src/base/errors.ts';
import type { NodeInstrumentReport } from '#src/base/pod-faults.ts';
import type { PodFaultTools } from '#src/base/ports/pod-fault-tools.ts';
import type { Ports } from '#src/base/ports/ports.ts';
import { formatNodeProblem } from '#src/base/problems.ts';
import type { NodeHttpRoute } from '#src/server/apiserver/route.ts';
import { defineClusterRoute } from '../routes/cluster-route.ts';
import type { ServerContext } from '../shared-parts.ts';

const REPORT = 'faults.instrument';
/** Long, because a machine that is merely busy is no failed instrument. */
const PART_ANSWER_MS = 20_000;
const NODE_ANSWER_MS = PART_ANSWER_MS + 5000;

export function createInstrumentRoute(context: ServerContext, tools: PodFaultTools): NodeHttpRoute {
  const { sideChannel: peers } = context;
  const { ports } = context.options;
  const startId = ports.random.uuid();
  peers.onRequest(REPORT, async () => ({ node: peers.self, startId, failures: await listFailures(ports, tools) }));
  const client = context.clientOf('system:apiserver', 'system:masters');
  return defineClusterRoute('GET faults/instrument', 'administrator', async () => {
    const { items } = await client.list<Node>(NODES, { resourceVersion: '0' });
    const nodes = await Promise.all(
      items.map(async ({ metadata: { name: node = '' } }): Promise<NodeInstrumentReport[]> => {
        // What an injected fault does to a node's process is no failure. One may also begin while the node is asked.
        const listFaults = () => ports.nodeFaults?.processes?.list(node) ?? [];
        const before = listFaults();
        if (before.some(({ ended }) => !ended)) return [];
        const report = await peers.request(node, REPORT, null, { timeoutMs: NODE_ANSWER_MS }).then(
          (answer) => answer as NodeInstrumentReport,
          (error: unknown) => ({ node, failures: [`the node process does not answer: ${errorMessageOf(error)}`] }),
        );
        if (listFaults().at(-1)?.id !== before.at(-1)?.id) return [];
        return [{ ...report, killedBy: before.findLast(({ kind, ended }) => kind !== 'pause' && ended?.acted)?.id }];
      }),
    );
    return { nodes: nodes.flat() };
  });
}

async function listFailures({ clock, runtime, volumeProcess, log }: Ports, tools: PodFaultTools): Promise<string[]> {
  const silence = async (part: string, answer: Promise<unknown> | undefined): Promise<string[]> => {
    const late = Promise.withResolvers<never>();
    const timer = clock.after(PART_ANSWER_MS, () => late.reject(new Error(`no answer in ${PART_ANSWER_MS / 1000} s`)));
    return await Promise.race([answer, late.promise])
      .then(
        () => [],
        (error: unknown) => [`${part} does not answer: ${errorMessageOf(error)}`],
      )
      .finally(() => timer.cancel());
  };
  // The volume process starts with the node's first volume.
  const volumes = tools.helpers().hasVolumeProcess
    ? volumeProcess?.exchange({ fault: { paths: [] } }).next()
    : undefined;
  const silent = await Promise.all([
    silence('the container engine', runtime.listSandboxes()),
    silence('the volume process', volumes),
  ]);
  // These mean that Pods do not start, or reach no Service. Other problems may be the very effect of a fault, such as a
  // volume whose disk gives errors, or only make things slower on this machine.
  const blocking = log.problems.list().filter(({ blocks }) => blocks === 'new-pods');
  return [...tools.helpers().exits, ...silent.flat(), ...blocking.map(formatNodeProblem)];
}
