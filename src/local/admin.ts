/** Sends requests to the nodes of a local cluster with the administrator's certificate from its kubeconfig. */
import { existsSync } from 'node:fs';
import { parse } from 'yaml';
import { causeCodeOf, errorMessageOf, KontikiError, isKontikiError } from '#src/base/errors.ts';
import { FIXED_TEXTS } from '#src/base/fixed-texts.ts';
import { hasHttpStatus, HttpStatusError, requestFailureReason } from '#src/base/http-errors.ts';
import type { HttpOpenOptions, HttpStreamingResponse } from '#src/base/ports/http.ts';
import { fetchHttpBuffered, fetchHttpStreamed } from '#src/drivers/http/client.ts';
import type { KontikiNodeStatus } from '#src/node/node.ts';
import { CLUSTER_START_INVOCATION } from './self.ts';
import { dataFlagSuffix } from './default-data.ts';
import {
  type ClusterFileLayout,
  type ClusterTopology,
  nodeApiUrl,
  type RemoteClusterAccess,
  requireServerDataDirectory,
  type TopologyNode,
} from './layout.ts';
import { readKubeconfigText } from '#src/host/locked-kubeconfig.ts';

/** The options of a request that say who sends it. They replace the usual ones. */
type Credentials = Pick<
  HttpOpenOptions,
  'authorityPem' | 'certificatePem' | 'privateKeyPem' | 'systemAuthorities' | 'isInCluster'
> & { headers?: Record<string, string> };

interface KubeconfigFile {
  clusters: { cluster?: { 'certificate-authority-data'?: string } }[];
  users: { user?: { 'client-certificate-data'?: string; 'client-key-data'?: string } }[];
}

const decode = (base64: string): string => Buffer.from(base64, 'base64').toString('utf8');

/** Reads the credentials of the administrator, or of the user of a remote cluster. @throws CLI_NO_KUBECONFIG. */
export const readRequestCredentials = (layout: ClusterFileLayout): Credentials =>
  layout.remote === undefined ? readAdminCredentials(layout) : remoteCredentialsOf(layout.remote);

/** Reads the administrator's credentials from the cluster's kubeconfig. @throws CLI_NO_KUBECONFIG. */
export function readAdminCredentials(
  layout: ClusterFileLayout,
): Record<'authorityPem' | 'certificatePem' | 'privateKeyPem', string> {
  if (layout.credentials !== undefined) return layout.credentials;
  if (!existsSync(layout.kubeconfig)) {
    requireServerDataDirectory(layout);
    throw new KontikiError(
      'CLI_NO_KUBECONFIG',
      `${layout.kubeconfig} is missing; 'kontiki up${dataFlagSuffix(layout.directory)}' writes it again`,
      'never',
    );
  }
  const { certificate, key, authority } = dataOf(layout.kubeconfig);
  if (certificate === undefined || key === undefined || authority === undefined) {
    const remedy = `the first node has another in its data directory (${layout.directory}/NODE/kubeconfig)`;
    throw new KontikiError('CLI_NO_KUBECONFIG', `${layout.kubeconfig} names no cluster or no user; ${remedy}`, 'never');
  }
  return { authorityPem: decode(authority), certificatePem: decode(certificate), privateKeyPem: decode(key) };
}

function remoteCredentialsOf({ token, authorityPem, certificatePem, privateKeyPem }: RemoteClusterAccess): Credentials {
  const json = { accept: 'application/json', 'content-type': 'application/json' };
  return {
    isInCluster: false,
    ...(authorityPem === undefined ? { systemAuthorities: true } : { authorityPem }),
    ...(certificatePem !== undefined && privateKeyPem !== undefined && { certificatePem, privateKeyPem }),
    ...(token !== undefined && { headers: { ...json, authorization: `Bearer ${token}` } }),
  };
}

type KubeconfigData = Partial<Record<'certificate' | 'key' | 'authority', string>>;

/**
 * A cache of the last kubeconfig read. A command reads the same file several times, and parsing YAML takes as long as a
 * request.
 */
let lastRead: { text: string; data: KubeconfigData } | undefined;

