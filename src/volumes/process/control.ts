/**
 * The control socket to the node: a Unix socket with one JSON object per line in both directions. The process outlives its
 * node, so the node connects, and the newest connection wins. A node first sends `hello`, then `records`: all volumes that
 * concern it. They must come from a linearizable read, since copies of volumes that are missing there are deleted.
 */
import { createServer, type Server, type Socket } from 'node:net';
import { chmod, rm } from 'node:fs/promises';
import { Fault, messageOf } from '#src/base/fault.ts';
import type { VolumeRecord } from '#src/volumes/record.ts';
import type { AgentRight, CopyState } from '#src/volumes/records/messages.ts';
import type { ProblemReport } from '#src/volumes/records/process-problems.ts';
import type { Certificates } from './links.ts';

const LINE_CHARS_MAX = 16 * 1024 * 1024;
/** The timeout for the node's response. */
const ANSWER_MS = 30_000;

/** From the node. */
export interface FromNode {
  hello?: { node: string; tls: Certificates; listen: number };
  records?: VolumeRecord[];
  /** With `records`: the id of the cluster. Servers of earlier releases do not name it. */
  cluster?: string;
  /** `HOST:PORT` of the processes of other nodes. */
  peers?: Record<string, string>;
  /**
   * Hands all volumes to another program without interruption, after an upgrade: its path and first arguments, as in
   * `[execPath, main]`.
   */
  succeed?: { program: string[] };
  /** The cluster has no volumes any more. */
  end?: true;
  /** The node's liveness check. The response lists this process's problems. */
  ping?: true;
  answer?: number;
  value?: unknown;
  error?: string;
}

/** Each returns the current record, except `remove`. A change based on a stale revision is refused. */
export type Question =
  | { change: { id: string; revision: number; to: VolumeRecord } }
  | {
      create: {
        id: string;
        bytes: number;
        copies: number;
        node?: string;
        source?: VolumeRecord['source'];
        shared?: boolean;
      };
    }
  | { remove: string }
  /** A volume may be asked for on a node that has no copy of it. */
  | { record: string }
  /** Answered with `{ isAllowed }`. */
  | { mayOpen: AgentRight };

export type VolumeState = CopyState;

export class Control {
  readonly #take: (message: FromNode) => void;
  #server: Server | undefined;
  #socket: Socket | undefined;
  readonly #waiting = new Map<number, { resolve: (value: unknown) => void; reject: (error: Error) => void }>();
  #nextRequest = 1;

  constructor(take: (message: FromNode) => void) {
    this.#take = take;
  }

  get isConnected(): boolean {
    return this.#socket !== undefined;
  }

  async listen(path: string): Promise<void> {
    await rm(path, { force: true });
    const server = createServer((socket) => this.#accept(socket));
    await new Promise<void>((resolve, reject) => server.once('error', reject).listen(path, resolve));
    await chmod(path, 0o600);
    this.#server = server;
  }

  sendToNode(
    message:
      | { port: number; pid: number; program: string }
      | { state: Record<string, VolumeState> }
      | { log: string }
      | { problems: ProblemReport },
  ): void {
    this.#socket?.write(`${JSON.stringify(message)}\n`);
  }

  /** Faults: VOLUME_NODE_AWAY, VOLUME_REFUSED. */
  async ask(question: Question): Promise<unknown> {
    const socket = this.#socket;
    if (socket === undefined)
      throw new Fault('VOLUME_NODE_AWAY', 'the node is not connected to its volume process', 'later');
    const ask = this.#nextRequest++;
    const late = Promise.withResolvers<never>();
    const timer = setTimeout(
      () => late.reject(new Fault('VOLUME_NODE_AWAY', `the node did not answer within ${ANSWER_MS / 1000} s`, 'later')),
      ANSWER_MS,
    );
    const answered = new Promise<unknown>((resolve, reject) => this.#waiting.set(ask, { resolve, reject }));
    socket.write(`${JSON.stringify({ ask, ...question })}\n`);
    try {
      return await Promise.race([answered, late.promise]);
    } finally {
      clearTimeout(timer);
      this.#waiting.delete(ask);
    }
  }

  close(): void {
    this.#server?.close();
    this.#socket?.destroy();
  }

  #accept(socket: Socket): void {
    this.#socket?.destroy();
    this.#failPending();
    this.#socket = socket;
    let text = '';
    socket.setEncoding('utf8');
    socket.on('error', () => undefined);
    socket.on('close', () => {
      if (this.#socket !== socket) return;
      this.#socket = undefined;
      this.#failPending();
    });
    socket.on('data', (chunk: string) => {
      text += chunk;
      const lines = text.split('\n');
      text = lines.pop()!;
      if (text.length > LINE_CHARS_MAX) socket.destroy();
      for (const line of lines) this.#line(line, socket);
    });
  }

  /** Requests are answered only on the connection that they were sent on. */
  #failPending(): void {
    for (const { reject } of this.#waiting.values())
      reject(new Fault('VOLUME_NODE_AWAY', 'the node went away before it answered', 'later'));
  }

  #line(line: string, socket: Socket): void {
    if (line === '') return;
    try {
      const message = JSON.parse(line) as FromNode;
      const { answer, value, error } = message;
      if (answer === undefined) this.#take(message);
      else if (error === undefined) this.#waiting.get(answer)?.resolve(value);
      else this.#waiting.get(answer)?.reject(new Fault('VOLUME_REFUSED', error, 'later'));
    } catch (error) {
      socket.write(`${JSON.stringify({ log: `a message of the node is not understood: ${messageOf(error)}` })}\n`);
    }
  }
}
