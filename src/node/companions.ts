/** Creates the components that run as helper processes of a node: the ingress proxy and telemetry. */
import { writeFileAtomic } from '#src/base/ports/atomic-file.ts';
import { readDiskTextFile } from '#src/cluster/identity.ts';
import { USUAL_ANSWERS_FILE } from '#src/network/ingress/visits/usual-answers.ts';
import { createRepeatedReadClient } from '#src/client/rereading.ts';
import { sha256HexOfText } from '#src/cluster/join.ts';
import { nodeNameOfMember } from '#src/cluster/member-names.ts';
import { createHistoryRecorder, type ObjectHistoryRecorder } from '#src/dashboard/past/recorder.ts';
import type { KnownMetricSeriesCounts } from '#src/kubelet/metric-values.ts';
import type { Kubelet } from '#src/kubelet/kubelet.ts';
import { createIngressController, type IngressController } from '#src/network/ingress/ingress.ts';
import { localIngressPorts } from '#src/network/ingress/local-ports.ts';
import { defaultProxyWorkerCount } from '#src/network/ingress/runner.ts';
import { parseYamlBody } from '#src/server/apiserver/body.ts';
import { rejectPeerTelemetry, serveAgentTelemetry } from '#src/telemetry/between-nodes.ts';
import { followClusterForTelemetry } from '#src/telemetry/cluster/follow.ts';
import { createMetricApis } from '#src/telemetry/metric-apis.ts';
import { createPodTelemetryHandlers } from '#src/telemetry/pods.ts';
import { readLogSettingsWithSecrets } from '#src/telemetry/settings.ts';
import { createTelemetry, type Telemetry, type TelemetryClusterFeed } from '#src/telemetry/telemetry.ts';
import { apiAddressOf } from './settings/config.ts';
import type { ServerContext } from './shared-parts.ts';
import { kubeletSettings } from './settings/kubelet-settings.ts';
import { isLoopbackHost } from './settings/addresses.ts';
import { type BuiltInMetricApis, createMetricApiFallback } from './routes/own-metric-apis.ts';
import { versionInfo } from './version.ts';
import { siteAddressOf } from './network/moving-addresses.ts';
import { visitorAddressesOf } from './network/local-access.ts';

export function createNodeIngress(
  { options, own, clientOf, cache, replica, addresses, certificates }: ServerContext,
  onPorts: () => void,
): IngressController | undefined {
  const { ports, config } = options;
  if (ports.companions === undefined) return undefined;
  const { hostIp } = kubeletSettings(options, own.identity, addresses);
  const visitorAddresses = visitorAddressesOf(options);
  const ingress = createIngressController({
    client: clientOf('system:ingress'),
    cache,
    clock: ports.clock,
    log: ports.log,
    random: ports.random,
    crypto: ports.crypto,
    companions: ports.companions,
    usualAnswers: {
      read: () => readDiskTextFile(ports.disk, USUAL_ANSWERS_FILE),
      write: (text) => writeFileAtomic(ports.disk, USUAL_ANSWERS_FILE, text),
    },
    acme: ports.acme && { port: ports.acme, http: ports.http, client: clientOf('system:ingress-certificates') },
    nodeName: config.name,
    host: hostIp,
    onPorts,
    pool: config.network.loadBalancer,
    settings: {
      workers: defaultProxyWorkerCount(options.host.cpuMillis / config.hostShare.count / 1000),
      localhost: isLoopbackHost(config.api.host) ? localIngressPorts(config.api.sharedPort) : undefined,
      ...config.ingress,
      ...(visitorAddresses && { addresses: visitorAddresses }),
      siteAddress: siteAddressOf(config, own.identity),
    },
    onLeadership: (handle) => replica.members.onLeadership(handle),
  });
  // The proxy faces the internet, so it gets a key that is good for nothing else.
  const shareLoginKey = (): void =>
    ingress.setLoginKey({
      cluster: sha256HexOfText(ports.crypto, `logins of ${own.identity.clusterId}`).slice(0, 16),
      secret: sha256HexOfText(ports.crypto, `login signatures: ${own.keys.clusterKey}`),
    });
  shareLoginKey();
  certificates.onRenewal(shareLoginKey);
  return ingress;
}