function parsedData(text: string): KubeconfigData {
  const file = parse(text) as Partial<KubeconfigFile> | null;
  const cluster = file?.clusters?.[0]?.cluster;
  const user = file?.users?.[0]?.user;
  return {
    authority: cluster?.['certificate-authority-data'],
    certificate: user?.['client-certificate-data'],
    key: user?.['client-key-data'],
  };
}

/**
 * Extracts the credentials without parsing YAML. A kubeconfig as Kontiki writes it, with one user and one CA, has a
 * single value for each field, wherever the field appears.
 */
function parseKubeconfigFast(text: string): KubeconfigData | undefined {
  const only = (field: string): string | undefined => {
    const lines = text.split('\n').filter((line) => line.includes(field));
    const values = new Set(lines.map((line) => new RegExp(`^ +${field}-data: ([A-Za-z0-9+/=]+)$`).exec(line)?.[1]));
    return values.size === 1 ? [...values][0] : undefined;
  };
  const authority = only('certificate-authority');
  const certificate = only('client-certificate');
  const key = only('client-key');
  const isWhole = authority !== undefined && certificate !== undefined && key !== undefined;
  return isWhole && text.includes('\nclusters:') && text.includes('\nusers:')
    ? { authority, certificate, key }
    : undefined;
}

/** Reads the certificate, key and CA fields of a kubeconfig file. @throws CLI_NO_KUBECONFIG. */
function dataOf(path: string): KubeconfigData {
  try {
    const text = readKubeconfigText(path);
    if (lastRead?.text !== text) lastRead = { text, data: parseKubeconfigFast(text) ?? parsedData(text) };
    return lastRead.data;
  } catch (error) {
    throw new KontikiError('CLI_NO_KUBECONFIG', `${path} cannot be read: ${errorMessageOf(error)}`, 'never', error);
  }
}

const ANSWER_BYTES_MAX = 64 * 1024 * 1024;

interface NodeRequest {
  method: string;
  path: string;
  body?: unknown;
  timeoutMs?: number;
}

/**
 * Sends one request to one node, for a display. Returns undefined if the node does not respond or refuses. A guard must
 * use `getIfExists` or `requestWithFailover`, which never take a missing answer for "no".
 */
export async function sendRequestToNode(
  credentials: Credentials,
  node: TopologyNode,
  request: NodeRequest,
): Promise<unknown> {
  // A response that cannot be decoded is treated as no response.
  return await request200(credentials, node, request).catch(() => undefined);
}

/** Sends a request to a node and returns the body of a 200 response. @throws HTTP_*, CLI_REFUSED. */
async function request200(
  credentials: Credentials,
  node: TopologyNode,
  { method, path, body, timeoutMs = 1500 }: NodeRequest,
): Promise<unknown> {
  const asked = {
    method,
    url: nodeApiUrl(node) + path,
    isInCluster: true,
    headers: { accept: 'application/json', 'content-type': 'application/json' },
    ...(body === undefined ? {} : { body: new TextEncoder().encode(JSON.stringify(body)) }),
    ...credentials,
    timeoutMs,
    bodyBytesMax: ANSWER_BYTES_MAX,
  };
  const answer = await fetchHttpBuffered(asked, { isKept: true });
  const said = JSON.parse(new TextDecoder().decode(answer.body)) as { message?: string };
  if (answer.status === 200) return said;
  throw new HttpStatusError(
    answer.status,
    'CLI_REFUSED',
    `the request was refused: ${said.message ?? `status ${answer.status}`}`,
    'never',
  );
}

export interface NodeStatusResponses {
  /** The status of each node that responded, keyed by node name. */
  answers: Map<string, KontikiNodeStatus>;
  /** The reason why each running node did not respond, keyed by node name. Stopped nodes are omitted. */
  troubles: Map<string, string>;
  /** The nodes that refuse a certificate which other nodes accept, each with the reason. */
  odd: ReadonlyMap<string, string>;
  /** The nodes that did not answer in time. Their machines may be off, or they may be busy. */
  late: ReadonlySet<string>;
}

/**
 * The advice for a node that belongs to another cluster. A node with an empty data directory starts its own cluster
 * unless it is configured to join one.
 */
