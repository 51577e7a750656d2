/**
 * The network, log and exec tests for one node whose Pods are running. A test throws the cause of its failure, or
 * returns the reason why it was not measured.
 */
import type { Node } from '#src/api/objects/node.ts';
import type { Service } from '#src/api/objects/service.ts';
import { CLUSTER_DOMAIN } from '#src/api/well-known.ts';
import { fetchHttpBuffered } from '#src/drivers/http/client.ts';
import { INGRESS_PORTS_ANNOTATION } from '#src/network/ingress/announce.ts';
import {
  CLUSTER_CHECK_BLOCKED_PORT,
  CLUSTER_CHECK_OPEN_PORT,
  CLUSTER_CHECK_POD_LABEL,
  fetchClusterCheckPodLog,
  type NetworkProbe,
  runProbesFromPod,
} from './pods.ts';
import { type ClusterCheckResult, notMeasuredCheckResult } from './results.ts';
import {
  createClusterCheckObject,
  clusterCheckCollectionPath,
  retryUntilDeadline,
  type ClusterCheckRun,
} from './run.ts';
import type { RunningNodeTestSetup } from './node-setup.ts';

const OUTSIDE_TIMEOUT_MS = 2000;
const OUTSIDE_BYTES_MAX = 65_536;

export interface NodeTestContext {
  run: ClusterCheckRun;
  site: RunningNodeTestSetup;
  /** The test setups of all other nodes whose Pods are running, starting with the next node. */
  others: Promise<RunningNodeTestSetup[]>;
  /** The cluster has no other node. */
  isAlone: boolean;
}

type Test = (subject: NodeTestContext) => Promise<ClusterCheckResult | void>;

/** The tests by name, in the order of the result table's columns. */
export const CLUSTER_CHECK_NODE_TESTS: Readonly<Record<string, Test>> = {
  'pod-to-pod': podToPod,
  'cluster-ip': clusterIp,
  'node-port': nodePort,
  dns,
  policy,
  ingress,
  logs,
  exec,
};

/**
 * Whether the Pods of two nodes can reach each other directly. Across machines, this needs either routed Pod addresses
 * on both nodes, or loopback Pod addresses on both, which the links between nodes forward.
 */
function isDirect(a: RunningNodeTestSetup, b: RunningNodeTestSetup): boolean {
  const isRouted = ({ userspace }: RunningNodeTestSetup): boolean => userspace === undefined;
  const isLoopback = (site: RunningNodeTestSetup): boolean => !isRouted(site) && !site.hasEngine;
  return a.machine === b.machine || [a, b].every(isRouted) || [a, b].every(isLoopback);
}

/**
 * Chooses the node whose Service this node's test calls. Another node is preferred, so that the request has to be
 * forwarded.
 */
async function targetOf({ site, others }: NodeTestContext): Promise<RunningNodeTestSetup> {
  const isAlike = (other: RunningNodeTestSetup): boolean =>
    (other.userspace === undefined) === (site.userspace === undefined);
  return (await others).find(isAlike) ?? site;
}

/**
 * Retries until the client Pod gets the expected response to every probe. `questions` is keyed by a description of each
 * probe.
 */
async function untilAnswered(
  { run, site }: NodeTestContext,
  questions: ReadonlyMap<string, NetworkProbe>,
): Promise<void> {
  await retryUntilDeadline(run, async () => {
    const answers = await runProbesFromPod(run, site.client, [...questions.values()]);
    const errors = [...questions.keys()].flatMap((what, i) =>
      answers[i]?.error ? `${what}: ${answers[i].error}` : [],
    );
    if (errors.length > 0) throw new Error(errors.join('; '));
  });
}

const toServer = ({ serverIp, server }: RunningNodeTestSetup, port = CLUSTER_CHECK_OPEN_PORT): NetworkProbe => ({
  host: serverIp,
  port,
  expected: server,
});

async function podToPod(subject: NodeTestContext): Promise<ClusterCheckResult | void> {
  const { site, isAlone } = subject;
  const others = await subject.others;
  const peers = others.filter((other) => isDirect(site, other));
  await untilAnswered(
    subject,
    new Map([site, ...peers].map((peer) => [`the Pod on ${peer.node} (${peer.serverIp})`, toServer(peer)])),
  );
  if (isAlone || peers.length > 0) return;
  return notMeasuredCheckResult(
    others.length === 0
      ? 'no other node runs Pods'
      : 'without nftables on both machines, these Pods have no route to each other',
  );
}

async function clusterIp(subject: NodeTestContext): Promise<ClusterCheckResult | void> {
  const { userspace, hasEngine } = subject.site;
  if (userspace !== undefined && hasEngine)
    return notMeasuredCheckResult(`Pods on the engine's network do not reach Services (${userspace})`);
  const { node, server, service } = await targetOf(subject);
  const host = (await service).clusterIp;
  await untilAnswered(
    subject,
    new Map([
      [
        `the Service ${host}:${CLUSTER_CHECK_OPEN_PORT} with its Pod on ${node}`,
        { host, port: CLUSTER_CHECK_OPEN_PORT, expected: server },
      ],
    ]),
  );
}

