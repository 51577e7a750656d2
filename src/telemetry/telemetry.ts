/**
 * Metrics, logs and traces with history: each node keeps those of its own Pods, in a process beside it. This is the node's side: it runs
 * the process, gives it what the node knows, and asks it and those of other nodes on behalf of the API's users.
 * Owns: the questions that a process asks its node.
 * Imports: std, ports, api, the node's cache, the wire's interfaces.
 * Never: sockets or files, except in process/ and the parts that it hosts.
 * Read next: process/parts.ts (the questions that the process answers), between-nodes.ts.
 */
import { askEach } from '#src/base/ask-each.ts';
import { Fault, isFault, messageOf } from '#src/base/fault.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import type { Log } from '#src/base/ports/log.ts';
import type { Companions } from '#src/base/ports/companions.ts';
import type { Peers } from '#src/base/ports/peers.ts';
import { type Ask, askOther, KEEPS_NONE, serveOthers } from './between-nodes.ts';
import type { Questions } from './rpc-channel.ts';
import type { PodAnswers } from './pods.ts';
import { createRunner } from './runner.ts';
import type { TelemetrySettings } from './settings.ts';

export interface Answers {
  answers: { node: string; answer: unknown }[];
  /** The nodes without an answer, and the reasons. */
  away: {
    node: string;
    why: string;
    /** The node runs without telemetry. */
    keepsNone?: true;
    /** The node is of a release that does not know the question. */
    isOlder?: true;
  }[];
}

export interface Telemetry {
  start(): void;
  stop(): void;
  /**
   * Asks the process of this node. A body is a value that JSON can hold; an answer is that, or bytes.
   * Faults: those of the handler; TELEMETRY_TIMEOUT, TELEMETRY_LOST, TELEMETRY_BUSY.
   */
  ask: Ask;
  /** Asks this node and all others, or only `nodes`, the same question. It never rejects. */
  askAll(
    question: string,
    body: unknown,
    options: { timeoutMs: number; nodes?: readonly string[] | undefined },
  ): Promise<Answers>;
}

export interface TelemetryOptions {
  companions: Companions;
  clock: Clock;
  log: Log;
  /** The connections to other nodes, by their names. */
  peers: Peers;
  /** Absent: this node is a server. */
  role?: 'agent';
  nodeName: string;
  /** All nodes of the cluster that keep telemetry, whether this one is among them or not. */
  nodes: () => string[];
  version: string;
  settings: TelemetrySettings;
  /** The answers about Pods, whose output the process reads; without them, no such question has an answer. */
  pods?: PodAnswers;
  /** The node's own metrics (NodeFigures in own/own.ts); `known` lists what it has sent before. */
  figures?: (known: unknown) => Promise<unknown>;
  /** Makes the part that tells the process of the cluster. Without it, the process learns nothing of that and has no targets. */
  follow?: (own: { ask: Ask; log: Log }) => Follower;
}

/** Keeps the process informed of the cluster. */
export interface Follower {
  start(): void;
  stop(): void;
  /** Called when the process has started over, and knows nothing yet. */
  again(): void;
}

export function createTelemetry(options: TelemetryOptions): Telemetry {
  const { clock, nodeName, peers, pods } = options;
  const log = options.log.scope('telemetry');
  const runner = createRunner({ ...options, log, questions: () => questions, started: () => follower?.again() });
  const follower = options.follow?.({ log, ask: (question, body, how) => runner.ask(question, body, how) });

  async function askThese(nodes: readonly string[], asked: Parameters<typeof askOther>[2]): Promise<Answers> {
    const { question, body, timeoutMs } = asked;
    const keeping = options.nodes();
    const { answers, away } = await askEach(nodes, async (node) => {
      if (node === nodeName) return await runner.ask(question, body, { timeoutMs });
      if (keeping.includes(node)) return await askOther({ peers, clock }, node, asked);
      throw new Fault(KEEPS_NONE, 'the cluster has no node of this name', 'never');
    });
    const refused = away.map(({ node, error }) => {
      const keepsNone = isFault(error, KEEPS_NONE);
      const isOlder = isFault(error, 'TELEMETRY_QUESTION');
      return { node, why: messageOf(error), ...(keepsNone && { keepsNone }), ...(isOlder && { isOlder }) };
    });
    return { answers, away: refused };
  }

  const others = (): string[] => options.nodes().filter((name) => name !== nodeName);

  /** The questions that the process may ask its node. */
  const questions: Questions = {
    /** Asks the processes of all other nodes the same question. */
    others: (body) => askThese(others(), body as Parameters<typeof askOther>[2]),
    figures: (known) => options.figures?.(known),
    ...pods?.questions,
  };

  serveOthers(peers, (question, body, how) => runner.ask(question, body, how));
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
    },
    ask: (question, body, { timeoutMs }) => runner.ask(question, body, { timeoutMs }),
    askAll: (question, body, { timeoutMs, nodes }) =>
      askThese(nodes ?? [nodeName, ...others()], { question, body, timeoutMs }),
  };
}

export interface PartOptions {
  /** The folder that belongs to this part. It exists. */
  directory: string;
  nodeName: string;
  /** The version of this program. */
  version: string;
  settings: TelemetrySettings;
  clock: Clock;
  log: Log;
  /** Asks the node a question (`questions` in ../telemetry.ts). */
  askNode: (question: string, body: unknown, options: { timeoutMs: number }) => Promise<unknown>;
  /** Asks another part of this process. Faults: TELEMETRY_QUESTION when that part is not open; those of the part. */
  askPart: (question: string, body: unknown) => Promise<unknown>;
  /** Asks the processes of all other nodes the same question. Each `answer` is bytes, or a value that JSON can hold. */
  askOthers: (question: string, body: unknown, options: { timeoutMs: number }) => Promise<Answers>;
}

export interface Part {
  questions: Questions;
  /** Writes the data that is not yet written. */
  close(): void | Promise<void>;
}