const OTHER_CLUSTER_ADVICE =
  "the node there belongs to another cluster; it may have restarted without its data; see 'A lost disk' in docs/repair.md";
/** The advice for a node with a wrong clock, which treats a valid certificate as expired or not yet valid. */
const WRONG_CLOCK_ADVICE =
  "it rejects a certificate that other nodes accept: compare 'date' on its machine with the others";

/**
 * The longer timeout of a second attempt, since on a heavily loaded machine no node may respond within the usual
 * timeout.
 */
const RETRY_TIMEOUT_MS = 10_000;

export async function fetchAllNodeStatuses(
  layout: ClusterFileLayout,
  shape: ClusterTopology,
): Promise<NodeStatusResponses> {
  const asked = await fetchStatusesOnce(layout, shape);
  const isSlow = asked.answers.size === 0 && asked.late.size > 0;
  return isSlow ? await fetchStatusesOnce(layout, shape, RETRY_TIMEOUT_MS) : asked;
}

async function fetchStatusesOnce(
  layout: ClusterFileLayout,
  shape: ClusterTopology,
  timeoutMs?: number,
): Promise<NodeStatusResponses> {
  const credentials = readRequestCredentials(layout);
  const odd = new Map<string, string>();
  const late = new Set<string>();
  const asked: NodeStatusResponses = { answers: new Map(), troubles: new Map(), odd, late };
  const wait = timeoutMs === undefined ? {} : { timeoutMs };
  const fetchStatus = async (node: TopologyNode): Promise<void> => {
    try {
      const answer = await request200(credentials, node, { method: 'GET', path: '/cluster/v1/status', ...wait });
      asked.answers.set(node.name, answer as KontikiNodeStatus);
    } catch (error) {
      if (isKontikiError(error, 'HTTP_UNREACHABLE')) return;
      if (isKontikiError(error, 'HTTP_TIMEOUT')) late.add(node.name);
      const why = requestFailureReason(error);
      if (isKontikiError(error, 'HTTP_CERTIFICATE') && !/ALTNAME|EXPIRED|NOT_YET_VALID/.test(causeCodeOf(error)))
        odd.set(node.name, OTHER_CLUSTER_ADVICE);
      if (hasHttpStatus(error, 401, 403)) odd.set(node.name, WRONG_CLOCK_ADVICE);
      asked.troubles.set(
        node.name,
        isKontikiError(error, 'HTTP_CERTIFICATE') ? why + certificateAdvice(causeCodeOf(error), layout) : why,
      );
    }
  };
  await Promise.all(shape.nodes.map(fetchStatus));
  // If no node accepts this certificate, the kubeconfig is wrong, not a node.
  if (asked.answers.size === 0) odd.clear();
  for (const [name, why] of odd) asked.troubles.set(name, why);
  // Order the results like the nodes in the cluster's topology, not by arrival of the responses.
  const inOrder = <T>(map: Map<string, T>): Map<string, T> =>
    new Map(shape.nodes.flatMap(({ name }) => (map.has(name) ? [[name, map.get(name) as T]] : [])));
  return { answers: inOrder(asked.answers), troubles: inOrder(asked.troubles), odd, late };
}

/** Explains why a certificate was rejected. */
function certificateAdvice(tlsCode: string, { kubeconfig }: ClusterFileLayout): string {
  // The certificate belongs to this cluster but does not list this address.
  if (tlsCode === 'ERR_TLS_CERT_ALTNAME_INVALID') return '';
  if (tlsCode === 'CERT_NOT_YET_VALID')
    return `; it is ${new Date().toISOString().slice(0, 16)}Z here: if that is wrong, set this clock; if it is right, the cluster was created while its clock was ahead: see 'Clocks' in docs/troubleshooting.md`;
  return tlsCode.endsWith('_EXPIRED')
    ? '; is the clock of this machine right?'
    : `; ${kubeconfig} belongs to another cluster`;
}

