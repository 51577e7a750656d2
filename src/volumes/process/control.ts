/**
 * The control socket between the volume process and its node: a Unix socket with one JSON object per line in both
 * directions. The process outlives its node, so the node connects, and the newest connection wins.
 *
 * A node first sends `hello`, then `records`, which lists all volumes that concern it. That list must come from a
 * linearizable read. The process deletes the copies of volumes that are missing from it, so a list from an outdated
 * state, which lacks a recently created volume, would put that volume's data at risk.
 */
import { PendingCalls } from '#src/base/pending-calls.ts';
import { errorMessageOf, KontikiError } from '#src/base/errors.ts';
import type { VolumeConnection, VolumeTlsCredentials } from '#src/base/ports/volume-network.ts';
import type { VolumeRecord } from '#src/volumes/record.ts';
import type { AgentVolumePermission, VolumeCopyReport } from '#src/volumes/records/messages.ts';
import type { VolumeProblemReport } from '#src/volumes/records/process-problems.ts';
import type { VolumeProcessPorts } from './machine.ts';

const LINE_CHARS_MAX = 16 * 1024 * 1024;
/** The timeout for the node's response. */
const ANSWER_MS = 30_000;

/** A message from the node to the volume process. */
export interface VolumeControlMessage {
  /** `writesBack` is the setting `volumeWriteBack` (devices/write-back.ts). */
  hello?: { node: string; incarnation?: string; tls: VolumeTlsCredentials; listen: number; writesBack?: boolean };
  records?: VolumeRecord[];
  /** The id of the cluster, sent with `records`. Servers of earlier releases omit it. */
  cluster?: string;
  /** The `HOST:PORT` of the volume processes of other nodes, keyed by node name. */
  peers?: Record<string, string>;
  /**
   * Requests a handover of all volumes to another program without interruption, after an upgrade. `program` is its path
   * and first arguments, as in `[execPath, main]`.
   */
  succeed?: { program: string[] };
  /** Tells the process to exit, because the cluster has no volumes any more. */
  end?: true;
  /** The node's liveness check. The response lists this process's problems. */
  ping?: true;
  answer?: number;
  value?: unknown;
  error?: string;
}

/**
 * A request from the volume process to its node. Each returns the current volume record, except `remove`. A change
 * based on a stale revision is rejected.
 */
export type VolumeControlRequest =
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
  /** Requests a volume's record. A volume may be needed on a node that has no replica of it. */
  | { record: string }
  /** Checks an agent's permission. The response is `{ isAllowed }`. */
  | { mayOpen: AgentVolumePermission };

export type ReportedVolumeState = VolumeCopyReport;

const lineOf = (message: object): Buffer[] => [Buffer.from(`${JSON.stringify(message)}\n`)];

export class VolumeControlSocket {
  readonly #take: (message: VolumeControlMessage) => void;
  readonly #machine: Pick<VolumeProcessPorts, 'clock' | 'network'>;
  #stopListening: (() => void) | undefined;
  #socket: VolumeConnection | undefined;
  readonly #pending: PendingCalls;

  constructor(machine: Pick<VolumeProcessPorts, 'clock' | 'network'>, take: (message: VolumeControlMessage) => void) {
    this.#machine = machine;
    this.#take = take;
    this.#pending = new PendingCalls({
      clock: machine.clock,
      errorOf: () =>
        new KontikiError('VOLUME_NODE_AWAY', `the node did not answer within ${ANSWER_MS / 1000} s`, 'later'),
    });
  }

  get isConnected(): boolean {
    return this.#socket !== undefined;
  }

  async listen(path: string): Promise<void> {
    this.#stopListening = await this.#machine.network.listenLocally(path, (socket) => this.#accept(socket));
  }

  sendToNode(
    message:
      | { port: number; pid: number; program: string }
      | { state: Record<string, ReportedVolumeState> }
      | { log: string }
      | { problems: VolumeProblemReport },
  ): void {
    this.#socket?.write(lineOf(message));
  }

  /** Sends a request to the node and waits for the response. @throws VOLUME_NODE_AWAY, VOLUME_REFUSED. */
  async ask(question: VolumeControlRequest): Promise<unknown> {
    const socket = this.#socket;
    if (socket === undefined)
      throw new KontikiError('VOLUME_NODE_AWAY', 'the node is not connected to its volume process', 'later');
    return await this.#pending.call((ask) => socket.write(lineOf({ ask, ...question })), {
      method: 'ask',
      timeoutMs: ANSWER_MS,
    });
  }

  close(): void {
    this.#stopListening?.();
    this.#socket?.close();
  }

  #accept(socket: VolumeConnection): void {
    this.#socket?.close();
    this.#failPending();
    this.#socket = socket;
    let text = '';
    const decoder = new TextDecoder();
    socket.onClose(() => {
      if (this.#socket !== socket) return;
      this.#socket = undefined;
      this.#failPending();
    });
    socket.onData((chunk) => {
      text += decoder.decode(chunk, { stream: true });
      const lines = text.split('\n');
      text = lines.pop()!;
      if (text.length > LINE_CHARS_MAX) socket.close();
      for (const line of lines) this.#line(line, socket);
    });
  }

  /** Fails all pending requests, because a response can arrive only on the connection that its request was sent on. */
  #failPending(): void {
    this.#pending.rejectAll(new KontikiError('VOLUME_NODE_AWAY', 'the node went away before it answered', 'later'));
  }

  #line(line: string, socket: VolumeConnection): void {
    if (line === '') return;
    try {
      const message = JSON.parse(line) as VolumeControlMessage;
      const { answer, value, error } = message;
      if (answer === undefined) this.#take(message);
      else if (error === undefined) this.#pending.resolve(answer, value);
      else this.#pending.reject(answer, new KontikiError('VOLUME_REFUSED', error, 'later'));
    } catch (error) {
      socket.write(
        lineOf({ log: `the volume process failed to handle a message from its node: ${errorMessageOf(error)}` }),
      );
    }
  }
}
