/**
 * Metrics, logs and traces with history. Each node stores those of its own Pods in a separate telemetry process. This
 * file is the node's side: it runs that process, supplies it with the node's data, and queries it and the processes of
 * other nodes on behalf of API users.
 * Owns: the requests that a telemetry process sends to its node.
 * Imports: base, ports, api, the node's cache, the wire's interfaces.
 * Never: sockets or files, except in process/ and the subsystems that it hosts.
 * Read next: process/parts.ts (the requests that the process handles), between-nodes.ts.
 */
import { fanOut } from '#src/base/fan-out.ts';
import { errorMessageOf, KontikiError, isKontikiError } from '#src/base/errors.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import type { Log } from '#src/base/ports/log.ts';
import type { HelperProcesses } from '#src/base/ports/companions.ts';
import type { MachineFiles, NodeMachineFiles } from '#src/base/ports/machine-files.ts';
import { findInvalidField, isNonNegativeInteger, oneOfCheck } from '#src/base/shape.ts';
import type { Peers } from '#src/base/ports/peers.ts';
import {
  NO_TELEMETRY_CODE,
  requestPeerTelemetry,
  servePeerTelemetry,
  type TelemetryRequester,
} from './between-nodes.ts';
import { createFileRequestHandlers } from './file-requests.ts';
import type { TelemetryRpcHandlers } from './rpc-channel.ts';
import type { PodTelemetryHandlers } from './pods.ts';
import { createTelemetryRunner } from './runner.ts';
import type { TelemetrySettings } from './settings.ts';

export interface NodeTelemetryResponses {
  answers: { node: string; answer: unknown }[];
  /** The nodes that did not respond, with the reasons. */
  away: {
    node: string;
    why: string;
    /** The node runs without telemetry. */
    keepsNone?: true;
    /** The node runs a release that does not support the request. */
    isOlder?: true;
  }[];
}

export interface Telemetry {
  start(): void;
  stop(): void;
  /**
   * Sends a request to this node's telemetry process. The body is a JSON value, and the response is a JSON value or
   * bytes.
   * @throws those of the handler; TELEMETRY_TIMEOUT, TELEMETRY_LOST, TELEMETRY_BUSY.
   */
  ask: TelemetryRequester;
  /** Sends the same request to this node and all others, or only to `nodes`. Never rejects. */
  askAll(
    question: string,
    body: unknown,
    options: { timeoutMs: number; nodes?: readonly string[] | undefined },
  ): Promise<NodeTelemetryResponses>;
}

export interface TelemetryOptions {
  companions: HelperProcesses;
  clock: Clock;
  log: Log;
  /** The files that the node reads for the process. If absent, the process reads them itself. */
  files?: NodeMachineFiles | undefined;
  /** The connections to other nodes, by their names. */
  peers: Peers;
  /** The node's role. If absent, the node is a server. */
  role?: 'agent';
  nodeName: string;
  /** Returns all nodes of the cluster that store telemetry, which may or may not include this one. */
  nodes: () => string[];
  /** Returns the leader's node, if this node knows it. */
  leader?: () => string | undefined;
  version: string;
  settings: TelemetrySettings;
  /** The handlers for requests about the Pods whose output the process reads. If absent, such requests fail. */
  pods?: PodTelemetryHandlers;
  /**
   * Returns the node's own metrics (NodeMetricsReport in own/own.ts). `known` describes the metric names that the
   * telemetry process already has.
   */
  figures?: (known: unknown) => Promise<unknown>;
  /**
   * Creates the component that keeps the telemetry process informed about the cluster. Without it, the process has no
   * scrape targets.
   */
  follow?: (own: { ask: TelemetryRequester; log: Log }) => TelemetryClusterFeed;
}

/** Keeps the telemetry process informed about the cluster. */
export interface TelemetryClusterFeed {
  start(): void;
  stop(): void;
  /** Called when the telemetry process has restarted and lost its state. */
  again(): void;
}

/**
 * The requests that a telemetry process may send to other nodes. They only read metrics, or find a Pod by its address.
 * The rest would let a taken-over process read the logs of all nodes, or tell them what to scrape and where to send it.
 */
const FORWARDED_FIELDS = {
  question: oneOfCheck(
    ...['select', 'selects', 'series', 'names', 'values', 'targets', 'groups', 'metadata'].map(
      (name) => `metrics.${name}`,
    ),
    'logs.sender',
    'traces.sender',
  ),
  timeoutMs: (value: unknown) => typeof value === 'number' && isNonNegativeInteger(Math.ceil(value)),
};

