/**
 * The history of an agent's metrics and logs. The agent stores it, and servers query it. Servers tell the agent which
 * of its Pods to scrape, and where to send log lines and samples.
 */
import type { Client } from '#src/client/client.ts';
import type { Kubelet } from '#src/kubelet/kubelet.ts';
import type { KnownMetricSeriesCounts } from '#src/kubelet/metric-values.ts';
import { createLoop } from '#src/base/loop.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import type { Log } from '#src/base/ports/log.ts';
import { errorMessageOf, KontikiError, isKontikiError } from '#src/base/errors.ts';
import {
  requestServerTelemetry,
  NO_TELEMETRY_CODE,
  rejectPeerTelemetry,
  type TelemetryRequester,
} from '#src/telemetry/between-nodes.ts';
import { createPodTelemetryHandlers } from '#src/telemetry/pods.ts';
import { createTelemetry, type Telemetry, type TelemetryClusterFeed } from '#src/telemetry/telemetry.ts';
import type { Wire } from '#src/consensus/wire/wire.ts';
import { apiAddressOf } from '../settings/config.ts';
import { kubeletSettings } from '../settings/kubelet-settings.ts';
import type { PodComponentContext } from '../pod-parts.ts';
import { versionInfo } from '../version.ts';
import type { AgentServerSelector } from './servers.ts';
import type { LogSettingsResponse } from '#src/telemetry/settings.ts';

const POLL_MS = 10_000;
const ASK_MS_MAX = 5000;

/** Creates the agent's telemetry, or returns undefined if this agent keeps no history. */
export function createAgentTelemetry(
  context: PodComponentContext,
  { kubelet, servers, client }: { kubelet: Kubelet; servers: AgentServerSelector; client: Client },
): Telemetry | undefined {
  const { options, own, wire, cache, metrics, addresses } = context;
  const { ports, config } = options;
  const { clock, companions } = ports;
  if (companions === undefined || config.telemetry === undefined) {
    rejectPeerTelemetry(wire);
    return undefined;
  }
  const ask = (question: string): Promise<unknown> => askAny({ wire, clock, servers }, question);
  return createTelemetry({
    companions,
    clock,
    log: ports.log,
    files: ports.machineFiles,
    peers: wire,
    settings: config.telemetry,
    role: 'agent',
    nodeName: config.name,
    nodes: () => [config.name],
    version: versionInfo(options.host.commit).gitVersion,
    pods: createPodTelemetryHandlers({
      cache,
      client,
      clock: ports.clock,
      runtime: ports.runtime,
      files: ports.machineFiles,
      nodeName: config.name,
      settings: async () => (await ask('logs.settings')) as LogSettingsResponse,
    }),
    async figures(known) {
      const { node, kubelet: places } = known as { node: number; kubelet: KnownMetricSeriesCounts };
      return {
        node: metrics.sampleSnapshot(node),
        kubelet: await kubelet.metricsReporter(places),
        pages: {},
        role: 'agent',
        hostIp: kubeletSettings(options, own.identity, addresses).hostIp,
        apiAddress: apiAddressOf(config),
      };
    },
    follow: ({ ask: send, log }) => followServers({ clock, log, send, view: () => ask('metrics.view') }),
  });
}

/**
 * Sends a request to the agent's current server, and to the other servers if the current server keeps no telemetry.
 * @throws those of `requestServerTelemetry`.
 */
async function askAny(
  { wire, clock, servers }: { wire: Wire; clock: Clock; servers: AgentServerSelector },
  question: string,
): Promise<unknown> {
  let refusal: unknown = new KontikiError('AGENT_NO_SERVER', 'no server answers this agent', 'later');
  for (const server of servers.answering())
    try {
      return await requestServerTelemetry({ peers: wire, clock }, server, {
        question,
        body: null,
        timeoutMs: ASK_MS_MAX,
      });
    } catch (error) {
      refusal = error;
      if (!isKontikiError(error, NO_TELEMETRY_CODE)) break;
    }
  throw refusal;
}

/**
 * Passes the telemetry configuration for this agent's Pods from a server to the telemetry process whenever it changes.
 * While no server is reachable, the configuration stays as it is.
 */
function followServers(options: {
  clock: Clock;
  log: Log;
  view: () => Promise<unknown>;
  send: TelemetryRequester;
}): TelemetryClusterFeed {
  const { clock, log, view, send } = options;
  let lastSent = '';

  async function syncConfig(): Promise<void> {
    const found = await view();
    const text = JSON.stringify(found);
    if (text !== lastSent) await send('metrics.use', found, { timeoutMs: ASK_MS_MAX });
    lastSent = text;
  }

  const loop = createLoop({
    clock,
    run: syncConfig,
    pauseMs: POLL_MS,
    failed: (error) =>
      log.debug('failed to send the scrape targets to the telemetry process', { error: errorMessageOf(error) }),
    log,
    problem: {
      part: 'scrape-targets',
      effect: 'Metrics of new Pods on this node are not collected.',
      needsLeader: true,
      afterMs: 30_000,
    },
  });
  return {
    start: () => loop.start(),
    stop: () => loop.stop(),
    again() {
      lastSent = '';
    },
  };
}