export function createServerTelemetry(
  context: ServerContext,
  { kubelet, ingress }: { kubelet: Kubelet; ingress: IngressController | undefined },
): Telemetry | undefined {
  const { options, own, replica, records, peers, cache, clientOf, metrics, addresses, sealing } = context;
  const { ports, config } = options;
  if (ports.companions === undefined || config.telemetry === undefined) {
    rejectPeerTelemetry(peers);
    return undefined;
  }
  const client = clientOf('system:telemetry');
  const settingsClient = createRepeatedReadClient(client);
  const common = { clock: ports.clock, log: ports.log, nodeName: config.name };
  const pods = createPodTelemetryHandlers({
    cache,
    client,
    clock: ports.clock,
    runtime: ports.runtime,
    files: ports.machineFiles,
    nodeName: config.name,
    settings: () => readLogSettingsWithSecrets(settingsClient, readSettings),
  });
  let recorder: ObjectHistoryRecorder | undefined;
  const { maxObjectsMb } = config.telemetry;
  return createTelemetry({
    ...common,
    companions: ports.companions,
    files: ports.machineFiles,
    peers,
    settings: config.telemetry,
    pods: { ...pods, questions: { ...pods.questions, 'objects.record': () => recorder?.record() } },
    version: versionInfo(options.host.commit).gitVersion,
    follow(given) {
      const follower = followClusterForTelemetry({
        ...common,
        ...given,
        cache,
        client: settingsClient,
        random: ports.random,
        onLeadership: (handle) => replica.members.onLeadership(handle),
        readSettings,
      });
      serveAgentTelemetry(peers, (member, question) => follower.answerAgent(nodeNameOfMember(member), question));
      if (maxObjectsMb === 0) return follower;
      recorder = createHistoryRecorder({
        ...common,
        ...given,
        view: () => sealing.reader.local(),
        moments: () => replica.revisionTimes(),
      });
      return together(follower, recorder);
    },
    async figures(known) {
      const { node, kubelet: places } = known as { node: number; kubelet: KnownMetricSeriesCounts };
      return {
        node: metrics.sampleSnapshot(node),
        kubelet: await kubelet.metricsReporter(places),
        pages: { ingress: ingress?.metricsText() ?? '' },
        hostIp: kubeletSettings(options, own.identity, addresses).hostIp,
        apiAddress: apiAddressOf(config),
      };
    },
    nodes: () => [...new Set([...serverNodeNames(context), ...records.localAgents().map(({ name }) => name)])],
    leader() {
      const { leader } = replica.members.status();
      return leader && nodeNameOfMember(leader);
    },
  });
}

const readSettings = (text: string): unknown => parseYamlBody(new TextEncoder().encode(text)).value;

const together = (follower: TelemetryClusterFeed, recorder: ObjectHistoryRecorder): TelemetryClusterFeed => ({
  start() {
    follower.start();
    recorder.start();
  },
  stop() {
    recorder.stop();
    follower.stop();
  },
  again: () => follower.again(),
});

export function serverNodeNames({ replica }: ServerContext): string[] {
  const { voters, votersOutgoing, learners } = replica.members.status();
  return [...new Set([...voters, ...votersOutgoing, ...learners].map((member) => nodeNameOfMember(member)))];
}

export function createBuiltInMetricApis(
  { options, registry, clientOf }: ServerContext,
  telemetry: Telemetry,
): BuiltInMetricApis {
  const client = clientOf('system:apiserver', 'system:masters');
  const { clock } = options.ports;
  return createMetricApiFallback({ registry, apis: createMetricApis({ telemetry, client, clock }) });
}
