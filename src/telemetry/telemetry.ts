/**
 * Metrics, logs and traces with history: each node keeps those of its own Pods, in a process beside it. This is the node's side: it runs
 * the process, gives it what the node knows, and asks it and those of other nodes on behalf of the API's users.
 * Owns: the questions that a process asks its node.
 * Imports: std, ports, api, the node's cache, the wire's interfaces.
 * Never: sockets or files, except in process/ and the parts that it hosts.
 * Read next: process/parts.ts (the questions that the process answers), between-nodes.ts.
 */
import { askEach, keepCompanion } from '#src/base/loop.ts';
import type { Clock, Log, LogFields, Timer } from '#src/base/ports/clock.ts';
import type { Companions } from '#src/base/ports/companions.ts';
import { Fault, isFault, messageOf } from '#src/base/fault.ts';
import type { Peers } from '#src/base/ports/transport.ts';
import { askOther, KEEPS_NONE, serveOthers, type Ask } from './between-nodes.ts';
import type { PodAnswers } from './pods.ts';
import type { TelemetrySettings } from './settings.ts';
import type { ProblemMessage } from '#src/base/problem-relay.ts';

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
  /** The node's own figures (NodeFigures in own/own.ts); `known` tells what it has given before. */
  figures?: (known: unknown) => Promise<unknown>;
  /** Makes the part that tells the process of the cluster. Without it, the process learns nothing of that and has no targets. */
  follow?: (own: { ask: Ask; log: Log }) => Follower;
}

