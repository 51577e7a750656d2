/**
 * Tracks an agent's servers: their addresses, the current server, and how requests reach it. An agent stays with one
 * server as long as it responds, and fails over within seconds.
 */
import { createLoop, pause } from '#src/base/loop.ts';
import type { HttpStreamingResponse } from '#src/base/ports/http.ts';
import type { ByteStream } from '#src/base/ports/peers.ts';
import {
  AGENT_API_STREAM_METHOD,
  type AgentApiRequestHead,
  type AgentApiResponseHead,
  decodeAgentApiResponseHead,
} from '#src/client/remote/link-requests.ts';
import type { SendRemoteApiRequest } from '#src/client/remote/remote-client.ts';
import type { AgentKeys } from '#src/cluster/agent-keys.ts';
import { nodeNameOfMember } from '#src/cluster/member-names.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import type { Log } from '#src/base/ports/log.ts';
import type { Random } from '#src/base/ports/random.ts';
import { errorMessageOf, KontikiError, isKontikiError } from '#src/base/errors.ts';
import type { RelatedClusterProcess, Wire } from '#src/consensus/wire/wire.ts';
import { AGENT_REPORT_RPC, type AgentReport, type ServerAddressList } from '../membership/agent-report.ts';
import { reachablePeers } from '../membership/peer-liveness.ts';
import { createSilentServerEscape } from './silent-servers.ts';

const REPORT_MS = 2000;
const REPORT_TIMEOUT_MS = 3000;
/** How often an agent without a server searches for one. */
const SEARCH_MS = 250;
/**
 * The time without a server after which the agent also dials the servers that would normally dial it, since they may
 * have a wrong address for it.
 */
const LONELY_MS = 2000;
/**
 * How long an agent must be without any server before it accepts a server of another cluster at one of its own servers'
 * addresses. It then assumes that its cluster was recovered or restored there.
 */
const FOLLOW_MS = 30_000;
/** How long a request waits for a server. Links open quickly, and other servers replace one that dies. */
const SERVER_WAIT_MS = 3000;
/**
 * The timeout for a server's response headers: a little longer than a server takes for any request (REQUEST_DEADLINE_MS
 * in src/server/apiserver/gate/permit.ts).
 */
const HEAD_TIMEOUT_MS = 70_000;

export interface AgentServerSelector {
  start(): void;
  stop(): void;
  /** Stops searching for servers until the next start. Called when the node was removed from the cluster. */
  leave(): void;
  /** Whether this agent accepts a server of another cluster whose certificate was signed by the agent's own CA. */
  mayFollow(relative: RelatedClusterProcess): boolean;
  ask: SendRemoteApiRequest;
  /** Returns HOST:PORT of the API servers, the preferred one first. */
  apis(): string[];
  /** Returns the peer name of the process that runs the given node. Another agent is dialed only when it is needed. */
  reach(node: string): string;
  /** Returns the server that is currently in use. */
  current(): string | undefined;
  /** Returns the names of all reachable servers, the preferred one first. */
  answering(): string[];
  all(): ServerAddressList;
  /** Returns a marker that changes whenever replicated volumes change; undefined if there are none. */
  volumesMark(): string | undefined;
}

