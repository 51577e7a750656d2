/**
 * `kontiki net why`: explains what allows or blocks one connection, from a Pod to a Service or Pod, or from outside the
 * cluster to a URL.
 */
import type { KubeObject } from '#src/api/object.ts';
import {
  explainNetworkFlow,
  type NetworkFlow,
  type NetworkFlowInputs,
  type NetworkFlowObjectRef,
} from '#src/network/explain-flow.ts';
import { nodeProblemsAffecting, verdictWithNodeProblems } from '#src/health/why/node-problems.ts';
import { requestWithFailover } from '#src/local/admin.ts';
import { clusterFileLayoutOf, readClusterTopology } from '#src/local/layout.ts';
import { resolveUserAndNamespace } from '../../local/user-kubeconfig.ts';
import {
  readChoiceFlag,
  DATA_FLAG,
  type FlagTable,
  readFlags,
  requireSubcommand,
  readTextFlag,
  UsageError,
} from '../../usage.ts';
import { type ApiGetter, explainClustersetFlow, isClustersetName } from './net-clusterset.ts';
import { type DiagnosedVerdict, narrowingGetter, type WhyQuery, withDiagnosis } from './net-diagnosis.ts';
import { fetchAndExplainUrl, isUrl } from './net-url.ts';

const TIMEOUT_MS = 10_000;

export const NET_WHY_FLAGS = {
  namespace: {
    type: 'string',
    short: 'n',
    value: 'NAMESPACE',
    meaning: 'the namespace for names without one (default: default)',
  },
  output: { type: 'string', short: 'o', value: 'json', meaning: 'print JSON' },
  kubeconfig: { type: 'string', value: 'FILE', meaning: 'use this kubeconfig and its permissions' },
  data: DATA_FLAG,
} as const satisfies FlagTable;

const LISTS: Record<keyof NetworkFlowInputs, string> = {
  pods: '/api/v1/pods',
  nodes: '/api/v1/nodes',
  services: '/api/v1/services',
  slices: '/apis/discovery.k8s.io/v1/endpointslices',
  policies: '/apis/networking.k8s.io/v1/networkpolicies',
  namespaces: '/api/v1/namespaces',
};

/** Exit code 0 when the connection is allowed, 1 when it is not. */
export async function netCommand([given, ...rest]: string[]): Promise<number> {
  requireSubcommand(given, ['why']);
  const flags = readFlags(rest, NET_WHY_FLAGS, 'any');
  const [from, to, ...more] = flags.positionals;
  const isOutside = from !== undefined && isUrl(from);
  if (from === undefined || (to === undefined) !== isOutside || more.length > 0)
    throw new UsageError(
      'give POD and one of SERVICE:PORT, POD:PORT or NAME.NAMESPACE.svc.clusterset.local:PORT; or one URL: https://shop.example/cart',
    );
  const output = readChoiceFlag(flags, 'output', 'text', ['text', 'json']);
  const { user, namespace } = resolveUserAndNamespace(flags);
  const directory = readTextFlag(flags, 'data', '.kontiki');
  const get = user ? (path: string) => user.get(path) : (path: string) => queryCluster(directory, path);
  const verdict =
    to === undefined ? await fetchAndExplainUrl(get, from, namespace) : await explain(get, flowOf(from, to, namespace));
  if (output === 'json') console.log(JSON.stringify(verdict, null, 2));
  else {
    for (const step of verdict.steps) console.log(`  ${step}`);
    console.log(`${verdict.passes ? 'passes' : 'does not pass'}: ${verdict.decides}`);
  }
  return verdict.passes ? 0 : 1;
}

async function explain(get: ApiGetter, flow: NetworkFlow): Promise<DiagnosedVerdict> {
  const { from, to, port } = flow;
  const narrowed = new Set<string>();
  const facts = await factsFrom(narrowingGetter(get, [...new Set([from.namespace, to.namespace])], narrowed));
  const verdict = isClustersetName(to.name)
    ? await explainClustersetFlow(get, facts, { from, to: to.name, port })
    : explainNetworkFlow(facts, flow);
  const sender = facts.pods.find(
    ({ metadata }) => metadata.namespace === from.namespace && metadata.name === from.name,
  );
  const own = facts.nodes.filter(({ metadata }) => metadata.name === sender?.spec?.nodeName);
  if (narrowed.has('nodes')) verdict.steps.push('the way between nodes was not checked, because you may not list them');
  if (narrowed.has('namespaces') && facts.policies.length > 0)
    verdict.steps.push('the labels of namespaces were not checked, because you may not list them');
  const configured = verdictWithNodeProblems(verdict, nodeProblemsAffecting('Service', own));
  const query = sender && receiverQueryOf(facts, flow);
  // A Pod that has a full volume, for one, still accepts the connection.
  const isDecisive = ({ state }: { state: string }): boolean => state === 'NotListening';
  return query === undefined ? configured : await withDiagnosis(configured, query, { get, isDecisive });
}

/** Returns what `kontiki why` is asked about the receiver; undefined if it is no Service or Pod of this cluster. */
function receiverQueryOf({ services, pods }: NetworkFlowInputs, { to, port }: NetworkFlow): WhyQuery | undefined {
  const isReceiver = ({ metadata }: KubeObject): boolean =>
    metadata?.namespace === to.namespace && metadata.name === to.name;
  const service = services.find(isReceiver);
  const pod = pods.find(isReceiver);
  const ports =
    service?.spec?.ports ??
    pod?.spec?.containers.flatMap((one) => one.ports ?? []).map((one) => ({ ...one, port: one.containerPort }));
  const named = ports?.find((one) => port === undefined || one.name === port || String(one.port) === port);
  const number = named?.port ?? Number(port);
  if ((service ?? pod) === undefined || !(number > 0) || (named?.protocol ?? 'TCP') !== 'TCP') return undefined;
  return { type: service === undefined ? 'pods' : 'services', ...to, port: String(number) };
}

async function factsFrom(get: ApiGetter): Promise<NetworkFlowInputs> {
  const lists = Object.entries(LISTS).map(async ([name, path]) => {
    const { items } = (await get(path)) as { items: KubeObject[] };
    return [name, items] as const;
  });
  return Object.fromEntries(await Promise.all(lists)) as unknown as NetworkFlowInputs;
}

async function queryCluster(directory: string, path: string): Promise<unknown> {
  const layout = clusterFileLayoutOf(directory);
  return await requestWithFailover(layout, readClusterTopology(layout), {
    method: 'GET',
    path,
    body: undefined,
    timeoutMs: TIMEOUT_MS,
  });
}

/** Parses the source and destination of a connection, written like `web`, `shop/web`, `web:80` or `shop/web:http`. */
function flowOf(from: string, to: string, namespace: string): NetworkFlow {
  const placeOf = (text: string): NetworkFlowObjectRef => {
    const [first = '', second, ...more] = text.split('/');
    if (first === '' || second === '' || more.length > 0)
      throw new UsageError(`'${text}' must be NAME or NAMESPACE/NAME`);
    return second === undefined ? { namespace, name: first } : { namespace: first, name: second };
  };
  const [name = '', port] = to.split(':');
  return { from: placeOf(from), to: placeOf(name), port };
}