/** Creates the fault for when no node responds, with advice. `why` lists the error seen at each node, if known. */
export function noNodeRespondsError(
  { directory, remote }: ClusterFileLayout,
  shape: ClusterTopology,
  why: readonly string[] = [],
): KontikiError {
  const names = shape.nodes.map(({ name }) => name).join(', ');
  const seen = why.length === 0 ? '' : ` (${why.join('; ')})`;
  if (remote !== undefined)
    return new KontikiError('CLI_NO_ANSWER', `${names}, the server of KUBECONFIG, does not answer${seen}`, 'later');
  const isOne = shape.nodes.length === 1;
  const remedy = shape.partial
    ? `start ${isOne ? 'it' : 'one of them'} again ('kontiki up${dataFlagSuffix(directory)}' on this machine), or name another in the kubeconfig`
    : `'kontiki start ${isOne ? names : 'NAME'}' starts ${isOne ? 'it' : `one, '${CLUSTER_START_INVOCATION}' all of them`}`;
  const who = isOne ? `${names} does not answer` : `none of ${names} answers`;
  return new KontikiError('CLI_NO_ANSWER', `${who}${seen}; ${remedy}`, 'later');
}

/**
 * Returns why the cluster has no leader, worded as in `kontiki status` and including alarms. Returns undefined if there
 * is a leader or no node responds.
 */
export async function explainMissingLeader(
  layout: ClusterFileLayout,
  shape: ClusterTopology,
): Promise<string | undefined> {
  const said = [...(await fetchAllNodeStatuses(layout, shape)).answers.values()];
  if (said.some(({ replica }) => replica.leader !== undefined)) return undefined;
  const why = said.find(({ leaderless }) => leaderless !== undefined)?.leaderless;
  if (why === undefined) return undefined;
  const alarms = said.flatMap(({ name, replica }) =>
    replica.alarms.filter((alarm) => !why.includes(alarm)).map((alarm) => `ALARM ${name}: ${alarm}`),
  );
  return [why, ...alarms].join('; ');
}

/**
 * Returns the nodes in the order in which to try them. Nodes that know a leader come first, because an isolated node
 * can only reject requests. Unresponsive nodes are omitted if others respond, since a request to a powered-off machine
 * would wait for its timeout.
 */
export async function nodesByReachability(layout: ClusterFileLayout, shape: ClusterTopology): Promise<TopologyNode[]> {
  if (shape.nodes.length === 1) return shape.nodes;
  const { answers } = await fetchAllNodeStatuses(layout, shape);
  const there = answers.size === 0 ? shape.nodes : shape.nodes.filter(({ name }) => answers.has(name));
  const rankOf = ({ name }: TopologyNode): number => {
    const answer = answers.get(name);
    return answer?.replica.leader === undefined ? 1 : 0;
  };
  return there.toSorted((a, b) => rankOf(a) - rankOf(b));
}

/**
 * The timeout for probing the first node. If it responds more slowly, it is busy or far away, and all nodes are
 * compared.
 */
export const FIRST_NODE_PROBE_TIMEOUT_MS = 300;

/**
 * Like `nodesByReachability`, but lazy, for requests that try the next node only after a failure. If the first node
 * knows a leader, the other nodes are not contacted: each handshake takes as long as the rest of a request, or times
 * out if that machine is off.
 */
async function* oneByOne(layout: ClusterFileLayout, shape: ClusterTopology): AsyncGenerator<TopologyNode> {
  const [first] = shape.nodes;
  let asked: TopologyNode | undefined;
  if (first !== undefined && shape.nodes.length > 1) {
    const question = { method: 'GET', path: '/cluster/v1/status', timeoutMs: FIRST_NODE_PROBE_TIMEOUT_MS };
    const said = (await sendRequestToNode(readRequestCredentials(layout), first, question)) as
      | KontikiNodeStatus
      | undefined;
    if (said?.replica.leader !== undefined) yield (asked = first);
  }
  for (const node of await nodesByReachability(layout, shape)) if (node !== asked) yield node;
}

/**
 * Tries the nodes one after another until one responds; a rejection counts as a response.
 * @throws CLI_NO_ANSWER, CLI_REFUSED.
 */
