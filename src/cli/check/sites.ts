/** What `kontiki check` puts on each node: a server Pod with a Service and an Ingress, and a client Pod. */
import { findCondition } from '#src/api/object.ts';
import type { Node } from '#src/api/objects/node.ts';
import type { Service } from '#src/api/objects/service.ts';
import { addressOf, machineOf } from '#src/network/node-facts.ts';
import { OPEN_PORT, POD_LABEL, runPod } from './pods.ts';
import { create, pathOf, type Run } from './run.ts';

/** In the condition KontikiLimited of every release. */
const USERSPACE = 'Services go through a userspace proxy';

export interface Site {
  node: string;
  /** Distinguishes the objects of this node; a node's own name may be too long for that. */
  index: number;
  address: string;
  machine: string | undefined;
  /** Why the node has no nftables rules, in its own words; undefined if it has them. */
  userspace: string | undefined;
  hasEngine: boolean;
  /** Why no Pod is tried there; undefined: the node is ready. */
  unready: string | undefined;
  server: string;
  client: string;
  /** The host of its Ingress. */
  host: string;
}

export function siteOf({ namespace }: Run, node: Node, index: number): Site {
  const { conditions, nodeInfo } = node.status ?? {};
  const ready = findCondition(conditions, 'Ready');
  const limits = findCondition(conditions, 'KontikiLimited')?.message?.split('; ') ?? [];
  return {
    node: node.metadata.name ?? '',
    index,
    address: addressOf(node) ?? '',
    machine: machineOf(node),
    userspace: limits.find((limit) => limit.endsWith(USERSPACE)),
    hasEngine: nodeInfo?.containerRuntimeVersion?.startsWith('kontiki-process:') === false,
    unready: ready?.status === 'True' ? undefined : `the node is not ready: ${ready?.message ?? 'it has not reported'}`,
    server: `server-${index}`,
    client: `client-${index}`,
    host: `node-${index}.${namespace}.invalid`,
  };
}

/** A site whose Pods run. */
export interface LiveSite extends Site {
  serverIp: string;
  /** Each rejects if the API has refused the object. */
  service: Promise<{ clusterIp: string; nodePort: number }>;
  ingress: Promise<unknown>;
}

/** @throws Error when a Pod does not start. */
export async function startSite(run: Run, site: Site): Promise<LiveSite> {
  if (site.unready !== undefined) throw new Error(site.unready);
  const { node, server, client } = site;
  const service = createService(run, site);
  const ingress = createIngress(run, site);
  const pods = [server, client].map((name) => runPod(run, { name, node, task: 'serve' }));
  await Promise.allSettled([...pods, service, ingress]);
  const [pod] = await Promise.all(pods);
  return { ...site, serverIp: pod?.status?.podIP ?? '', service, ingress };
}

async function createService(run: Run, { server }: Site): LiveSite['service'] {
  const { spec } = await create<Service>(run, pathOf(run, 'services'), {
    apiVersion: 'v1',
    kind: 'Service',
    metadata: { name: server },
    spec: { type: 'NodePort', selector: { [POD_LABEL]: server }, ports: [{ port: OPEN_PORT }] },
  });
  return { clusterIp: spec?.clusterIP ?? '', nodePort: spec?.ports?.[0]?.nodePort ?? 0 };
}

async function createIngress(run: Run, { server, host }: Site): Promise<unknown> {
  const apiVersion = 'networking.k8s.io/v1';
  const backend = { service: { name: server, port: { number: OPEN_PORT } } };
  return await create(run, pathOf(run, 'ingresses', apiVersion), {
    apiVersion,
    kind: 'Ingress',
    metadata: { name: server },
    spec: {
      ingressClassName: 'kontiki',
      rules: [{ host, http: { paths: [{ path: '/', pathType: 'Prefix', backend }] } }],
    },
  });
}