async function nodePort(subject: NodeTestContext): Promise<void> {
  const target = await targetOf(subject);
  const port = (await target.service).nodePort;
  await retryUntilDeadline(subject.run, () => requestFromOutside(`${subject.site.address}:${port}`, target));
}

async function dns({ run, site }: NodeTestContext): Promise<ClusterCheckResult | void> {
  const name = `${site.server}.${run.namespace}.svc.${CLUSTER_DOMAIN}`;
  const expected = (await site.service).clusterIp;
  const only = site.userspace === undefined ? {} : { only: [site.address, await dnsAddressOf(run)] };
  return await retryUntilDeadline(run, async () => {
    const [answer] = await runProbesFromPod(run, site.client, [{ name, expected, ...only }]);
    if (answer?.error !== undefined) throw new Error(`the name of a Service is not resolved: ${answer.error}`);
    return answer?.isSkipped
      ? notMeasuredCheckResult(`Pods use the DNS servers of the host (${site.userspace})`)
      : undefined;
  });
}

async function dnsAddressOf({ api }: ClusterCheckRun): Promise<string> {
  const services = await api.list<Service>('/api/v1/namespaces/kube-system/services');
  return services.find(({ metadata }) => metadata.name === 'kube-dns')?.spec?.clusterIP ?? '';
}

/**
 * Tests NetworkPolicy: a port that responded before must stop responding, while the port that the policy allows keeps
 * working.
 */
async function policy(subject: NodeTestContext): Promise<ClusterCheckResult | void> {
  const { run, site } = subject;
  if (site.userspace !== undefined) return notMeasuredCheckResult(`NetworkPolicies need nftables (${site.userspace})`);
  await untilAnswered(subject, new Map([['before the policy', toServer(site, CLUSTER_CHECK_BLOCKED_PORT)]]));
  const apiVersion = 'networking.k8s.io/v1';
  await createClusterCheckObject(run, clusterCheckCollectionPath(run, 'networkpolicies', apiVersion), {
    apiVersion,
    kind: 'NetworkPolicy',
    metadata: { name: site.server },
    spec: {
      podSelector: { matchLabels: { [CLUSTER_CHECK_POD_LABEL]: site.server } },
      ingress: [{ ports: [{ port: CLUSTER_CHECK_OPEN_PORT }] }],
    },
  });
  await retryUntilDeadline(run, async () => {
    const [open, guarded] = await runProbesFromPod(run, site.client, [
      toServer(site),
      toServer(site, CLUSTER_CHECK_BLOCKED_PORT),
    ]);
    if (guarded?.isConnected !== false) throw new Error('a port that the NetworkPolicy forbids accepts connections');
    if (open?.error !== undefined) throw new Error(`a port that the NetworkPolicy allows: ${open.error}`);
  });
}

async function ingress(subject: NodeTestContext): Promise<ClusterCheckResult | void> {
  const { run, site } = subject;
  const target = await targetOf(subject);
  await target.ingress;
  return await retryUntilDeadline(run, async () => {
    const own = (await run.api.list<Node>('/api/v1/nodes')).find(({ metadata }) => metadata.name === site.node);
    const [port] = own?.metadata.annotations?.[INGRESS_PORTS_ANNOTATION]?.split(',') ?? [];
    if (port === undefined) throw new Error("the node's ingress proxy does not listen");
    if (port === '')
      return notMeasuredCheckResult('this agent takes no Ingress traffic: ports 80 and 443 are taken, or need root');
    return await requestFromOutside(`${site.address}:${port}`, target);
  });
}

/** Sends an HTTP request from the machine that runs this command, like a client outside the cluster. */
async function requestFromOutside(address: string, { host, server, node }: RunningNodeTestSetup): Promise<void> {
  const url = `http://${address}/`;
  const { status, body } = await fetchHttpBuffered({
    method: 'GET',
    url,
    headers: { host },
    isInCluster: true,
    timeoutMs: OUTSIDE_TIMEOUT_MS,
    bodyBytesMax: OUTSIDE_BYTES_MAX,
  });
  if (new TextDecoder().decode(body) !== server)
    throw new Error(`${url} answers ${status}, and not from the Pod on ${node}`);
}

async function logs({ run, site }: NodeTestContext): Promise<void> {
  await retryUntilDeadline(run, async () => {
    if (!(await fetchClusterCheckPodLog(run, site.server)).includes(`${site.server} serves`))
      throw new Error('the log lacks the line that the Pod has printed');
  });
}

/** Tests exec. Printing the Pod's environment variable proves that the command ran inside the container. */
async function exec({ run, site }: NodeTestContext): Promise<void> {
  await retryUntilDeadline(run, async () => {
    const said = await run.api.exec(`${clusterCheckCollectionPath(run, 'pods')}/${site.server}`, [
      'sh',
      '-c',
      'echo "$CHECK_NAME"',
    ]);
    if (said.trim() !== site.server) throw new Error(`the command printed '${said.trim()}', not '${site.server}'`);
  });
}
