/**
 * The protocol for joining a cluster. The join token lets each side authenticate the other:
 *
 *   kontiki1.<hex SHA-256 of the serving CA's PEM>.<secret>
 *
 * The joining node fetches the CA certificate over an unverified connection, checks it against the hash, and sends the
 * secret only over a connection that this CA verifies. The cluster stores the secret's hash.
 */
import { errorMessageOf, KontikiError } from '#src/base/errors.ts';
import { HttpStatusError } from '#src/base/http-errors.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import type { Random } from '#src/base/ports/random.ts';
import type { Crypto } from '#src/base/ports/crypto.ts';
import type { Http, HttpFetchOptions, HttpFetchResult } from '#src/base/ports/http.ts';
import { requireClocksInSync } from './clocks.ts';
import type { NodeKeys } from './identity.ts';
import { joinUnreachableError, notKontikiServerError } from './join-errors.ts';

const TIMEOUT_MS = 5000;
const ANSWER_BYTES_MAX = 1024 * 1024;
const SECRET_BYTES = 16;
/** The number of hex digits in a token's secret. */
export const JOIN_SECRET_HEX_DIGITS = 2 * SECRET_BYTES;
const SHOWN_MAX = 100;
const PEER_ADDRESS = /^[^\s:]{1,253}:(\d{1,5})$/;
const NAME = /^[a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?$/;

export interface JoinRequest {
  secret: string;
  nodeName: string;
  /** The incarnation of the joiner's data directory. */
  incarnation: string;
  /** The host:port at which peers reach the joiner. */
  peerAddress: string;
  apiAddresses: { dnsNames: string[]; ipAddresses: string[] };
  /** The joining node's wall-clock time at the request. Older releases do not send it. */
  nowMs?: number;
  /** Set if the node joins as an agent. Absent for a server, which holds the whole state. */
  role?: 'agent';
  /**
   * For an agent that becomes a server: the incarnation id that its data directory had as an agent, which is now
   * retired.
   */
  former?: string;
}

export interface JoinResponse {
  clusterId: string;
  /** The assigned Raft member name. Absent if it equals the node name. */
  member?: string;
  /** The requested role, echoed back. Absent for servers, and in responses from releases that do not support agents. */
  role?: 'agent';
  ranges: { pods: string; services: string };
  podCidr: string;
  /** The address at which clients reach the API regardless of which servers are up. Absent if there is none. */
  clientAddress?: string;
  /** The sites' address, as the server that admitted this node had it. */
  siteAddress?: string;
  keys: NodeKeys;
  /** Peer addresses by member. */
  peers: Record<string, string>;
}

export const encodeHex = (bytes: Uint8Array): string => bytes.toHex();

/** Decodes hex. Invalid text yields zero bytes of the same length, which are not a valid key or ciphertext. */
export const decodeHexOrZeros = (text: string): Uint8Array =>
  /^(?:[\da-f]{2})*$/i.test(text) ? Uint8Array.fromHex(text) : new Uint8Array(text.length >> 1);

export function sha256HexOfText(crypto: Crypto, text: string): string {
  return encodeHex(crypto.sha256(new TextEncoder().encode(text)));
}

export function createJoinSecret(random: Random): string {
  return encodeHex(random.bytes(SECRET_BYTES));
}

export function formatJoinToken(crypto: Crypto, servingAuthorityPem: string, secret: string): string {
  return `kontiki1.${sha256HexOfText(crypto, servingAuthorityPem)}.${secret}`;
}

/** Returns the token with the hash of another CA. A text that is not a token is returned unchanged. */
export function replaceJoinTokenCaHash(crypto: Crypto, token: string, servingAuthorityPem: string): string {
  const [version, hash, secret, ...rest] = token.split('.');
  if (version !== 'kontiki1' || hash === undefined || secret === undefined || rest.length > 0) return token;
  return formatJoinToken(crypto, servingAuthorityPem, secret);
}

/** The placeholder that replaces the token in the settings once the node has joined. */
export const USED_JOIN_TOKEN_PLACEHOLDER = 'used';

function parseToken(token: string): Proof {
  if (token === USED_JOIN_TOKEN_PLACEHOLDER) {
    const remedy = "put another one there ('kontiki token create' on a server prints it)";
    throw new KontikiError('CLUSTER_TOKEN', `join.token was removed when this node joined before; ${remedy}`, 'never');
  }
  const [version, authorityHash, secret, ...rest] = token.split('.');
  if (version !== 'kontiki1' || !authorityHash || !secret || rest.length > 0 || !/^[0-9a-f]{64}$/.test(authorityHash)) {
    throw new KontikiError(
      'CLUSTER_TOKEN',
      "join.token is not of the form kontiki1.<hash>.<secret>; copy it whole from the first node's file join-token",
      'never',
    );
  }
  return { authorityHash, secret };
}

/** Quotes and truncates a received value, for the error message that rejects it. */
export function quoteReceivedValue(value: unknown): string {
  const text = typeof value === 'string' ? value : Object.prototype.toString.call(value);
  return JSON.stringify(text.length > SHOWN_MAX ? `${text.slice(0, SHOWN_MAX)}…` : text);
}

/** Checks that the name is valid for a Node. @throws CLUSTER_NODE_NAME. */
export function checkNodeName(name: unknown): string {
  if (typeof name !== 'string' || !NAME.test(name)) {
    throw new KontikiError(
      'CLUSTER_NODE_NAME',
      `node name ${quoteReceivedValue(name)} is not a DNS-1123 label (lower-case letters, digits and -, at most 63 characters)`,
      'never',
    );
  }
  return name;
}

/**
 * Validates a member name: a node name, followed by a membership number if the node rejoined after a removal.
 * @throws CLUSTER_NODE_NAME.
 */
export function checkMemberName(name: unknown): string {
  const [node, life] = typeof name === 'string' ? (/^([^.]+)\.([1-9]\d{0,8})$/.exec(name) ?? []).slice(1) : [];
  checkNodeName(life === undefined ? name : node);
  return name as string;
}

/** Checks the host:port at which peers reach a node. @throws CLUSTER_ADDRESS. */
export function checkPeerAddress(address: unknown): string {
  const [, port] = (typeof address === 'string' && PEER_ADDRESS.exec(address)) || [];
  if (port !== undefined && Number(port) >= 1 && Number(port) <= 65_535) return address as string;
  throw new KontikiError(
    'CLUSTER_ADDRESS',
    `peer address ${quoteReceivedValue(address)} is not of the form host:port`,
    'never',
  );
}

/** Checks the body of a join request. @throws CLUSTER_JOIN_REQUEST, CLUSTER_NODE_NAME. */
export function parseJoinRequest(body: unknown): JoinRequest {
  const given = body as Partial<JoinRequest> | null;
  const bad = (field: string): never => {
    throw new KontikiError(
      'CLUSTER_JOIN_REQUEST',
      `field '${field}' of the join request is missing or malformed`,
      'never',
    );
  };
  if (typeof given !== 'object' || given === null) return bad('(body)');
  if (typeof given.secret !== 'string') bad('secret');
  if (typeof given.incarnation !== 'string') bad('incarnation');
  if (typeof given.peerAddress !== 'string' || !PEER_ADDRESS.test(given.peerAddress)) bad('peerAddress');
  const addresses = given.apiAddresses;
  const isTexts = (value: unknown): boolean =>
    Array.isArray(value) && value.length <= 32 && value.every((item) => typeof item === 'string');
  if (given.nowMs !== undefined && !Number.isSafeInteger(given.nowMs)) bad('nowMs');
  if (given.role !== undefined && given.role !== 'agent') bad('role');
  if (given.former !== undefined && typeof given.former !== 'string') bad('former');
  if (!addresses || !isTexts(addresses.dnsNames) || !isTexts(addresses.ipAddresses)) bad('apiAddresses');
  checkNodeName(given.nodeName);
  return given as JoinRequest;
}

/** Creates the fault for a rejected join, with the rejecting node's message. */
function refusalOf(status: number, body: Uint8Array, server: string): KontikiError {
  const message = messageIn(body);
  if (message === undefined) return notKontikiServerError(server, `answers the join with status ${status}`);
  return new HttpStatusError(
    status,
    'CLUSTER_JOIN_REFUSED',
    `${server} refused the join (${status}): ${message}`,
    status === 503 || status === 429 ? 'later' : 'never',
  );
}

/** Extracts the message from a response body. Returns undefined if another program, such as a proxy, responded. */
function messageIn(body: Uint8Array): string | undefined {
  try {
    const { message } = JSON.parse(new TextDecoder().decode(body)) as { message?: unknown };
    return typeof message === 'string' ? message : undefined;
  } catch {
    return undefined;
  }
}

interface Asking {
  http: Http;
  crypto: Crypto;
  /** The clock to compare with the server's. If absent, only the server compares the clocks. */
  clock?: Pick<Clock, 'wallMs'>;
  /** The server URL, as https://HOST:PORT. */
  server: string;
}

interface Joining extends Required<Asking> {
  token: string;
  request: Omit<JoinRequest, 'secret' | 'nowMs'>;
}

/**
 * The two parts of a join token: the CA hash, which authenticates the cluster to the joining node, and the secret,
 * which authenticates the node to the cluster.
 */
interface Proof {
  authorityHash: string;
  secret: string;
}

/**
 * Joins a cluster, on the joiner's side.
 * @throws CLUSTER_TOKEN, CLUSTER_CLOCK, CLUSTER_JOIN_ADDRESS, CLUSTER_JOIN_REFUSED, HTTP_*.
 */
export async function joinCluster(joining: Joining): Promise<JoinResponse> {
  const body = { ...joining.request, nowMs: Math.round(joining.clock.wallMs()) };
  const how = { path: '/cluster/v1/join', body, timeoutMs: 4 * TIMEOUT_MS };
  return (await requestWithJoinToken(joining, parseToken(joining.token), how)) as JoinResponse;
}

/**
 * Asks a cluster node to connect back to a listening address on this machine. Returns the reason if it could not, or
 * undefined on success.
 * @throws those of `joinCluster`; CLUSTER_JOIN_REFUSED also if the server's release does not support this request.
 */
export async function checkReachableFromCluster(
  joining: Omit<Joining, 'request'>,
  address: string,
): Promise<string | undefined> {
  const how = { path: '/cluster/v1/reach', body: { address }, timeoutMs: 2 * TIMEOUT_MS };
  return ((await requestWithJoinToken(joining, parseToken(joining.token), how)) as { trouble?: string }).trouble;
}

/**
 * Asks the cluster whether the join token would admit a node in this role, without consuming the token.
 * @throws those of `joinCluster`.
 */
export async function checkJoinToken(joining: Omit<Joining, 'request'>, role: 'server' | 'agent'): Promise<void> {
  const how = { path: '/cluster/v1/reach', body: { role }, timeoutMs: TIMEOUT_MS };
  await requestWithJoinToken(joining, parseToken(joining.token), how);
}

/**
 * Sends a token-authenticated request and returns the response. Servers, agents and clusters that join a federation all
 * use this handshake. The secret is sent only over a connection verified by the CA that the token names.
 * @throws those of `joinCluster`.
 */
export async function requestWithJoinToken(
  asking: Asking,
  { authorityHash, secret }: Proof,
  { path, body, ...how }: { path: string; body: object; timeoutMs: number } & Pick<HttpFetchOptions, 'serverName'>,
): Promise<unknown> {
  const { server } = asking;
  const authorityPem = await authorityOf(asking, authorityHash);
  const answer = await sendRequest(asking, {
    ...how,
    authorityPem,
    method: 'POST',
    url: server + path,
    headers: { 'content-type': 'application/json' },
    body: new TextEncoder().encode(JSON.stringify({ ...body, secret })),
  });
  if (answer.status !== 200) throw refusalOf(answer.status, answer.body, server);
  try {
    return JSON.parse(new TextDecoder().decode(answer.body)) as unknown;
  } catch (error) {
    const message = `${server} answered the join with invalid JSON: ${errorMessageOf(error)}`;
    throw new KontikiError('CLUSTER_JOIN_REFUSED', message, 'never', error);
  }
}

/** Fetches the CA certificate over an unverified connection, and checks it against the token's hash. */
async function authorityOf(asking: Asking, authorityHash: string): Promise<string> {
  const { crypto, clock, server } = asking;
  const { status, headers, body } = await sendRequest(asking, {
    method: 'GET',
    // During a CA rotation the cluster has several CAs, and returns the CA with this hash.
    url: `${server}/cluster/v1/ca?sha256=${authorityHash}`,
    timeoutMs: TIMEOUT_MS,
  });
  const authorityPem = new TextDecoder().decode(body);
  if (status === 503 || status === 429 || status === 410) throw refusalOf(status, body, server);
  if (status !== 200 || !authorityPem.startsWith('-----BEGIN CERTIFICATE'))
    throw notKontikiServerError(server, `answers with status ${status} and no certificate`);
  // Compares clocks before the first verified request: with a wrong clock TLS would only report that the certificate is not yet
  // valid.
  const theirMs = Date.parse(headers['date'] ?? '');
  if (clock !== undefined && !Number.isNaN(theirMs)) requireClocksInSync(clock.wallMs() - theirMs, server);
  if (sha256HexOfText(crypto, authorityPem) !== authorityHash) {
    throw new KontikiError(
      'CLUSTER_TOKEN',
      `${server} presents a CA that does not match the token: a wrong address, a token of another cluster, or an intercepted connection`,
      'never',
    );
  }
  return authorityPem;
}

async function sendRequest(
  { http, server }: Asking,
  request: Omit<HttpFetchOptions, 'bodyBytesMax'>,
): Promise<HttpFetchResult> {
  try {
    return await http.fetch({ ...request, isInCluster: true, bodyBytesMax: ANSWER_BYTES_MAX });
  } catch (error) {
    throw joinUnreachableError(server, error);
  }
}