export function createTelemetry(options: TelemetryOptions): Telemetry {
  const { clock, nodeName, peers, pods, files } = options;
  const log = options.log.scope('telemetry');
  const runner = createTelemetryRunner({
    ...options,
    log,
    readsFiles: files !== undefined,
    questions: () => questions,
    started: () => follower?.again(),
  });
  const follower = options.follow?.({ log, ask: (question, body, how) => runner.ask(question, body, how) });

  async function askThese(
    nodes: readonly string[],
    asked: Parameters<typeof requestPeerTelemetry>[2],
  ): Promise<NodeTelemetryResponses> {
    const { question, body, timeoutMs } = asked;
    const keeping = options.nodes();
    const { answers, away } = await fanOut(nodes, async (node) => {
      if (node === nodeName) return await runner.ask(question, body, { timeoutMs });
      if (keeping.includes(node)) return await requestPeerTelemetry({ peers, clock }, node, asked);
      throw new KontikiError(NO_TELEMETRY_CODE, 'the cluster has no node of this name', 'never');
    });
    const refused = away.map(({ node, error }) => {
      const keepsNone = isKontikiError(error, NO_TELEMETRY_CODE);
      const isOlder = isKontikiError(error, 'TELEMETRY_QUESTION');
      return { node, why: errorMessageOf(error), ...(keepsNone && { keepsNone }), ...(isOlder && { isOlder }) };
    });
    return { answers, away: refused };
  }

  const others = (): string[] => options.nodes().filter((name) => name !== nodeName);

  /** Only the leader's node has rules and alerts, so a request for them must not wait for a silent follower. */
  function nodesThatKnow(question: string): string[] {
    const leader = question === 'metrics.groups' ? options.leader?.() : undefined;
    return leader === undefined ? others() : [leader].filter((name) => name !== nodeName);
  }

  /** The handlers for requests from the telemetry process to its node. */
  const questions: TelemetryRpcHandlers = {
    /** Sends the same request to the telemetry processes of all other nodes. */
    others(asked) {
      const field = findInvalidField(asked, FORWARDED_FIELDS);
      if (field !== undefined)
        throw new KontikiError(
          'TELEMETRY_REFUSED',
          `a request with this '${field}' is not sent to other nodes`,
          'never',
        );
      const { question, body, timeoutMs } = asked as Parameters<typeof requestPeerTelemetry>[2];
      return askThese(nodesThatKnow(question), { question, body, timeoutMs: Math.ceil(timeoutMs) });
    },
    figures: (known) => options.figures?.(known),
    ...pods?.questions,
    ...(files && createFileRequestHandlers(files)),
  };

  servePeerTelemetry(peers, (question, body, how) => runner.ask(question, body, how));
  return {
    start() {
      pods?.start();
      runner.start();
      follower?.start();
    },
    stop() {
      follower?.stop();
      runner.stop();
      pods?.stop();
      files?.close();
    },
    ask: (question, body, { timeoutMs }) => runner.ask(question, body, { timeoutMs }),
    askAll: (question, body, { timeoutMs, nodes }) =>
      askThese(nodes ?? [nodeName, ...others()], { question, body, timeoutMs }),
  };
}

export interface TelemetrySubsystemOptions {
  /** The subsystem's own directory, which already exists. */
  directory: string;
  nodeName: string;
  /** The version of this program. */
  version: string;
  settings: TelemetrySettings;
  clock: Clock;
  log: Log;
  /** Root's files, read by the node. If absent, the subsystem reads them itself. */
  files?: MachineFiles | undefined;
  /** Sends a request to the node (see `questions` in `createTelemetry`). */
  askNode: (question: string, body: unknown, options: { timeoutMs: number }) => Promise<unknown>;
  /**
   * Sends a request to another subsystem of this process.
   * @throws TELEMETRY_QUESTION if that subsystem is not open; those of its handler.
   */
  askPart: (question: string, body: unknown) => Promise<unknown>;
  /** Sends the same request to the telemetry processes of all other nodes. Each `answer` is bytes or a JSON value. */
  askOthers: (question: string, body: unknown, options: { timeoutMs: number }) => Promise<NodeTelemetryResponses>;
}

export interface TelemetrySubsystem {
  questions: TelemetryRpcHandlers;
  /** Writes the data that is not yet written. */
  close(): void | Promise<void>;
}