export function createAgentServerSelector(options: {
  wire: Wire;
  clock: Clock;
  random: Random;
  log: Log;
  /** The server addresses saved when this node last ran. */
  known: ServerAddressList;
  /** The server to begin with. The others are used if it has not answered within `LONELY_MS`. */
  first?: string | undefined;
  /** Called when the servers' addresses have changed. */
  changed: (servers: ServerAddressList) => void;
  report: () => AgentReport;
  /** Called when a server has issued new certificates for this agent. */
  onKeys: (keys: AgentKeys) => void;
  /** Called when this agent has moved to another cluster that was recovered or restored from its previous cluster. */
  onClusterRestored: (clusterId: string) => void;
  /** Called when the node was removed from the cluster. */
  onRemoved: (fault: KontikiError) => void;
}): AgentServerSelector {
  const { wire, clock, random } = options;
  const log = options.log.scope('servers');
  let servers = options.known;
  let current: string | undefined;
  const firstUntilMs = options.first === undefined ? undefined : clock.monotonicMs() + LONELY_MS;
  let isStopped = true;
  let lonelySinceMs: number | undefined;
  let isNoServerReported = false;
  let volumesMark: string | undefined;
  /** The accepted servers of other clusters, each mapped to its cluster id. */
  const otherClusterIds = new Map<string, string>();

  /** Returns the reachable servers, starting with the one that was used last. */
  function candidates(): string[] {
    const heard = reachablePeers(wire);
    const names = Object.keys(servers.peers).filter((name) => heard.has(name) && !otherClusterIds.has(name));
    if (current !== undefined && names.includes(current)) return [current, ...names.filter((name) => name !== current)];
    if (current === undefined && firstUntilMs !== undefined && clock.monotonicMs() < firstUntilMs)
      return names.filter((name) => name === options.first);
    // The starting point is random, so that agents searching at the same time spread over all servers.
    const first = random.below(Math.max(1, names.length));
    return [...names.slice(first), ...names.slice(0, first)];
  }

  function choose(name: string): void {
    if (current === undefined) log.info('this agent connected to a server', { server: name });
    else if (name !== current) log.info('this agent switched to another server', { server: name, previous: current });
    current = name;
  }

  const noServer = (): KontikiError => {
    const names = Object.entries(servers.peers).map(([name, address]) => `${name} at ${address}`);
    return new KontikiError('AGENT_NO_SERVER', `no server answers this agent (${names.join(', ')})`, 'later');
  };

  async function openAny(request: AgentApiRequestHead): Promise<ByteStream> {
    const untilMs = clock.monotonicMs() + SERVER_WAIT_MS;
    for (;;) {
      let refusal: unknown = noServer();
      for (const name of candidates()) {
        try {
          const stream = await wire.openStream(name, AGENT_API_STREAM_METHOD, request);
          choose(name);
          return stream;
        } catch (error) {
          refusal = error; // The error is remembered and the next server is tried.
        }
      }
      if (isStopped || clock.monotonicMs() >= untilMs) throw refusal as Error;
      await pause(clock, SEARCH_MS);
    }
  }

  async function ask({ body, ...request }: Parameters<SendRemoteApiRequest>[0]): Promise<HttpStreamingResponse> {
    const stream = await openAny(request);
    const late = clock.after(HEAD_TIMEOUT_MS, () => stream.cancel('no answer'));
    try {
      if (body !== undefined) await stream.write(body);
      stream.end();
      return await answerOf(stream);
    } finally {
      late.cancel();
    }
  }

  function learn(answer: ServerAddressList): void {
    for (const [name, address] of Object.entries(answer.peers)) wire.setAddress(name, address);
    const here = { ...answer.agents, ...answer.peers };
    for (const name of Object.keys({ ...servers.agents, ...servers.peers }))
      if (here[name] === undefined) wire.setAddress(name, undefined);
    const isNews = JSON.stringify(answer) !== JSON.stringify(servers);
    servers = answer;
    if (isNews) options.changed(answer);
  }

  function take(name: string, { isLed: _now, keys, volumes, ...places }: ServerAddressList): void {
    choose(name);
    volumesMark = volumes;
    const restoredClusterId = otherClusterIds.get(name);
    otherClusterIds.clear();
    if (restoredClusterId !== undefined) options.onClusterRestored(restoredClusterId);
    lonelySinceMs = undefined;
    isNoServerReported = false;
    wire.reachOut(false);
    if (keys !== undefined) options.onKeys(keys);
    if (Object.keys(places.peers).length > 0) learn(places);
  }

  /** Reports this node's state to a server; the response lists the servers. */
  async function report(): Promise<void> {
    /**
     * A callback that selects the first server that responded but knows no leader. It is called if no server knows a
     * leader.
     */
    let unled: (() => void) | undefined;
    const heard = reachablePeers(wire);
    for (const name of [...candidates(), ...[...otherClusterIds.keys()].filter((one) => heard.has(one))]) {
      try {
        const answer = (await wire.request(name, AGENT_REPORT_RPC, options.report(), {
          timeoutMs: REPORT_TIMEOUT_MS,
        })) as ServerAddressList;
        // A server that is cut off from the others cannot write, so the agent first tries the remaining servers.
        if (answer.isLed === false) unled ??= () => take(name, answer);
        else return take(name, answer);
      } catch (error) {
        if (isKontikiError(error, 'CLUSTER_OLD_COPY') || isKontikiError(error, 'CLUSTER_NAME_TAKEN'))
          options.onRemoved(error);
        log.debug('failed to report the status of this agent to a control plane node', {
          server: name,
          error: errorMessageOf(error),
        });
      }
    }
    if (unled !== undefined) return unled();
    const nowMs = clock.monotonicMs();
    lonelySinceMs ??= nowMs;
    if (nowMs - lonelySinceMs < LONELY_MS) return;
    // The servers are dialled only once; after that the wire redials with its own backoff. Hundreds of agents dialling
    // at every report would delay a server's start.
    if (!isNoServerReported) wire.reachOut(true);
    if (isForsaken()) dialRestoredServers();
    if (!isNoServerReported)
      log.warn(`${noServer().message}; its Pods keep running unless they lose a replica of a volume`);
    isNoServerReported = true;
  }

  const isForsaken = (): boolean => lonelySinceMs !== undefined && clock.monotonicMs() - lonelySinceMs >= FOLLOW_MS;

  /**
   * Also dials the servers under their plain node names, because a restored server starts with that name even if it was
   * NAME.2 before.
   */
  function dialRestoredServers(): void {
    for (const [name, address] of Object.entries(servers.peers))
      if (servers.peers[nodeNameOfMember(name)] === undefined) wire.setAddress(nodeNameOfMember(name), address);
  }

  const loop = createLoop({
    clock,
    pauseMs: REPORT_MS,
    async run() {
      await report();
      return lonelySinceMs === undefined ? REPORT_MS : SEARCH_MS;
    },
  });

  const escape = createSilentServerEscape({ wire, clock, servers: () => Object.keys(servers.peers) });

  function stop(): void {
    isStopped = true;
    loop.stop();
    escape.stop();
  }

  return {
    start() {
      isStopped = false;
      for (const [name, address] of Object.entries(servers.peers)) wire.setAddress(name, address);
      loop.start(0);
      escape.start();
    },
    stop,
    leave() {
      stop();
      for (const name of Object.keys(servers.peers)) wire.setAddress(name, undefined);
    },
    mayFollow({ name, clusterId, isAgent, isDialed }) {
      if (isAgent || !isDialed || !isForsaken()) return false;
      otherClusterIds.set(name, clusterId);
      return true;
    },
    ask,
    apis: () => candidates().flatMap((name) => servers.apis[name] ?? []),
    reach(node) {
      const of = (members: object = {}): string | undefined =>
        Object.keys(members).findLast((member) => nodeNameOfMember(member) === node);
      const agent = of(servers.agents);
      if (agent !== undefined) wire.setAddress(agent, servers.agents?.[agent]);
      return agent ?? of(servers.peers) ?? node;
    },
    current: () => candidates()[0],
    answering: candidates,
    all: () => servers,
    volumesMark: () => volumesMark,
  };
}

async function answerOf(stream: ByteStream): Promise<HttpStreamingResponse> {
  let bytes: Uint8Array = new Uint8Array();
  let read: { head: AgentApiResponseHead; rest: Uint8Array } | undefined;
  while (read === undefined) {
    const part = await stream.read();
    if (part === undefined)
      throw new KontikiError('WIRE_LOST', 'the server closed the request without a response', 'later');
    bytes = bytes.length === 0 ? part : Buffer.concat([bytes, part]);
    read = decodeAgentApiResponseHead(bytes);
  }
  const { head } = read;
  let rest: Uint8Array | undefined = read.rest.length === 0 ? undefined : read.rest;
  return {
    ...head,
    async read() {
      const first = rest;
      rest = undefined;
      return first ?? (await stream.read());
    },
    cancel: () => stream.cancel('done'),
  };
}