/** Keeps the process informed of the cluster. */
export interface Follower {
  start(): void;
  stop(): void;
  /** Called when the process has started anew, and knows nothing yet. */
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

const COMMAND = 'telemetry';
const FOLDER = 'telemetry';
/** The delay of the first start, since the node starts Pods first. A question before that starts the process at once. */
const FIRST_START_MS = 3000;
const RETRY_MS = 500;
const RETRY_MS_MAX = 60_000;
/** The limit leaves room for a large question. */
const HEAP_MB_MAX = 256;

interface Runner {
  start(): void;
  stop(): void;
  /** Asks the process. Faults: TELEMETRY_OFF; those of Dialogue.ask. */
  ask(question: string, body: unknown, options: { timeoutMs: number }): Promise<unknown>;
}

/** Keeps the telemetry process of this node running. A process that dies is started again; data that it had not yet written is lost. */
function createRunner(options: {
  companions: Companions;
  clock: Clock;
  log: Log;
  /** Absent: this node is a server. */
  role?: 'agent' | undefined;
  nodeName: string;
  version: string;
  settings: TelemetrySettings;
  /** The questions that the process may ask. */
  questions: () => Questions;
  /** Called when a new process has started, which knows nothing yet. */
  started: () => void;
}): Runner {
  const { companions, clock, log, role, nodeName, version, settings, started } = options;
  const dialogue = createDialogue({
    ...{ clock, questions: options.questions },
    send: (message: ToTelemetry) => companion.send(message),
  });

  function take(message: Exclude<FromTelemetry, ProblemMessage>): void {
    if (message.type === 'log') log[message.level](message.message, message.fields);
    else dialogue.take(message);
  }

  const companion = keepCompanion({
    ...{ companions, clock, log, command: COMMAND, what: 'the telemetry process' },
    needs: { folder: FOLDER, heapMbMax: HEAP_MB_MAX, isSecondary: true, hasBytes: true },
    ...{ retryMs: RETRY_MS, retryMsMax: RETRY_MS_MAX },
    first() {
      started();
      return [{ type: 'begin', ...(role && { role }), nodeName, version, settings } satisfies ToTelemetry];
    },
    message: (message) => take(message as Exclude<FromTelemetry, ProblemMessage>),
    ended: (why) => dialogue.lost(`the telemetry of this node ended: ${why}`),
    problem: {
      part: 'telemetry',
      effect: 'This node stores no metrics, logs or traces. While it leads, no alerts are sent.',
    },
  });

  return {
    start: () => companion.start(FIRST_START_MS),
    stop() {
      dialogue.lost('this node stops');
      companion.stop();
    },
    async ask(question, body, { timeoutMs }) {
      if (companion.state === 'stopped')
        throw new Fault('TELEMETRY_OFF', 'the telemetry of this node does not run', 'elsewhere');
      // After a crash the pause holds, so that questions cannot restart the process in a busy loop.
      if (companion.state === 'ended')
        throw new Fault('TELEMETRY_LOST', 'the telemetry of this node starts again', 'later');
      if (companion.state === 'waiting') companion.startNow();
      return await dialogue.ask(question, body, { timeoutMs });
    },
  };
}

/** The messages between a node and its telemetry process, over the socket between them. */
export type ToTelemetry =
  /** `begin` is the first message. */
  | {
      type: 'begin';
      /** Absent: a server. */ role?: 'agent';
      nodeName: string;
      version: string;
      settings: TelemetrySettings;
    }
  | Spoken
  | { type: 'end' };

export type FromTelemetry =
  | { type: 'log'; level: 'debug' | 'info' | 'warn' | 'error'; message: string; fields?: LogFields }
  | ProblemMessage
  | Spoken;

// Questions and their answers, both ways over one channel of messages: the node asks its process, and the process asks the node.
// Read next: process/parts.ts (the questions that the process answers).

/** The most questions that wait for an answer at one time. */
export const ASKED_MAX = 1000;

type Spoken =
  | { type: 'ask'; id: number; question: string; body: unknown }
  | { type: 'answer'; id: number; answer: unknown }
  | { type: 'fault'; id: number; code: string; message: string; retry: Fault['retry'] };

/** Answers one question. A Fault that it throws reaches the side that asked. */
export type Handler = (body: unknown) => unknown;
export type Questions = Readonly<Record<string, Handler>>;

export interface Dialogue {
  /** Faults: TELEMETRY_TIMEOUT, TELEMETRY_BUSY, TELEMETRY_QUESTION (the other side does not know it), TELEMETRY_LOST, the other side's. */
  ask(question: string, body: unknown, options: { timeoutMs: number }): Promise<unknown>;
  take(message: Spoken): void;
  /** Call it when the other side has gone: all open questions fail. */
  lost(why: string): void;
}

/** Finds the handler of a question. Faults: TELEMETRY_QUESTION. */
export function answerOf(questions: Questions, question: string): Handler {
  const handler = Object.hasOwn(questions, question) ? questions[question] : undefined;
  if (handler !== undefined) return handler;
  throw new Fault('TELEMETRY_QUESTION', `the telemetry of this node does not know '${question}'`, 'elsewhere');
}

interface Asked {
  timer: Timer;
  done: (answer: unknown) => void;
  failed: (fault: Fault) => void;
}

export function createDialogue(options: {
  clock: Clock;
  send: (message: Spoken) => void;
  /** The questions that this side answers. */
  questions: () => Questions;
}): Dialogue {
  const { clock, send, questions } = options;
  const asked = new Map<number, Asked>();
  let last = 0;

  function settled(id: number): Asked | undefined {
    const found = asked.get(id);
    asked.delete(id);
    found?.timer.cancel();
    return found;
  }

  async function answer({ id, question, body }: Extract<Spoken, { type: 'ask' }>): Promise<void> {
    try {
      send({ type: 'answer', id, answer: await answerOf(questions(), question)(body) });
    } catch (error) {
      const { code, retry } = isFault(error) ? error : { code: 'TELEMETRY_FAILED', retry: 'later' as const };
      send({ type: 'fault', id, code, message: messageOf(error), retry });
    }
  }

  return {
    ask(question, body, { timeoutMs }) {
      return new Promise((done, failed) => {
        if (asked.size >= ASKED_MAX) {
          failed(new Fault('TELEMETRY_BUSY', `${ASKED_MAX} questions to telemetry wait for an answer`, 'later'));
          return;
        }
        last += 1;
        const id = last;
        const timer = clock.after(timeoutMs, () => {
          const why = `telemetry did not answer '${question}' within ${timeoutMs / 1000} s`;
          settled(id)?.failed(new Fault('TELEMETRY_TIMEOUT', why, 'later'));
        });
        asked.set(id, { timer, done, failed });
        send({ type: 'ask', id, question, body });
      });
    },
    take(message) {
      if (message.type === 'ask') void answer(message);
      else if (message.type === 'answer') settled(message.id)?.done(message.answer);
      else settled(message.id)?.failed(new Fault(message.code, message.message, message.retry));
    },
    lost(why) {
      for (const id of asked.keys()) settled(id)?.failed(new Fault('TELEMETRY_LOST', why, 'later'));
    },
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
