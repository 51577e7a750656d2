/**
 * The objects that `kontiki check` creates for each node: a server Pod with a Service and an Ingress, and a client Pod.
 */
import { findCondition } from '#src/api/object.ts';
import type { Node } from '#src/api/objects/node.ts';
import type { Service } from '#src/api/objects/service.ts';
import { hostAddressOfNode, nodeInternalIpOf } from '#src/network/node-facts.ts';
import { CLUSTER_CHECK_OPEN_PORT, CLUSTER_CHECK_POD_LABEL, runClusterCheckPod } from './pods.ts';
import { clusterCheckCollectionPath, type ClusterCheckRun, createClusterCheckObject } from './run.ts';

/**
 * The text in the Node condition KontikiLimited that shows that a node uses a userspace proxy. It is the same in every
 * release.
 */
const USERSPACE = 'Services go through a userspace proxy';

export interface NodeTestSetup {
  node: string;
  /** A number that makes this node's object names unique; the node name may be too long for that. */
  index: number;
  address: string;
  machine: string | undefined;
  /**
   * The node's explanation of why it uses a userspace proxy instead of nftables rules; undefined if it uses nftables.
   */
  userspace: string | undefined;
  hasEngine: boolean;
  /** The reason why no Pod is started on this node, or undefined if the node is ready. */
  unready: string | undefined;
  server: string;
  client: string;
  /** The host name in this node's test Ingress. */
  host: string;
}

export function planNodeTestSetup({ namespace }: ClusterCheckRun, node: Node, index: number): NodeTestSetup {
  const { conditions, nodeInfo } = node.status ?? {};
  const ready = findCondition(conditions, 'Ready');
  const limits = findCondition(conditions, 'KontikiLimited')?.message?.split('; ') ?? [];
  return {
    node: node.metadata.name ?? '',
    index,
    address: nodeInternalIpOf(node) ?? '',
    machine: hostAddressOfNode(node),
    userspace: limits.find((limit) => limit.endsWith(USERSPACE)),
    hasEngine: nodeInfo?.containerRuntimeVersion?.startsWith('kontiki-process:') === false,
    unready: ready?.status === 'True' ? undefined : `the node is not ready: ${ready?.message ?? 'it has not reported'}`,
    server: `server-${index}`,
    client: `client-${index}`,
    host: `node-${index}.${namespace}.invalid`,
  };
}

/** A node's test setup whose Pods are running. */
export interface RunningNodeTestSetup extends NodeTestSetup {
  serverIp: string;
  /** The creation of the node's Service and Ingress. Each promise rejects if the API server rejected the object. */
  service: Promise<{ clusterIp: string; nodePort: number }>;
  ingress: Promise<unknown>;
}

/** Creates a node's test objects and waits for its Pods. @throws Error if a Pod does not start. */
export async function startNodeTestSetup(run: ClusterCheckRun, site: NodeTestSetup): Promise<RunningNodeTestSetup> {
  if (site.unready !== undefined) throw new Error(site.unready);
  const { node, server, client } = site;
  const service = createService(run, site);
  const ingress = createIngress(run, site);
  const pods = [server, client].map((name) => runClusterCheckPod(run, { name, node, task: 'serve' }));
  await Promise.allSettled([...pods, service, ingress]);
  const [pod] = await Promise.all(pods);
  return { ...site, serverIp: pod?.status?.podIP ?? '', service, ingress };
}

async function createService(run: ClusterCheckRun, { server }: NodeTestSetup): RunningNodeTestSetup['service'] {
  const { spec } = await createClusterCheckObject<Service>(run, clusterCheckCollectionPath(run, 'services'), {
    apiVersion: 'v1',
    kind: 'Service',
    metadata: { name: server },
    spec: {
      type: 'NodePort',
      selector: { [CLUSTER_CHECK_POD_LABEL]: server },
      ports: [{ port: CLUSTER_CHECK_OPEN_PORT }],
    },
  });
  return { clusterIp: spec?.clusterIP ?? '', nodePort: spec?.ports?.[0]?.nodePort ?? 0 };
}

async function createIngress(run: ClusterCheckRun, { server, host }: NodeTestSetup): Promise<unknown> {
  const apiVersion = 'networking.k8s.io/v1';
  const backend = { service: { name: server, port: { number: CLUSTER_CHECK_OPEN_PORT } } };
  return await createClusterCheckObject(run, clusterCheckCollectionPath(run, 'ingresses', apiVersion), {
    apiVersion,
    kind: 'Ingress',
    metadata: { name: server },
    spec: {
      ingressClassName: 'kontiki',
      rules: [{ host, http: { paths: [{ path: '/', pathType: 'Prefix', backend }] } }],
    },
  });
}