export async function requestWithFailover(
  layout: ClusterFileLayout,
  shape: ClusterTopology,
  request: { method: string; path: string; body: unknown; timeoutMs: number },
): Promise<unknown> {
  const credentials = readRequestCredentials(layout);
  const failures: string[] = [];
  /**
   * The error from a node that responded but cannot act right now. It is more informative than a failure to reach
   * another node.
   */
  let refusal: string | undefined;
  for await (const node of oneByOne(layout, shape)) {
    try {
      const asked = {
        method: request.method,
        url: nodeApiUrl(node) + request.path,
        isInCluster: true,
        headers: { accept: 'application/json', 'content-type': 'application/json' },
        body: new TextEncoder().encode(JSON.stringify(request.body)),
        ...credentials,
        timeoutMs: request.timeoutMs,
        bodyBytesMax: ANSWER_BYTES_MAX,
      };
      // Only a GET may use a kept-alive connection, since it is safe to resend if the node has closed that connection
      // in the meantime.
      const answer = await fetchHttpBuffered(asked, { isKept: request.method === 'GET' });
      const body = JSON.parse(new TextDecoder().decode(answer.body)) as { message?: string };
      if (answer.status === 200) return body;
      // A node answers 503 when it knows no leader; another node may know one.
      if (answer.status !== 503)
        throw new HttpStatusError(answer.status, 'CLI_REFUSED', body.message ?? `status ${answer.status}`, 'never');
      refusal ??= `${node.name} cannot now: ${body.message ?? 'status 503'}`;
    } catch (error) {
      if (isKontikiError(error, 'CLI_REFUSED')) throw error;
      failures.push(`${node.name}: ${requestFailureReason(error)}`);
    }
  }
  if (refusal !== undefined) {
    const outage = await explainMissingLeader(layout, shape);
    throw new KontikiError('CLI_NO_ANSWER', outage ?? [refusal, ...failures].join('; '), 'later');
  }
  throw noNodeRespondsError(layout, shape, failures);
}

/** Reads an object. Undefined means that a node has said that it does not exist. @throws CLI_NO_ANSWER, CLI_REFUSED. */
export async function getIfExists(
  layout: ClusterFileLayout,
  shape: ClusterTopology,
  { path, timeoutMs }: { path: string; timeoutMs: number },
): Promise<unknown> {
  try {
    return await requestWithFailover(layout, shape, { method: 'GET', path, body: undefined, timeoutMs });
  } catch (error) {
    if (hasHttpStatus(error, 404)) return undefined;
    throw error;
  }
}

/** Opens a streaming response from the first node that provides one. @throws CLI_NO_ANSWER. */
export async function openStreamWithFailover(
  layout: ClusterFileLayout,
  shape: ClusterTopology,
  path: string,
  timeoutMs: number,
): Promise<HttpStreamingResponse> {
  const credentials = readRequestCredentials(layout);
  const failures: string[] = [];
  for await (const node of oneByOne(layout, shape)) {
    try {
      const headers = { accept: 'application/json' };
      return await fetchHttpStreamed({
        method: 'GET',
        url: nodeApiUrl(node) + path,
        isInCluster: true,
        headers,
        ...credentials,
        timeoutMs,
      });
    } catch (error) {
      failures.push(`${node.name}: ${requestFailureReason(error)}`);
    }
  }
  throw noNodeRespondsError(layout, shape, failures);
}

/** Returns true if the node refused a request with this method because its release lacks the route. */
export const isUnknownRoute = (error: unknown, method: string): boolean =>
  isKontikiError(error, 'CLI_REFUSED') && error.message.startsWith(`${FIXED_TEXTS.unknownRoute} ${method} `);

/**
 * Like `requestWithFailover`, for requests that nodes of earlier releases do not support.
 * @throws CLI_OLDER_NODE if the responding node runs an earlier release.
 */
export async function requestIfSupported(...asked: Parameters<typeof requestWithFailover>): Promise<unknown> {
  try {
    return await requestWithFailover(...asked);
  } catch (error) {
    if (!isUnknownRoute(error, asked[2].method)) throw error;
    const message = 'the responding node runs an earlier release, which does not support this; upgrade all nodes first';
    throw new KontikiError('CLI_OLDER_NODE', message, 'later', error);
  }
}
