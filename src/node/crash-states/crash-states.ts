/**
 * POST /cluster/v1/crash-states: lets an experiment record the claims of some Pods, and start those Pods on other content.
 * The route exists only in a cluster that was started with `--faults`, and is internal to `kontiki lab run`. The node
 * that gets the requests keeps the session, and the node of the Pods acts.
 * Read next: src/base/crash-states.ts (the messages), src/kubelet/pod-power.ts,
 * src/volumes/process/crash-states/diverted-disks.ts.
 */
import type {
  CrashStatesRequest,
  CrashStatesTarget,
  DivertedDisksRequest,
  PodStartProgress,
} from '#src/base/crash-states.ts';
import { errorMessageOf } from '#src/base/errors.ts';
import { isRecord } from '#src/base/is-record.ts';
import { pause } from '#src/base/loop.ts';
import { parseFaultRequest } from '#src/base/fault-request.ts';
import type { Timer } from '#src/base/ports/clock.ts';
import type { Ports } from '#src/base/ports/ports.ts';
import type { Kubelet } from '#src/kubelet/kubelet.ts';
import type { NodeHttpRoute } from '#src/server/apiserver/route.ts';
import { findFaultTargets, podFaultRefusal } from '../faults/targets.ts';
import { defineClusterRoute, readJsonRequestBody } from '../routes/cluster-route.ts';
import type { ServerContext } from '../shared-parts.ts';

const STEP = 'crashStates.step';
const STEP_MS = 120_000;
/** After this time without a request, the Pods get their real claims back. */
const IDLE_MS = 600_000;
/** `on` waits here for the containers. Polling over the API would take processor time from their start, and see it late. */
const START = { waitMs: 5000, pollMs: 10 };
const BODY_BYTES_MAX = 3 * 1024 * 1024;
const REQUEST_TYPES: readonly unknown[] = [
  'open',
  'off',
  'on',
  'progress',
  'reset',
  'load',
  'take',
  'fail',
  'hold',
  'writeBack',
];

interface NodeStep {
  uids: string[];
  request: Exclude<CrashStatesRequest, { type: 'open' }> | DivertedDisksRequest;
}

export function createCrashStatesRoutes(context: ServerContext, kubelet: Kubelet): NodeHttpRoute[] {
  const { ports } = context.options;
  if (context.options.config.faults !== true) return [];
  context.peers.onRequest(STEP, async (_from, step) => (await takeStep(ports, kubelet, step as NodeStep)) ?? null);
  const session = new CrashStatesSession(context);
  const route = defineClusterRoute('POST crash-states', 'administrator', async ({ request }) => {
    const body = await readJsonRequestBody(request, BODY_BYTES_MAX);
    if (!isRecord(body) || !REQUEST_TYPES.includes(body['type']))
      throw podFaultRefusal(`the request needs a 'type', which is one of ${REQUEST_TYPES.join(', ')}`);
    return (await session.answer(body as CrashStatesRequest)) ?? {};
  });
  return [{ ...route, lasts: true }];
}

class CrashStatesSession {
  readonly #context: ServerContext;
  #pods: { node: string; uids: string[] } | undefined;
  #expiry: Timer | undefined;

  constructor(context: ServerContext) {
    this.#context = context;
  }

  async answer(request: CrashStatesRequest): Promise<unknown> {
    const { clock, log } = this.#context.options.ports;
    this.#expiry?.cancel();
    this.#expiry = clock.after(IDLE_MS, () => {
      this.#end().catch((error: unknown) =>
        log.warn('failed to end an abandoned experiment on crash states', { error: errorMessageOf(error) }),
      );
    });
    return await (request.type === 'open' ? this.#open(request) : this.#step(request));
  }

  async #open({ target, namespace }: { target: string; namespace: string }): Promise<CrashStatesTarget> {
    await this.#end();
    const client = this.#context.clientOf('system:apiserver', 'system:masters');
    const pods = await findFaultTargets(client, parseFaultRequest({ kind: 'power', target, namespace }));
    const notReached = [...new Set(pods.flatMap((pod) => pod.notReached))];
    const claims = new Map(pods.flatMap((pod) => pod.claims.map(({ volume, name }) => [volume, name])));
    if (claims.size === 0)
      throw podFaultRefusal(
        `${target} has no claim${notReached.length === 0 ? '' : `, only ${notReached.join(', ')}`}; crash states are those of claims`,
      );
    const nodes = [...new Set(pods.map(({ node }) => node))];
    // Only one volume process can put the writes to all claims into one order.
    if (nodes.length > 1)
      throw podFaultRefusal(`the Pods of ${target} must be on one node, and are on ${nodes.join(' and ')}`);
    this.#pods = { node: nodes[0]!, uids: pods.map(({ uid }) => uid) };
    await this.#step({ type: 'off' });
    await this.#step({ type: 'divert', volumes: [...claims.keys()] });
    return { pods: pods.map(({ name }) => name), claims: [...claims.values()], notReached };
  }

  async #end(): Promise<void> {
    if (this.#pods === undefined) return;
    try {
      for (const type of ['off', 'end', 'on'] as const) await this.#step({ type });
    } finally {
      this.#pods = undefined;
    }
  }

  async #step(request: NodeStep['request']): Promise<unknown> {
    if (this.#pods === undefined)
      throw podFaultRefusal('no experiment on crash states is open; the node may have restarted');
    const { node, uids } = this.#pods;
    return await this.#context.peers.request(node, STEP, { uids, request }, { timeoutMs: STEP_MS });
  }
}

async function takeStep(
  { clock, volumeProcess }: Pick<Ports, 'clock' | 'volumeProcess'>,
  { power }: Kubelet,
  { uids, request }: NodeStep,
): Promise<unknown> {
  const askDisks = async (divertedDisks: DivertedDisksRequest): Promise<unknown> => {
    if (volumeProcess === undefined) throw podFaultRefusal('this node has no replicated volumes');
    // The answer has no content, so its first step is the result.
    return (await volumeProcess.exchange({ divertedDisks }).next()).value;
  };
  switch (request.type) {
    case 'off':
      return void (await Promise.all(uids.map((uid) => power.switchOff(uid))));
    case 'on': {
      for (const uid of uids) power.switchOn(uid, request.isRecorded ? () => askDisks({ type: 'prepare' }) : undefined);
      const isStarting = (): boolean => uids.some((uid) => power.progressOf(uid)?.hasRun === false);
      for (const endMs = clock.monotonicMs() + START.waitMs; isStarting() && clock.monotonicMs() < endMs;)
        await pause(clock, START.pollMs);
      return undefined;
    }
    case 'progress':
      return sumProgress(uids.map((uid) => power.progressOf(uid)));
    default:
      return await askDisks(request);
  }
}

function sumProgress(pods: readonly (PodStartProgress | undefined)[]): PodStartProgress {
  const sum = { hasRun: true, isReady: true, exits: 0 };
  for (const pod of pods) {
    if (pod === undefined)
      throw podFaultRefusal(
        'a Pod of the target has ended or was deleted; it must have restartPolicy Always, and stay',
      );
    sum.hasRun &&= pod.hasRun;
    sum.isReady &&= pod.isReady;
    sum.exits += pod.exits;
  }
  return sum;
}
