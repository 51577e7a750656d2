/**
 * The telemetry process of a node. It hosts the subsystems of parts.ts and routes requests to them. If it dies, the
 * node restarts it.
 * Owns: the directory that it runs in.
 * Imports: base, ports, telemetry, some drivers, Node.
 * Never: the API, the node's ports.
 */
import { mkdirSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { errorMessageOf } from '#src/base/errors.ts';
import { createLogFromWriter } from '#src/base/log.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import type { Log } from '#src/base/ports/log.ts';
import type { ProblemKind } from '#src/base/ports/problems.ts';
import { createProblemSender } from '#src/base/problem-relay.ts';
import {
  createTelemetryRpcChannel,
  findTelemetryRpcHandler,
  type TelemetryRpcHandler,
} from '#src/telemetry/rpc-channel.ts';
import { machineFilesThroughNode } from '#src/telemetry/file-requests.ts';
import type { MessageFromTelemetry, MessageToTelemetry } from '#src/telemetry/messages.ts';
import type {
  NodeTelemetryResponses,
  TelemetrySubsystem,
  TelemetrySubsystemOptions,
} from '#src/telemetry/telemetry.ts';
import type { SERVER_TELEMETRY_SUBSYSTEMS } from './parts.ts';
import { acquireTelemetryDirectory } from './predecessor.ts';

const PART_CLOSED: ProblemKind = {
  part: 'telemetry',
  effect: 'This node does not store that part of its telemetry.',
  remedy: 'Remove the cause and restart the node.',
  afterMs: 0,
};

/**
 * The memory limit of the process. The heap limit alone does not cover the samples of running queries or SQLite's
 * memory.
 */
const MEMORY_BYTES_MAX = 700 * 1024 * 1024;
const MEMORY_POLL_MS = 5000;
const SELF_TEST_BYTES = 8192;
/** The margin added to a request's own timeout, so that each node can still report why it has no result. */
const OTHERS_MARGIN_MS = 1000;

export interface TelemetryProcess {
  take(message: MessageToTelemetry): Promise<void>;
}

export function createTelemetryProcess(options: {
  clock: Clock;
  /** The folder of this process. */
  directory: string;
  send: (message: MessageFromTelemetry) => void;
  ended: () => void;
  /** The subsystems to host. By default, those for the node's role. */
  parts?: typeof SERVER_TELEMETRY_SUBSYSTEMS;
  /** The limit on the memory of the whole process, for a caller whose process also does unrelated work. */
  memoryBytesMax?: number;
}): TelemetryProcess {
  const { clock, directory, send, ended, memoryBytesMax = MEMORY_BYTES_MAX } = options;
  const open: TelemetrySubsystem[] = [];
  const questions: Record<string, TelemetryRpcHandler> = { 'self-test': () => testWrite(directory) };
  /** Resolves when the subsystems are open. Requests that arrive earlier wait for it. */
  const opened = Promise.withResolvers<void>();
  const log = logTo(send);
  let isOver = false;
  const dialogue = createTelemetryRpcChannel({ clock, send, questions: () => questions });

  async function begin({
    role,
    nodeName,
    version,
    settings,
    asksForFiles,
  }: Extract<MessageToTelemetry, { type: 'begin' }>): Promise<void> {
    const common: Omit<TelemetrySubsystemOptions, 'directory' | 'log'> = {
      nodeName,
      version,
      settings,
      clock,
      files: asksForFiles && machineFilesThroughNode((question, body, how) => dialogue.ask(question, body, how)),
      askNode: (question, body, how) => dialogue.ask(question, body, how),
      askPart: async (question, body) => await findTelemetryRpcHandler(questions, question)(body),
      askOthers: async (question, body, { timeoutMs }) =>
        (await dialogue.ask(
          'others',
          { question, body, timeoutMs },
          { timeoutMs: timeoutMs + OTHERS_MARGIN_MS },
        )) as NodeTelemetryResponses,
    };
    await acquireTelemetryDirectory(directory, clock);
    const parts = options.parts ?? (await partsFor(role));
    for (const [name, create] of Object.entries(parts)) {
      if (isOver) return;
      const own = join(directory, name);
      try {
        mkdirSync(own, { recursive: true });
        const part = await create({ ...common, directory: own, log: log.scope(name) });
        if (isOver) {
          // This subsystem finished opening while the others were being closed.
          await part.close();
          return;
        }
        open.push(part);
        Object.assign(questions, part.questions);
      } catch (error) {
        log.error(`failed to open the telemetry store for ${name}`, { error: errorMessageOf(error) });
        log.problems.failed(PART_CLOSED, errorMessageOf(error), name);
      }
    }
    opened.resolve();
    checkMemory();
  }

  /** Exits if the process takes too much memory. The node restarts it, without the queries that caused that. */
  function checkMemory(): void {
    if (isOver) return;
    const bytes = process.memoryUsage.rss();
    if (bytes > memoryBytesMax) throw new Error(`it took ${bytes >> 20} MB of memory`);
    clock.after(MEMORY_POLL_MS, checkMemory);
  }

  async function end(): Promise<void> {
    isOver = true;
    dialogue.lost('this process ends');
    for (const part of open) {
      try {
        await part.close();
      } catch (error) {
        log.warn('failed to close a telemetry store', { error: errorMessageOf(error) });
      }
    }
    ended();
  }

  return {
    async take(message) {
      if (message.type === 'begin') await begin(message);
      else if (message.type === 'end') await end();
      else {
        if (message.type === 'ask') await opened.promise;
        dialogue.take(message);
      }
    },
  };
}

/** Writes a test file, which fails if the directory is full, read-only or missing. */
function testWrite(directory: string): null {
  const file = join(directory, 'self-test');
  try {
    writeFileSync(file, Buffer.alloc(SELF_TEST_BYTES));
  } finally {
    rmSync(file, { force: true });
  }
  return null;
}

/** Loads only the code that the node's role needs. */
async function partsFor(role: 'agent' | undefined): Promise<typeof SERVER_TELEMETRY_SUBSYSTEMS> {
  if (role === 'agent') return (await import('./parts.ts')).AGENT_TELEMETRY_SUBSYSTEMS;
  return (await import('./parts.ts')).SERVER_TELEMETRY_SUBSYSTEMS;
}

/** Creates a log whose lines go to the node's log. */
function logTo(send: (message: MessageFromTelemetry) => void): Log {
  const problems = createProblemSender(send);
  const prefixed = (prefix: string): Log =>
    createLogFromWriter({
      problems,
      write: (level, message, fields) =>
        send({ type: 'log', level, message: `${prefix}${message}`, ...(fields && { fields }) }),
      scope: (name) => prefixed(`${name}: `),
    });
  return prefixed('');
}
